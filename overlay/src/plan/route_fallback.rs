//! Leads the proxies to a program that listens only at its host name.
//!
//! The host name resolves to the task's address on its first network. Proxies use another network if that one is internal,
//! or if only another is encrypted. A connection from a proxy goes to the first address if no program listens at the one
//! that it was sent to. Other clients can't reach that address from another network.

use crate::{NetworkId, TaskNet, View};
use std::{collections::BTreeMap, net::Ipv4Addr};

/// Name of the proxies' endpoints, which the managers choose.
const PROXY_NAME: &str = "clusterd-proxy";

/// Second destination for the proxies' connections to a task with several networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteFallback {
    /// Addresses of the proxies on the task's other networks.
    pub proxies: Vec<Ipv4Addr>,
    /// Address of the task on its first network.
    pub to: Ipv4Addr,
}

/// Addresses of the proxies on each network.
pub(super) struct Proxies<'a>(BTreeMap<&'a NetworkId, Vec<Ipv4Addr>>);

impl<'a> Proxies<'a> {
    pub fn of(view: &'a View) -> Self {
        let mut proxies = BTreeMap::new();
        for (id, network) in &view.networks {
            let addrs = network
                .endpoints
                .values()
                .filter(|endpoint| endpoint.service.is_none() && endpoint.names == [PROXY_NAME])
                .map(|endpoint| endpoint.addr);
            proxies.insert(id, addrs.collect());
        }
        Self(proxies)
    }

    /// Returns the fallback of a task, or `None` if it has less than two networks.
    pub fn fallback(&self, task: &TaskNet) -> Option<RouteFallback> {
        let (first, others) = task.networks.split_first()?;
        if others.is_empty() {
            return None;
        }
        let proxies = others.iter().filter_map(|other| self.0.get(&other.network));
        Some(RouteFallback {
            proxies: proxies.flatten().copied().collect(),
            to: first.addr,
        })
    }
}
