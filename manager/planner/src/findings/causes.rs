//! Links findings to the findings that have caused them.
//!
//! | Cause | Consequences |
//! | --- | --- |
//! | a lost node | its other findings, those that have it as a peer, and the missing tasks of its services |
//! | a lost volume | the missing tasks of its services |
//! | a paused update | the missing tasks of its service |
//! | a service at its limit | its slow routes |
//! | a failed commit | the updates of its stack |
//! | missing tasks | the failing routes of the service; the missing tasks and updates of the services that wait for it |

use api::findings::has_no_node;
use api::model::{
    Finding, FindingKind as Kind, NodeState, Service, Severity, SubjectKind, Task, TaskState,
    UpdateState,
};
use api::state::State;
use scheduler::volumes::SlotRef;
use std::collections::BTreeMap;

/// Sets `follows_from` in all findings. A finding outside the list is no cause, so a user learns nothing of other stacks.
pub fn link(state: &State, findings: &mut [Finding]) {
    let causes = Causes::of(state, findings);
    let direct: Vec<_> = findings.iter().map(|found| causes.direct(found)).collect();
    for at in 0..findings.len() {
        let chain = std::iter::successors(direct[at], |cause| direct[*cause]);
        // Services that wait for each other have no root.
        let root = chain
            .take(direct.len())
            .find(|cause| direct[*cause].is_none());
        findings[at].follows_from = root.map(|root| findings[root].as_cause());
    }
}

/// Positions of the findings that may have consequences.
struct Causes<'a> {
    state: &'a State,
    /// By kind and name.
    named: BTreeMap<(Kind, &'a str), usize>,
    /// Losses of nodes, by the id of the node.
    lost: BTreeMap<&'a str, usize>,
}

impl<'a> Causes<'a> {
    fn of(state: &'a State, findings: &'a [Finding]) -> Self {
        let (mut named, mut lost) = (BTreeMap::new(), BTreeMap::new());
        for (at, found) in findings.iter().enumerate() {
            let mut kind = found.kind;
            if found.severity == Severity::Fault && matches!(kind, Kind::NodeDown | Kind::NoSession)
            {
                lost.insert(found.object.id.as_str(), at);
                kind = Kind::NodeDown;
            }
            named.insert((kind, found.object.name.as_str()), at);
        }
        Self { state, named, lost }
    }

    fn find(&self, kind: Kind, name: &str) -> Option<usize> {
        self.named.get(&(kind, name)).copied()
    }

    fn direct(&self, found: &Finding) -> Option<usize> {
        let object = &found.object;
        let by_peer = || {
            found
                .peers
                .iter()
                .find_map(|peer| self.find(Kind::NodeDown, peer))
        };
        let service = || self.state.service_by_name(&object.name);
        match (object.kind, found.kind) {
            (_, Kind::NodeDown | Kind::NoSession) => None,
            // One node alone doesn't cost the quorum, and nothing matters more.
            (_, Kind::Quorum) if found.severity == Severity::Fault => None,
            // A node whose peer is lost has a problem of its own.
            (SubjectKind::Node, _) => self.lost.get(object.id.as_str()).copied(),
            (_, Kind::TasksMissing | Kind::Starting) => {
                by_peer().or_else(|| self.of_tasks(service()?))
            }
            (SubjectKind::Stack, Kind::Update) => self.commit(&object.stack),
            (_, Kind::Update) => self
                .awaited(service()?)
                .or_else(|| self.commit(&object.stack)),
            (SubjectKind::Route, Kind::Route) => {
                let holder = self.state.route_holder(&object.name)?;
                self.find(Kind::TasksMissing, &holder.spec.name)
            }
            (_, Kind::SlowRoute) => self.find(
                Kind::AtLimit,
                &self.state.route_holder(&object.name)?.spec.name,
            ),
            _ => by_peer(),
        }
    }

    /// Returns the failure of the commit that a stack has got last.
    fn commit(&self, stack: &str) -> Option<usize> {
        let run =
            crate::sources::results::failed(self.state, stack, self.state.record(stack)?.content)?;
        self.find(Kind::Source, stack).filter(|_| run.release > 0)
    }

    fn of_tasks(&self, service: &Service) -> Option<usize> {
        let mut tasks = self.state.tasks_of_service(service.id);
        let mut volumes = SlotRef::new(service, 1).data();
        let update = service.update.as_ref().map(|update| update.state);
        let is_paused = matches!(
            update,
            Some(UpdateState::Paused | UpdateState::RollbackPaused)
        );
        tasks
            .find_map(|task| self.lost_node(task))
            .or_else(|| volumes.find_map(|data| self.find(Kind::VolumeLost, &data.name)))
            .or_else(|| self.awaited(service))
            .or_else(|| {
                self.find(Kind::Update, &service.spec.name)
                    .filter(|_| is_paused)
            })
    }

