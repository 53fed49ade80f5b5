//! The cluster's identity, certificate authority and settings.

use super::{Autolock, ClusterId, Meta, NodeId, Recovery, Timestamp};
use crate::wire::Proto;
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Default validity of a node's certificate in milliseconds: 90 days.
pub const CERT_EXPIRY_MS: u64 = 90 * 24 * 3_600 * 1_000;
/// Default of [`ClusterSpec::replace_after_ms`].
pub const REPLACE_AFTER_MS: u32 = 20_000;
/// Default UDP port of VXLAN.
pub const DATA_PATH_PORT: u16 = 4_789;
/// Maximum number of entries in [`Cluster::revoked`]. Those that expire first are dropped first.
pub const REVOKED_MAX: usize = 4_096;

/// The cluster. The state has exactly one after `init`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// Id, created by `init`.
    pub id: ClusterId,
    /// Revision and times of the last changes.
    pub meta: Meta,
    /// Settings that the user chose.
    pub spec: ClusterSpec,
    /// Certificate authority that signs new certificates.
    pub ca: ClusterCa,
    /// Previous certificate authority, while nodes still have certificates that it signed.
    pub retiring: Option<RetiringCa>,
    /// Secret parts of the join tokens.
    pub tokens: JoinSecrets,
    /// Backups, and managers that a recovery removed.
    pub recovery: Recovery,
    /// Removed nodes, with the time at which their last certificate expires.
    pub revoked: BTreeMap<NodeId, Timestamp>,
    /// Autolock: with a key, managers start locked.
    pub lock: Autolock,
    /// All traffic of containers between nodes is encrypted. Follows [`ClusterSpec::encrypt`] once the new path works.
    pub encrypted: bool,
}

impl Cluster {
    /// Returns the root certificates that nodes trust, as PEM: the current one, and the previous one while it is in use.
    #[must_use]
    pub fn roots_pem(&self) -> String {
        match &self.retiring {
            Some(old) => format!("{}{}", self.ca.cert_pem, old.cert_pem),
            None => self.ca.cert_pem.clone(),
        }
    }

    /// Returns the root certificate whose digest is in the join tokens, as PEM.
    ///
    /// During a rotation this is the previous one: chains of new certificates lead to both.
    #[must_use]
    pub fn token_root_pem(&self) -> &str {
        self.retiring
            .as_ref()
            .map_or(&self.ca.cert_pem, |old| &old.cert_pem)
    }

    /// Revokes the node's certificates, the last of which expires at `until`. Drops expired entries.
    pub fn revoke(&mut self, node: NodeId, until: Timestamp, now: Timestamp) {
        self.revoked.retain(|_, until| *until > now);
        self.revoked.insert(node, until);
        while self.revoked.len() > REVOKED_MAX {
            let soonest = self
                .revoked
                .iter()
                .min_by_key(|(id, until)| (**until, **id));
            let Some(soonest) = soonest.map(|(id, _)| *id) else {
                return;
            };
            self.revoked.remove(&soonest);
        }
    }
}

/// Settings of the whole cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// Address range that subnets of networks are taken from.
    pub address_pool: Ipv4Net,
    /// Prefix length of these subnets.
    pub subnet_prefix: u8,
    /// Interval in milliseconds between the heartbeats of a node.
    pub heartbeat_ms: u32,
    /// Length in milliseconds of the connection loss after which a node is down; see [`ClusterSpec::silence_max_ms`].
    pub dead_after_ms: u32,
    /// Number of ended tasks kept per slot.
    pub task_history: u32,
    /// Allows `exec` from workers, not only from managers.
    pub worker_exec: bool,
    /// Validity of a node's certificate in milliseconds.
    pub cert_expiry_ms: u64,
    /// Length in milliseconds of the connection loss after which a node's tasks are replaced.
    pub replace_after_ms: u32,
    /// Rebalances the services when a node joins or returns.
    pub auto_rebalance: bool,
    /// Limits each worker to its own tasks.
    pub strict_workers: bool,
    /// UDP port of VXLAN.
    pub data_path_port: u16,
    /// Subnet for the link between each node and its tasks. If absent, each node chooses one.
    pub gateway_pool: Option<Ipv4Net>,
    /// Address ranges that subnets are taken from once `address_pool` is full.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_address_pools: Vec<Ipv4Net>,
    /// Settings of Swarm that have no effect here, as JSON. Docker's API returns them.
    #[serde(skip)]
    pub docker_tuning: String,
    /// Subnets that containers may not reach, apart from name servers there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_subnets: Vec<Ipv4Net>,
    /// Name in alerts and in the status; empty if the user has chosen none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Asks to encrypt all traffic of containers between nodes. Absent until someone has chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypt: Option<bool>,
    /// Lets releases start a stack's own services beside their old versions, although the file sets no `order`. A new cluster has it.
    /// An upgraded one doesn't, because its programs may be unable to run twice.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub side_by_side: bool,
    /// A user has turned the encryption off. `encrypt` alone doesn't show that, because a switch that fails also sets it to false.
    /// Needs [`LEVEL_0_8`](super::LEVEL_0_8).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_plain: bool,
}

/// The link-local addresses. At one of them, a cloud gives out the credentials of the machine.
pub const LINK_LOCAL: Ipv4Net = Ipv4Net::new_assert(std::net::Ipv4Addr::new(169, 254, 0, 0), 16);

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            address_pool: Ipv4Net::new_assert([10, 0, 0, 0].into(), 8),
            subnet_prefix: 20,
            heartbeat_ms: 1_000,
            dead_after_ms: 3_000,
            task_history: 5,
            worker_exec: true,
            cert_expiry_ms: CERT_EXPIRY_MS,
            replace_after_ms: REPLACE_AFTER_MS,
            auto_rebalance: false,
            strict_workers: false,
            data_path_port: DATA_PATH_PORT,
            gateway_pool: None,
            more_address_pools: Vec::new(),
            docker_tuning: String::new(),
            closed_subnets: Vec::new(),
            name: String::new(),
            encrypt: None,
            side_by_side: false,
            allows_plain: false,
        }
    }
}

/// Certificate authority: root certificate and private key, as PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterCa {
    /// Root certificate.
    pub cert_pem: String,
    /// Private key. Never leaves the managers.
    pub key_pem: String,
}

impl fmt::Debug for ClusterCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterCa")
            .field("cert_pem", &self.cert_pem)
            .finish_non_exhaustive()
    }
}

/// Certificate authority that is being replaced.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct RetiringCa {
    /// Root certificate, as PEM.
    pub cert_pem: String,
    /// The new root certificate signed by the previous one, as PEM. With it, nodes that only trust the previous root
    /// accept certificates of the new one.
    pub cross_pem: String,
    /// Start of the rotation.
    pub since: Timestamp,
}

/// Secret part of each join token.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinSecrets {
    /// Secret of the token for workers.
    pub worker: String,
    /// Secret of the token for managers.
    pub manager: String,
}

impl fmt::Debug for JoinSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinSecrets(..)")
    }
}
