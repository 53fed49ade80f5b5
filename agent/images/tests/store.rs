//! The store: names, removal, crashes, a full disk, concurrent loads.

use std::fs;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant, SystemTime};

use crate::support::*;
use futures_util::{StreamExt, future::BoxFuture, stream};
use images::{CacheLimit, Error, LoadOptions, Store, no_progress};
use nix::mount::{MntFlags, MsFlags, mount, umount2};

fn image(text: &str) -> TestImage {
    let base = Layer::new()
        .dir("etc", 0o755)
        .file("etc/base", "shared")
        .tar();
    TestImage::new(vec![
        (GZIP, base),
        (ZSTD, Layer::new().file("own", text).tar()),
    ])
}

#[test]
fn every_kind_of_archive_loads_to_the_same_image() {
    let temp = tempfile::tempdir().unwrap();
    let tars = || {
        vec![
            (PLAIN, Layer::new().file("a", "a").tar()),
            (PLAIN, Layer::new().file("b", "b").tar()),
        ]
    };
    let image = TestImage::new(tars());
    let layout = pack(&image.layout(Some("reg.example.com/x/y:1")));
    let mut both = image.layout(None);
    // Recent versions of `docker save` write a layout, and the names in another file.
    let blobs: Vec<String> = image
        .layers
        .iter()
        .map(|(_, blob)| blob_name(blob))
        .collect();
    let saved = serde_json::json!([{ "Config": blob_name(&image.config), "RepoTags": ["x:both"], "Layers": blobs }]);
    both.insert(
        "manifest.json".to_owned(),
        serde_json::to_vec(&saved).unwrap(),
    );
    for (what, archive, name) in [
        ("layout", layout.clone(), "reg.example.com/x/y:1"),
        ("layout.gz", gzip(&layout), "reg.example.com/x/y:1"),
        ("layout.zst", zstd(&layout), "reg.example.com/x/y:1"),
        (
            "saved",
            pack(&image.saved(&["x:saved", "x:also"])),
            "x:saved",
        ),
        ("both", pack(&both), "x:both"),
    ] {
        let dir = temp.path().join(what);
        let store = Store::open(&dir).unwrap();
        let infos = load(&store, &archive).unwrap();
        assert_eq!(infos.len(), 1, "{what}");
        assert_eq!(infos[0].id, image.id(), "{what}");
        assert_eq!((infos[0].size_bytes, infos[0].layers), (2, 2), "{what}");
        assert_eq!(infos[0].created.as_deref(), Some("2024-05-06T07:08:09Z"));
        let found = store.get(name).unwrap();
        assert_eq!(fs::read_to_string(found.layers[1].join("b")).unwrap(), "b");
        assert_eq!(file_counts(&dir), (2, 2, 0), "{what}");
        // A second load changes nothing.
        assert_eq!(load(&store, &archive).unwrap(), infos, "{what}");
        drop(store);
        assert_eq!(Store::open(&dir).unwrap().list(), infos, "{what}");
    }
    // A folder with a layout. Its image has only a bare tag, so the caller gives the name.
    let folder = temp.path().join("folder");
    for (name, bytes) in image.layout(Some("latest")) {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
    let store = Store::open(&temp.path().join("from-folder")).unwrap();
    let infos = store
        .load_path(&folder, &LoadOptions::default(), &no_progress())
        .unwrap();
    assert!(infos[0].references.is_empty());
    let options = LoadOptions {
        name: Some("by/hand".parse().unwrap()),
        ..LoadOptions::default()
    };
    let infos = store.load_path(&folder, &options, &no_progress()).unwrap();
    assert_eq!(
        infos[0].references[0].to_string(),
        "docker.io/by/hand:latest"
    );
    assert_eq!(store.get(&image.id().hex()[..8]).unwrap().id, image.id());
}

#[test]
fn symlinked_layers_of_docker_save_are_found() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let tar = Layer::new().file("a", "a").tar();
    let image = TestImage::new(vec![(PLAIN, tar.clone()), (PLAIN, tar)]);
    let mut files = image.saved(&["x:1"]);
    files.remove("1abc/layer.tar");
    let mut archive = tar::Builder::new(pack(&files));
    // The link must come before the end that `pack` has written.
    let mut bytes = std::mem::take(archive.get_mut());
    bytes.truncate(bytes.len() - 1024);
    bytes.extend(
        Layer::new()
            .symlink("1abc/layer.tar", "../0abc/layer.tar")
            .tar(),
    );
    drop(archive);
    assert_eq!(load(&store, &bytes).unwrap()[0].layers, 2);
}

