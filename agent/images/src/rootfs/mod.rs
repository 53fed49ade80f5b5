//! Root file systems of containers: the mounted image, and the user that a container runs as.

mod mount;
mod mount_target;
mod user;

pub use mount::{mount_rootfs, mount_volatile_rootfs, unmount_rootfs};
pub use mount_target::{TargetKind, create_dir_in, create_mount_target, create_mtab};
pub use user::{User, resolve_groups, resolve_user};
