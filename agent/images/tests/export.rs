//! Images that leave the store: exact layers, commits, and stores of earlier releases.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::Command;

use crate::support::*;
use images::{Digest, Error, ImageId, Store, mount_rootfs, unmount_rootfs};
use serde_json::json;

pub fn saved(store: &Store, name: &str) -> Vec<u8> {
    let mut archive = Vec::new();
    store
        .save(&[name.to_owned()])
        .unwrap()
        .write(&mut archive)
        .unwrap();
    archive
}

/// Mounts an image, runs a script in its root folder and returns the output. Leaves the changes in `dir/upper`.
pub fn run_in(store: &Store, id: ImageId, dir: &Path, script: &str) -> String {
    let rootfs = mount_rootfs(&store.get(&id.hex()).unwrap(), dir).unwrap();
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(&rootfs)
        .output()
        .unwrap();
    nix::mount::umount2(&rootfs, nix::mount::MntFlags::MNT_DETACH).unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn unusual_layers_are_produced_byte_for_byte() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let through_link = || {
        Layer::new()
            .dir("d", 0o755)
            .symlink("l", "/d")
            .file("l/f", "first")
    };
    for (what, tar) in [
        ("empty", Layer::new().tar()),
        ("through a link", through_link().tar()),
        (
            "replaced file",
            through_link().file("d/f", "second").file("g", "g").tar(),
        ),
        ("replaced link", through_link().symlink("l", "other").tar()),
        (
            "whiteout with data",
            Layer::new().file(".wh.a", "data").file("a", "a").tar(),
        ),
        (
            "trailing bytes",
            [through_link().tar(), b"trailer".to_vec()].concat(),
        ),
    ] {
        let image = TestImage::new(vec![(GZIP, tar.clone())]);
        load(&store, &pack(&image.layout(None))).unwrap();
        let layer = &store.export(image.id()).unwrap().layers[0];
        let mut again = Vec::new();
        store
            .open_blob(&layer.digest)
            .unwrap()
            .unwrap()
            .read_to_end(&mut again)
            .unwrap();
        assert!(again == tar && layer.size == tar.len() as u64, "{what}");
    }
    assert!(store.open_blob(&Digest::of(b"other")).unwrap().is_none());
}

#[test]
fn a_commit_has_the_same_files_in_another_store() {
    const CHANGE: &str = "rm gone; rm -r old; mkdir old; echo new > old/new; ln old/new hard; mkfifo pipe
        long=$(printf %0150d 0); echo long > $long; ln -s $long soft; chown 3000000:7 hard; chmod 4750 hard";
    const LIST: &str =
        "find . -printf '%p %y %m %U:%G %l\n' | sort; cat soft hard; stat -c %h hard";
    let temp = tempfile::tempdir().unwrap();
    let [store, copying, other] =
        ["a", "b", "c"].map(|name| Store::open(&temp.path().join(name)).unwrap());
    let base = TestImage::new(vec![(
        GZIP,
        Layer::new().file("gone", "g").file("old/f", "f").tar(),
    )]);
    for store in [&store, &copying] {
        load(store, &pack(&base.layout(None))).unwrap();
    }
    let dir = temp.path().join("container");
    let expected = run_in(&store, base.id(), &dir, &format!("{CHANGE}; {LIST}"));
    let upper = dir.join("upper");
    xattr::set(upper.join("hard"), "trusted.note", b"a\nb").unwrap();
    let id = copying
        .commit(Some(base.id()), Some(&upper), json!({}))
        .unwrap();
    assert_eq!(
        store
            .commit_moving(Some(base.id()), Some(&upper), json!({}))
            .unwrap(),
        id
    );
    assert!(!upper.exists());
    assert_eq!(load(&other, &saved(&store, &id.hex())).unwrap()[0].id, id);
    for store in [&store, &copying, &other] {
        unmount_rootfs(&dir).unwrap();
        assert_eq!(run_in(store, id, &dir, LIST), expected);
        let file = store.get(&id.hex()).unwrap().layers[1].join("hard");
        assert_eq!(xattr::get(file, "trusted.note").unwrap().unwrap(), b"a\nb");
    }
}

#[test]
fn the_index_lists_only_synced_commits() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    let commit = |base, author: &str| {
        store
            .commit_moving(base, None, json!({ "author": author }))
            .unwrap()
    };
    let step = commit(None, "step");
    let app = commit(Some(step), "app");
    for name in ["app", "spare"] {
        store.tag(&app.hex(), &reference(name)).unwrap();
    }
    commit(Some(app), "unsynced");
    store.remove("spare", &[], false).unwrap();
    drop(store);
    let store = Store::open(temp.path()).unwrap();
    assert_eq!(
        (store.list().len(), store.build_steps(app)),
        (2, vec![step])
    );

    let hold = store.hold(app);
    assert_eq!(store.remove("app", &[], false).unwrap().deleted, None);
    assert_eq!(store.prune(&[app, step], true, &[]).unwrap().removed, []);
    drop(hold);
    assert_eq!(
        store.prune(&[app, step], true, &[]).unwrap().removed.len(),
        2
    );
}

#[test]
fn layers_without_a_recipe_get_one_from_the_next_load() {
    let temp = tempfile::tempdir().unwrap();
    let old = image("old");
    let archive = pack(&old.layout(Some("old:1")));
    load(&Store::open(temp.path()).unwrap(), &archive).unwrap();
    fs::remove_dir_all(temp.path().join("recipes")).unwrap();
    let store = Store::open(temp.path()).unwrap();
    assert!(store.get("old:1").unwrap().layers[1].join("own").exists());
    let built = store.commit(Some(old.id()), None, json!({})).unwrap();
    assert!(matches!(store.export(built), Err(Error::NoRecipe { .. })));
    assert_ne!(store.repack(built).unwrap(), built);
    load(&store, &archive).unwrap();
    assert_eq!(
        load(&store, &saved(&store, &built.hex())).unwrap()[0].id,
        built
    );
}

#[test]
fn a_damaged_layer_is_not_saved() {
    let temp = tempfile::tempdir().unwrap();
    let store = Store::open(temp.path()).unwrap();
    load(&store, &pack(&image("good").layout(Some("a:1")))).unwrap();
    for content in ["evil", ""] {
        fs::write(store.get("a:1").unwrap().layers[1].join("own"), content).unwrap();
        let error = store
            .save(&["a".to_owned()])
            .unwrap()
            .write(&mut Vec::new())
            .unwrap_err();
        assert!(error.to_string().contains("is damaged"), "{error}");
    }
}
