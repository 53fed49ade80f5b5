//! Mounts that differ from container to container: volumes, binds, secrets, files in `/etc`, and file systems in memory.

use super::bind_mount::{BindMount, TmpfsMount};
use super::etc_files;
use super::input::ContainerInput;
use api::model::ContainerSpec;
use serde_json::{Value, json};
use std::path::{Component, Path, PathBuf};

/// Returns all mounts of a container, in the order in which they are made. `system` are those of the kernel's file systems.
pub(super) fn add_to(system: Vec<Value>, input: &ContainerInput<'_>) -> Vec<Value> {
    let etc = etc_files::mounts(input.dir);
    let binds = etc.iter().chain(input.mounts).map(bind);
    let of_devices = super::device_edits::mounts(input.device_edits);
    let own = of_devices
        .chain(binds)
        .chain(input.tmpfs.iter().map(tmpfs))
        .collect();
    ordered(system, own)
}

/// Returns the propagation of the container's root. With `shared`, binds stay connected to the node's mounts in both
/// directions.
pub(super) fn root_propagation(spec: &ContainerSpec) -> Option<&'static str> {
    let mut chosen = spec
        .mounts
        .iter()
        .map(|mount| mount.options.propagation.as_deref());
    chosen
        .any(|name| matches!(name, Some("shared" | "rshared")))
        .then_some("shared")
}

fn bind(mount: &BindMount) -> Value {
    let mut options = mount.options.to_vec();
    if !options.contains(&"bind") {
        options.push("rbind");
    }
    if mount.read_only {
        // `rro` also makes the mounts below it read-only.
        options.extend(["ro", "rro"]);
    }
    json!({ "destination": mount.target, "type": "bind", "source": mount.source, "options": options })
}

fn tmpfs(mount: &TmpfsMount) -> Value {
    json!({ "destination": mount.target, "type": "tmpfs", "source": "tmpfs", "options": mount.options })
}

/// Puts each mount after those that contain its path, which would hide it otherwise. A mount replaces an earlier one at the
/// same path.
fn ordered(mut system: Vec<Value>, own: Vec<Value>) -> Vec<Value> {
    let mut mounts: Vec<(PathBuf, Value)> = Vec::with_capacity(own.len());
    for mount in own {
        let path = path_of(&mount);
        mounts.retain(|(other, _)| *other != path);
        mounts.push((path, mount));
    }
    mounts.sort_by_key(|(path, _)| path.components().count());
    system.retain(|mount| {
        let path = path_of(mount);
        mounts.iter().all(|(own, _)| *own != path)
    });
    system.extend(mounts.into_iter().map(|(_, mount)| mount));
    system
}

/// Returns the path in the container without unneeded parts.
fn path_of(mount: &Value) -> PathBuf {
    let target = mount["destination"].as_str().unwrap_or_default();
    let parts = Path::new(target).components();
    let parts = parts.filter(|part| matches!(part, Component::Normal(_)));
    Path::new("/").join(parts.collect::<PathBuf>())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(system: &[&str], own: &[&str]) -> String {
        let mounts = |targets: &[&str]| {
            let mounts = targets
                .iter()
                .map(|target| json!({ "destination": target }));
            mounts.collect()
        };
        let ordered = ordered(mounts(system), mounts(own));
        let targets = ordered.iter().filter_map(|m| m["destination"].as_str());
        targets.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_mount_comes_after_those_that_contain_its_path() {
        assert_eq!(
            order(
                &["/proc", "/dev", "/dev/shm", "/sys"],
                &[
                    "/a/b/c",
                    "/run/secrets/x",
                    "/a/b/",
                    "/dev/shm",
                    "/a",
                    "/run",
                    "//z"
                ]
            ),
            "/proc /dev /sys /a /run //z /a/b/ /dev/shm /a/b/c /run/secrets/x"
        );
    }

    #[test]
    fn the_last_mount_at_a_path_counts() {
        assert_eq!(
            order(&["/sys"], &["/etc/hosts", "/x", "/etc/./hosts", "/x/"]),
            "/sys /x/ /etc/./hosts"
        );
    }

    #[test]
    fn read_only_includes_the_mounts_below() {
        let mut mount = BindMount {
            source: "/srv".into(),
            target: "/data".into(),
            read_only: true,
            options: &["nosuid"],
        };
        assert_eq!(
            bind(&mount)["options"],
            json!(["nosuid", "rbind", "ro", "rro"])
        );
        mount.read_only = false;
        assert_eq!(bind(&mount)["options"], json!(["nosuid", "rbind"]));
    }
}
