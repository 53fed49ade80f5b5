//! Findings about the quorum and about single managers.

use super::{cures, node_subject};
use crate::model::Severity::Warning;
use crate::model::{Cure, Finding, FindingKind as Kind};
use crate::proto::ManagerStatus;

pub(super) fn findings(managers: &[ManagerStatus], nodes: usize) -> Vec<Finding> {
    let subject = |it: &ManagerStatus| node_subject(&it.node_id, &it.hostname);
    let (up, lost): (Vec<_>, Vec<_>) = managers
        .iter()
        .filter(|it| it.voter)
        .partition(|it| it.reachable);
    let peers = Vec::from_iter(lost.iter().map(|it| subject(it).name));
    let reporter = up.first().map_or("this manager", |it| &it.hostname);
    let mut found = Vec::from_iter(cures::quorum(
        (up.len() + lost.len(), nodes),
        peers,
        reporter,
    ));
    for manager in managers {
        found.extend(unreachable(manager));
        let sync_us = manager.health.as_ref().map_or(0, |it| it.sync_p99_us);
        found.extend(cures::slow_disk(&subject(manager), sync_us));
    }
    found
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
            Cure::by_hand("check that clusterd runs there and is unlocked"),
        ),
        None => (
            format!("manager {hostname} ({addr}) is not part of the quorum: {why}"),
            cures::examine_node(hostname),
        ),
    };
    let object = node_subject(&manager.node_id, hostname);
    let found = object.finding(Warning, Kind::ManagerUnreachable, cause, cure);
    let peers = vec![object.name];
    Some(Finding { peers, ..found })
}
