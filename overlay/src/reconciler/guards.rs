//! Keeps the tables that refuse connections as the view describes them.

use super::state::State;
use crate::{
    Guards, PortGuard, Result,
    linux::{GuardTables, blocking},
    plan::{NodeState, guard_tables},
};

impl State {
    /// Writes the tables, before any port of `desired` opens. Those of an earlier daemon stay until the managers' view is known.
    pub async fn reconcile_guards(&mut self, desired: &NodeState) -> Result<()> {
        if self.view.data_path.members.is_empty() {
            return Ok(());
        }
        let named = &self.view.guards.ports;
        // A task outlasts its service, or its service's port, while it stops.
        let is_left = |old: &&PortGuard| {
            !(named.iter())
                .any(|it| it.port == old.port && (it.service == old.service || it.allow.is_none()))
        };
        let ports = named.iter().chain(self.port_guards.iter().filter(is_left));
        let ports = ports.filter(|it| it.allow.is_some() && self.has_port_of(it, desired));
        let guards = Guards {
            closed_subnets: self.view.guards.closed_subnets.clone(),
            ports: ports.cloned().collect(),
            is_isolated: self.view.guards.is_isolated,
        };
        let wanted = guard_tables(&guards);
        self.port_guards = guards.ports;
        self.port_guards.retain(|it| !it.service.is_empty());
        if !self.guards.are(&wanted) {
            let (host, tables) = (self.context.host.clone(), std::mem::take(&mut self.guards));
            self.guards = blocking(move || tables.set(&host, wanted)).await?;
        }
        Ok(())
    }

    /// Returns false if the port is closed on this node, or belongs to another service or program.
    fn has_port_of(&self, guard: &PortGuard, desired: &NodeState) -> bool {
        let port = &guard.port;
        if guard.service.is_empty() {
            return self.view.ingress.ports.contains_key(port) && !self.ingress.is_taken(port);
        }
        let mut rules = desired.host.rules.iter().chain(&self.actual.host.rules);
        let Some(target) = rules.find_map(|it| it.ports.get(port)) else {
            return false;
        };
        // A task of an earlier daemon is unknown until it is adopted.
        let holder = self.locals().find(|it| it.gateway_addr == *target.ip());
        holder.is_none_or(|it| {
            let service = it.net.names.first().and_then(|name| name.rsplit_once('.'));
            service.is_some_and(|(name, _)| name == guard.service)
        })
    }

    /// Has the next reconciliation write the tables that another program has changed.
    pub async fn check_guards(&mut self) -> Result<()> {
        let (host, tables) = (self.context.host.clone(), std::mem::take(&mut self.guards));
        self.guards = blocking(move || Ok(tables.checked(&host))).await?;
        Ok(())
    }

    /// Removes the tables.
    pub async fn remove_guards(&mut self) -> Result<()> {
        let (host, none) = (self.context.host.clone(), guard_tables(&Guards::default()));
        self.guards = blocking(move || GuardTables::default().set(&host, none)).await?;
        Ok(())
    }
}
