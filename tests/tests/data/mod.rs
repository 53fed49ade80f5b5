//! A service never loses its data, and its data can move. Each node has its own file system, so no test passes by
//! shared files or by another node's sync.

mod beside_a_writer;
mod bin;
mod binds;
mod data_files;
mod edits;
mod faults;
mod instant;
mod keeping;
mod mapped;
mod moving;
mod standby;
pub mod volume_backups;
mod volume_plugins;
mod volumes;

use cluster_tests::shell::{LIMIT, Shell, contains, on_own_disks};
