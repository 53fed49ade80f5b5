//! Options that make a lab's network resemble that of rented servers.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use anyhow::{Result, ensure};
use ipnet::Ipv4Net;

use super::{names, record::NodeRecord};

/// Valid MTUs in bytes: those of a veth link.
const MTUS: RangeInclusive<u32> = 68..=65_535;

/// Network of a lab. The default is one interface for each node, all in one subnet. Nodes are counted from 1.
#[derive(Clone, Debug, Default)]
pub struct Wiring {
    /// Gives each node an `eth1` in a private network, which the machine doesn't reach. The cluster is created on it.
    pub second_interface: bool,
    /// MTUs of nodes' interfaces in bytes; the others have 1500.
    pub mtus: BTreeMap<usize, u32>,
    /// Nodes whose `eth0` is behind 1:1 NAT.
    pub nat: BTreeSet<usize>,
    /// Adds the host `neighbour` to the lab's subnet. It runs no clusterd.
    pub neighbour: bool,
}

impl Wiring {
    /// Checks the options for a lab with this number of nodes.
    pub(super) fn check(&self, nodes: usize) -> Result<()> {
        for number in self.mtus.keys().chain(&self.nat) {
            ensure!(
                (1..=nodes).contains(number),
                "a lab of {nodes} nodes has no node{number}"
            );
        }
        for mtu in self.mtus.values() {
            ensure!(
                MTUS.contains(mtu),
                "an MTU is {} to {} bytes, not {mtu}",
                MTUS.start(),
                MTUS.end()
            );
        }
        Ok(())
    }

    /// Returns the record of a worker.
    pub(super) fn node(&self, subnet: Ipv4Net, number: usize) -> Result<NodeRecord> {
        let second = names::node_address(names::SECOND_SUBNET, number)?;
        let inner = names::inner_subnet(number)?;
        Ok(NodeRecord {
            second_address: self.second_interface.then_some(second),
            inner_subnet: self.nat.contains(&number).then_some(inner),
            mtu: self.mtus.get(&number).copied(),
            ..NodeRecord::new(names::node(number), names::node_address(subnet, number)?)
        })
    }
}
