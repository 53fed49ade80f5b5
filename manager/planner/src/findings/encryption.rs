//! Findings about the encryption of the traffic between nodes. Pure.

use super::{few, names};
use crate::encryption::{is_on, is_switching, obstacle, participants, port, unreached};
use api::model::Severity::{Note, Warning};
use api::model::{Finding, FindingKind as Kind, LEVEL_0_5, Message, Subject, is_public_address};
use api::state::State;
use api::{advice, message};

/// Returns the warning for `status`.
pub fn warning(state: &State) -> Option<Finding> {
    match is_switching(state) {
        true => unfinished_switch(state),
        false => plain_in_public(state),
    }
}

fn plain_in_public(state: &State) -> Option<Finding> {
    if is_on(state) || state.nodes().len() < 2 || state.level() < LEVEL_0_5 {
        return None;
    }
    let nodes = state.nodes().values().map(|node| &**node);
    let public = names(nodes.filter(|node| is_public_address(node.addr.into())));
    (!public.is_empty()).then(|| Subject::cluster().finding(
        Warning,
        Kind::Encryption,
        format!("traffic between nodes isn't encrypted, and uses public addresses ({}), so others on the way can read it", few(&public)),
        advice!("encrypt it: {command}" => set_encryption()),
    ))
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
