//! The node's settings and its open connections to the host's namespace.

use crate::{
    Config, TaskId,
    linux::{HostTable, HostThread, IpForwarding, Ns, Rtnl},
    plan::NodeParams,
};
use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
};

/// Prefix of the mount points of networks' namespaces; the VNI follows.
pub(super) const NETWORK_PREFIX: &str = "n-";
/// Prefix of the mount points of tasks' namespaces; the task id follows.
pub(super) const TASK_PREFIX: &str = "t-";

/// Settings and connections shared by the actor and its jobs. Replaced as a whole when `params` change.
#[derive(Debug, Clone)]
pub(super) struct Context {
    pub config: Config,
    /// Folder of the namespaces' mount points.
    pub netns_dir: PathBuf,
    /// The host's namespace.
    pub host: Ns,
    pub rtnl: Arc<Rtnl>,
    pub forwarding: IpForwarding,
    pub thread: Arc<HostThread>,
    pub table: Arc<Mutex<HostTable>>,
    pub params: NodeParams,
}

impl Context {
    pub fn network_path(&self, vni: u32) -> PathBuf {
        self.netns_dir.join(format!("{NETWORK_PREFIX}{vni}"))
    }

    pub fn proxy_path(&self) -> PathBuf {
        self.netns_dir.join("proxy")
    }

    pub fn task_path(&self, task: &TaskId) -> PathBuf {
        self.netns_dir.join(format!("{TASK_PREFIX}{task}"))
    }
}
