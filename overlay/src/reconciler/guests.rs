//! Links the node's own containers to overlay networks. Their namespaces, gateways and resolvers belong to
//! [`LocalNetworks`](crate::LocalNetworks).

use super::{
    state::{GuestEntry, State},
    task_netns::change_task,
};
use crate::{
    Error, Result,
    linux::{NftSocket, Rtnl, blocking, read_task},
    local::{Guest, GuestResults},
    plan::{self, NodeState, PeerNs, TaskNetState, TaskOp},
};
use message::Command;
use std::{collections::BTreeMap, sync::Arc};

impl State {
    /// Adds the guests' networks to `desired`, and returns the desired state of their namespaces.
    pub fn plan_guests(&self, desired: &mut NodeState) -> Vec<(Guest, TaskNetState)> {
        let Some(local) = &self.local else {
            return Vec::new();
        };
        let guests = local.registry.guests.borrow().clone();
        guests
            .into_values()
            .map(|guest| {
                let state = plan::add_guest(desired, &self.context.params, &self.view, &guest.net);
                (guest, state)
            })
            .collect()
    }

    /// Brings the guests' namespaces to the desired state. Has no result for a guest whose addresses the view lacks.
    pub async fn reconcile_guests(&mut self, guests: Vec<(Guest, TaskNetState)>) -> GuestResults {
        let mut known = std::mem::take(&mut self.guests);
        let mut results = GuestResults::new();
        for (guest, desired) in guests {
            let id = guest.net.id.clone();
            let is_complete = desired.links.len() == guest.net.overlay_links().count();
            if !is_complete && !self.adoption_finished {
                continue;
            }
            let entry = known
                .remove(&id)
                .filter(|entry| Arc::ptr_eq(&entry.net, &guest.net));
            let result = self.reconcile_guest(&guest, entry, desired).await;
            let result = result.map(|entry| drop(self.guests.insert(id.clone(), entry)));
            if is_complete {
                results.insert(id, (guest.net, result.map_err(|error| error.to_string())));
            }
        }
        results
    }

    async fn reconcile_guest(
        &mut self,
        guest: &Guest,
        entry: Option<GuestEntry>,
        desired: TaskNetState,
    ) -> Result<GuestEntry> {
        let (mut nft, actual) = match entry {
            Some(entry) => (entry.nft, entry.actual),
            None => {
                let nft = guest
                    .ns
                    .run(|| NftSocket::open().map_err(Error::io("opening a netfilter socket")))?;
                (nft, read_task(&Rtnl::open(&guest.ns)?, &desired).await?)
            }
        };
        for op in plan::diff_task(&desired, &actual, &self.actual) {
            if let TaskOp::Vips(change) = op {
                let failed = Error::io("setting a container's virtual addresses");
                nft = blocking(move || nft.change_vips(&change).map(|()| nft).map_err(failed))
                    .await?;
                continue;
            }
            change_task(
                &self.context,
                &self.networks,
                &Rtnl::open(&guest.ns)?,
                &guest.ns,
                &op,
            )
            .await?;
            if let TaskOp::CreateLink(_, link) = op
                && let PeerNs::Network(vni) = link.peer_ns
            {
                self.actual
                    .networks
                    .entry(vni)
                    .or_default()
                    .ports
                    .insert(link.peer, true);
            }
        }
        Ok(GuestEntry {
            net: guest.net.clone(),
            nft,
            actual: desired,
        })
    }

    /// Passes names, ports, view and the guests' results to the local networks.
    pub fn publish_to_guests(&self, results: GuestResults) {
        let Some(local) = &self.local else { return };
        let ingress = self.view.ingress.ports.keys();
        let mut ports: BTreeMap<_, _> = ingress
            .map(|port| (*port, format!("a service (see {})", Command::service_ls())))
            .collect();
        for task in self.locals().map(|local| &local.net) {
            let name = task.names.first().map_or(task.id.as_str(), String::as_str);
            ports.extend(
                task.ports
                    .iter()
                    .map(|port| ((port.protocol, port.published), format!("task {name}"))),
            );
        }
        if self.has_names() {
            local
                .registry
                .set_overlay(self.dns.zones.load_full(), ports);
        }
        local.registry.guest_results.send_replace(results);
        local
            .registry
            .view
            .send_replace(Some((self.context.params.vtep, self.view.clone())));
    }

    /// Removes the cluster's names and virtual addresses from the guests, and the unused local networks from the host.
    /// Returns true if containers still use local networks.
    pub async fn dismiss_guests(&mut self) -> Result<bool> {
        let Some(local) = self.local.clone() else {
            return Ok(false);
        };
        self.view = Arc::default();
        let guests = self.plan_guests(&mut NodeState::default());
        self.reconcile_guests(guests).await;
        local.registry.set_overlay(Arc::default(), BTreeMap::new());
        local.registry.view.send_replace(None);
        local.set_nat_addr(None).await?;
        local.remove_unused().await
    }
}