#[test]
fn the_image_for_the_host_platform_is_loaded() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let (ours, theirs) = (image("ours"), image("theirs"));
    let platform = |image: &TestImage, arch: &str| {
        let mut entry = descriptor(MANIFEST, &image.manifest);
        entry["platform"] = serde_json::json!({ "os": "linux", "architecture": arch });
        entry
    };
    let index = serde_json::json!({ "schemaVersion": 2, "mediaType": INDEX,
        "manifests": [platform(&theirs, "pdp11"), platform(&ours, host_arch())] });
    let index = serde_json::to_vec(&index).unwrap();
    // The index is first in the layout itself, then nested in the layout's index. The blobs of the other platform are
    // missing.
    let mut files = ours.blobs();
    files.insert("index.json".to_owned(), index.clone());
    assert_eq!(load(&store, &pack(&files)).unwrap()[0].id, ours.id());
    let mut entry = descriptor(INDEX, &index);
    entry["annotations"] =
        serde_json::json!({ "io.containerd.image.name": "docker.io/library/multi:1" });
    files.insert(blob_name(&index), index);
    let outer = serde_json::to_vec(&serde_json::json!({ "manifests": [entry] })).unwrap();
    files.insert("index.json".to_owned(), outer);
    load(&store, &pack(&files)).unwrap();
    assert_eq!(store.get("multi:1").unwrap().id, ours.id());
}

#[test]
fn removal_keeps_shared_layers() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let store = Store::open(dir).unwrap();
    let (a, b) = (image("a"), image("b"));
    load(&store, &pack(&a.layout(Some("a:1")))).unwrap();
    load(&store, &pack(&b.layout(Some("b:1")))).unwrap();
    assert_eq!(file_counts(dir), (4, 3, 0), "the lowest layer is shared");
    let error = store.remove("a:1", &[a.id()], false).unwrap_err();
    assert!(matches!(error, Error::InUse { .. }), "{error}");
    assert!(store.get("a:1").is_ok());
    let removed = store.remove("a:1", &[b.id()], false).unwrap();
    assert_eq!(removed.deleted, Some(a.id()));
    assert_eq!(file_counts(dir), (2, 2, 0));
    let error = store.get("a:1").unwrap_err().to_string();
    for text in [
        "`a:1`",
        "docker.io/library/a:1",
        "image load -i FILE",
        "image pull a:1",
    ] {
        assert!(error.contains(text), "{error}");
    }
    assert!(matches!(
        store.remove("a:1", &[], false),
        Err(Error::NotFound { .. })
    ));
    // A forced removal of an image in use only removes its name. Pruning removes the image later.
    assert_eq!(store.remove("b:1", &[b.id()], true).unwrap().deleted, None);
    assert!(store.get(&b.id().to_string()).is_ok());
    let limit = CacheLimit {
        bytes_max: 0,
        grace: Duration::from_secs(3600),
        now: SystemTime::now(),
    };
    let later = CacheLimit {
        now: limit.now + 2 * limit.grace,
        ..limit
    };
    assert_eq!(store.collect(&[], &limit).unwrap().removed, []);
    assert_eq!(store.collect(&[b.id()], &later).unwrap().removed, []);
    assert_eq!(
        store.collect(&[], &later).unwrap().removed[0].deleted,
        Some(b.id())
    );
    assert_eq!(file_counts(dir), (0, 0, 0));
}

