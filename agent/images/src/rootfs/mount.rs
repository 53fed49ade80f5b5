//! Mounts a container's root file system: the image's layers below a writable one, joined by overlayfs.
//!
//! The kernel gets the layers as `/proc/self/fd/N`. These paths are short, so that the 4096 bytes of mount options
//! have room for hundreds of layers, and need no escaping.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::stat::Mode;

use crate::error::{Error, Result};
use crate::root_dir::{proc_path, remove_tree};
use crate::store::Image;

/// Maximum number of layers in one mount, limited by the size of the mount options.
const LAYERS_MAX: usize = 200;
const ROOTFS: &str = "rootfs";
const UPPER: &str = "upper";
const WORK: &str = "work";
/// Folder used as the only layer of an image without layers.
const EMPTY: &str = "empty";

/// Mounts the image at `dir/rootfs` and creates `dir` if needed. The container's changes are stored in `dir/upper`
/// and survive a reboot. Does nothing if the image is mounted already.
pub fn mount_rootfs(image: &Image, dir: &Path) -> Result<PathBuf> {
    mount_with(image, dir, "")
}

/// Does the same for changes that needn't survive a crash of the machine. The end of an ordinary mount waits until the whole
/// file system of `dir` is synced, with all that other programs have written to it.
pub fn mount_volatile_rootfs(image: &Image, dir: &Path) -> Result<PathBuf> {
    mount_with(image, dir, ",volatile")
}

fn mount_with(image: &Image, dir: &Path, options: &str) -> Result<PathBuf> {
    let rootfs = dir.join(ROOTFS);
    if is_mount_point(&rootfs)? {
        return Ok(rootfs);
    }
    if image.layers.len() > LAYERS_MAX {
        return Err(Error::TooManyLayers {
            image: image.id.short(),
            layers: image.layers.len(),
            limit: LAYERS_MAX,
        });
    }
    let existed = dir.exists();
    let mounted = prepare(image, dir).and_then(|folders| mount_overlay(&folders, &rootfs, options));
    if let Err(error) = mounted {
        // Keeps changes of a container from an earlier mount.
        if !existed && let Err(error) = remove_tree(dir) {
            tracing::warn!(error = error.full(), "folder of a failed mount left behind");
        }
        return Err(error);
    }
    Ok(rootfs)
}

/// Unmounts the file system of [`mount_rootfs`] and removes the container's changes. Keeps `dir` and its other files.
/// Succeeds if nothing is mounted.
pub fn unmount_rootfs(dir: &Path) -> Result<()> {
    let rootfs = dir.join(ROOTFS);
    // Repeated, because other file systems may be mounted on top.
    loop {
        match umount2(&rootfs, MntFlags::UMOUNT_NOFOLLOW) {
            Ok(()) => {}
            // A process still uses the file system. It is detached now and released when the process ends.
            Err(Errno::EBUSY) => umount2(&rootfs, MntFlags::UMOUNT_NOFOLLOW | MntFlags::MNT_DETACH)
                .map_err(Error::os("unmount", &rootfs))?,
            Err(Errno::EINVAL | Errno::ENOENT) => break,
            Err(errno) => return Err(Error::os("unmount", &rootfs)(errno)),
        }
    }
    let mut failures = Vec::new();
    match fs::remove_dir(&rootfs) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            failures.push(Error::io("remove", &rootfs)(error));
        }
        _ => {}
    }
    for folder in [UPPER, WORK, EMPTY] {
        failures.extend(remove_tree(&dir.join(folder)).err());
    }
    match failures.len() {
        0 => Ok(()),
        1 => Err(failures.remove(0)),
        _ => Err(Error::Several(
            failures
                .iter()
                .map(Error::full)
                .collect::<Vec<_>>()
                .join("; "),
        )),
    }
}

/// Open folders of a mount.
struct MountFolders {
    /// Folders of the image's layers, lowest first.
    lowers: Vec<OwnedFd>,
    upper: OwnedFd,
    work: OwnedFd,
}

fn prepare(image: &Image, dir: &Path) -> Result<MountFolders> {
    let make = |path: &Path, mode: u32| {
        DirBuilder::new()
            .recursive(true)
            .mode(mode)
            .create(path)
            .map_err(Error::io("create", path))
    };
    make(dir, 0o700)?;
    let (rootfs, upper, work) = (dir.join(ROOTFS), dir.join(UPPER), dir.join(WORK));
    make(&rootfs, 0o755)?;
    // The kernel refuses a folder that a volatile mount has used.
    remove_tree(&work.join("work/incompat"))?;
    make(&work, 0o700)?;
    let new = !upper.exists();
    make(&upper, 0o755)?;
    let mut lowers = Vec::new();
    for layer in &image.layers {
        lowers.push(open_dir(layer)?);
    }
    if new {
        // The root folder of the mount shows the attributes of the upper one. As in Docker, those of the layers don't
        // count: an archive of a private temporary folder has `./` with mode 0700.
        std::os::unix::fs::chown(&upper, Some(0), Some(0))
            .map_err(Error::io("set the owner of", &upper))?;
        fs::set_permissions(&upper, fs::Permissions::from_mode(0o755))
            .map_err(Error::io("set the mode of", &upper))?;
    }
    if lowers.is_empty() {
        // Overlayfs requires at least one lower layer.
        let empty = dir.join(EMPTY);
        make(&empty, 0o755)?;
        lowers.push(open_dir(&empty)?);
    }
    Ok(MountFolders {
        lowers,
        upper: open_dir(&upper)?,
        work: open_dir(&work)?,
    })
}

fn mount_overlay(folders: &MountFolders, rootfs: &Path, more: &str) -> Result<()> {
    let lowers: Vec<String> = folders
        .lowers
        .iter()
        .rev()
        .map(|fd| proc_path(fd).display().to_string())
        .collect();
    let mut options = format!(
        "lowerdir={},upperdir={},workdir={}{more}",
        lowers.join(":"),
        proc_path(&folders.upper).display(),
        proc_path(&folders.work).display()
    );
    // If the host enables these features by default, mounts can't share layers, or links in layers can redirect.
    for (feature, off) in [
        ("index", "off"),
        ("redirect_dir", "nofollow"),
        ("metacopy", "off"),
    ] {
        if Path::new("/sys/module/overlay/parameters")
            .join(feature)
            .exists()
        {
            options.push_str(&format!(",{feature}={off}"));
        }
    }
    mount(Some("overlay"), rootfs, Some("overlay"), MsFlags::empty(), Some(options.as_str())).map_err(|errno| {
        let hint = match errno {
            Errno::ENODEV => "the kernel has no overlayfs; load it with `modprobe overlay`",
            Errno::EPERM => "mounting needs root; run clusterd as root",
            Errno::EINVAL => "the state folder's file system does not support overlayfs; put --state-dir on ext4 or xfs",
            _ => return Error::os("mount", rootfs)(errno),
        };
        Error::io("mount", rootfs)(io::Error::other(format!("{} ({hint})", errno.desc())))
    })
}

fn open_dir(path: &Path) -> Result<OwnedFd> {
    open(
        path,
        OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC,
        Mode::empty(),
    )
    .map_err(Error::os("open", path))
}

/// Returns true if a file system is mounted on the folder.
fn is_mount_point(path: &Path) -> Result<bool> {
    let failed = || Error::io("read", path);
    let here = match File::open(path) {
        Ok(dir) => dir.metadata().map_err(failed())?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(failed()(error)),
    };
    let above = fs::metadata(path.join("..")).map_err(failed())?;
    Ok(here.dev() != above.dev())
}
