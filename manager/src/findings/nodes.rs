//! Findings about the state of nodes, the quorum and the versions.

use super::{Answer, Observation, Survey, clocks, few, names, of_machine, subject};
use api::model::Severity::{Fault, Warning};
use api::model::{Finding, FindingKind as Kind, Node, NodeState, Role, Subject};
use api::model::{LEVEL_0_4, LINK_LOCAL};
use api::proto::{MachineFacts, PortUse};
use std::collections::BTreeMap;

/// Duration of a disk sync above which a warning appears, microseconds. Every change waits for a sync.
const SLOW_US: u64 = 100_000;
/// Maximum number of published ports in use that are named for one node.
const TAKEN_MAX: usize = 8;

pub(super) fn of_cluster(survey: &Survey) -> Vec<Finding> {
    quorum(survey)
        .into_iter()
        .chain(versions(survey))
        .chain(metadata(survey))
        .collect()
}

/// Returns the note for a cluster whose containers reach the metadata service of a cloud.
fn metadata(survey: &Survey) -> Option<Finding> {
    let closed = &survey.state.cluster()?.spec.closed_subnets;
    let options = closed
        .iter()
        .chain([&LINK_LOCAL])
        .map(|it| format!(" --closed-subnet {it}"));
    let is_open =
        survey.state.level() >= LEVEL_0_4 && !closed.iter().any(|it| it.contains(&LINK_LOCAL));
    is_open.then(|| Subject::cluster().finding(
        api::model::Severity::Note,
        api::model::FindingKind::Firewall,
        "containers reach link-local addresses, at which a cloud gives out the credentials of the machine",
        format!("unless a container needs those, run `clusterctl cluster update{}`", String::from_iter(options)),
    ))
}

fn quorum(survey: &Survey) -> Option<Finding> {
    let is_manager =
        |node: &Node| node.spec.role == Role::Manager && node.cert.role == Role::Manager;
    let managers: Vec<_> = survey.each().filter(|(node, _)| is_manager(node)).collect();
    let is_lost = |seen: &Observation| !seen.is_reachable() && !seen.has_session;
    let lost = managers.iter().filter(|(_, seen)| is_lost(seen));
    let peers = names(lost.map(|(node, _)| *node));
    let (all, needed) = (managers.len(), managers.len() / 2 + 1);
    let (up, examiner, missing) = (all - peers.len(), survey.examiner_name(), few(&peers));
    let (severity, cause, cure) = if up < needed && survey.stale {
        (
            Fault,
            format!(
                "{examiner} reaches {up} of {all} managers, and {needed} are needed, so no changes are possible; \
                 containers keep running"
            ),
            format!(
                "bring back {missing}; only if the missing managers are lost for good, run `clusterctl init \
                 --force-new-cluster` on {examiner}"
            ),
        )
    } else if up <= needed && up < all {
        (
            Warning,
            format!(
                "{up} of {all} managers can be reached: if one more fails, no changes are possible"
            ),
            format!("bring back {missing}"),
        )
    } else if all == 2 {
        (
            Warning,
            "there are two managers: if either fails, no changes are possible".into(),
            "add a third with `clusterctl node promote`, or demote one".into(),
        )
    } else {
        return None;
    };
    let found = Subject::cluster().finding(severity, Kind::Quorum, cause, cure);
    Some(Finding { peers, ..found })
}

fn versions(survey: &Survey) -> Option<Finding> {
    let mut by_version: BTreeMap<&str, Vec<&Node>> = BTreeMap::new();
    for (node, _) in survey.each() {
        let version = &node.description.version;
        by_version.entry(version).or_default().push(node);
    }
    // A node that has never connected has none.
    by_version.remove("");
    if by_version.len() < 2 {
        return None;
    }
    let groups = by_version.into_iter();
    let groups = groups.map(|(version, nodes)| format!("{version} on {}", few(&names(nodes))));
    Some(Subject::cluster().finding(
        Warning,
        Kind::MixedVersions,
        format!(
            "the nodes run different versions, so newer features may be unavailable: {}",
            groups.collect::<Vec<_>>().join("; ")
        ),
        "bring all nodes to one version with `clusterctl machine upgrade`, or one by one, managers first",
    ))
}