#[test]
fn leftovers_of_a_crash_are_removed_at_the_next_start() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let (whole, torn) = (image("whole"), image("torn"));
    let (lost_layer, lost_blob);
    {
        let store = Store::open(dir).unwrap();
        load(&store, &pack(&whole.layout(Some("whole:1")))).unwrap();
        load(&store, &pack(&torn.layout(Some("torn:1")))).unwrap();
        lost_layer = store.get("torn:1").unwrap().layers[1].clone();
        lost_blob = dir.join(blob_name(&torn.config));
        assert!(
            matches!(Store::open(dir), Err(Error::Locked { .. })),
            "only one process can open the store"
        );
    }
    // Leftovers of a crash while unpacking, while writing the index, and between a rename and the commit.
    fs::create_dir_all(dir.join("tmp/7/diff/usr/bin")).unwrap();
    fs::write(dir.join("tmp/7/diff/usr/bin/half"), "ha").unwrap();
    fs::write(dir.join("tmp/stray"), "x").unwrap();
    fs::create_dir_all(dir.join("layers").join("0".repeat(64)).join("etc")).unwrap();
    fs::write(dir.join("blobs/sha256").join("1".repeat(64)), "x").unwrap();
    fs::write(dir.join("index.json.new"), "{\"ver").unwrap();
    // A layer that the disk has lost.
    fs::remove_dir_all(&lost_layer).unwrap();
    let store = Store::open(dir).unwrap();
    assert_eq!(file_counts(dir), (2, 2, 0));
    assert_eq!(store.list().len(), 1);
    assert!(store.get("whole:1").is_ok() && store.resolve("torn:1").unwrap().is_none());
    load(&store, &pack(&torn.layout(Some("torn:1")))).unwrap();
    drop(store);
    fs::write(lost_blob, "rotten").unwrap();
    let store = Store::open(dir).unwrap();
    assert_eq!(store.list().len(), 1);
    drop(store);
    fs::write(dir.join("index.json"), "{").unwrap();
    let error = Store::open(dir).err().unwrap();
    assert!(matches!(&error, Error::DamagedIndex { .. }), "{error}");
    assert_eq!(
        fs::read_dir(dir.join("layers")).unwrap().count(),
        2,
        "a damaged index deletes no layers"
    );
}

/// Reader that waits at a barrier after its first read, which makes the loads overlap.
struct BarrierReader<'a>(&'a [u8], Option<Arc<Barrier>>);

impl Read for BarrierReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let n = self.0.read(buffer)?;
        if let Some(barrier) = self.1.take() {
            barrier.wait();
        }
        Ok(n)
    }
}

#[test]
fn concurrent_loads_share_layers() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let store = Store::open(dir).unwrap();
    let barrier = Arc::new(Barrier::new(8));
    let images: Vec<TestImage> = (0..4).map(|n| image(&format!("{n}"))).collect();
    std::thread::scope(|scope| {
        for thread in 0..8 {
            // Loads each image twice. All share the lowest layer, and one image is damaged.
            let (store, barrier) = (store.clone(), barrier.clone());
            let bad = thread == 7;
            let mut image = images[thread % 4].clone();
            if bad {
                image = self::image("bad");
                image.layers[1].1 = gzip(b"bad");
                image.describe();
            }
            scope.spawn(move || {
                let archive = pack(&image.layout(Some(&format!("t:{}", thread % 4))));
                let result = store.load(
                    "t",
                    BarrierReader(&archive, Some(barrier)),
                    &LoadOptions::default(),
                    &no_progress(),
                );
                assert_eq!(result.is_err(), bad, "{result:?}");
            });
        }
    });
    assert_eq!(store.list().len(), 4);
    assert_eq!(file_counts(dir), (8, 5, 0));
    for n in 0..4 {
        let image = store.get(&format!("t:{n}")).unwrap();
        assert_eq!(
            fs::read_to_string(image.layers[1].join("own")).unwrap(),
            n.to_string()
        );
    }
}

/// Small file system, unmounted when dropped.
struct SmallDisk(std::path::PathBuf);

impl SmallDisk {
    fn new(at: &Path, options: &str) -> Self {
        fs::create_dir(at).unwrap();
        mount(
            Some("tmpfs"),
            at,
            Some("tmpfs"),
            MsFlags::empty(),
            Some(options),
        )
        .unwrap();
        Self(at.to_owned())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        umount2(&self.0, MntFlags::MNT_DETACH).unwrap();
    }
}

#[test]
fn a_full_disk_is_reported_and_cleaned_up() {
    let temp = tempfile::tempdir().unwrap();
    let small = TestImage::new(vec![(GZIP, Layer::new().file("small", "fits").tar())]);
    let big = Layer::new()
        .file("big", &"0123456789abcdef".repeat(1 << 19))
        .tar();
    for (what, image) in [
        // A plain layer doesn't fit; a compressed one doesn't; a layer has too many files.
        ("archive", TestImage::new(vec![(PLAIN, big.clone())])),
        ("layer", TestImage::new(vec![(GZIP, big.clone())])),
        ("files", {
            let layer = (0..2000).fold(Layer::new(), |layer, n| layer.file(&format!("f{n}"), ""));
            TestImage::new(vec![(GZIP, layer.tar())])
        }),
    ] {
        let disk = SmallDisk::new(&temp.path().join(what), "size=4m,nr_inodes=1000");
        let dir = disk.0.join("images");
        let store = Store::open(&dir).unwrap();
        load(&store, &pack(&small.layout(Some("small:1")))).unwrap();
        let error = load(&store, &pack(&image.layout(Some("big:1")))).unwrap_err();
        let Error::DiskFull { path, .. } = &error else {
            panic!("{what}: {error:?}")
        };
        assert!(path.starts_with(&dir), "{error}");
        assert!(error.to_string().contains("bytes free"), "{error}");
        assert_eq!(file_counts(&dir), (2, 1, 0), "{what}");
        assert!(store.get("small:1").is_ok());
        // The space is free again.
        load(&store, &pack(&small.layout(Some("small:2")))).unwrap();
        drop(store);
        assert_eq!(Store::open(&dir).unwrap().list()[0].references.len(), 2);
    }
}

