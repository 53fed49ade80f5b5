//! Tests of the mounts of a container. Those with a subpath need root.

use super::*;
use api::model::TaskId;
use std::os::unix::fs::{PermissionsExt, symlink};

struct Node {
    dir: tempfile::TempDir,
    volumes: Volumes,
    task: TaskDir,
    slot: Option<SlotDir>,
}

fn node() -> Node {
    let dir = tempfile::tempdir().unwrap();
    let task = TaskDir::new(&dir.path().join("containers"), TaskId(1));
    fs::create_dir_all(task.path()).unwrap();
    fs::create_dir(dir.path().join("rootfs")).unwrap();
    Node {
        volumes: Volumes::new(dir.path()),
        dir,
        task,
        slot: None,
    }
}

impl Node {
    fn prepare(&self, mounts: &[Mount], image_volumes: &[&str]) -> Result<ContainerMounts, String> {
        let image_volumes: Vec<String> = image_volumes.iter().map(|v| (*v).to_owned()).collect();
        let input = MountsInput {
            is_in_use: false,
            mounts,
            image_volumes: &image_volumes,
            rootfs: &self.dir.path().join("rootfs"),
            privileged: false,
            task: "web.1",
            dir: &self.task,
            slot: self.slot.as_ref(),
        };
        prepare_mounts(input, &self.volumes).map_err(|error| error.to_string())
    }

    fn data(&self, volume: &str) -> PathBuf {
        self.dir.path().join("volumes").join(volume).join("_data")
    }
}

fn mount(source: MountSource, target: &str) -> Mount {
    Mount {
        source,
        target: target.into(),
        read_only: false,
        options: MountOptions::default(),
    }
}

fn volume(name: &str, target: &str) -> Mount {
    mount(MountSource::Volume(name.into()), target)
}

#[test]
fn an_image_volume_below_a_named_one_is_in_it_and_takes_its_former_files_along() {
    let mut node = node();
    let slot = SlotDir::at(node.dir.path().join("slot"), "db.1");
    let (mounts, inner) = ([volume("db", "/lib")], ["/lib/data".to_owned()]);
    let image = node.dir.path().join("rootfs/lib/data");
    fs::create_dir_all(&image).unwrap();
    File::create(image.join("sample"))
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    // The files and the record that an earlier release has left.
    let former = directory::data_path(&slot.volume("/lib/data"));
    fs::create_dir_all(&former).unwrap();
    fs::write(former.join("rows"), "").unwrap();
    slot.record(&mounts, &inner, Vec::new()).unwrap();
    node.slot = Some(slot.clone());
    for _ in 0..2 {
        assert_eq!(
            node.prepare(&mounts, &["/lib/data"]).unwrap().binds.len(),
            1
        );
        slot.record(&mounts, &[], Vec::new()).unwrap();
        assert!(node.data("db").join("data/rows").exists());
        let names = node.volumes.names_with_data();
        assert!(names.len() == 2 && node.data(&names[1]).join("data/sample").exists());
    }
    // A release without the named volume finds its files. They lose against later ones, and are kept.
    assert!(former.join("rows").exists());
    slot.record(&mounts, &inner, Vec::new()).unwrap();
    let later = std::time::SystemTime::now() + std::time::Duration::from_mins(1);
    let newer = File::create(node.data("db").join("data/newer"));
    newer.unwrap().set_modified(later).unwrap();
    node.prepare(&mounts, &["/lib/data"]).unwrap();
    let names = node.volumes.names_with_data();
    assert!(node.data("db").join("data/newer").exists());
    assert!(node.data(&names[2]).join("data/rows").exists());

    fs::remove_dir_all(node.data("db").join("data")).unwrap();
    fs::write(node.data("db").join("other"), "").unwrap();
    node.prepare(&mounts, &["/lib/data"]).unwrap();
    assert!(node.data("db").join("data/sample").exists());
}

#[test]
fn an_image_volume_is_created_where_the_service_mounts_nothing() {
    let node = node();
    let mounts = [volume("data", "/a/b"), mount(MountSource::Anonymous, "/c")];
    let made = node.prepare(&mounts, &["/a", "/a/b/", "/c"]).unwrap();
    let targets: Vec<&str> = made.binds.iter().map(|bind| bind.target.as_str()).collect();
    assert_eq!(targets, ["/a/b", "/c", "/a"]);
    assert_eq!(made.binds[0].source, node.data("data"));
    assert!(made.binds[2].source.starts_with(node.task.volumes()));
}

#[test]
fn no_copy_leaves_a_new_volume_empty() {
    let node = node();
    let image_dir = node.dir.path().join("rootfs/srv");
    fs::create_dir(&image_dir).unwrap();
    fs::write(image_dir.join("file"), "from the image").unwrap();
    let mut empty = volume("empty", "/srv");
    empty.options.no_copy = true;
    node.prepare(&[empty], &[]).unwrap();
    assert!(!node.data("empty").join("file").exists());
    node.prepare(&[volume("full", "/srv")], &[]).unwrap();
    assert!(node.data("full").join("file").exists());
}

