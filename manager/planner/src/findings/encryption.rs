//! Findings about the encryption of the traffic between nodes. Pure.

use super::{few, names};
use crate::encryption::{
    is_declined, is_on, is_switching, obstacle, participants, plain_advice, port, unreached,
};
use api::model::Severity::{Fault, Note, Warning};
use api::model::{Finding, FindingKind as Kind, LEVEL_0_5, Message, Subject, is_public_address};
use api::state::State;
use api::{advice, message};

/// Returns the finding for `status`. Plain traffic on public addresses is a fault, unless a user has turned the encryption off.
pub fn warning(state: &State) -> Option<Finding> {
    let mut finding = if is_switching(state) {
        unfinished_switch(state)?
    } else {
        plain_in_public(state)?
    };
    if !exposed_nodes(state).is_empty() && !is_declined(state) {
        finding.severity = Fault;
    }
    Some(finding)
}

/// Returns the names of the nodes that exchange plain traffic at a public address.
fn exposed_nodes(state: &State) -> Vec<String> {
    if is_on(state) || state.nodes().len() < 2 || state.level() < LEVEL_0_5 {
        return Vec::new();
    }
    let nodes = state.nodes().values().map(|node| &**node);
    names(nodes.filter(|node| is_public_address(node.addr.into())))
}

fn plain_in_public(state: &State) -> Option<Finding> {
    let public = exposed_nodes(state);
    if public.is_empty() {
        return None;
    }
    let mut fix = advice!(
        "open {}/udp between all nodes, and encrypt it: {command}", port(state, true) => set_encryption()
    );
    if !is_declined(state) {
        fix = fix.and(plain_advice());
    }
    let cause = format!(
        "traffic between nodes isn't encrypted, and uses public addresses ({}), so others on the way can read it",
        few(&public)
    );
    Some(Subject::cluster().finding(Warning, Kind::Encryption, cause, fix))
}

/// Returns the reason why a node that is up doesn't use the chosen path yet.
pub fn unfinished_switch(state: &State) -> Option<Finding> {
    let is_on = is_on(state);
    let reason: Message = if !is_switching(state) {
        let late = names(participants(state).filter(|node| node.description.encrypts_all != is_on));
        late.first()?;
        message!(
            "the switch of the encryption hasn't reached {} yet",
            few(&late)
        )
    } else if let Some(obstacle) = obstacle(state).filter(|_| !is_on) {
        Message::from("traffic between nodes is still not encrypted").joined(": ", obstacle)
    } else {
        let (unreached, port) = (names(unreached(state)), port(state, !is_on));
        unreached.first()?;
        message!(
            "traffic between nodes is still {}, because test packets on {port}/udp don't reach {}",
            if is_on { "encrypted" } else { "not encrypted" }, few(&unreached);
            "open {port}/udp between all nodes, in their firewalls and in those of the provider"
        )
    };
    Some(Subject::cluster().finding_of(
        Warning,
        Kind::Encryption,
        &reason,
        advice!("see {command}" => doctor()),
    ))
}

/// Returns the note about nodes whose daemon does the encryption.
pub fn in_daemon(state: &State) -> Option<Finding> {
    let slow = names(participants(state).filter(|node| node.description.encrypts_in_daemon));
    (is_on(state) && !slow.is_empty()).then(|| Subject::cluster().finding(
        Note,
        Kind::Kernel,
        format!(
            "the kernel of {} has no WireGuard, so clusterd encrypts there: that takes more processor time, and traffic to other \
             nodes stops while clusterd restarts",
            few(&slow)
        ),
        "boot a kernel that has the module wireguard",
    ))
}
