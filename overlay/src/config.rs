//! Settings of a node's networking.

use ipnet::Ipv4Net;
use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::Duration,
};

/// Settings of an [`Overlay`](crate::Overlay), fixed while it runs.
#[derive(Debug, Clone)]
pub struct Config {
    /// Folder for the namespaces' mount points (`<run_dir>/netns`). Each daemon needs its own.
    pub run_dir: PathBuf,
    /// Advertise address of this node. Other nodes send VXLAN packets to it.
    pub vtep: Ipv4Addr,
    /// Address of this machine at which those packets arrive. Differs from `vtep` behind 1:1 NAT.
    pub local_addr: Ipv4Addr,
    /// UDP port of VXLAN. Must be the same on all nodes of a cluster.
    pub vxlan_port: u16,
    /// Candidate subnets for the node-local network between tasks and the host. The first that overlaps no route of
    /// the host is used, and kept as long as the gateway bridge exists. A single one may be a part of a wider route.
    pub gateway_pools: Vec<Ipv4Net>,
    /// The host's `resolv.conf`, read again when it changes.
    pub resolv_conf: PathBuf,
    /// Time after which the node replaces the key of its encrypted link.
    pub key_lifetime: Duration,
    /// Interval between two reads of the actual state from the kernel.
    pub resync_every: Duration,
}

impl Config {
    /// Returns the mount point of the namespace that only has the encrypted link.
    #[must_use]
    pub fn tunnel_path(&self) -> PathBuf {
        self.run_dir.join("netns/encrypted")
    }

    /// Returns the default settings for a node that advertises `vtep`.
    #[must_use]
    pub fn new(run_dir: PathBuf, vtep: Ipv4Addr) -> Self {
        let pool = |second: u8| Ipv4Net::new_assert(Ipv4Addr::new(172, second, 0, 0), 16);
        Self {
            run_dir,
            vtep,
            local_addr: vtep,
            vxlan_port: 4789,
            gateway_pools: vec![
                pool(30),
                pool(29),
                pool(28),
                pool(27),
                Ipv4Net::new_assert(Ipv4Addr::new(10, 254, 0, 0), 16),
                Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 224, 0), 20),
            ],
            resolv_conf: Path::new("/etc/resolv.conf").to_owned(),
            key_lifetime: Duration::from_secs(24 * 60 * 60),
            resync_every: Duration::from_secs(30),
        }
    }
}