#[test]
fn the_source_of_a_bind_is_created_only_if_the_mount_allows_it() {
    let node = node();
    let source = node.dir.path().join("new/conf");
    let mut bind = mount(MountSource::Bind(source.display().to_string()), "/conf");
    let error = node.prepare(&[bind.clone()], &[]).unwrap_err();
    assert!(
        error.contains("does not exist on this node; create it"),
        "{error}"
    );
    bind.options.create_source = true;
    assert_eq!(
        node.prepare(&[bind.clone()], &[]).unwrap().binds[0].source,
        source
    );
    assert!(source.is_dir());
    bind.options.propagation = Some("rslaev".into());
    let error = node.prepare(&[bind.clone()], &[]).unwrap_err();
    assert!(error.contains("\"rslaev\"; use private,"), "{error}");
    bind.options.propagation = None;
    bind.target = "/dev/".into();
    let error = node.prepare(&[bind], &[]).unwrap_err();
    assert!(
        error.contains("list the devices under `devices`"),
        "{error}"
    );
}

#[test]
fn a_subpath_stays_in_its_volume() {
    assert!(
        nix::unistd::geteuid().is_root(),
        "this test mounts: run it as root"
    );
    let node = node();
    node.prepare(&[volume("data", "/x")], &[]).unwrap();
    let data = node.data("data");
    fs::create_dir_all(data.join("sites/a")).unwrap();
    fs::write(data.join("sites/a/file"), "a").unwrap();
    symlink("/sites/a", data.join("link")).unwrap();
    symlink("/etc", data.join("out")).unwrap();
    let sub = |subpath: &str| {
        let mut mount = volume("data", "/srv");
        mount.options.subpath = Some(subpath.into());
        node.prepare(&[mount], &[])
    };
    for subpath in ["sites/a", "link", "../../sites/a"] {
        let source = sub(subpath).unwrap().binds[0].source.clone();
        assert_eq!(
            fs::read_to_string(source.join("file")).unwrap(),
            "a",
            "{subpath}"
        );
    }
    // Only an empty folder gets the image's files.
    fs::create_dir_all(node.dir.path().join("rootfs/srv/sample")).unwrap();
    fs::create_dir(data.join("empty")).unwrap();
    for (subpath, is_filled) in [("empty", true), ("sites/a", false), ("sites/a/file", false)] {
        sub(subpath).unwrap();
        assert_eq!(data.join(subpath).join("sample").exists(), is_filled);
    }
    for missing in ["sites/b", "out"] {
        let error = sub(missing).unwrap_err();
        let wanted =
            format!("volume data has no directory {missing:?}, which the mount at /srv uses");
        assert!(error.starts_with(&wanted), "{error}");
    }
    node.volumes.release(&node.task).unwrap();
    assert!(data.join("sites/a/file").exists());
    assert!(!node.volumes.binds_of(&node.task).exists());
}

#[test]
fn a_private_bind_has_a_mount_of_its_own() {
    assert!(
        nix::unistd::geteuid().is_root(),
        "this test mounts: run it as root"
    );
    let node = node();
    let source = node.dir.path().join("rootfs");
    let bind = |propagation: &str| {
        let mut bind = mount(MountSource::Bind(source.display().to_string()), "/x");
        bind.options.propagation = Some(propagation.into());
        node.prepare(&[bind], &[]).unwrap().binds[0].source.clone()
    };
    assert_eq!(bind("rslave"), source);
    let private = bind("rprivate").canonicalize().unwrap();
    let point = mount_of(&mount_points().unwrap(), &private).unwrap();
    assert_eq!((point.path, point.is_shared), (private, false));
    node.volumes.release(&node.task).unwrap();
}

#[test]
fn a_tmpfs_keeps_the_mode_of_the_images_directory() {
    let node = node();
    let image_dir = node.dir.path().join("rootfs/run");
    fs::create_dir(&image_dir).unwrap();
    fs::set_permissions(&image_dir, fs::Permissions::from_mode(0o1770)).unwrap();
    let tmpfs = |options: &[&str], target| {
        let options = options.iter().map(|option| (*option).to_owned()).collect();
        let made = node.prepare(&[mount(MountSource::Tmpfs(options), target)], &[])?;
        Ok::<_, String>(made.tmpfs[0].options.join(","))
    };
    let defaults = "noexec,nosuid,nodev";
    assert_eq!(tmpfs(&[], "/run").unwrap(), format!("{defaults},mode=1770"));
    assert_eq!(
        tmpfs(&["size=1m"], "/tmp").unwrap(),
        format!("{defaults},size=1m")
    );
    let error = tmpfs(&["size=x"], "/tmp").unwrap_err();
    assert!(
        error.starts_with("tmpfs /tmp: \"size=x\" is not a size"),
        "{error}"
    );
}
