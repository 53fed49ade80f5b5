//! Tests on real file systems. They need root, GNU tar, busybox, `mkfs.ext4`, `mkfs.xfs` and loop devices.

mod archives;
mod failures;
mod figures;
mod mirror;
mod rounds;
mod support;
