//! The data path, on which nodes exchange the packets of containers: its settings, and the probes that test it.

use super::{ClusterSpec, DATA_PATH_PORT, LEVEL_0_2, Node, NodeState};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// VXLAN network identifier of probes. No network has it.
pub const PROBE_VNI: u32 = (1 << 24) - 1;
/// Subnet of the default address pool that a node may choose for the link to its tasks.
pub const SPARE_GATEWAY_POOL: Ipv4Net =
    Ipv4Net::new_assert(std::net::Ipv4Addr::new(10, 254, 0, 0), 16);
/// Maximum number of nodes that exchange probes for one diagnosis.
pub const PROBE_GROUP_MAX: usize = 100;
/// Minimum time between the probes to two nodes. Limits a node's traffic in a cluster of any size.
pub const PROBE_STEP_MIN: Duration = Duration::from_millis(200);
/// Minimum time between two probes to the same node.
const PROBE_ROUND_MIN: Duration = Duration::from_secs(2);

/// Settings that a node needs before it reaches a manager. They don't change while it belongs to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataPath {
    /// UDP port of VXLAN.
    pub port: u16,
    /// Subnet for the link between the node and its tasks. If absent, the node chooses one.
    pub gateway_pool: Option<Ipv4Net>,
}

impl Default for DataPath {
    fn default() -> Self {
        Self {
            port: DATA_PATH_PORT,
            gateway_pool: None,
        }
    }
}

impl DataPath {
    /// Returns the UDP port of encrypted networks.
    #[must_use]
    pub fn encrypted_port(&self) -> u16 {
        self.port.checked_add(1).unwrap_or(u16::MAX - 1)
    }
}

impl ClusterSpec {
    /// Returns the settings of the data path.
    #[must_use]
    pub fn data_path(&self) -> DataPath {
        DataPath {
            port: self.data_path_port,
            gateway_pool: self.gateway_pool,
        }
    }
}

/// Returns the port that a number in a message stands for, or `None` if the number is too large.
#[must_use]
pub fn data_path_port(number: u32) -> Option<u16> {
    match number {
        0 => Some(DATA_PATH_PORT),
        port => port.try_into().ok(),
    }
}

/// Returns the time in which a node sends probes to each of its `peers` once.
#[must_use]
pub fn probe_round(peers: usize) -> Duration {
    let peers = u32::try_from(peers).unwrap_or(u32::MAX);
    PROBE_STEP_MIN.saturating_mul(peers).max(PROBE_ROUND_MIN)
}

impl Node {
    /// Returns true if other nodes can expect probes from this node.
    #[must_use]
    pub fn sends_probes(&self) -> bool {
        self.status.state == NodeState::Ready && self.description.feature_level() >= LEVEL_0_2
    }
}
