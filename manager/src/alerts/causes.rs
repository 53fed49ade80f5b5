//! Assigns findings to the lost nodes that have caused them. Pure.

use api::model::{Finding, FindingKind, NodeState, SubjectKind};
use api::state::State;
use std::collections::BTreeMap;

/// A finding with its cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observed {
    pub finding: Finding,
    /// Host name of the node whose loss the finding is, or follows from.
    pub lost_node: Option<String>,
}

pub fn assign(state: &State, findings: Vec<Finding>) -> Vec<Observed> {
    let mut lost: Vec<&str> = Vec::new();
    // The ids of these nodes, and of the services that had a task there.
    let mut affected: BTreeMap<String, &str> = BTreeMap::new();
    let nodes = state.nodes().values();
    for node in nodes.filter(|node| node.status.state == NodeState::Down) {
        let hostname = node.description.hostname.as_str();
        lost.push(hostname);
        affected.insert(node.id.to_string(), hostname);
        for task in state.tasks_of_node(node.id) {
            if !task.status.state.is_ended() || task.meta.updated_at >= node.status.since {
                affected.insert(task.service.to_string(), hostname);
            }
        }
    }
    let observe = |finding: Finding| {
        let is_direct = finding.object.kind == SubjectKind::Node
            || matches!(
                finding.kind,
                FindingKind::TasksMissing | FindingKind::Starting
            );
        let direct = affected.get(&finding.object.id).filter(|_| is_direct);
        // A node whose peer is lost has a problem of its own.
        let by_peer = lost.iter().find(|hostname| {
            finding.object.kind != SubjectKind::Node
                && finding.peers.iter().any(|peer| peer == **hostname)
        });
        let lost_node = direct.or(by_peer).map(|hostname| (*hostname).to_owned());
        Observed { finding, lost_node }
    };
    findings.into_iter().map(observe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node, running, service, state_of};
    use api::model::{NodeId, NodeStatus, Severity, Subject};
    use api::state::Op;

    #[test]
    fn a_service_follows_from_the_lost_node_of_its_task() {
        let (db, web) = (service(11, "db"), service(12, "web"));
        let fault = |object: Subject, kind| object.finding(Severity::Fault, kind, "", "");
        let findings = vec![
            fault(Subject::node(NodeId(2), "node2"), FindingKind::NodeDown),
            fault(Subject::service(&db), FindingKind::TasksMissing),
            fault(Subject::service(&db), FindingKind::Update),
            fault(Subject::service(&web), FindingKind::TasksMissing),
        ];
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(node(1, "node1"))),
            Op::CreateNode(Box::new(node(2, "node2"))),
            Op::CreateService(Box::new(db)),
            Op::CreateService(Box::new(web)),
        ]);
        running(&mut state, 1, 11, 1, 2);
        running(&mut state, 2, 12, 1, 1);
        let down = Op::SetNodeStatus {
            id: NodeId(2),
            status: NodeStatus {
                state: NodeState::Down,
                ..NodeStatus::default()
            },
            description: None,
            addr: None,
        };
        apply(&mut state, vec![down]);
        let observed = assign(&state, findings);
        let causes: Vec<_> = observed.iter().map(|o| o.lost_node.as_deref()).collect();
        assert_eq!(causes, [Some("node2"), Some("node2"), None, None]);
    }
}
