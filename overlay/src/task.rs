//! Network settings of one task, as the agent requests them.

use crate::ids::{NetworkId, TaskId};
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr},
    os::fd::OwnedFd,
    path::PathBuf,
};

/// Transport protocol of a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Self; 3] = [Self::Tcp, Self::Udp, Self::Sctp];
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        })
    }
}

/// Port of the node that is forwarded to a port of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PublishedPort {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Port on the node, not 0.
    pub published: u16,
    /// Port in the task, not 0.
    pub target: u16,
}

/// Endpoint of a task on one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// Network to attach to. Must be in the view when the task is attached.
    pub network: NetworkId,
    /// The task's address, inside the network's subnet.
    pub addr: Ipv4Addr,
    /// Additional names that resolve to this task on this network.
    pub aliases: Vec<String>,
}

/// Network settings of one local task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskNet {
    /// Id of the task.
    pub id: TaskId,
    /// Host name of the container.
    pub hostname: String,
    /// Names of the task, such as `shop_redis.1` and `shop_redis.1.<task id>`.
    pub names: Vec<String>,
    /// Networks, in the order of the container's links `eth0`, `eth1`, …
    pub networks: Vec<Attachment>,
    /// Ports published on this node.
    pub ports: Vec<PublishedPort>,
    /// Name servers for names outside the cluster, asked from the task's network. Empty for the node's own.
    pub dns_servers: Vec<IpAddr>,
    /// Leaves the task only its loopback: no networks, no way to the node, no name resolution.
    pub isolated: bool,
}

/// Result of attaching a task.
#[derive(Debug)]
pub struct Attached {
    /// Mount point of the task's network namespace.
    pub netns: PathBuf,
    /// Duplicates of the resolver's sockets: UDP, the TCP listener, and the owner of their rules. While another process
    /// holds them, queries stay queued when the daemon is down. Pass them to
    /// [`Overlay::adopt`](crate::Overlay::adopt).
    pub dns_fds: Vec<OwnedFd>,
    /// Address at which this node reaches the task. Only a task without networks has it on its `eth0`.
    pub gateway_addr: Ipv4Addr,
    /// Address of this node on the gateway bridge, at which the task reaches it.
    pub host_addr: Ipv4Addr,
}
