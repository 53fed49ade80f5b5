//! Tests on real file systems. They need root, GNU tar, busybox, `mkfs.ext4` and loop devices.

mod archives;
mod failures;
mod figures;
mod rounds;
mod support;
