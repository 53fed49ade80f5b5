//! Explains why a service's tasks find no node.

use super::Placer;
use super::accepts_tasks;
use super::claims::{Claim, Claims};
use super::needs::{Needs, Unfit};
use super::reasons::Reasons;
use crate::orchestrate::{TaskRequest, dependencies};
use crate::view::ServiceTasks;
use crate::volumes::{waits_for, waits_for_plugin};
use api::message;
use api::model::Reason;
use api::model::{LEVEL_0_3, Message, Service};

/// The reasons for one service's tasks.
pub(crate) struct Refusals<'a> {
    needs: Needs<'a>,
    claims: Option<Claims<'a>>,
    /// Reason of all tasks that may run on any node. None before the first.
    of_any: Option<Option<Message>>,
}

impl<'v, 'a> Placer<'v, 'a> {
    /// Prepares the explanations for a service's tasks.
    pub fn refusals(&mut self, tasks: ServiceTasks<'v, 'a>) -> Refusals<'a> {
        Refusals::new(
            Needs::new(self, &tasks),
            Claims::new(self.view, &self.volumes, &tasks),
        )
    }

    /// Returns why a node couldn't run a service's task even if it had the data, such as `is drained`.
    pub fn obstacle(&mut self, tasks: ServiceTasks<'v, 'a>, node: u32) -> Option<String> {
        let level = self.view.nodes[node as usize]
            .node
            .description
            .feature_level();
        if level < LEVEL_0_3 && tasks.tasks.iter().any(|it| it.task.status.has_inner_volume) {
            return Some("runs an earlier version that would hide the volume's files".into());
        }
        self.reason_of_all(tasks, |placer, tasks| {
            let mut needs = Needs::new(placer, &tasks);
            // The other service's task moves too.
            needs.hosts = None;
            placer.unfit(&needs, node).map(|unfit| unfit.clause(&needs))
        })
    }

    /// Returns why a request would find no node with any revision that its slot may get.
    pub fn refusal(
        &mut self,
        tasks: ServiceTasks<'v, 'a>,
        request: &TaskRequest<'a>,
    ) -> Option<Message> {
        self.reason_of_all(tasks, |placer, tasks| {
            placer.refusals(tasks).of(placer, request)
        })
    }

    /// Returns the reason against a service's tasks, unless one of the revisions that they may get has none.
    fn reason_of_all<T>(
        &mut self,
        tasks: ServiceTasks<'v, 'a>,
        mut reason: impl FnMut(&mut Self, ServiceTasks<'v, 'a>) -> Option<T>,
    ) -> Option<T> {
        let waits =
            tasks.service.paused().is_some() || tasks.tasks.iter().any(|t| t.task.node.is_none());
        let fallback = self.view.state.fallback(tasks.service);
        let Some(service) = fallback.filter(|_| waits && tasks.service.may_return_all()) else {
            return reason(self, tasks);
        };
        if !tasks.service.is_halted() {
            reason(self, tasks)?;
        }
        reason(self, ServiceTasks { service, ..tasks })
    }

    fn hostname(&self, node: u32) -> String {
        let node = self.view.nodes.get(node as usize).map(|view| view.node);
        node.map_or_else(String::new, |node| {
            match node.description.hostname.as_str() {
                "" => node.id.to_string(),
                hostname => hostname.to_owned(),
            }
        })
    }
}

impl<'a> Refusals<'a> {
    pub(super) fn new(needs: Needs<'a>, claims: Option<Claims<'a>>) -> Self {
        Self {
            needs,
            claims,
            of_any: None,
        }
    }

