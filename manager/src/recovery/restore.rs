//! Creation of a cluster with one manager from a backup.

use super::RecoverError;
use crate::backup;
use crate::ca::{CaError, issue, root_digest};
use api::convert;
use api::model::{Meta, Node, NodeDescription, NodeId, NodeSpec, NodeStatus, Role, Timestamp};
use api::proto::BackupHeader;
use api::state::{Op, State, Tables, Transaction};
use raft_store::Peer;
use raft_store::recover::NewStore;
use rpc::certificate::Certificate;
use rpc::identity::{Identity, KeyRequest, Material};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Distance between the backup's revision and that of the restored state. It is larger than the number of changes that
/// can have followed the backup, so that no revision occurs twice.
const JUMP: u64 = 1_000_000_000;

/// Machine on which the cluster is restored.
pub struct Host {
    pub description: NodeDescription,
    pub addr: Ipv4Addr,
    pub port: u16,
}

/// Restored cluster, before anything of it is written.
pub struct Restored {
    /// Identity of this machine.
    pub identity: Identity,
    /// Its certificates and key.
    pub material: Material,
    /// Its new store.
    pub fresh: NewStore,
    pub header: BackupHeader,
    /// Managers that are given up, as `name address`.
    pub dropped: Vec<String>,
    /// Remaining nodes, as `name address`.
    pub kept: Vec<String>,
    /// Addresses at which nodes look for a manager, `host:port`.
    pub known: Vec<String>,
}

fn damaged(what: impl std::fmt::Display) -> RecoverError {
    RecoverError::Content(what.to_string())
}

impl Restored {
    /// Decrypts a backup and creates the cluster with this machine as its only manager. It keeps the cluster's id, its
    /// CA and all nodes except the managers. With `by_force`, those are given up even if they still work. Blocks for as
    /// long as the key derivation takes.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub fn open(
        file: &[u8],
        passphrase: &str,
        host: Host,
        at: Timestamp,
        by_force: bool,
    ) -> Result<Self, RecoverError> {
        let (header, content) = backup::open(file, passphrase)?;
        let state = content.state.unwrap_or_default();
        let mut tables = Tables::try_from(state).map_err(damaged)?;
        if let Some(cluster) = &mut tables.cluster {
            Arc::make_mut(cluster).recovery.note_restore(at);
        }
        let cluster = tables
            .cluster
            .clone()
            .ok_or_else(|| damaged("no cluster"))?;
        if convert::id_bytes(cluster.id.0) != header.cluster_id {
            return Err(damaged(
                "it belongs to another cluster than its header says",
            ));
        }
        let managers = content.managers.iter().map(|peer| {
            let node_id = convert::node_id(&peer.node_id).map_err(damaged)?;
            let addr = peer.addr.clone();
            Ok(Peer { node_id, addr })
        });
        let managers = managers.collect::<Result<Vec<_>, RecoverError>>()?;
        let node = NodeId::random();
        let identity = Identity {
            cluster: cluster.id,
            node,
            role: Role::Manager,
        };
        let request = KeyRequest::generate().map_err(CaError::Sign)?;
        let cert_pem = issue(&cluster, &request.csr_pem, node, Role::Manager, at)?;
        let cert = Certificate::from_pem(&cert_pem)
            .map_err(damaged)?
            .record(root_digest(&cluster.ca.cert_pem)?);
        let material = Material {
            ca_pem: cluster.roots_pem(),
            cert_pem,
            key_pem: request.key_pem,
        };
        let addr = format!("{}:{}", host.addr, host.port);
        let state = State::from_tables(tables.clone());
        let hostname = host.description.hostname.clone();
        let mut ops = vec![Op::CreateNode(Box::new(Node {
            id: node,
            meta: Meta::default(),
            spec: NodeSpec {
                role: Role::Manager,
                ..NodeSpec::default()
            },
            description: host.description,
            status: NodeStatus::default(),
            addr: host.addr,
            port: host.port,
            cert,
        }))];
        // Former nodes of this machine, for example from before it was set up again. They will never come back.
        let before = state.nodes().values().filter(|old| {
            (old.addr, old.port) == (host.addr, host.port) && old.description.hostname == hostname
        });
        let before: Vec<NodeId> = before.map(|old| old.id).collect();
        let alone = super::alone(&state, &managers, node, &before, at, by_force)?;
        ops.extend(alone.ops);
        let fresh = NewStore::new(
            tables,
            header.revision.saturating_add(JUMP),
            content.term + 1,
            Peer {
                node_id: node,
                addr,
            },
            Transaction { at, ops },
        )?;
        Ok(Self {
            identity,
            material,
            fresh,
            header,
            dropped: alone.dropped,
            kept: alone.kept,
            known: managers.into_iter().map(|peer| peer.addr).collect(),
        })
    }
}
