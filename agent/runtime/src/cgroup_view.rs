//! Read-only view of a container's own cgroups with cgroup v1, from which programs read their limits.
//!
//! libcontainer mounts the hierarchies of v1 writable whatever the mount's options say, which would let a container raise its
//! limits. So a read-only mount of the type `cgroup` is replaced by binds.

use crate::cgroup::is_cgroup_v2;
use crate::oci::{Mount, Spec};
use std::collections::BTreeSet;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io};

/// Mount points of the hierarchies in which libcontainer creates a container's cgroups.
static HIERARCHIES: LazyLock<BTreeSet<PathBuf>> = LazyLock::new(|| {
    let points = libcgroups::v1::util::list_supported_mount_points();
    points.unwrap_or_default().into_values().collect()
});

/// Replaces the configuration's read-only cgroup mount, if the machine uses cgroup v1. Creates `dir` with the mount points.
/// `cgroup` is the container's, as `parent/child`.
pub(crate) fn replace_mount(config: &mut Spec, dir: &Path, cgroup: &str) -> io::Result<()> {
    let Some(mounts) = config.mounts_mut().as_mut().filter(|_| !is_cgroup_v2()) else {
        return Ok(());
    };
    let is_view = |mount: &Mount| {
        let mut options = mount.options().iter().flatten();
        mount.typ().as_deref() == Some("cgroup") && options.any(|option| option == "ro")
    };
    let Some(position) = mounts.iter().position(is_view) else {
        return Ok(());
    };
    let target = mounts[position].destination().clone();
    fs::create_dir(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
    let mut binds = vec![read_only_bind(dir.to_owned(), target.clone())];
    for hierarchy in &*HIERARCHIES {
        let name = hierarchy.file_name().unwrap_or_default().to_string_lossy();
        fs::create_dir(dir.join(&*name))?;
        // A hierarchy such as `cpu,cpuacct` is also found under the name of each controller.
        for controller in name.split(',').filter(|part| *part != name) {
            symlink(&*name, dir.join(controller))?;
        }
        binds.push(read_only_bind(hierarchy.join(cgroup), target.join(&*name)));
    }
    mounts.splice(position..=position, binds);
    Ok(())
}

fn read_only_bind(source: PathBuf, target: PathBuf) -> Mount {
    let options = ["bind", "ro", "nosuid", "noexec", "nodev"].map(str::to_owned);
    let mut mount = Mount::default();
    mount
        .set_typ(Some("bind".to_owned()))
        .set_source(Some(source))
        .set_destination(target)
        .set_options(Some(options.into()));
    mount
}