    /// Returns the service whose tasks these are.
    pub fn service(&self) -> &'a Service {
        self.needs.service
    }

    /// Returns why a task would find no node now, or none if it would find one.
    pub fn of(
        &mut self,
        placer: &mut Placer<'_, 'a>,
        request: &TaskRequest<'a>,
    ) -> Option<Message> {
        self.needs.set_slot(placer, request.slot, request.replaces);
        let reason = self.of_nodes(placer, request);
        reason.or_else(|| request.awaits.map(dependencies::message))
    }

    fn of_nodes(
        &mut self,
        placer: &mut Placer<'_, 'a>,
        request: &TaskRequest<'a>,
    ) -> Option<Message> {
        if let Some(node) = request.node {
            let clause = self.clause(placer, node);
            let text = clause.map(|clause| message!("{} {clause}", placer.hostname(node)));
            return text.or_else(|| self.of_cluster(placer));
        }
        if let Some(claims) = self.claims.as_ref().filter(|_| !request.is_idle) {
            let claim = claims.claim(placer.view, &placer.volumes, request.slot);
            let reason = self.of_claim(placer, claim);
            if reason.is_some() {
                return reason;
            }
        }
        if request.replaces.is_some() {
            return self.of_any(placer);
        }
        if self.of_any.is_none() {
            self.of_any = Some(self.of_any(placer));
        }
        self.of_any.clone().flatten()
    }

    /// Returns why a node can't run a task, such as `is drained`.
    fn clause(&self, placer: &mut Placer<'_, 'a>, node: u32) -> Option<String> {
        let unfit = placer.unfit(&self.needs, node)?;
        Some(unfit.clause(&self.needs))
    }

    /// Returns why the nodes with a slot's volumes can't run its task.
    fn of_claim(&self, placer: &mut Placer<'_, 'a>, claim: Claim) -> Option<Message> {
        let (nodes, name) = match claim {
            Claim::Any(_) => return None,
            Claim::Wait(reason) => return Some(reason),
            Claim::Only(nodes, name) => (nodes, name),
        };
        let reasons = nodes
            .iter()
            .map(|node| Some((*node, placer.unfit(&self.needs, *node)?)));
        let reasons = reasons.collect::<Option<Vec<_>>>()?;
        let has_copy = |node: u32| {
            let found = placer
                .volumes
                .known
                .get(&name)
                .zip(placer.view.nodes.get(node as usize));
            found.is_some_and(|(volume, on)| volume.copy_on(on.node.id).is_some())
        };
        let (node, unfit) = reasons
            .into_iter()
            .min_by_key(|(node, _)| !has_copy(*node))?;
        let (hostname, clause) = (placer.hostname(node), unfit.clause(&self.needs));
        let absence = placer
            .view
            .nodes
            .get(node as usize)
            .and_then(|it| accepts_tasks(it.node).err());

        Some(match unfit {
            Unfit::Busy(_) | Unfit::NoHost | Unfit::NoPlugin(_) => {
                message!("waits for {hostname}, which {clause}")
            }
            _ if has_copy(node) => waits_for_plugin(placer.view.state, &hostname, &clause, &name)
                .unwrap_or_else(|| {
                    waits_for(placer.view.state, &hostname, (&clause, absence), &name)
                }),
            _ => {
                message!("waits for {hostname}, which {clause} and has {name}"; "copy that to another node")
            }
        })
    }

    /// Returns why no node of the cluster can run a task.
    fn of_any(&self, placer: &mut Placer<'_, 'a>) -> Option<Message> {
        if let Some(hosts) = self.needs.hosts.as_ref().filter(|hosts| hosts.is_empty()) {
            return Some(Reason::AwaitsService.with(format!(" {} to run", hosts.service)));
        }
        let nodes = &placer.view.nodes;
        let mut reasons = Reasons::new(nodes.len());
        for (view, node) in nodes.iter().zip(0u32..) {
            match placer.unfit(&self.needs, node) {
                Some(unfit) => reasons.add(&self.needs, &view.node.description.hostname, unfit),
                None => return self.of_cluster(placer),
            }
        }
        Some(reasons.text().into())
    }

    /// Returns the reason that doesn't depend on the node.
    fn of_cluster(&self, placer: &mut Placer<'_, 'a>) -> Option<Message> {
        // The start order comes last: this pass may stop the dependency, and the next one has to give the same reason.
        placer
            .full_network(&self.needs)
            .map(Message::from)
            .or_else(|| dependencies::wait(placer.view.state, self.needs.service))
    }
}
