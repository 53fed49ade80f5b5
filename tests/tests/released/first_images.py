"""Writes the archive of the images in the recording of release 0.1.0, which couldn't build any, to standard output."""

import hashlib
import io
import json
import sys
import tarfile


def entry(name, data=b"", **fields):
    info = tarfile.TarInfo(name)
    info.size, info.mtime = len(data), 1_600_000_000
    for field, value in fields.items():
        setattr(info, field, value)
    return info, io.BytesIO(data)


def archive(*entries):
    written = io.BytesIO()
    with tarfile.open(fileobj=written, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for info, data in entries:
            tar.addfile(info, data)
    return written.getvalue()


NOTE = {"SCHILY.xattr.user.note": "kept"}
# cap_net_raw=p
CAPABILITY = {"SCHILY.xattr.security.capability": "\0\0\0\2\0\x20" + "\0" * 14}
LAYERS = {
    "base": archive(
        entry("gone", b"gone\n"),
        entry("opaque/old", b"old\n"),
        entry("home", type=tarfile.DIRTYPE, mode=0o2750, uid=1000, gid=100, pax_headers=NOTE),
        entry("home/setuid", b"setuid\n", mode=0o4755, uid=3_000_000, gid=7, pax_headers=NOTE),
        entry("hard", type=tarfile.LNKTYPE, linkname="home/setuid"),
        entry("ping", b"ping\n", mode=0o755, pax_headers=CAPABILITY),
        entry("x" * 150, b"long\n"),
        entry("soft", type=tarfile.SYMTYPE, linkname="x" * 150, uid=5),
        entry("nodes/null", type=tarfile.CHRTYPE, devmajor=1, devminor=3, mode=0o666),
        entry("nodes/loop", type=tarfile.BLKTYPE, devmajor=7, devminor=300, gid=6),
        entry("nodes/pipe", type=tarfile.FIFOTYPE),
    ),
    "tiny": archive(
        entry(".wh.gone"),
        entry("opaque/.wh..wh..opq"),
        entry("opaque/new", b"new\n"),
        entry("home/implied/file", b"implied\n"),
        entry(".wh..wh.plnk/1.2", b"of AUFS\n"),
        entry("file", b"image\n"),
    ),
    "other": archive(entry("file", b"other\n")),
}

files, manifest = dict(LAYERS), []
for name in ["tiny", "other"]:
    diff_ids = ["sha256:" + hashlib.sha256(LAYERS[layer]).hexdigest() for layer in ["base", name]]
    config = {
        "architecture": "amd64",
        "os": "linux",
        "created": "2024-05-06T07:08:09Z",
        "config": {"Env": ["PATH=/bin"], "Volumes": {"/cache": {}}},
        "rootfs": {"type": "layers", "diff_ids": diff_ids},
    }
    files[name + ".json"] = json.dumps(config).encode()
    manifest.append({"Config": name + ".json", "RepoTags": [name + ":1"], "Layers": ["base", name]})
files["manifest.json"] = json.dumps(manifest).encode()
sys.stdout.buffer.write(archive(*(entry(name, data) for name, data in files.items())))
