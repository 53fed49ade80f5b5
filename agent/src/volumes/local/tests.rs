//! Tests of named volumes. Those that mount need root.

use super::*;
use api::model::TaskId;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

struct Node {
    dir: tempfile::TempDir,
    volumes: Volumes,
}

fn node() -> Node {
    let dir = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(dir.path());
    Node { dir, volumes }
}

impl Node {
    /// Returns the directory of a task that uses these volumes.
    fn task(&self, id: u128, volumes: &[&str]) -> TaskDir {
        let task = TaskDir::new(&self.dir.path().join("containers"), TaskId(id));
        fs::create_dir_all(task.path()).unwrap();
        let names = volumes.iter().map(|name| (*name).to_owned()).collect();
        let registered = self.volumes.register(format!("web.{id}"), &task, names);
        registered.unwrap();
        task
    }

    fn open(&self, name: &str, seed: Option<&Path>) -> Result<PathBuf, VolumeError> {
        let task = TaskDir::new(self.dir.path(), TaskId(99));
        let options = MountOptions::default();
        self.volumes.open(name, &options, seed, &task)
    }

    /// Returns a directory of an image with this file.
    fn seed(&self, file: &str) -> PathBuf {
        let seed = self.dir.path().join("image/data");
        fs::create_dir_all(&seed).unwrap();
        fs::write(seed.join(file), "from the image").unwrap();
        seed
    }
}

fn device(kind: &str, device: &str, o: &str) -> MountOptions {
    let options = [("type", kind), ("device", device), ("o", o)];
    MountOptions {
        driver_opts: options
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
        ..MountOptions::default()
    }
}

#[test]
fn a_new_volume_gets_the_images_files_and_an_existing_one_keeps_its_own() {
    let node = node();
    let seed = node.seed("file");
    symlink("file", seed.join("link")).unwrap();
    fs::set_permissions(&seed, fs::Permissions::from_mode(0o700)).unwrap();
    let data = node.open("shop_data", Some(&seed)).unwrap();
    assert!(data.ends_with("volumes/shop_data/_data"), "{data:?}");
    assert_eq!(
        fs::read_to_string(data.join("link")).unwrap(),
        "from the image"
    );
    assert_eq!(fs::metadata(&data).unwrap().mode() & 0o777, 0o700);
    fs::write(data.join("file"), "mine").unwrap();
    assert_eq!(node.open("shop_data", Some(&seed)).unwrap(), data);
    assert_eq!(fs::read_to_string(data.join("file")).unwrap(), "mine");
}

#[test]
fn a_volume_that_is_still_empty_gets_the_files_of_the_next_image() {
    let node = node();
    let data = node.open("static", None).unwrap();
    node.open("static", Some(&node.seed("page"))).unwrap();
    assert!(data.join("page").exists());
}

#[test]
fn tasks_that_start_together_share_a_new_volume() {
    let node = node();
    let seed = node.seed("0");
    for n in 1..200 {
        fs::write(seed.join(n.to_string()), "from the image").unwrap();
    }
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                let data = node.open("shared", Some(&seed)).unwrap();
                assert_eq!(fs::read_dir(data).unwrap().count(), 200);
            });
        }
    });
}

#[test]
fn a_name_that_is_unsafe_as_a_directory_is_refused() {
    let node = node();
    for name in ["", ".", "..", "a/b", "-a", "a\0"] {
        let refused = |error| matches!(error, VolumeError::Name(_));
        assert!(refused(node.open(name, None).unwrap_err()), "{name:?}");
        assert!(
            refused(
                node.volumes
                    .remove_volume(name, Removal::Permanent)
                    .unwrap_err()
            ),
            "{name:?}"
        );
    }
}

#[test]
fn an_incomplete_volume_is_created_again() {
    let node = node();
    fs::create_dir_all(node.dir.path().join("volumes/v/_new/left")).unwrap();
    assert!(node.volumes.names_with_data().is_empty());
    let data = node.open("v", None).unwrap();
    assert_eq!(fs::read_dir(data).unwrap().count(), 0);
}

#[test]
fn volumes_of_version_0_1_are_listed_and_used() {
    let node = node();
    let data = node.dir.path().join("volumes/old/_data");
    fs::create_dir_all(&data).unwrap();
    fs::write(data.join("file"), "old").unwrap();
    assert_eq!(node.open("old", Some(&node.seed("new"))).unwrap(), data);
    assert!(!data.join("new").exists());
    let listed = node.volumes.list(&[]);
    assert_eq!((listed.len(), listed[0].name.as_str()), (1, "old"));
    assert!(listed[0].record.created_at > 0 && listed[0].size.unwrap() > 0);
    assert_eq!(node.volumes.names_with_data(), ["old"]);
}

