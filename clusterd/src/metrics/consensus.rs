//! Metrics of a manager's Raft and scheduler.

use super::text::{Histogram, Text};
use manager::metrics::{Metrics, PASS_BOUNDS_MS};
use std::time::Duration;

pub fn write(text: &mut Text, manager: &Metrics, has_session: bool) {
    // Raft keeps naming a lost leader until another one is elected.
    let has_leader = manager.cluster.is_some() || (manager.is_follower && has_session);
    let voters = manager.managers.iter().filter(|it| it.voter).count();
    text.single(manager)
        .gauge(
            "clusterd_raft_leader",
            "1 while this manager leads and a quorum answers.",
            |it| it.cluster.is_some(),
        )
        .gauge(
            "clusterd_raft_has_leader",
            "1 while this manager leads with a quorum, or follows a leader that it reaches.",
            |_| has_leader,
        )
        .gauge(
            "clusterd_raft_term",
            "Raft's term, which grows with each election.",
            |it| it.term,
        )
        .gauge(
            "clusterd_raft_last_index",
            "Index of the last entry in this manager's log.",
            |it| it.last_index,
        )
        .gauge(
            "clusterd_raft_applied_index",
            "Index of the last entry in this manager's state.",
            |it| it.health.applied,
        )
        .gauge(
            "clusterd_raft_snapshot_index",
            "Index of the last entry in this manager's snapshot.",
            |it| it.health.snapshot.unwrap_or(0),
        )
        .gauge(
            "clusterd_raft_voters",
            "Number of managers that vote.",
            |_| voters,
        )
        .gauge(
            "clusterd_raft_longest_sync_seconds",
            "Longest sync of the log in the last minute.",
            |it| Duration::from_micros(it.health.sync.max_us),
        )
        .histogram(
            "clusterd_scheduler_pass_duration_seconds",
            "Time of the scheduler's passes, including their commits.",
            |it| Histogram {
                bounds_ms: &PASS_BOUNDS_MS,
                counts: &it.passes.durations,
                sum: it.passes.duration_sum,
            },
        )
        .counter(
            "clusterd_scheduler_repeated_passes_total",
            "Passes with a decision that was refused or not committed.",
            |it| it.passes.repeated,
        );

    let Some(cluster) = &manager.cluster else {
        return;
    };
    let peers = manager.managers.iter().map(|it| {
        let node = cluster.state.nodes().get(&it.peer.node_id);
        let name = node.map(|node| node.description.hostname.clone());
        ([name.unwrap_or_default(), it.peer.node_id.to_string()], it)
    });
    text.table(["node", "node_id"], peers)
        .gauge(
            "clusterd_raft_peer_reachable",
            "1 while the manager answers the leader.",
            |it| it.reachable,
        )
        .gauge(
            "clusterd_raft_peer_lag_entries",
            "Entries by which the manager's log is behind the leader's.",
            |it| it.lag,
        );
}
