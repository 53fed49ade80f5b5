//! Finds the removed nodes that have taken a part of a log with them. Pure.

use api::model::{Service, Timestamp};
use api::proto::{ClusterEvent, LogRecord, LogsRequest};
use api::text::{format_timestamp, printable};
use std::sync::Arc;

/// Time for which a node would have kept the logs of ended tasks, milliseconds.
const KEPT_MS: i64 = 7 * 24 * 3_600_000;

/// Returns a notice for each such node. `events` is the cluster's history, the oldest first.
pub fn notices(
    events: &[Arc<ClusterEvent>],
    services: &[Arc<Service>],
    request: &LogsRequest,
    now: Timestamp,
) -> Vec<LogRecord> {
    let since = request.since.unwrap_or(0).max(now.0 - KEPT_MS);
    let removals = events
        .iter()
        .enumerate()
        .filter(|(_, it)| it.kind == "node" && it.action == "removed" && it.at > since);
    let notice = |(at, removal): (usize, &Arc<ClusterEvent>)| {
        let end = request
            .until
            .map_or(removal.at, |until| until.min(removal.at));
        let has_run_there = |service: &Arc<Service>| {
            let is_own = |it: &ClusterEvent| {
                it.name
                    .rsplit_once('.')
                    .is_some_and(|it| it.0 == service.spec.name)
            };
            let earlier = events[..at].iter().rev();
            // A node that had the same name earlier is another one.
            let mut since_join =
                earlier.take_while(|it| !(it.id == removal.id && it.action == "joined"));
            let created = service.meta.created_at.0;
            // A history that begins after the service did may lack its tasks.
            created < end
                && (created < events[0].at
                    || since_join.any(|it| {
                        it.kind == "task"
                            && it.node == removal.name
                            && (created..end).contains(&it.at)
                            && is_own(it)
                    }))
        };
        services.iter().any(has_run_there).then(|| LogRecord {
            notice: printable(&format!(
                "the logs of node {} are missing: they went with it when it was removed at {}",
                removal.name,
                format_timestamp(removal.at)
            )),
            // Without a period or a search, the log of the present tasks is a complete answer.
            delayed: request.since.is_none() && request.until.is_none() && request.grep.is_empty(),
            ..LogRecord::default()
        })
    };
    removals.filter_map(notice).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_period_in_which_a_task_was_on_the_removed_node_has_a_gap() {
        let event = |at, kind: &str, action: &str, name: &str, node: &str| {
            Arc::new(ClusterEvent {
                at,
                kind: kind.into(),
                action: action.into(),
                name: name.into(),
                node: node.into(),
                ..ClusterEvent::default()
            })
        };
        let events = [
            event(10, "node", "joined", "old", ""),
            event(30, "task", "running", "web.1", "old"),
            event(30, "task", "running", "db.1", "other"),
            event(50, "node", "removed", "old", ""),
        ];
        let gaps = |name, created, since, until, now| {
            let mut service = crate::testing::service(1, name);
            service.meta.created_at = Timestamp(created);
            let request = LogsRequest {
                since,
                until,
                ..LogsRequest::default()
            };
            let found = notices(&events, &[Arc::new(service)], &request, Timestamp(now));
            Vec::from_iter(found.iter().map(|it| it.delayed))
        };
        assert_eq!(gaps("web", 20, Some(40), None, 99), [false]);
        assert_eq!(gaps("web", 20, None, None, 99), [true]);
        assert_eq!(gaps("db", 5, None, Some(40), 99), [false]);
        for none in [
            gaps("web", 20, Some(60), None, 99),
            gaps("web", 20, None, Some(25), 99),
            gaps("web", 60, None, None, 99),
            gaps("web", 20, None, None, KEPT_MS + 99),
            gaps("db", 20, None, None, 99),
        ] {
            assert!(none.is_empty());
        }
    }
}
