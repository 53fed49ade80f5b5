//! Archives, also those of GNU tar and busybox.

use std::io::ErrorKind;
use std::{fs, io};

use volume_data::archive::{digest, pack, unpack};

use crate::support::Site;

const TAR: &str = "tar --numeric-owner --xattrs --xattrs-include='*'";

fn packed(site: &Site, path: &str, name: &str) -> Vec<u8> {
    let mut archive = Vec::new();
    pack(&site.path(path), name, &mut archive).unwrap();
    archive
}

fn extract(site: &Site, archive: &[u8]) -> io::Result<()> {
    site.sh("rm -r b; mkdir b");
    unpack(archive, &site.path("b"))
}

#[test]
fn keeps_everything_to_and_from_gnu_tar() {
    let site = Site::with_every_kind();
    site.sh("touch -d @-5.25 a/empty; chown 3000000000 a/empty");
    let ours = packed(&site, "a", ".");
    fs::write(site.path("a.tar"), &ours).unwrap();
    site.sh(&format!("{TAR} -xf a.tar -C b"));
    site.assert_same("a", "b");
    for archive in [ours, site.sh(&format!("{TAR} -cS -C a ."))] {
        extract(&site, &archive).unwrap();
        site.assert_same("a", "b");
        assert!(site.allocated("b/sparse") < 64 << 10);
    }
}

#[test]
fn reads_older_formats_as_gnu_tar_does() {
    let site = Site::with_every_kind();
    for tar in ["tar --format=gnu -S", "busybox tar"] {
        let archive = site.sh(&format!(
            "{tar} -cf a.tar -C a .; rm -rf c; mkdir c; {TAR} -xf a.tar -C c; cat a.tar"
        ));
        extract(&site, &archive).unwrap();
        site.assert_same("c", "b");
    }
    let archive = site.sh(&format!("{TAR} -cS --sparse-version=0.1 -C a ."));
    extract(&site, &archive).unwrap();
    site.assert_same("a", "b");
}

#[test]
fn packs_a_file_behind_a_link() {
    let site = Site::new();
    site.sh("echo 1 >a/f; ln -s a/f link");
    extract(&site, &packed(&site, "link", "name")).unwrap();
    site.assert_same("a/f", "b/name");
    assert_eq!(
        pack(&site.path("missing"), ".", io::sink())
            .unwrap_err()
            .kind(),
        ErrorKind::NotFound
    );
}

#[test]
fn packs_without_root_unless_a_file_is_unreadable() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("f");
    fs::write(&file, "1").unwrap();
    std::os::unix::fs::chown(&dir, Some(1000), None).unwrap();
    for (mode, expected) in [(0o644, Ok(())), (0o600, Err(ErrorKind::PermissionDenied))] {
        fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(mode)).unwrap();
        let root = nix::unistd::setfsuid(1000.into());
        let result = pack(dir.path(), ".", io::sink());
        nix::unistd::setfsuid(root);
        assert_eq!(result.map_err(|error| error.kind()), expected);
    }
}

#[test]
fn refuses_truncated_and_foreign_input() {
    let site = Site::new();
    site.sh("seq 999 >a/f; truncate -s 1M a/f");
    let archive = packed(&site, "a", ".");
    let cuts = (0..archive.len()).step_by(256).map(|len| &archive[..len]);
    for input in cuts.chain([&[b'x'; 2000][..], &[0; 2000]]) {
        assert_eq!(
            extract(&site, input).unwrap_err().kind(),
            ErrorKind::InvalidData
        );
        assert_eq!(digest(input).unwrap_err().kind(), ErrorKind::InvalidData);
    }
}

#[test]
fn never_leaves_the_folder() {
    let site = Site::new();
    site.sh("mkdir out; echo 1 >out/f; cd a; echo 2 >f; ln f g; ln -s ../out l; ln -s ../out/f m; mkdir -m 700 d");
    let before = site.snapshot("out");
    for (rename, accepted) in [
        ("^f,../out/f,", false),
        ("^f,$PWD/out/f,", false),
        ("^f,l/f,", false),
        ("^f,../out/f,R", false),
        ("^f,l/f,R", false),
        ("^l,.,", false),
        ("^f,m,", true),
        ("^f,m,R", true),
        ("^d,l,", true),
    ] {
        let archive = site.sh(&format!(
            "tar -cP -C a --transform \"s,{rename}\" l m f g d"
        ));
        assert_eq!(extract(&site, &archive).is_ok(), accepted, "{rename}");
        assert_eq!(site.snapshot("out"), before, "{rename}");
    }
}

#[test]
fn the_digest_ignores_only_times_and_holes() {
    let site = Site::new();
    let after = |script| {
        site.sh(script);
        digest(&*packed(&site, "a", ".")).unwrap()
    };
    let mut last =
        after("echo 1 >a/f; truncate -s 99K a/f; ln -s x a/l; chmod 755 a; chmod 644 a/f");
    // Digests are stored and compared across versions.
    assert_eq!(
        last,
        "e0600a47a466016b8b08f1ac76678d41b944ba4a9345f34b644e2017b1d45948"
    );
    assert_eq!(
        after("cp -p --sparse=never a/f g; mv g a/f; touch -d @5 a a/f"),
        last
    );
    xattr::set(site.path("a/f"), "user.x", b"1").unwrap();
    for change in [
        ":",
        "echo 1 >a/f",
        "echo 2 >a/f",
        "chmod 600 a/f",
        "chown 1 a/f",
        "mv a/f a/g",
        "ln -sf y a/l",
    ] {
        assert_ne!(
            std::mem::replace(&mut last, after(change)),
            last,
            "{change}"
        );
    }
}
