//! Rules for routes, and operations on the addresses of proxies.

use super::{Outcome, Run, missing, refuse};
use crate::model::{ContainerEndpoint, Network, NetworkId, NodeId, Route, ServiceSpec};
use crate::state::{ErrorKind, Holder};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn check_routes(&self, spec: &ServiceSpec) -> Outcome {
        if let Some(conflict) = self.state.route_conflict(spec) {
            let message = format!("service {}: {conflict}", spec.name);
            return refuse(ErrorKind::Conflict, message);
        }
        let mut secrets = spec.routes.iter().flat_map(Route::secrets);
        match secrets.find(|secret| self.state.route_secret(secret).is_none()) {
            Some(secret) => Err(missing("secret", &secret.name)),
            None => Ok(()),
        }
    }

    pub(super) fn set_proxies(
        &mut self,
        id: NetworkId,
        proxies: Vec<ContainerEndpoint>,
    ) -> Outcome {
        let old = self.state.networks.get(&id);
        let mut network = Network::clone(old.ok_or_else(|| missing("network", id))?);
        let (mut nodes, mut addrs) = (BTreeSet::new(), BTreeSet::new());
        for proxy in &proxies {
            self.node(proxy.node)?;
            if !nodes.insert(proxy.node) || !addrs.insert(proxy.addr) {
                let message = format!("the proxy of node {} is listed twice", proxy.node);
                return refuse(ErrorKind::Invalid, message);
            }
            self.check_address(id, proxy.addr, Holder::Container(proxy.id))?;
        }
        network.proxies = proxies;
        let event = self.state.set_network(id, Some(Arc::new(network)));
        self.events.push(event);
        Ok(())
    }

    /// Frees the addresses of a node's proxy on all networks.
    pub(super) fn remove_proxies(&mut self, node: NodeId) -> Outcome {
        for network in self.state.networks.clone().values() {
            let mut proxies = network.proxies.clone();
            proxies.retain(|proxy| proxy.node != node);
            if proxies.len() != network.proxies.len() {
                self.set_proxies(network.id, proxies)?;
            }
        }
        Ok(())
    }
}
