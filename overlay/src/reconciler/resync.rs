//! Reads the node's actual state from the kernel: at start, periodically, and when asked.

use super::{
    context::{NETWORK_PREFIX, TASK_PREFIX},
    problems::Topic,
    state::{Phase, State, TaskEntry},
    task_netns::configure_host_ends,
};
use crate::{
    Result, TaskId,
    linux::{
        Deleted, Rtnl, blocking, host_routes, mounted_ids, open_firewalls, read_host_links,
        read_network, read_task,
    },
    plan::{HostState, TaskNetState, desired, host_veth, private_routes},
};
use std::collections::VecDeque;
use tokio::time::Instant;

/// Part of a resync. During the periodic one, a new view waits for one step at most.
pub(super) enum Step {
    Host,
    Surroundings,
    Network(u32),
    /// A task with its desired state.
    Task(TaskId, Box<TaskNetState>),
    Ingress,
    Leftovers,
}

impl State {
    /// Reads everything.
    pub async fn resync(&mut self) {
        for step in self.begin_resync() {
            self.resync_step(step).await;
        }
    }

    /// Schedules the next resync and returns the steps of this one.
    pub fn begin_resync(&mut self) -> VecDeque<Step> {
        self.next_resync = Instant::now() + self.context.config.resync_every;
        let tasks = desired(&self.context.params, &self.view, self.locals()).tasks;
        let mut steps = VecDeque::from([Step::Host, Step::Surroundings]);
        steps.extend(self.networks.keys().copied().map(Step::Network));
        steps.extend(
            tasks
                .into_iter()
                .map(|(id, task)| Step::Task(id, Box::new(task))),
        );
        steps.extend([Step::Ingress, Step::Leftovers]);
        steps
    }

    /// Reads one part. Logs a failure and keeps the part's last known state.
    pub async fn resync_step(&mut self, step: Step) {
        let (result, part) = match step {
            Step::Host => (self.read_host().await, "the host's links and rules".into()),
            Step::Surroundings => (self.read_surroundings().await, "the host's routes".into()),
            Step::Network(vni) => (
                self.read_network(vni).await,
                format!("the namespace of vni {vni}"),
            ),
            Step::Task(id, desired) => (
                self.read_task(&id, &desired).await,
                format!("the namespace of task {id}"),
            ),
            Step::Ingress => (
                self.ingress.resync().await,
                "the rules for published ports".into(),
            ),
            Step::Leftovers => {
                self.renew_key();
                self.routes.resync();
                self.recheck_proxy();
                // Tries ports again that another program had.
                self.ipv6_ports.retain(|_, is_open| *is_open);
                self.guests.retain(|_, guest| guest.nft.is_unchanged());
                (self.find_leftovers(), "the list of namespaces".into())
            }
        };
        if let Err(error) = result {
            tracing::warn!(%error, "can't read {part}");
        }
    }

    /// Reads what another program may have deleted. Returns false if nothing of the overlay is affected.
    pub async fn resync_deleted(&mut self, deleted: &Deleted) -> bool {
        if deleted.rules {
            self.resync_step(Step::Host).await;
            if let Err(error) = self.ingress.check_table().await {
                tracing::warn!(%error, "can't read the rules for published ports");
            }
            self.open_firewalls();
        }
        if deleted.ingress_routes {
            self.ingress.check_link();
        }
        let mut is_affected = deleted.rules || deleted.ingress_routes;
        for local in self.tasks.values().map(|entry| &entry.local) {
            if local.attached
                && deleted.host_routes.contains(&local.gateway_addr)
                && let Some(route) = self.actual.host.veths.get_mut(&host_veth(&local.net.id))
            {
                (*route, is_affected) = (None, true);
            }
        }
        is_affected
    }

