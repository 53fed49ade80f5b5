//! Findings about the quorum and about single managers.

use super::node_subject;
use crate::model::Severity::{Fault, Warning};
use crate::model::{Finding, FindingKind as Kind, Subject};
use crate::proto::ManagerStatus;
use crate::text::few;

/// Duration of a disk sync above which a warning appears, microseconds. Every change waits for a sync.
const SLOW_US: u64 = 100_000;

pub(super) fn findings(managers: &[ManagerStatus]) -> Vec<Finding> {
    let mut found = Vec::from_iter(quorum(managers));
    for manager in managers {
        found.extend(unreachable(manager));
        found.extend(slow_disk(manager));
    }
    found
}

fn quorum(managers: &[ManagerStatus]) -> Option<Finding> {
    let voters = || managers.iter().filter(|manager| manager.voter);
    let lost = voters().filter(|manager| !manager.reachable);
    let peers: Vec<String> = lost
        .map(|manager| node_subject(&manager.node_id, &manager.hostname).name)
        .collect();
    let all = voters().count();
    let (up, needed) = (all - peers.len(), all / 2 + 1);
    let bring_back = format!("bring back {}", few(peers.iter().map(String::as_str)));
    let (severity, cause, cure) = if all > 0 && up < needed {
        let cause = format!(
            "the quorum is lost: {up} of {all} managers can be reached, and {needed} are needed, so no changes are possible"
        );
        (Fault, cause, bring_back)
    } else if all == 2 {
        (
            Warning,
            "the cluster has two managers: if either fails, no changes are possible".to_owned(),
            "add a third with `clusterctl join-token manager`".to_owned(),
        )
    } else if all > 2 && up == needed {
        let cause = "if one more manager fails, no changes are possible";
        (Warning, cause.to_owned(), bring_back)
    } else {
        return None;
    };
    let found = Subject::cluster().finding(severity, Kind::Quorum, cause, cure);
    Some(Finding { peers, ..found })
}

fn unreachable(manager: &ManagerStatus) -> Option<Finding> {
    if manager.reachable {
        return None;
    }
    let (hostname, addr, why) = (&manager.hostname, &manager.addr, &manager.trouble);
    // The reason begins with the address if the manager doesn't respond. Otherwise the manager has sent the reason.
    let silence = match why.as_str() {
        "" => Some(" can't be reached"),
        why => why.strip_prefix(addr.as_str()),
    };
    let (cause, cure) = match silence {
        Some(why) => (
            format!("manager {hostname} ({addr}){why}"),
            "check that clusterd runs there and is unlocked",
        ),
        None => (
            format!("manager {hostname} ({addr}) is not part of the quorum: {why}"),
            "run `clusterctl doctor` there",
        ),
    };
    let object = node_subject(&manager.node_id, hostname);
    let found = object.finding(Warning, Kind::ManagerUnreachable, cause, cure);
    let peers = vec![object.name];
    Some(Finding { peers, ..found })
}

fn slow_disk(manager: &ManagerStatus) -> Option<Finding> {
    let sync_us = manager.health.as_ref()?.sync_p99_us;
    let hostname = &manager.hostname;
    (sync_us > SLOW_US).then(|| {
        node_subject(&manager.node_id, hostname).finding(
            Warning,
            Kind::DiskSlow,
            format!(
                "the disk of manager {hostname} is slow: a sync takes up to {} ms",
                sync_us / 1_000
            ),
            "give this manager a faster disk, or move the tasks that write most to other nodes",
        )
    })
}