#[test]
fn only_an_unused_volume_is_removed() {
    let node = node();
    let task = node.task(1, &["data"]);
    let data = node.open("data", Some(&node.seed("file"))).unwrap();
    let refused = node
        .volumes
        .remove_volume("data", Removal::Permanent)
        .unwrap_err()
        .to_string();
    assert_eq!(refused, "volume data is in use by web.1");
    node.volumes.release(&task).unwrap();
    assert!(data.join("file").exists());
    assert!(
        node.volumes
            .remove_volume("data", Removal::Permanent)
            .unwrap()
            .size
            .is_some()
    );
    assert!(!node.dir.path().join("volumes/data").exists());
    let missing = node
        .volumes
        .remove_volume("data", Removal::Permanent)
        .unwrap_err();
    assert!(matches!(missing, VolumeError::NotFound(_)), "{missing}");
}

#[test]
fn a_device_is_mounted_until_its_last_task_ends() {
    assert!(
        nix::unistd::geteuid().is_root(),
        "this test mounts: run it as root"
    );
    let node = node();
    let options = device("tmpfs", "tmpfs", "size=1m,uid=7");
    let tasks = [node.task(1, &["fast"]), node.task(2, &["fast"])];
    let open = |task| {
        node.volumes
            .open("fast", &options, Some(&node.seed("file")), task)
    };
    let data = open(&tasks[0]).unwrap();
    assert_eq!(open(&tasks[1]).unwrap(), data);
    let is_mounted = || statfs(&data).unwrap().filesystem_type() == TMPFS_MAGIC;
    assert!(is_mounted());
    assert!(
        data.join("file").exists(),
        "an empty device gets the image's files"
    );
    // Its files are in memory, so the managers must not bind tasks to this node.
    assert!(node.volumes.names_with_data().is_empty());
    node.volumes.release(&tasks[0]).unwrap();
    assert!(is_mounted());
    node.volumes.release(&tasks[1]).unwrap();
    assert!(!is_mounted());
    assert_eq!(
        node.volumes.list(&[])[0].record.driver_opts,
        options.driver_opts
    );
    node.volumes
        .remove_volume("fast", Removal::Permanent)
        .unwrap();
    assert!(node.volumes.list(&[]).is_empty());
}

#[test]
fn removing_a_bound_directory_keeps_its_files() {
    assert!(
        nix::unistd::geteuid().is_root(),
        "this test mounts: run it as root"
    );
    let node = node();
    let source = node.seed("file");
    let options = device("none", source.to_str().unwrap(), "bind");
    let task = node.task(1, &["bound"]);
    let data = node.volumes.open("bound", &options, None, &task).unwrap();
    assert!(data.join("file").exists());
    // Other options can't replace those of a volume in use.
    let other = device("tmpfs", "tmpfs", "");
    let refused = node
        .volumes
        .open("bound", &other, None, &node.task(2, &["bound"]));
    let text = refused.unwrap_err().to_string();
    assert!(
        text.contains("o: bind") && text.contains("other tasks use it"),
        "{text}"
    );
    node.volumes.release(&task).unwrap();
    node.volumes.release(&node.task(2, &["bound"])).unwrap();
    node.volumes
        .remove_volume("bound", Removal::Permanent)
        .unwrap();
    assert!(source.join("file").exists());
}

#[test]
fn a_device_that_cannot_be_mounted_leaves_no_volume() {
    assert!(
        nix::unistd::geteuid().is_root(),
        "this test mounts: run it as root"
    );
    let node = node();
    let task = node.task(1, &["v"]);
    for (options, wanted) in [
        (
            device("none", "/no/such", "bind"),
            "create the directory on this node",
        ),
        (device("nosuchfs", "x", ""), "modprobe nosuchfs"),
        (device("nfs", ":/x", "rw"), "addr=SERVER"),
    ] {
        let error = node.volumes.open("v", &options, None, &task).unwrap_err();
        let text = error.to_string();
        assert!(
            text.starts_with("volume v: ") && text.contains(wanted),
            "{text}"
        );
        assert!(node.volumes.list(&[]).is_empty());
    }
}
