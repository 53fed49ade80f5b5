//! Contents of a new cluster: its CA, its first node and their certificates. Nothing is written here.

use crate::ca::{CaError, Tokens, issue, make_root, new_secrets, root_digest};
use api::model::{
    Autolock, Cluster, ClusterCa, ClusterId, ClusterSpec, Meta, Node, NodeDescription, NodeId,
    NodeSpec, NodeStatus, Role, Timestamp,
};
use api::state::{Op, Transaction};
use rpc::certificate::Certificate;
use rpc::identity::{Identity, KeyRequest, Material};
use rpc::tls::TlsError;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Reason that a cluster can't be created.
#[derive(Debug, thiserror::Error)]
pub enum FoundError {
    /// The CA failed to sign.
    #[error("the cluster's certificates could not be made")]
    Ca(#[from] CaError),
    /// The first node's key can't be generated.
    #[error("no key could be generated")]
    Key(#[from] rcgen::Error),
    /// The first node's certificate identifies no node.
    #[error("the first node's certificate can't be used")]
    Identity(#[from] rpc::identity::IdentityError),
    /// The new certificates can't be read back.
    #[error("the cluster's certificates can't be used")]
    Tls(#[from] TlsError),
}

/// New cluster.
pub struct Founding {
    /// Identity of the first node.
    pub identity: Identity,
    /// Certificates and key of the first node, which has to store them.
    pub material: Material,
    /// Join tokens.
    pub tokens: Tokens,
    cluster: Cluster,
    node: Node,
    at: Timestamp,
}

impl Founding {
    /// Creates it with the given CA, or with a new one. The first node is a manager at `addr:port`. `lock` is the
    /// autolock setting.
    ///
    /// # Errors
    /// If the system provides no randomness, or the CA can't sign.
    pub fn new(
        spec: ClusterSpec,
        ca: Option<ClusterCa>,
        lock: Autolock,
        description: NodeDescription,
        addr: Ipv4Addr,
        port: u16,
        at: Timestamp,
    ) -> Result<Self, FoundError> {
        let (id, node) = (ClusterId::random(), NodeId::random());
        let ca = match ca {
            Some(ca) => ca,
            None => make_root(id, at)?,
        };
        let cluster = Cluster {
            id,
            meta: Meta::default(),
            spec,
            ca,
            retiring: None,
            tokens: new_secrets(),
            recovery: Default::default(),
            revoked: BTreeMap::new(),
            lock,
            encrypted: false,
        };
        let request = KeyRequest::generate()?;
        let cert_pem = issue(&cluster, &request.csr_pem, node, Role::Manager, at)?;
        let cert = Certificate::from_pem(&cert_pem)?.record(root_digest(&cluster.ca.cert_pem)?);
        let material = Material {
            ca_pem: cluster.ca.cert_pem.clone(),
            cert_pem,
            key_pem: request.key_pem,
        };
        let first = Node {
            id: node,
            meta: Meta::default(),
            spec: NodeSpec {
                role: Role::Manager,
                ..NodeSpec::default()
            },
            description,
            status: NodeStatus::default(),
            addr,
            port,
            cert,
        };
        Ok(Self {
            identity: Identity {
                cluster: id,
                node,
                role: Role::Manager,
            },
            material,
            tokens: Tokens::of(&cluster)?,
            cluster,
            node: first,
            at,
        })
    }

    /// Returns the first entry of the cluster's log, which contains all of it.
    #[must_use]
    pub fn transaction(&self) -> Transaction {
        Transaction {
            at: self.at,
            ops: vec![
                Op::CreateCluster(Box::new(self.cluster.clone())),
                Op::CreateNode(Box::new(self.node.clone())),
                Op::RaiseLevel(self.node.description.level),
            ],
        }
    }
}
