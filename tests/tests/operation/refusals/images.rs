//! Invalid archives, a full disk, and users without permissions.

use std::{fs, path::Path};

use serde_json::json;
use sha2::{Digest, Sha256};
use tar::{EntryType, Header};

use super::*;

/// Writes an archive like `docker save`, with one layer that contains `entry`. With `wrong_digest`, the image's config
/// contains the digest of another layer.
fn archive(path: &Path, wrong_digest: bool, entry: impl FnOnce(&mut Header), data: &[u8]) {
    let mut layer = tar::Builder::new(Vec::new());
    let mut header = Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(data.len() as u64);
    entry(&mut header);
    header.set_cksum();
    layer.append(&header, data).expect("appended");
    let layer = layer.into_inner().expect("a layer");
    let hex = |bytes: &[u8]| {
        Sha256::digest(bytes)
            .iter()
            .map(|b| format!("{b:02x}"))
            .collect::<String>()
    };
    let digest = format!(
        "sha256:{}",
        hex(if wrong_digest {
            b"another layer"
        } else {
            &layer
        })
    );
    let config = json!({"architecture": "amd64", "os": "linux", "config": {},
        "rootfs": {"type": "layers", "diff_ids": [digest]}});
    let config = config.to_string().into_bytes();
    let name = format!("{}.json", hex(&config));
    let manifest =
        json!([{"Config": name, "RepoTags": ["hostile:1"], "Layers": ["l/layer.tar"]}]).to_string();
    let mut whole = tar::Builder::new(fs::File::create(path).expect("a file"));
    for (name, bytes) in [
        (name.as_str(), &config[..]),
        ("l/layer.tar", &layer),
        ("manifest.json", manifest.as_bytes()),
    ] {
        let mut header = Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(bytes.len() as u64);
        whole
            .append_data(&mut header, name, bytes)
            .expect("appended");
    }
    whole.finish().expect("written");
}

/// Sets an entry's name without the checks of the `tar` crate.
fn named(header: &mut Header, name: &str, kind: EntryType) {
    header.set_entry_type(kind);
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
}

#[test]
fn invalid_archives_and_a_full_disk_leave_no_image() {
    let lab = Lab::builder().nodes(1).start(false).up().expect("a lab");
    let node = lab.node(1);
    // Mount a separate file system for images that is too small for busybox.
    let images = "/var/lib/clusterd/images";
    let mount = format!("mkdir -p {images} && mount -t tmpfs -o size=1536k none {images}");
    node.run_ok(["sh", "-c", &mount]).expect("mounted");
    node.start().expect("clusterd");
    let used = || {
        node.run_ok([
            "find", images, "-type", "f", "-size", "+3k", "!", "-name", "reserve",
        ])
        .expect("lists")
    };
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("archive.tar");
    let shown = path.to_str().expect("a path");
    let refuses = |parts: &[&str]| {
        refused(&node, &["image", "load", "-i", shown], parts);
        assert_eq!(
            count(&node, &["image", "ls"]),
            0,
            "an image is left: {parts:?}"
        );
        assert_eq!(used(), "", "files are left: {parts:?}");
    };
    let busybox = paths::image("busybox").expect("an image");

    refuses(&[shown, "No such file"]);
    fs::write(&path, "this is no archive").expect("written");
    refuses(&[shown, "not a tar archive", "download it again"]);
    let whole = fs::read(&busybox).expect("read");
    fs::write(&path, &whole[..whole.len() / 2]).expect("written");
    refuses(&[shown, "truncated", "again"]);
    archive(
        &path,
        true,
        |h| named(h, "file", EntryType::Regular),
        b"data",
    );
    refuses(&[shown, "lists diff_id", "build the image again"]);
    archive(
        &path,
        false,
        |h| named(h, "../../../../../../tmp/escaped", EntryType::Regular),
        b"data",
    );
    refuses(&["../../../../../../tmp/escaped"]);
    assert!(!Path::new("/tmp/escaped").exists());
    let absurd = |h: &mut Header| {
        named(h, "big", EntryType::Regular);
        h.set_size(1 << 60);
    };
    archive(&path, false, absurd, b"");
    refuses(&[shown, "truncated", "again"]);

    let busybox = busybox.to_str().expect("a path");
    let load = ["image", "load", "-i", busybox];
    refused(
        &node,
        &load,
        &[
            "no space left for",
            images,
            "bytes free",
            "clusterctl image rm",
        ],
    );
    assert_eq!((count(&node, &["image", "ls"]), used().as_str()), (0, ""));
    node.run_ok(["mount", "-o", "remount,size=64m", images])
        .expect("room");
    ctl(&node, &load).checked().expect("with room it loads");
    assert_eq!(count(&node, &["image", "ls"]), 1);

    // Commands of a user other than root.
    let nobody = |words: &[&str]| {
        let first = [
            "setpriv",
            "--reuid=nobody",
            "--regid=nogroup",
            "--clear-groups",
        ];
        node.run(first.into_iter().chain(words.iter().copied()))
            .expect("it ends")
    };
    assert_error(
        &nobody(&["clusterctl", "init"]),
        1,
        &[
            "/run/clusterd/clusterd.sock",
            "run this as root",
            "usermod -aG clusterd",
        ],
    );
    let dirs = [
        "clusterd",
        "--state-dir",
        "/tmp/refused-state",
        "--run-dir",
        "/tmp/refused-run",
    ];
    assert_error(&nobody(&dirs), 1, &["clusterd is not root", "sudo"]);
    assert!(!Path::new("/tmp/refused-state").exists());
    assert_error(
        &node.run(["clusterd"]).expect("ends"),
        1,
        &["another clusterd (pid ", "/var/lib/clusterd", "--state-dir"],
    );
    node.stop().expect("stops");
    refused(
        &node,
        &["node", "ls"],
        &[
            "it is not running",
            "/run/clusterd/clusterd.sock",
            "start it",
        ],
    );
    refused(
        &node,
        &["-H", "tcp://node1:2377", "node", "ls"],
        &["tcp://node1:2377", "unix:///PATH"],
    );
}
