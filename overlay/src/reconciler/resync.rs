//! Reads the node's actual state from the kernel: at start, periodically, and when asked.

use super::{
    context::{NETWORK_PREFIX, TASK_PREFIX},
    state::{Phase, State},
};
use crate::{
    Result, TaskId,
    linux::{
        Rtnl, host_routes, mounted_ids, open_firewalls, read_host_links, read_network, read_task,
    },
    plan::{HostState, TaskNetState, desired, private_routes},
};
use std::collections::BTreeMap;
use tokio::time::Instant;

impl State {
    /// Reads everything. Logs what can't be read and keeps its last known state.
    pub async fn resync(&mut self) {
        self.next_resync = Instant::now() + self.context.config.resync_every;
        if let Err(e) = self.read_host().await {
            tracing::warn!(error = %e, "reading the host's links and rules");
        }
        if let Err(e) = self.ingress.resync().await {
            tracing::warn!(error = %e, "reading the rules for published ports");
        }
        if let Err(e) = self.read_surroundings().await {
            tracing::warn!(error = %e, "reading the host's routes");
        }
        self.renew_key();
        // Tries ports again that another program had.
        self.ipv6_ports.retain(|_, port| port.is_some());
        self.read_networks().await;
        self.read_tasks().await;
        self.guests.retain(|_, guest| guest.nft.is_unchanged());
        if self.adoption_finished
            && let Err(e) = self.find_leftovers()
        {
            tracing::warn!(error = %e, "searching for leftover namespaces");
        }
    }

    async fn read_host(&mut self) -> Result<()> {
        let links = read_host_links(&self.context.rtnl).await?;
        let rules = self.with_table(|table| table.rules_if_intact()).await?;
        self.actual.host = HostState { rules, ..links };
        Ok(())
    }

    /// Reads the host's routes for the report.
    async fn read_surroundings(&mut self) -> Result<()> {
        let routes = private_routes(&host_routes(&self.context.rtnl).await?);
        self.report.send_if_modified(|report| {
            let is_new = report.routes != routes;
            report.routes = routes;
            is_new
        });
        self.open_firewalls();
        Ok(())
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
        let (host, report) = (self.context.host.clone(), self.report.clone());
        self.firewalls = Some(tokio::task::spawn_blocking(move || {
            let problems = match open_firewalls(&host) {
                Ok(problems) => problems,
                Err(error) => return tracing::warn!(%error, "can't look at the host's firewalls"),
            };
            report.send_if_modified(|report| {
                let is_new = report.problems != problems;
                report.problems = problems;
                is_new
            });
        }));
    }

    async fn read_networks(&mut self) {
        for (vni, network) in self.networks.clone() {
            let path = self.context.network_path(vni);
            if let Err(e) = network.ns.ensure_mounted(&path) {
                tracing::warn!(error = %e, vni, "remounting a network's namespace");
            }
            match read_network(&network.rtnl).await {
                Ok(state) => {
                    self.actual.networks.insert(vni, state);
                }
                Err(e) => tracing::warn!(error = %e, vni, "reading a network's namespace"),
            }
        }
    }

    async fn read_tasks(&mut self) {
        let mut all = desired(&self.context.params, &self.view, self.locals()).tasks;
        let attached: BTreeMap<TaskId, _> = self
            .tasks
            .iter()
            .filter(|(_, entry)| matches!(entry.phase, Phase::Attached))
            .filter_map(|(id, entry)| {
                let unchanged = entry.nft.as_ref().is_some_and(|nft| nft.is_unchanged());
                let desired = all.remove(id)?;
                Some((id.clone(), (entry.ns.clone()?, unchanged, desired)))
            })
            .collect();
        for (id, (ns, unchanged, desired)) in attached {
            let path = self.context.task_path(&id);
            let read = async {
                ns.ensure_mounted(&path)?;
                read_task(&Rtnl::open(&ns)?, &desired).await
            };
            match read.await {
                Ok(state) => {
                    let before = self.actual.tasks.remove(&id);
                    // The rules aren't read back. While no other program has changed them, the last
                    // known ones are in place.
                    let vips = before.and_then(|b| b.vips).filter(|_| unchanged);
                    self.actual.tasks.insert(id, TaskNetState { vips, ..state });
                }
                Err(e) => tracing::warn!(error = %e, task = %id, "reading a task's namespace"),
            }
        }
    }

    /// Adds namespaces that belong to no known task or network to the actual state. The next diff removes them.
    fn find_leftovers(&mut self) -> Result<()> {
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
