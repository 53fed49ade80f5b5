//! The folders that each node has for itself, and the machine's paths that stay reachable below them.

use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use nix::mount::{MsFlags, mount};

use crate::paths;

/// The state folder of clusterd in a node.
pub const STATE: &str = "/var/lib/clusterd";

/// Mount points in a node, each with the name under which the node's folder keeps its files.
pub const ON_DISK: [(&str, &str); 5] = [
    (STATE, "state"),
    ("/srv", "srv"),
    ("/home", "home"),
    ("/mnt", "mnt"),
    ("/opt", "opt"),
];

/// Mount points that get an empty tmpfs at each boot.
const IN_MEMORY: [&str; 3] = ["/run", "/run/clusterd", "/run/netns"];

/// Returns the source text of a node's tmpfs mounts. In `/proc/PID/mountinfo`, it identifies every process of the node.
#[must_use]
pub fn marker(node_dir: &Path) -> String {
    format!("cluster-lab:{}", node_dir.display())
}

/// Returns the machine's paths that nodes need and that their own folders would hide.
pub fn shared(bin_dir: &Path) -> Result<Vec<PathBuf>> {
    let points = ON_DISK.iter().map(|(point, _)| *point).chain(IN_MEMORY);
    let points = with_link_targets(points.map(PathBuf::from));
    let mut needed = vec![
        bin_dir.to_owned(),
        paths::bin_dir()?,
        paths::bin_dir()?.with_file_name("images"),
        paths::bin_dir()?.with_file_name("machines"),
        paths::labs()?,
        env::temp_dir(),
        // Often a link into /run.
        "/etc/resolv.conf".into(),
    ];
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    needed.extend(checkout.map(Path::to_owned));
    for tool in tools(bin_dir) {
        // A program in PREFIX/bin may need the other folders of PREFIX.
        let levels = if tool.is_dir() { 2 } else { 3 };
        let around = tool.ancestors().take(levels);
        needed.extend(
            around
                .filter(|path| !points.contains(*path))
                .map(Path::to_owned),
        );
    }
    let mut shared: Vec<PathBuf> = Vec::new();
    for path in with_link_targets(needed) {
        let is_hidden = points.iter().any(|point| path.starts_with(point));
        if is_hidden && path.exists() && !shared.iter().any(|outer| path.starts_with(outer)) {
            shared.push(path);
        }
    }
    Ok(shared)
}

/// Returns the folders of a node's `PATH`, and the targets of the links in them.
fn tools(bin_dir: &Path) -> Vec<PathBuf> {
    let mut tools = Vec::new();
    for folder in env::split_paths(&super::enter::path(bin_dir)) {
        let Ok(entries) = fs::read_dir(&folder) else {
            continue;
        };
        let links = entries
            .flatten()
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink()));
        tools.extend(links.filter_map(|link| link.path().canonicalize().ok()));
        tools.push(folder);
    }
    tools
}

fn with_link_targets(paths: impl IntoIterator<Item = PathBuf>) -> BTreeSet<PathBuf> {
    let both = |path: PathBuf| path.canonicalize().into_iter().chain([path]);
    paths.into_iter().flat_map(both).collect()
}

/// Mounts a node's own folders and then the `shared` paths. The caller must be in the node's mount namespace.
pub(super) fn mount_all(node_dir: &Path, shared: &[PathBuf]) -> Result<()> {
    let disk = super::disk::mount(node_dir)?;
    let own = ON_DISK.map(|(point, name)| (disk.join(name), Path::new(point)));
    let shared = shared.iter().filter(|path| path.exists());
    // Open all sources first, because each mount may hide some.
    let mut binds = Vec::new();
    for (source, point) in own
        .into_iter()
        .chain(shared.map(|path| (path.clone(), path.as_path())))
    {
        let file =
            File::open(&source).with_context(|| format!("cannot open {}", source.display()))?;
        binds.push((file, point));
    }
    for point in IN_MEMORY {
        fs::create_dir_all(point).with_context(|| format!("cannot create {point}"))?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(
            Some(marker(node_dir).as_str()),
            point,
            Some("tmpfs"),
            flags,
            Some("mode=755"),
        )
        .with_context(|| format!("cannot mount a tmpfs on {point}"))?;
    }
    for (source, point) in &binds {
        // A shared path that is itself one of the node's mount points stays the machine's.
        if binds.iter().filter(|(_, other)| other == point).count() == 1 {
            bind(source, point).with_context(|| format!("cannot mount {}", point.display()))?;
        }
    }
    Ok(())
}

/// Mounts an open file or folder, and creates the mount point if it is missing.
fn bind(source: &File, point: &Path) -> Result<()> {
    if source.metadata()?.is_dir() {
        fs::create_dir_all(point)?;
    } else if !point.exists() {
        fs::create_dir_all(point.parent().context("no parent folder")?)?;
        File::create_new(point)?;
    }
    let source = format!("/proc/self/fd/{}", source.as_raw_fd());
    let (flags, no) = (MsFlags::MS_BIND | MsFlags::MS_REC, None::<&str>);
    Ok(mount(Some(source.as_str()), point, no, flags, no)?)
}
