//! Parts of this machine that outlive its membership of a cluster.

use crate::boot_id;
use crate::control::Control;
use crate::identity::Identity;
use crate::key_store::KeyStore;
use crate::paths::Paths;
use anyhow::{Result, anyhow};
use bytes::Bytes;
use manager::{ManagerConfig, Pace};
use rpc::dialer::Dialer;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use tokio::sync::{mpsc, watch};

/// This machine. The node's daemon creates it once; a membership, its agent and its manager work with it.
pub struct LocalNode {
    pub paths: Paths,
    /// Socket for clusterctl.
    pub socket: std::path::PathBuf,
    /// Keys that encrypt a manager's state and private key on disk.
    pub key_store: KeyStore,
    pub hostname: String,
    /// Resources that the administrator has declared.
    pub generic_resources: Vec<api::model::GenericResource>,
    /// The agent records the use of resources.
    pub keeps_history: bool,
    pub images: distribution::Fetcher,
    /// Runs containers.
    pub engine: engine::Engine,
    /// Parts that serve the Docker API, at the ends of tunnels.
    pub docker: std::sync::Arc<docker_api::Parts>,
    pub dashboard: dashboard::Dashboard,
    /// Routes calls from the local socket to the managers.
    pub control: Control,
    /// Receives the reason when this manager's store has failed, which ends the daemon.
    pub failure: watch::Sender<Option<String>>,
    /// Receives the address that a manager tells this machine to use.
    pub moves: mpsc::Sender<Ipv4Addr>,
}

impl LocalNode {
    /// Returns the number of this boot, which tells this machine from a copy of its disk.
    ///
    /// # Errors
    /// If the run folder can't be written.
    pub fn boot_id(&self) -> Result<Bytes> {
        boot_id::of(&self.paths.run)
    }

    /// Returns the configuration of this node's manager.
    ///
    /// # Errors
    /// If its keys can't be read or created.
    pub fn manager_config(&self, identity: &Identity, dialer: Dialer) -> Result<ManagerConfig> {
        let who = &identity.who;
        Ok(ManagerConfig {
            dir: self.paths.raft(),
            keys: self.key_store.keys()?,
            identity: rpc::identity::Identity {
                cluster: who.cluster,
                node: who.node,
                role: who.role,
            },
            addr: who.endpoint(),
            ca_pem: identity.ca_pem.clone(),
            dialer,
            instance: self.boot_id()?,
            pace: Pace::default(),
            socket: self.socket.clone(),
        })
    }

    /// Removes the replicated state of a node that isn't a manager, and the keys it was encrypted with.
    ///
    /// # Errors
    /// If the disk refuses.
    pub fn remove_manager_state(&self) -> Result<()> {
        let raft = self.paths.raft();
        match std::fs::remove_dir_all(&raft) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(anyhow!("can't remove {}: {error}", raft.display()))
            }
            _ => self.key_store.forget(),
        }
    }
}