#[test]
fn an_image_is_removed_from_a_full_disk() {
    let temp = tempfile::tempdir().unwrap();
    let disk = SmallDisk::new(&temp.path().join("disk"), "size=1m");
    let store = Store::open(&disk.0).unwrap();
    load(&store, &pack(&image("a").layout(Some("a:1")))).unwrap();
    fs::write(disk.0.join("filler"), vec![1; 1 << 20]).unwrap_err();
    store.remove("a:1", &[], false).unwrap();
    assert_eq!(file_counts(&disk.0), (0, 0, 0));
}

struct OneBlob(Vec<u8>);

impl images::LayerSource for OneBlob {
    fn read(
        &self,
        layer: images::Digest,
        offset: u64,
    ) -> BoxFuture<'_, images::Result<images::Chunks<'_>>> {
        if layer != images::Digest::of(&self.0) {
            return Box::pin(async {
                Err(Error::Peer {
                    node: "other".into(),
                    reason: "no such layer".into(),
                })
            });
        }
        let data = self.0[offset as usize..].to_vec();
        Box::pin(async { Ok(stream::iter([Ok(data.into())]).boxed()) })
    }
}

#[test]
fn a_layer_needs_disk_space_only_once() {
    let temp = tempfile::tempdir().unwrap();
    let disk = SmallDisk::new(&temp.path().join("disk"), "size=4m");
    let store = Store::open(&disk.0).unwrap();
    let tar = Layer::new().file("big", &"x".repeat(3 << 20)).tar();
    let image = TestImage::new(vec![(PLAIN, tar.clone())]);
    load(&store, &pack(&image.saved(&["a:1"]))).unwrap();
    // A layout names its layers, so a stored one needs no space at all.
    load(&store, &pack(&image.layout(Some("a:1")))).unwrap();
    store.remove("a:1", &[], false).unwrap();
    let (id, source, progress) = (image.id(), OneBlob(tar), no_progress());
    let received = async {
        store
            .receive(id, image.manifest, image.config, &[&source], &progress)
            .await
    };
    tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(received)
        .unwrap();
}

#[test]
fn a_layer_that_occurs_twice_inherits_from_its_own_lower_layers() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let lower = |mode| {
        (
            GZIP,
            Layer::new().dir("implied", mode).dir("late", mode).tar(),
        )
    };
    let upper = Layer::new()
        .file("implied/a", "a")
        .file("late/b", "b")
        .dir("late", 0o711)
        .tar();
    let upper = (GZIP, upper);
    let image = TestImage::new(vec![lower(0o700), upper.clone(), lower(0o1777), upper]);
    load(&store, &pack(&image.layout(Some("a:1")))).unwrap();
    let layers = store.get("a:1").unwrap().layers;
    let modes = |at: usize| {
        ["implied", "late"].map(|dir| fs::metadata(layers[at].join(dir)).unwrap().mode() & 0o7777)
    };
    assert_eq!([modes(1), modes(3)], [[0o700, 0o711], [0o1777, 0o711]]);
}

#[test]
fn a_change_of_names_completes_after_reused_lookups_have_expired() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    load(&store, &pack(&image("a").layout(Some("a:1")))).unwrap();
    // A new name, and the same name again.
    for _ in 0..2 {
        let until = Instant::now() + Duration::from_millis(200);
        store.allow_reuse(until);
        store.tag("a:1", &reference("b:1")).unwrap();
        assert!(Instant::now() >= until);
    }
}

#[tokio::test]
async fn each_layer_comes_from_a_source_that_has_it() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let image = image("a");
    let [first, second] = [1, 0].map(|at| OneBlob(image.layers[at].1.clone()));
    store
        .receive(
            image.id(),
            image.manifest,
            image.config,
            &[&first, &second],
            &no_progress(),
        )
        .await
        .unwrap();
    assert_eq!(file_counts(temp.path()), (2, 2, 0));
}
