//! Findings about nodes: not ready, a wrong clock, a full disk, settings that keep packets from containers.

use super::{cures, node_subject};
use crate::model::Severity::{Fault, Note, Warning};
use crate::model::{
    Finding, FindingKind as Kind, NodeState, NodeStatus, Subject, TakenPort, Timestamp,
};
use crate::proto::{ClusterStatus, NodeTrouble};
use crate::text::{ago, bytes, clock_offset};

/// Milliseconds that a new node gets for its first connection.
const CONNECT_MS: u64 = 30_000;

pub(super) fn findings(status: &ClusterStatus, now: Timestamp) -> Vec<Finding> {
    let mut found = clocks(status);
    for node in &status.troubles {
        found.extend(not_ready(node, now));
        found.extend(disk(node));
        found.extend(network(node));
    }
    found
}

fn subject(node: &NodeTrouble) -> Subject {
    node_subject(&node.node_id, &node.hostname)
}

fn title(node: &NodeTrouble) -> String {
    format!("node {} ({})", node.hostname, node.addr)
}

fn not_ready(node: &NodeTrouble, now: Timestamp) -> Option<Finding> {
    let status = NodeStatus::try_from(node.status.clone()?).ok()?;
    let (object, title) = (subject(node), title(node));
    if status.state != NodeState::Down {
        let is_new = now.since_ms(status.since) < CONNECT_MS;
        return Some(object.finding(
            if is_new { Note } else { Warning },
            Kind::NoSession,
            format!("{title} has joined but not connected yet"),
            cures::examine_node(&node.hostname),
        ));
    }
    let now = jiff::Timestamp::from_millisecond(now.0).unwrap_or_default();
    let cause = format!("{title} went down {}", ago(status.since.0, now));
    let cures = vec![
        cures::start_node(&node.hostname, ""),
        cures::replace_node(&node.hostname, ""),
    ];
    Some(object.finding(Fault, Kind::NodeDown, cause, cures))
}

/// Formats a clock's offset from the clock of `whose`, such as "1 hour 30 minutes ahead of the leader's".
fn clock_against(ahead_ms: i64, whose: &str) -> String {
    let of = if ahead_ms < 0 { "" } else { " of" };
    format!("{}{of} {whose}", clock_offset(ahead_ms))
}

fn clocks(status: &ClusterStatus) -> Vec<Finding> {
    let wrong = || {
        status
            .troubles
            .iter()
            .filter(|node| node.clock_ahead_ms != 0)
    };
    let (count, ready) = (status.wrong_clocks, status.nodes_ready);
    // The leader is one of the ready nodes, and its clock is the reference.
    if let Some(first) = wrong().next()
        && count > 1
        && count.saturating_mul(2) > ready.saturating_sub(1)
    {
        let leader = status.managers.iter().find(|manager| manager.leader);
        let leader = leader.map(|manager| format!(" {}", manager.hostname));
        let cause = format!(
            "the clocks of {count} of {ready} nodes differ from that of the leader{}, which may itself be wrong; {} is {}",
            leader.unwrap_or_default(),
            title(first),
            clock_against(first.clock_ahead_ms, "it"),
        );
        let (severity, _) = cures::clock_effect(first.clock_ahead_ms);
        return vec![Subject::cluster().finding(
            severity,
            Kind::Clock,
            cause,
            cures::set_clock("each machine"),
        )];
    }
    let finding = |node: &NodeTrouble| {
        let offset = clock_against(node.clock_ahead_ms, "the leader's");
        let (severity, effect) = cures::clock_effect(node.clock_ahead_ms);
        let cause = format!("the clock of {} is {offset}, so {effect}", title(node));
        subject(node).finding(
            severity,
            Kind::Clock,
            cause,
            cures::set_clock(&node.hostname),
        )
    };
    wrong().map(finding).collect()
}

fn disk(node: &NodeTrouble) -> Option<Finding> {
    let (severity, free) = match node.low_disk_bytes? {
        0 => (Fault, "full: less than 100 MB".to_owned()),
        free => (Warning, format!("almost full: {}", bytes(free))),
    };
    Some(subject(node).finding(
        severity,
        Kind::DiskFull,
        format!("the disk of {} is {free} free", title(node)),
        cures::free_disk(&subject(node)),
    ))
}

fn network(node: &NodeTrouble) -> Vec<Finding> {
    let (object, title) = (subject(node), title(node));
    let mut found = Vec::new();
    for taken in node
        .taken_ports
        .iter()
        .cloned()
        .flat_map(TakenPort::try_from)
    {
        let port = format!("{}/{}", taken.port, taken.protocol.as_str());
        let cause = format!(
            "the published port {port} doesn't answer on {title}, where {} uses it",
            taken.holder
        );
        let cure = "stop that program, or publish another port";
        let finding = object.finding(Warning, Kind::PortInUse, cause, cure);
        found.push(Finding { port, ..finding });
    }
    for problem in node.remarks() {
        let problem = problem.after(format_args!("{title}: "));
        found.push(object.finding_of(Warning, Kind::Firewall, &problem, ""));
    }
    for clash in &node.route_clashes {
        found.push(object.finding(
            Warning,
            Kind::RouteOverlap,
            format!(
                "on {title}, {clash} overlap: containers of this network can't reach the addresses of that route"
            ),
            "remove the network and create it with another --subnet",
        ));
    }
    found
}
