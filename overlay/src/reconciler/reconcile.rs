//! One reconciliation: the kernel's state, then the DNS zones, then the replies that waited for both.

use super::{command::Reply, state::PendingReply, state::State};
use crate::{Attached, Error, PublishedPort, TaskId, dns::zone, plan};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Time until failed changes are tried again.
const RETRY: Duration = Duration::from_secs(1);

impl State {
    /// Brings the node to the desired state. Failures are logged and tried again by an early resync.
    pub async fn reconcile(&mut self) {
        let followed = self.follow_data_path().await;
        let mut desired = plan::desired(&self.context.params, &self.view, self.locals());
        let guests = self.plan_guests(&mut desired);
        let proxy = self.plan_proxy(&mut desired);
        // The proxy or a guest may be the first to need a network, whose ports belong to tasks that are not adopted yet.
        self.open_networks(&desired).await;
        plan::keep_inherited(&mut desired, &self.inherited);
        let tunnel = self.prepare_tunnel(&desired).await;
        let guarded = self.reconcile_guards(&desired).await;
        let limited = self.view.guards.ports.iter();
        let unguarded = limited.filter(|it| guarded.is_err() && it.allow.is_some());
        let unguarded = std::collections::BTreeSet::from_iter(unguarded.map(|it| it.port));
        if let Some(rules) = &mut desired.host.rules {
            rules.ports.retain(|port, _| !unguarded.contains(port));
        }
        let mut errors = self.apply_diff(&desired).await;
        errors.extend(guarded.err());
        errors.extend(followed.err());
        errors.extend(tunnel.err());
        let guests = self.reconcile_guests(guests).await;
        errors.extend(
            guests
                .values()
                .filter_map(|(_, result)| result.clone().err().map(Error::CantJoin)),
        );
        errors.extend(self.withdraw_routes().await.err());
        errors.extend(self.reconcile_ingress(&unguarded).await.err());
        if unguarded.is_empty() {
            // A port may have turned out to be another program's, or has just closed.
            errors.extend(self.reconcile_guards(&desired).await.err());
        }

        self.reconcile_companion().await;
        errors.extend(self.reconcile_routes(proxy).await.err());
        errors.extend(self.settle_tunnel(&desired).await.err());
        for error in &errors {
            tracing::warn!(%error, "can't bring the network to its desired state; retrying");
        }
        if !errors.is_empty() {
            self.next_resync = self.next_resync.min(Instant::now() + RETRY);
        }
        self.update_zones();
        if self.has_names() {
            self.saved_names.set(&self.view);
        }
        self.publish_to_guests(guests);
        for pending in std::mem::take(&mut self.pending) {
            self.send_pending(pending, &mut errors);
        }
    }

    /// Replaces the DNS zones if the view has changed.
    pub fn update_zones(&mut self) {
        if Arc::ptr_eq(&self.zones_view, &self.view) {
            return;
        }
        let old = self.dns.zones.load_full();
        let zones = zone::zones(&self.view, Some((&self.zones_view, &old)));
        self.dns.zones.store(Arc::new(zones));
        self.zones_view = self.view.clone();
        for entry in self.tasks.values() {
            if let Some(server) = &entry.server {
                server.set_client(zone::Client::new(&entry.local.net, &self.view));
            }
        }
    }

    fn send_pending(&mut self, pending: PendingReply, errors: &mut Vec<Error>) {
        match pending {
            PendingReply::Done(reply) => {
                let _ = reply.send(Error::all(std::mem::take(errors)));
            }
            PendingReply::Detached(replies, mut failed) => {
                for reply in replies {
                    let _ = reply.send(Error::all(std::mem::take(&mut failed)));
                }
            }
            PendingReply::Attached(id, replies) => self.send_attached(&id, replies, errors),
        }
    }

    /// Replies to attach calls. A task is detached again if its ports couldn't be published, or its way to the outside
    /// couldn't be closed.
    fn send_attached(
        &mut self,
        id: &TaskId,
        replies: Vec<Reply<Attached>>,
        errors: &mut Vec<Error>,
    ) {
        let Some(entry) = self.tasks.get(id) else {
            return;
        };
        let task = &entry.local.net;
        let is_internal = plan::is_internal(&self.view, task);
        let is_ready = self.actual.host.rules.as_ref().is_some_and(|rules| {
            let is_published = |port: &PublishedPort| {
                let key = (port.protocol, port.published);
                rules.ports.contains_key(&key)
            };
            let is_closed = || rules.internal.contains(&plan::host_veth(id));
            task.ports.iter().all(is_published) && (!is_internal || is_closed())
        });
        if is_ready {
            for reply in replies {
                let _ = reply.send(entry.attached(&self.context));
            }
            return;
        }
        let error = errors.pop().unwrap_or(Error::Stopped);
        self.undo_attach(id, replies, error);
    }
}
