//! Irregular images that Docker accepts.

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;
use std::process::Command;

use images::{Digest, LoadOptions, Platform, Store, mount_rootfs, unmount_rootfs};
use serde_json::json;
use tar::EntryType;

use crate::support::*;

/// Loads a layer, checks that it is exported unchanged, and returns its folder.
fn unpacked(store: &Store, kind: &str, tar: &[u8]) -> PathBuf {
    let image = TestImage::new(vec![(kind, tar.to_vec())]);
    load(store, &pack(&image.layout(None))).unwrap();
    let mut again = Vec::new();
    let mut blob = store.open_blob(&Digest::of(tar)).unwrap().unwrap();
    blob.read_to_end(&mut again).unwrap();
    assert!(again == tar);
    store.get(&image.id().hex()).unwrap().layers.remove(0)
}

#[test]
fn a_layer_may_be_empty_or_lack_its_last_padding() {
    for kind in [PLAIN, GZIP] {
        let temp = tempfile::tempdir().unwrap();
        let store = Store::open(temp.path()).unwrap();
        let tar = Layer::new().file("f", "abc").tar();
        let cut = TestImage::new(vec![(kind, tar[..514].to_vec())]);
        let (archive, options) = (pack(&cut.layout(None)), LoadOptions::default());
        refused_with(
            &store,
            temp.path(),
            kind,
            &archive,
            &options,
            &["truncated"],
        );
        store.import("input", &b""[..], json!({})).unwrap_err();

        assert_eq!(
            fs::read_dir(unpacked(&store, kind, b"")).unwrap().count(),
            0
        );
        for end in [515, 600] {
            let tree = unpacked(&store, kind, &tar[..end]);
            assert_eq!(fs::read_to_string(tree.join("f")).unwrap(), "abc");
        }
    }
}

#[test]
fn dots_in_a_path_are_resolved_inside_the_layer() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let layer = Layer::new()
        .file("a/../b", "x")
        .symlink("deep", "/c/d")
        .file("deep/../e", "x")
        .link("/../f", "a/../b");
    let tree = unpacked(&store, PLAIN, &layer.tar());
    let mut names: Vec<_> = fs::read_dir(tree)
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    names.sort();
    assert_eq!(names, ["b", "deep", "e", "f"]);
}

#[test]
fn sparse_files_of_all_pax_formats_keep_their_holes() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(&temp.path().join("images")).unwrap();
    let original = temp.path().join("lastlog");
    let file = File::create(&original).unwrap();
    // Enough extents for a map of several blocks.
    for n in 1..=60_u8 {
        file.write_all_at(&[n; 100], u64::from(n) << 17).unwrap();
    }
    file.set_len(16 << 20).unwrap();
    fs::write(temp.path().join("after"), "after").unwrap();
    for version in ["0.0", "0.1", "1.0"] {
        let output = Command::new("tar")
            .args([
                "-cS",
                "--format=pax",
                "--hole-detection=raw",
                "--sparse-version",
                version,
            ])
            .args(["lastlog", "after"])
            .current_dir(temp.path())
            .output()
            .unwrap();
        assert!(
            output.status.success() && output.stdout.len() < 1 << 20,
            "{version}"
        );
        let tree = unpacked(&store, GZIP, &output.stdout);
        let copy = tree.join("lastlog");
        assert!(
            fs::read(&copy).unwrap() == fs::read(&original).unwrap(),
            "{version}"
        );
        assert!(
            fs::metadata(&copy).unwrap().blocks() * 512 < 8 << 20,
            "{version}"
        );
        assert_eq!(fs::read_to_string(tree.join("after")).unwrap(), "after");
    }
}

#[test]
fn bad_maps_of_sparse_files_are_refused() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    for (size, map, text) in [
        ("9", "0,2,1,1", "bad map"),
        ("9", "7,3", "bad map"),
        ("9", "0,2", "bad map"),
        ("9", "0,3,4", "bad map"),
        ("9", "18446744073709551615,3", "bad map"),
        ("1000000000000000", "0,3", "too large"),
    ] {
        let records = [
            ("GNU.sparse.size", size.as_bytes()),
            ("GNU.sparse.map", map.as_bytes()),
        ];
        let tar = Layer::new().pax(&records).file("f", "abc").tar();
        let archive = pack(&TestImage::new(vec![(PLAIN, tar)]).layout(None));
        refused_with(
            &store,
            temp.path(),
            map,
            &archive,
            &LoadOptions::default(),
            &[text],
        );
    }
}

#[test]
fn the_root_folder_is_open_to_all_users() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(&temp.path().join("images")).unwrap();
    let layer = Layer::new().raw("./", EntryType::Directory, 0o700, (7, 8), "", b"");
    let image = TestImage::new(vec![(PLAIN, layer.tar())]);
    load(&store, &pack(&image.layout(Some("private:1")))).unwrap();
    let dir = temp.path().join("container");
    let root = fs::metadata(mount_rootfs(&store.get("private:1").unwrap(), &dir).unwrap());
    unmount_rootfs(&dir).unwrap();
    let root = root.unwrap();
    assert_eq!(
        (root.mode() & 0o7777, root.uid(), root.gid()),
        (0o755, 0, 0)
    );
}

#[test]
fn the_best_variant_of_an_archive_gets_its_name() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let (usual, high) = (image("usual"), image("high"));
    let mut files = usual.layout(None);
    files.extend(high.blobs());
    let entries = [(&usual, ""), (&high, "v99")].map(|(image, variant)| {
        let mut entry = descriptor(MANIFEST, &image.manifest);
        entry["platform"] = json!(Platform::named(&format!("linux/{}/{variant}", host_arch())));
        entry["annotations"] = json!({ "io.containerd.image.name": "app:1" });
        entry
    });
    files.insert(
        "index.json".to_owned(),
        json!({ "manifests": entries }).to_string().into_bytes(),
    );
    load(&store, &pack(&files)).unwrap();
    assert_eq!(store.get("app:1").unwrap().id, usual.id());
}
