//! Interrupted rounds, full disks and bad input.

use std::io::{self, ErrorKind};

use volume_data::{Progress, receive, send};

use crate::support::{Site, settle};

#[test]
fn recovers_from_an_interruption_even_if_the_source_changes_back() {
    let site = Site::new();
    site.sh(
        "mkdir -p a/d other/e; head -c 200000 /dev/urandom >a/big; cp a/big other
        seq 9 >a/d/f; seq 20 >a/f; seq 21 >other/f; ln other/f other/e/g; ln -s x other/d",
    );
    settle();
    site.round();
    for limit in (0..).step_by(17) {
        site.sh("mv a first; mv other a");
        let (sent, received) = site.try_round(limit);
        site.sh("mv a other; mv first a");
        assert!(site.exact_round().1 < 100);
        if received.is_ok() {
            return sent.unwrap();
        }
        assert_eq!(sent.unwrap_err().to_string(), "cut");
        assert_eq!(received.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    }
}

#[test]
fn recovers_from_a_partly_patched_file() {
    let site = Site::new();
    site.sh("head -c 200000 /dev/urandom | tee old >a/f");
    site.round();
    site.sh("head -c 200000 /dev/urandom >a/f");
    site.try_round(70_000).1.unwrap_err();
    site.sh("cp old a/f");
    assert_eq!(site.exact_round().1, 64 << 10);
}

#[test]
fn continues_after_a_full_disk() {
    let site = Site::with_mounts();
    site.sh("mount -t tmpfs -o size=1M none b; head -c 3M /dev/urandom >a/big");
    let error = site.try_round(usize::MAX).1.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    assert!(error.to_string().contains("b/big"));
    site.sh("mount -o remount,size=4M b");
    assert_eq!(site.exact_round().1, 2 << 20);
    site.sh("umount -l b");
}

#[test]
fn the_copy_is_on_the_disk_after_each_round() {
    let site = Site::with_mounts();
    site.sh("mkdir c a/d; truncate -s 16M disk; mkfs.ext4 -q disk; mount -o loop disk b");
    for change in [
        "seq 9999 >a/d/f; seq 9 >a/g",
        "seq 2 9999 >a/d/f; mv a/g a/h",
    ] {
        site.sh(change);
        site.round();
        site.sh("cp disk crashed; mount -o loop crashed c");
        site.assert_same("a", "c");
        site.sh("umount -l c; rm crashed");
    }
    site.sh("umount -l b");
}

#[test]
fn refuses_mount_points_and_deep_folders() {
    let site = Site::with_mounts();
    let error = || site.try_round(usize::MAX).0.unwrap_err().to_string();
    site.sh("mkdir a/m other; mount --bind other a/m");
    assert!(error().contains("a/m\": is a mount point"));
    site.sh(&format!("umount -l a/m; mkdir -p a{}", "/d".repeat(257)));
    assert!(error().contains("levels of folders"));
}

#[test]
fn follows_no_link_in_the_copy() {
    let site = Site::new();
    site.sh("mkdir -p out a/d/e; echo 1 >out/f; echo 2 >a/d/e/f");
    let before = site.snapshot("out");
    for swap in [
        "rm b/d/e/f; ln -s ../../../out/f b/d/e/f",
        "rm -r b/d/e; ln -s ../../out b/d/e",
    ] {
        site.exact_round();
        site.sh(&format!("{swap}; echo 3 >>a/d/e/f"));
        site.try_round(usize::MAX).1.unwrap_err();
        assert_eq!(site.snapshot("out"), before);
    }
}

#[test]
fn damaged_streams_stay_inside_the_copy() {
    let site = Site::with_mounts();
    site.sh("mkdir t; mount -t tmpfs none t; mkdir t/out; ln -s ../out a/lnk; echo 1 >a/xxxxxxxx");
    let before = site.snapshot("t/out");
    let mut stream = Vec::new();
    let index_of_empty_folder = [6, 0, 0, 0, 0, 0, 2];
    send(&site.path("a"), &index_of_empty_folder[..], &mut stream).unwrap();
    let replay = |at: usize, bytes: &[u8]| {
        let mut stream = stream.clone();
        stream[at..at + bytes.len()].copy_from_slice(bytes);
        let _ = std::fs::remove_dir_all(site.path("t/b"));
        receive(
            &site.path("t/b"),
            &site.path("t/index"),
            &*stream,
            io::sink(),
            &Progress::default(),
        )
    };
    replay(0, b"").unwrap();
    let name = stream
        .windows(8)
        .position(|bytes| bytes == b"xxxxxxxx")
        .unwrap();
    replay(name, b"../out/f").unwrap_err();
    replay(name, b"lnk/file").unwrap_err();
    for at in 0..stream.len() {
        for byte in [0, 1, 252, 253] {
            let _ = replay(at, &[byte]);
        }
    }
    assert_eq!(site.snapshot("t/out"), before);
    site.sh("umount -l t");
}