    async fn read_host(&mut self) -> Result<()> {
        let links = read_host_links(&self.context.rtnl).await?;
        // Also links of an earlier release, and those on which another program has turned IPv6 on.
        configure_host_ends(&self.context, links.veths.keys().cloned().collect()).await?;
        self.check_guards().await?;
        let rules = self.with_table(|table| table.rules_if_intact()).await?;
        self.actual.host = HostState { rules, ..links };
        let (forwarding, own) = (
            self.context.forwarding.clone(),
            self.context.config.local_addr,
        );
        blocking(move || {
            forwarding
                .enable()
                .and_then(|()| forwarding.relay_within_tunnel(own))
        })
        .await
    }

    /// Reads the host's routes and the state of the resolvers for the report.
    async fn read_surroundings(&mut self) -> Result<()> {
        let routes = private_routes(&host_routes(&self.context.rtnl).await?);
        let of_containers = self.local.iter().map(|local| &local.registry.dns);
        let at_limit = ([&self.dns].into_iter().chain(of_containers))
            .find_map(|dns| dns.upstream.container_at_limit());
        self.report.send_if_modified(|report| {
            let is_new = report.routes != routes || report.lookups_at_limit != at_limit;
            (report.routes, report.lookups_at_limit) = (routes, at_limit);
            is_new
        });
        self.open_firewalls();
        self.read_uplink().await
    }

    /// Has the host's firewalls accept containers' packets. Their programs may take long, so nothing waits for them.
    fn open_firewalls(&mut self) {
        if self
            .firewalls
            .as_ref()
            .is_some_and(|running| !running.is_finished())
        {
            return;
        }
        let (host, problems) = (self.context.host.clone(), self.problems.clone());
        self.firewalls = Some(tokio::task::spawn_blocking(move || {
            match open_firewalls(&host) {
                Ok(warnings) => problems.set(Topic::Firewalls, warnings),
                Err(error) => tracing::warn!(%error, "can't look at the host's firewalls"),
            }
        }));
    }

    async fn read_network(&mut self, vni: u32) -> Result<()> {
        let Some(network) = self.networks.get(&vni) else {
            return Ok(());
        };
        let mounted = network.ns.ensure_mounted(&self.context.network_path(vni));
        self.actual
            .networks
            .insert(vni, read_network(&network.rtnl).await?);
        mounted
    }

    async fn read_task(&mut self, id: &TaskId, desired: &TaskNetState) -> Result<()> {
        let Some(TaskEntry {
            phase: Phase::Attached,
            ns: Some(ns),
            nft,
            ..
        }) = self.tasks.get(id)
        else {
            return Ok(());
        };
        ns.ensure_mounted(&self.context.task_path(id))?;
        let mut state = read_task(&Rtnl::open(ns)?, desired).await?;
        // The rules aren't read back. While no other program has changed them, the last known ones are in place.
        let unchanged = nft.as_ref().is_some_and(|nft| nft.is_unchanged());
        let before = self.actual.tasks.remove(id).unwrap_or_default();
        if unchanged {
            state.vips = before.vips;
            state.route_fallback = before.route_fallback;
        }
        if state.shared_link.is_some() {
            // Its parts outside the task's namespace are as they were last set.
            state.shared_link = before.shared_link;
        }
        self.actual.tasks.insert(id.clone(), state);
        Ok(())
    }

    /// Adds namespaces that belong to no known task or network to the actual state. The next diff removes them.
    fn find_leftovers(&mut self) -> Result<()> {
        if !self.adoption_finished {
            return Ok(());
        }
        for id in mounted_ids(&self.context.netns_dir, TASK_PREFIX)? {
            if let Ok(id) = TaskId::new(id)
                && !self.tasks.contains_key(&id)
            {
                tracing::info!(task = %id, "removing a leftover namespace");
                self.actual.tasks.insert(id, TaskNetState::default());
            }
        }
        for vni in mounted_ids(&self.context.netns_dir, NETWORK_PREFIX)? {
            if let Ok(vni) = vni.parse()
                && !self.networks.contains_key(&vni)
            {
                self.actual.networks.entry(vni).or_default();
            }
        }
        Ok(())
    }
}
