//! Runs the child process against folders, `rclone serve s3` and the real restic.

mod buckets;
mod damage;
mod failures;
mod locks;
mod round_trips;
#[path = "../../../../../tests/src/s3/server.rs"]
mod s3;
mod space;
mod streams;
mod support;
mod untrusted;
