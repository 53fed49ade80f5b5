//! Decides which node restarts next, and whether the cluster is healthy enough for it. Pure.

use crate::commands::machine::cluster::is_ready;
use crate::commands::rows::NodeRow;
use api::message;
use api::model::{Message, NodeId};
use api::proto::ClusterStatus;
use std::collections::{BTreeMap, BTreeSet};

/// Log entries by which a healthy manager may be behind. Entries in flight count too.
const LAG_MAX: u64 = 100;

/// Number of running tasks of each service that lacks some.
pub type Short = BTreeMap<String, u32>;

/// Returns the index of the next of the nodes that are `left`: followers, then the leader, then workers.
///
/// The lead then changes once, and no older leader follows a newer one.
pub fn next(left: &[NodeId], nodes: &[NodeRow]) -> Option<usize> {
    let rank = |index: &usize| {
        let row = nodes.iter().find(|row| row.node.id == left[*index]);
        row.map_or((true, true), |row| (!row.manager, row.leader))
    };
    (0..left.len()).min_by_key(rank)
}

/// Returns the reason why no daemon may be restarted now. `short_before` has the services that lacked tasks at the
/// beginning.
pub fn problem(
    nodes: &[NodeRow],
    status: &ClusterStatus,
    skipped: &BTreeSet<NodeId>,
    short_before: Option<&Short>,
) -> Option<Message> {
    let of_node = |row: &NodeRow| {
        let name = &row.node.description.hostname;
        let reason = match &row.node.status.message {
            _ if row.manager && !(row.voter && row.reachable) => {
                "it takes no part in the managers' decisions"
            }
            _ if is_ready(row) => return None,
            message if message.is_empty() => "its heartbeats are missing",
            message => message,
        };
        Some(message!("node {name} isn't healthy: {reason}"))
    };
    let behind = || {
        let manager = status
            .managers
            .iter()
            .find(|manager| manager.lag > LAG_MAX)?;
        Some(message!(
            "node {} isn't healthy: it is {} changes behind the leader",
            manager.hostname,
            manager.lag
        ))
    };
    let lost_tasks = || {
        let before = short_before?;
        let service = status.services_short.iter().find(|service| {
            before
                .get(&service.name)
                .is_none_or(|had| service.running < *had)
        })?;
        let (name, running, wanted) = (&service.name, service.running, service.wanted);
        Some(
            message!("service {name} runs {running} of {wanted} tasks"; "see {command}" => service_ps(&name)),
        )
    };
    let mut nodes = nodes.iter().filter(|row| !skipped.contains(&row.node.id));
    nodes.find_map(of_node).or_else(behind).or_else(lost_tasks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::machine::cluster::sample_nodes;
    use api::proto::{ManagerStatus, ServiceTrouble};

    #[test]
    fn followers_come_first_then_the_leader_then_workers() {
        let nodes = sample_nodes("wLmwm");
        let (mut left, mut order): (Vec<_>, Vec<_>) = ((1..=5).map(NodeId).collect(), Vec::new());
        while let Some(index) = next(&left, &nodes) {
            order.push(left.remove(index).0);
        }
        assert_eq!(order, [3, 5, 2, 1, 4]);
    }

    #[test]
    fn every_node_that_is_not_skipped_must_be_healthy() {
        let (mut nodes, mut status) = (sample_nodes("Lmd"), ClusterStatus::default());
        let skipped = BTreeSet::from([NodeId(3)]);
        assert!(
            problem(&nodes, &status, &BTreeSet::new(), None)
                .unwrap()
                .contains("node3")
        );
        assert_eq!(problem(&nodes, &status, &skipped, None), None);
        status.managers.push(ManagerStatus {
            lag: 101,
            ..ManagerStatus::default()
        });
        assert!(
            problem(&nodes, &status, &skipped, None)
                .unwrap()
                .contains("101 changes behind")
        );
        nodes[1].reachable = false;
        assert!(
            problem(&nodes, &status, &skipped, None)
                .unwrap()
                .contains("node2")
        );
    }

    #[test]
    fn only_a_service_that_lost_tasks_during_the_upgrade_stops_it() {
        let mut status = ClusterStatus::default();
        status.services_short.push(ServiceTrouble {
            name: "web".into(),
            ..ServiceTrouble::default()
        });
        let with = |before: Option<&str>| {
            let before = before.map(|name| Short::from([(name.to_owned(), 0)]));
            problem(
                &sample_nodes("L"),
                &status,
                &BTreeSet::new(),
                before.as_ref(),
            )
        };
        assert_eq!((with(None), with(Some("web"))), (None, None));
        assert!(with(Some("db")).unwrap().contains("service web"));
        let had_more = Short::from([("web".to_owned(), 1)]);
        assert!(
            problem(
                &sample_nodes("L"),
                &status,
                &BTreeSet::new(),
                Some(&had_more)
            )
            .is_some()
        );
    }
}
