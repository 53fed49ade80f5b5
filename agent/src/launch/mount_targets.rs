//! Targets of a container's mounts in its root file system.

use images::TargetKind;
use runtime::oci::{Mount, Spec};
use std::path::Path;

/// Creates the targets that the image doesn't have, or that its links lead to. libcontainer refuses links to nowhere.
///
/// # Errors
/// When the image has a folder where a file is mounted, or the other way round.
pub(super) fn create(config: &Spec) -> Result<(), images::Error> {
    let Some(root) = config.root() else {
        return Ok(());
    };
    let mounts = config.mounts().as_deref().unwrap_or_default();
    for mount in mounts {
        let target = mount.destination();
        let is_covered = |at: &Path| at != target && mounts.iter().any(|m| m.destination() == at);
        images::create_mount_target(root.path(), target, kind(mount), &is_covered)?;
    }
    Ok(())
}

fn kind(mount: &Mount) -> TargetKind {
    let is_bind = mount.typ().as_deref() == Some("bind");
    match mount.source() {
        Some(source) if is_bind && !source.is_dir() => TargetKind::File,
        _ => TargetKind::Dir,
    }
}