    /// Returns the loss of a task's node, unless the task had ended before or a successor has become ready since.
    fn lost_node(&self, task: &Task) -> Option<usize> {
        let node = self.state.nodes().get(&task.node?)?;
        let was_there = !task.status.state.is_ended() || task.meta.updated_at >= node.status.since;
        let mut others = self.state.tasks_of_service(task.service);
        let has_taken_over = |other: &Task| {
            let has_run = other.is_ready() || other.status.ready_ms.is_some();
            other.slot == task.slot && other.meta.created_at > task.meta.created_at && has_run
        };
        if node.status.state != NodeState::Down
            || !was_there
            || others.any(|other| has_taken_over(other))
        {
            return None;
        }
        self.lost.get(node.id.to_string().as_str()).copied()
    }

    /// Returns the missing tasks of a dependency, if a task of the service waits for its turn.
    fn awaited(&self, service: &Service) -> Option<usize> {
        let mut dependencies = service.spec.depends_on.iter();
        let cause = dependencies.find_map(|on| self.find(Kind::TasksMissing, &on.service))?;
        let mut tasks = self.state.tasks_of_service(service.id);
        let waits = tasks.any(|task| task.status.state == TaskState::Pending && !has_no_node(task));
        waits.then_some(cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node, running, service, state_of};
    use api::model::{
        Dependency, DependencyCondition, NodeId, Subject, TaskId, TaskStatus, UpdateStatus,
    };
    use api::state::{Op, Tables};
    use std::sync::Arc;

    #[test]
    fn consequences_name_the_first_cause_among_the_listed_findings() {
        let mut services = [(11, "db"), (12, "web"), (13, "other"), (14, "paused")]
            .map(|(id, name)| service(id, name));
        let mut state =
            state_of(Vec::from([1, 2].map(|id| {
                Op::CreateNode(Box::new(node(id, &format!("node{id}"))))
            })));
        apply(
            &mut state,
            Vec::from(services.clone().map(|it| Op::CreateService(Box::new(it)))),
        );
        for (id, node) in [(11, 2), (12, 1), (13, 1), (14, 1)] {
            running(&mut state, id, id, 1, node);
        }
        let mut tasks: Vec<_> = state.tasks().values().cloned().collect();
        let waiting = tasks.iter_mut().find(|task| task.id == TaskId(12)).unwrap();
        Arc::make_mut(waiting).status = TaskStatus {
            state: TaskState::Pending,
            ..TaskStatus::default()
        };
        // `other` depends on `db` too, but has started.
        for service in &mut services[1..3] {
            service.spec.depends_on = vec![Dependency {
                service: "db".into(),
                condition: DependencyCondition::Healthy,
                ..Dependency::default()
            }];
        }
        services[3].update = Some(UpdateStatus {
            state: UpdateState::Paused,
            ..UpdateStatus::default()
        });
        let mut down = node(2, "node2");
        down.status.state = NodeState::Down;
        let state = State::from_tables(Tables {
            nodes: vec![Arc::new(node(1, "node1")), Arc::new(down)],
            services: Vec::from(services.clone().map(Arc::new)),
            tasks,
            ..Tables::default()
        });

        let fault = |object: &Subject, kind| object.finding(Severity::Fault, kind, "", "");
        let (node2, [db, web, other, paused]) = (
            Subject::node(NodeId(2), "node2"),
            services.each_ref().map(Subject::service),
        );
        let with_peer = |found| Finding {
            peers: vec!["node2".into()],
            ..found
        };
        let (mut findings, expected): (Vec<_>, Vec<_>) = [
            (fault(&node2, Kind::NodeDown), ""),
            (fault(&db, Kind::TasksMissing), "node2"),
            (fault(&web, Kind::TasksMissing), "node2"),
            (fault(&db, Kind::Update), ""),
            (fault(&other, Kind::TasksMissing), ""),
            (fault(&paused, Kind::TasksMissing), "paused"),
            (fault(&paused, Kind::Update), ""),
            (fault(&node2, Kind::ManagerUnreachable), "node2"),
            (with_peer(fault(&Subject::cluster(), Kind::Quorum)), ""),
            (
                with_peer(fault(&Subject::cluster(), Kind::Failover)),
                "node2",
            ),
            (
                with_peer(fault(&Subject::node(NodeId(1), "node1"), Kind::PortClosed)),
                "",
            ),
        ]
        .into_iter()
        .unzip();
        let causes = |findings: &mut [Finding]| {
            link(&state, findings);
            let causes = findings.iter().map(|found| found.follows_from.clone());
            Vec::from_iter(causes.map(|cause| cause.map(|it| it.object.name).unwrap_or_default()))
        };
        assert_eq!(causes(&mut findings), expected);
        assert_eq!(causes(&mut findings[1..3]), ["", "db"]);
    }
}
