//! Replaces the crate `rust-criu` 0.6.1, a dependency of libcontainer, by `[patch.crates-io]` in the workspace's `Cargo.toml`.
//!
//! **Saves** the compilation of a second protobuf library and its code generator. libcontainer needs CRIU only for checkpoints
//! of containers, which clusterd doesn't offer. Remove this crate when libcontainer makes the dependency optional.

use std::io::{Error, ErrorKind, Result};

/// Treatment of cgroups in a checkpoint. It has no value, so no code can ask for a checkpoint.
#[derive(Clone)]
pub enum CgMode {}

/// Connection to CRIU. It has no value, so its methods never run.
pub enum Criu {}

impl Criu {
    /// Always fails.
    pub fn new() -> Result<Self> {
        Err(Error::new(
            ErrorKind::Unsupported,
            "clusterd is built without checkpoints",
        ))
    }

    pub fn get_criu_version(&mut self) -> Result<u32> {
        match *self {}
    }

    pub fn dump(&mut self) -> Result<()> {
        match *self {}
    }

    pub fn set_external_mount(&mut self, _key: String, _value: String) {}
    pub fn add_external(&mut self, _external: String) {}
    pub fn set_images_dir_fd(&mut self, _fd: i32) {}
    pub fn set_work_dir_fd(&mut self, _fd: i32) {}
    pub fn set_log_file(&mut self, _path: String) {}
    pub fn set_log_level(&mut self, _level: i32) {}
    pub fn set_pid(&mut self, _pid: i32) {}
    pub fn set_root(&mut self, _path: String) {}
    pub fn cgroups_mode(&mut self, _mode: CgMode) {}
    pub fn set_leave_running(&mut self, _is_on: bool) {}
    pub fn set_ext_unix_sk(&mut self, _is_on: bool) {}
    pub fn set_shell_job(&mut self, _is_on: bool) {}
    pub fn set_tcp_established(&mut self, _is_on: bool) {}
    pub fn set_tcp_skip_in_flight(&mut self, _is_on: bool) {}
    pub fn set_page_server(&mut self, _address: String, _port: i32) {}
    pub fn set_empty_net_ns(&mut self, _is_on: bool) {}
    pub fn set_file_locks(&mut self, _is_on: bool) {}
    pub fn set_orphan_pts_master(&mut self, _is_on: bool) {}
    pub fn set_manage_cgroups(&mut self, _is_on: bool) {}
    pub fn set_link_remap(&mut self, _is_on: bool) {}
}

/// Returns a name for a namespace in a checkpoint.
pub fn criu_ns_to_key(name: &str) -> String {
    name.to_owned()
}
