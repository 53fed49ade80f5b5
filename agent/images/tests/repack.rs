//! Images of release 0.1.0 can leave the store. The store is the one in that release's recording of a node.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use crate::export::{run_in, saved};
use crate::support::registry::Registry;
use crate::support::*;
use images::{Auth, CacheLimit, Error, ImageId, PullOptions, Store, no_progress};
use serde_json::json;

const RECORDING: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/tests/released/0.1.0.tar.gz"
);

/// Lists all that a container can see, except for the times of folders and the folder of AUFS.
const LIST: &str = r"
find . -name '.wh.*' -prune -o -printf '%p %y %m %U:%G %l\n' ! -type d -printf '%p %n %Ts\n' | sort
stat -c '%n %t:%T' nodes/*; cat file hard soft opaque/*";

/// Unpacks the recorded store to `dir/images`.
fn unpack(dir: &Path) {
    fs::create_dir_all(dir).unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--numeric-owner", "--xattrs", "--xattrs-include=*"]);
    let status = tar.args(["-xf", RECORDING, "./images"]).current_dir(dir);
    assert!(status.status().unwrap().success());
}

fn recorded(dir: &Path) -> Store {
    unpack(dir);
    Store::open(&dir.join("images")).unwrap()
}

fn id(store: &Store, name: &str) -> ImageId {
    store.describe(name).unwrap().id
}

fn files(store: &Store, id: ImageId) -> String {
    run_in(store, id, tempfile::tempdir().unwrap().path(), LIST)
}

#[test]
fn a_saved_image_has_the_same_files_and_the_original_is_unchanged() {
    let temp = tempfile::tempdir().unwrap();
    let store = recorded(temp.path());
    let original = store.get("tiny:1").unwrap();
    assert!(matches!(
        store.export(original.id),
        Err(Error::NoRecipe { .. })
    ));
    let state = || {
        let file = fs::metadata(original.layers[1].join("file")).unwrap();
        let inode = (file.ino(), file.ctime(), file.ctime_nsec());
        (store.list(), store.size_bytes(), inode)
    };
    let before = state();
    let archive = saved(&store, "tiny:1");
    assert_eq!(state(), before);

    let other = Store::open(&temp.path().join("other")).unwrap();
    load(&other, &archive).unwrap();
    let loaded = other.get("tiny:1").unwrap();
    assert_eq!(loaded.config, original.config);
    let expected = files(&store, original.id);
    assert!(expected.contains("./hard f 4755 3000000:7"), "{expected}");
    assert!(!expected.contains("gone") && !expected.contains("opaque/old"));
    assert_eq!(files(&other, loaded.id), expected);
    assert_eq!(files(&store, loaded.id), expected);
    for (path, name) in [
        ("home", "user.note"),
        ("hard", "user.note"),
        ("ping", "security.capability"),
    ] {
        let [then, now] =
            [&original, &loaded].map(|image| xattr::get(image.layers[0].join(path), name).unwrap());
        assert!(then.is_some() && then == now, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pushed_image_can_be_pulled() {
    let temp = tempfile::tempdir().unwrap();
    let registry = Registry::start(&temp.path().join("registry"), "", None).await;
    let (store, name) = (recorded(temp.path()), reference(&registry.name("tiny:1")));
    store.tag("tiny:1", &name).unwrap();
    let (auth, options, progress) = (Auth::Anonymous, PullOptions::default(), no_progress());
    store.push(&name, &auth, &options, &progress).await.unwrap();
    let other = Store::open(&temp.path().join("other")).unwrap();
    let pulled = other.pull(&name, &auth, &options, &progress).await.unwrap();
    assert_eq!(
        files(&other, pulled.id),
        files(&store, id(&store, "tiny:1"))
    );
}

#[test]
fn nodes_that_loaded_an_image_at_different_times_make_the_same_copy() {
    let temp = tempfile::tempdir().unwrap();
    let [early, late] = ["early", "late"].map(|name| recorded(&temp.path().join(name)));
    // The archive left these folders out, so they have the time of the load.
    let layers = late.get("tiny:1").unwrap().layers;
    for folder in [layers[0].join("nodes"), layers[1].join("home/implied")] {
        let time = SystemTime::now() + Duration::from_secs(1000);
        fs::File::open(folder).unwrap().set_modified(time).unwrap();
    }
    let other = late.repack(id(&late, "other:1")).unwrap();
    let tiny = id(&early, "tiny:1");
    let copy = early.repack(tiny).unwrap();
    assert_eq!(late.repack(tiny).unwrap(), copy);
    let base = |id| late.export(id).unwrap().layers.remove(0);
    assert_eq!(base(copy), base(other));
}

#[test]
fn a_crash_before_the_index_is_written_leaves_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let (store, dir) = (recorded(temp.path()), temp.path().join("images"));
    let (tiny, before) = (id(&store, "tiny:1"), file_counts(&dir));
    let index = fs::read(dir.join("index.json")).unwrap();
    let archive = saved(&store, "tiny:1");
    let copy = store.repack(tiny).unwrap();
    drop(store);
    assert!(Store::open(&dir).unwrap().export(copy).is_ok());

    fs::write(dir.join("index.json"), index).unwrap();
    let store = Store::open(&dir).unwrap();
    assert_eq!(file_counts(&dir), before);
    assert_eq!(fs::read_dir(dir.join("recipes")).unwrap().count(), 0);
    assert_eq!(saved(&store, "tiny:1"), archive);
}

#[test]
fn a_copy_lives_as_long_as_its_original_or_its_use() {
    let temp = tempfile::tempdir().unwrap();
    let (store, dir) = (recorded(temp.path()), temp.path().join("images"));
    let [tiny, other] = ["tiny:1", "other:1"].map(|name| id(&store, name));
    let [copy, other_copy] = [tiny, other].map(|id| store.repack(id).unwrap());
    let expected = files(&store, tiny);
    let nothing = CacheLimit {
        bytes_max: 0,
        grace: Duration::ZERO,
        now: SystemTime::now(),
    };
    assert_eq!(store.collect(&[], &nothing).unwrap().removed, []);
    store.prune(&[other], true, &[]).unwrap();
    assert!(store.describe(&other_copy.hex()).is_err());

    store.remove("tiny:1", &[copy], false).unwrap();
    drop(store);
    let store = Store::open(&dir).unwrap();
    assert_eq!(store.list()[0].id, copy);
    assert_eq!(files(&store, copy), expected);
    saved(&store, &copy.hex());
    store
        .collect(
            &[],
            &CacheLimit {
                now: SystemTime::now(),
                ..nothing
            },
        )
        .unwrap();
    assert_eq!(file_counts(&dir), (0, 0, 0));
}

#[test]
fn other_nodes_are_offered_the_copy_for_a_name_but_not_for_an_id() {
    let temp = tempfile::tempdir().unwrap();
    let store = recorded(temp.path());
    let (tiny, name) = (id(&store, "tiny:1"), reference("tiny:1"));
    let copy = store.repack(tiny).unwrap();
    let (offered, origin) = store.offer(tiny, &name);
    // The time at which the image was built.
    assert_eq!((offered, origin.at_ms), (copy, 1_714_979_289_000));
    assert_eq!(store.offer(tiny, &reference(&tiny.to_string())).0, tiny);

    let upper = temp.path().join("upper");
    fs::create_dir(&upper).unwrap();
    fs::write(upper.join("file"), "built\n").unwrap();
    let built = store.commit(Some(tiny), Some(&upper), json!({})).unwrap();
    let name = reference("built:1");
    store.tag(&built.hex(), &name).unwrap();
    let (offered, origin) = store.offer(built, &name);
    assert!(store.export(offered).is_ok());
    assert_eq!(files(&store, offered), files(&store, built));
    // A deploy replaces a pin of the original only by a newer image.
    assert!(origin.at_ms > store.tag_origin(&name).at_ms);
}