pub(super) fn of_node(survey: &Survey, node: &Node, seen: &Observation) -> Vec<Finding> {
    let (object, known) = (subject(node), &node.description);
    let mut found = Vec::from_iter(contact(survey, node, seen));
    found.extend(left_out(node, seen));
    if let Some(addr) = seen.twin {
        found.push(object.finding(
            Fault,
            Kind::DuplicateIdentity,
            format!("another machine at {addr} uses its identity, as after copying a disk"),
            "run `clusterctl leave --force` on the copy, then join it again",
        ));
    }
    if seen.sync_p99_us > SLOW_US {
        found.push(object.finding(
            Warning,
            Kind::DiskSlow,
            format!(
                "a sync of its disk takes up to {} ms, and each change of the cluster waits for one",
                seen.sync_p99_us / 1_000
            ),
            "give this manager a faster disk, or move the tasks that write most to other nodes",
        ));
    }
    let mut facts = match seen.facts() {
        Some(facts) => facts.clone(),
        // The last report of a node that is down may be out of date.
        None if node.status.state != NodeState::Ready => return found,
        None => MachineFacts {
            low_disk_bytes: known.low_disk_bytes,
            firewalls: known.network_problems.clone(),
            ..MachineFacts::default()
        },
    };
    let is_encrypting = survey.has_encrypted_network();
    // The node's own WireGuard has the port then.
    let used = &mut facts.used_ports;
    used.retain(|used| !is_encrypting || used.purpose() != PortUse::Encrypted);
    found.extend(of_machine(&object, &facts));
    if !known.encryption_problem.is_empty() {
        found.push(object.finding(
            if is_encrypting { Fault } else { Warning },
            Kind::Kernel,
            format!(
                "it can't run tasks on encrypted networks: {}",
                known.encryption_problem
            ),
            "run `modprobe wireguard` or `modprobe tun` there, then restart clusterd",
        ));
    }
    for taken in known.taken_ports.iter().take(TAKEN_MAX) {
        let port = format!("{}/{}", taken.port, taken.protocol.as_str());
        let cause = format!(
            "{} uses {port}, so that published port doesn't answer on this node",
            taken.holder
        );
        let cure = "stop that program, or publish another port";
        let finding = object.finding(Warning, Kind::PortInUse, cause, cure);
        found.push(Finding { port, ..finding });
    }
    found
}

/// Returns the finding about a node that the examiner can't reach, or that has no session.
fn contact(survey: &Survey, node: &Node, seen: &Observation) -> Option<Finding> {
    let (object, examiner) = (subject(node), survey.examiner_name());
    let (name, port) = (&object.name, format!("{}/tcp", node.port));
    let (Answer::Unreachable(why) | Answer::ClocksDiffer(why)) = &seen.answer else {
        let severity = match node.status.state {
            _ if seen.has_session => return None,
            NodeState::Ready => return None,
            NodeState::Unknown => Warning,
            NodeState::Down => Fault,
        };
        let cause =
            "its clusterd runs, but has no session with the leader, so it receives no tasks";
        let cure = format!("run `clusterctl doctor` on {name}, which shows the reason");
        return Some(object.finding(severity, Kind::NoSession, cause, cure));
    };
    if let Answer::ClocksDiffer(_) = seen.answer {
        let cause = format!("from {examiner}, {why}");
        let cure = format!("compare `date -u` on both machines, and {}", clocks::CURE);
        return Some(object.finding(Fault, Kind::Clock, cause, cure));
    }
    if seen.has_session {
        let cause = format!(
            "it sends heartbeats, but from {examiner}, {why}; so logs, exec and images fail"
        );
        let cure = format!("open {port} in the firewalls of {name} and of its provider");
        let found = object.finding(Fault, Kind::PortClosed, cause, cure);
        let peers = vec![examiner.to_owned()];
        return Some(Finding {
            port,
            peers,
            ..found
        });
    }
    let unlock = match node.cert.role {
        Role::Manager => ", unlock it if it is locked",
        Role::Worker => "",
    };
    let cure = format!(
        "start the machine and its clusterd{unlock}, run `clusterctl doctor` there, and check that {port} is open; if it is lost \
         for good, run `clusterctl machine replace {name} NEW` or `clusterctl node rm --force {name}`"
    );
    Some(object.finding(
        Fault,
        Kind::NodeDown,
        format!("from {examiner}, {why}"),
        cure,
    ))
}

/// Returns the note about a node that has sent no facts.
fn left_out(node: &Node, seen: &Observation) -> Option<Finding> {
    let (cause, cure): (String, _) = match &seen.answer {
        Answer::Facts(_) => return None,
        Answer::EarlierRelease => ("it runs an earlier release".into(), "upgrade it"),
        Answer::Failed(why) => (
            format!("the call failed ({why})"),
            "run `clusterctl doctor` on it",
        ),
        Answer::Unreachable(_) | Answer::ClocksDiffer(_) => (
            "it can't be reached".into(),
            "repeat this command when it can",
        ),
    };
    let cause = format!("its machine and its UDP ports were not checked, because {cause}");
    Some(subject(node).not_checked(cause, cure))
}
