//! The overlay's entries in the companion: the tasks' resolvers, and the published ports over IPv6.

use super::state::State;
use crate::{
    Protocol, Result, TaskId, TaskNet,
    ipv6_ports::Target,
    linux::ResolverSockets,
    network_companion::{Resolver, ResolverOf},
    plan::ingress_addr,
};
use std::{collections::BTreeSet, net::SocketAddrV4, sync::Arc};

/// Prefix of all keys of the overlay.
pub(super) const PREFIX: &str = "cluster/";

pub(super) fn resolver_key(task: &TaskId) -> String {
    format!("{PREFIX}resolver/{task}")
}

fn port_key((protocol, port): (Protocol, u16)) -> String {
    format!("{PREFIX}{protocol}/{port}")
}

impl State {
    /// Has the companion stand by for a task's resolver.
    pub fn put_resolver(&self, task: &Arc<TaskNet>, sockets: &ResolverSockets) -> Result<()> {
        let resolver = Resolver {
            of: ResolverOf::Task(task.clone()),
            netns: self.context.task_path(&task.id),
            resolv_conf: self.context.config.resolv_conf.clone(),
        };
        self.companion
            .put_resolver(resolver_key(&task.id), resolver, sockets)
    }

    /// Has the companion close a task's resolver, whose sockets keep the task's namespace alive.
    pub fn remove_resolver(&self, task: &TaskId) {
        let removed = resolver_key(task);
        self.companion.retain(|key| key != removed);
    }

    /// Opens the published ports on the node's IPv6 addresses. Once all tasks are adopted, also closes the ports and
    /// resolvers that are no longer needed.
    pub async fn reconcile_companion(&mut self) {
        let of_cluster = self.view.ingress.ports.iter();
        let of_cluster =
            of_cluster.filter(|(key, port)| port.addr.is_none() && self.ingress.is_open(key));
        let mut wanted: BTreeSet<(Protocol, u16)> = of_cluster.map(|(key, _)| *key).collect();
        wanted.extend(
            self.actual
                .host
                .rules
                .iter()
                .flat_map(|rules| rules.ports.keys()),
        );
        self.ipv6_ports.retain(|key, _| wanted.contains(key));
        if self.adoption_finished {
            let ports = wanted.iter().copied().map(port_key);
            let keys: BTreeSet<String> = ports.chain(self.tasks.keys().map(resolver_key)).collect();
            self.companion
                .retain(|key| !key.starts_with(PREFIX) || keys.contains(key));
        }
        let params = self.context.params;
        for key @ (protocol, port) in wanted {
            if self.ipv6_ports.contains_key(&key) {
                continue;
            }
            let target = Target {
                protocol,
                to: SocketAddrV4::new(params.local_addr, port),
                source: Some(ingress_addr(params.vtep)),
            };
            let opened = self
                .companion
                .open_port(port_key(key), target, &self.context.thread)
                .await;
            if let Err(error) = &opened {
                tracing::debug!(port, %protocol, %error, "a published port isn't open over IPv6");
            }
            self.ipv6_ports.insert(key, opened.is_ok());
        }
    }
}
