//! Targets of a container's mounts in its root file system.

use super::LaunchError;
use images::TargetKind;
use runtime::oci::{Mount, Spec};
use std::fs;
use std::path::{Component, Path, PathBuf};

/// Folders in which libcontainer works before it enters the root, by paths that the node resolves.
const SYSTEM_FOLDERS: [&str; 3] = ["dev", "proc", "sys"];
/// Maximum number of links in one path, as in the kernel.
const LINKS_MAX: u32 = 40;

/// Creates the targets that the image doesn't have, or that its links lead to. libcontainer refuses links to nowhere.
///
/// # Errors
/// When the image has a folder where a file is mounted, or the other way round, or if a mount would replace the root or the
/// file systems of the kernel.
pub(super) fn create(config: &Spec) -> Result<(), LaunchError> {
    let Some(root) = config.root().as_ref().map(|it| it.path()) else {
        return Ok(());
    };
    for place in SYSTEM_FOLDERS.map(|name| root.join(name)) {
        if place.is_symlink() {
            fs::remove_file(&place).map_err(|error| LaunchError::Write(place, error))?;
        }
    }
    let mounts = config.mounts().as_deref().unwrap_or_default();
    for mount in mounts {
        let target = mount.destination();
        let is_covered = |at: &Path| at != target && mounts.iter().any(|m| m.destination() == at);
        images::create_mount_target(root, target, kind(mount), &is_covered)?;
    }
    let mut made = vec![(PathBuf::from("/"), Some(root.as_path()))];
    for mount in mounts {
        let (target, mut place) = (mount.destination(), PathBuf::from("/"));
        follow(&made, &mut place, target, &mut { LINKS_MAX });
        let is_system = place.starts_with("/proc")
            || ["/dev", "/sys"].map(Path::new).contains(&place.as_path());
        // The folders of processes have links that we can't follow from here.
        let process = place
            .strip_prefix("/proc")
            .ok()
            .and_then(|it| it.iter().next()?.to_str());
        let is_of_process =
            process.is_some_and(|it| it.ends_with("self") || it.parse::<u32>().is_ok());
        if place.parent().is_none() || is_of_process || (is_system && place != *target) {
            return Err(LaunchError::MountTarget {
                target: target.clone(),
                place,
            });
        }
        made.push((place, mount.source().as_deref().filter(|_| is_bind(mount))));
    }
    Ok(())
}

/// Follows a path in the container from `at`. `made` are the places of the mounts so far, with their folders on the node.
fn follow(made: &[(PathBuf, Option<&Path>)], at: &mut PathBuf, path: &Path, links_left: &mut u32) {
    for part in path.components() {
        match part {
            Component::ParentDir => drop(at.pop()),
            Component::CurDir => {}
            part => at.push(part),
        }
        let covering = made
            .iter()
            .rev()
            .find_map(|(place, source)| Some((at.strip_prefix(place).ok()?, *source)));
        let on_node = covering
            .filter(|it| it.0 != Path::new(""))
            .and_then(|(below, source)| Some(source?.join(below)));
        if let Some(target) = on_node
            .and_then(|it| it.read_link().ok())
            .filter(|_| *links_left > 0)
        {
            *links_left -= 1;
            at.pop();
            follow(made, at, &target, links_left);
        }
    }
}

fn is_bind(mount: &Mount) -> bool {
    mount.typ().as_deref() == Some("bind")
}

fn kind(mount: &Mount) -> TargetKind {
    match mount.source() {
        Some(source) if is_bind(mount) && !source.is_dir() => TargetKind::File,
        _ => TargetKind::Dir,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::os::unix::fs::symlink;

    /// Prepares a root and a volume at /v with these links, and a further bind. Returns the root.
    fn prepared(links: &[(&str, &str)], target: &str) -> Result<tempfile::TempDir, String> {
        let dir = tempfile::tempdir().unwrap();
        let [root, volume] = ["root", "volume"].map(|name| dir.path().join(name));
        fs::create_dir(&root)
            .and_then(|()| fs::create_dir(&volume))
            .unwrap();
        links
            .iter()
            .for_each(|(path, to)| symlink(to, dir.path().join(path)).unwrap());
        let system =
            ["/proc", "/dev", "/sys"].map(|it| json!({"destination": it, "type": "tmpfs"}));
        let binds =
            ["/v", target].map(|it| json!({"destination": it, "type": "bind", "source": volume}));
        let mounts = [&system[..], &binds].concat();
        let config = json!({"ociVersion": "1.0.2", "root": {"path": root}, "mounts": mounts});
        create(&serde_json::from_value(config).unwrap()).map_err(|it| it.to_string())?;
        Ok(dir)
    }

    #[test]
    fn links_in_place_of_the_system_folders_are_replaced() {
        let dir = prepared(
            &[
                ("root/dev", "/etc"),
                ("root/proc", "../x"),
                ("root/sys", "/"),
            ],
            "/data",
        )
        .unwrap();
        for name in SYSTEM_FOLDERS {
            assert!(
                dir.path()
                    .join("root")
                    .join(name)
                    .symlink_metadata()
                    .unwrap()
                    .is_dir()
            );
        }
    }

    #[test]
    fn no_link_leads_a_mount_onto_the_root_or_the_kernels_folders() {
        for (link, target, place) in [
            (("root/a", "/"), "/a", "/"),
            (("volume/b", "../.."), "/v/b", "/"),
            (("volume/b", "/dev"), "/v/b", "/dev"),
            (("root/a", "/proc"), "/a/sys", "/proc/sys"),
        ] {
            let refusal = prepared(&[link], target).unwrap_err();
            assert!(
                refusal.contains(&format!("{target} leads to {place},")),
                "{refusal}"
            );
        }
        prepared(&[("volume/b", "/srv")], "/v/b").unwrap();
    }
}
