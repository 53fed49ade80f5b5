//! Finds the changes that lift a limit without touching a port or a route.

use super::{Effect, Found};
use crate::shared_names::uncovered;
use api::model::{Command, EffectKind};
use api::state::{Op, State};
use ipnet::Ipv4Net;

pub(super) fn judge(state: &State, ops: &[Op], found: &mut Found) {
    for login in uncovered::replaced_logins(state, ops) {
        let Some(successor) = login.successor else {
            continue;
        };
        let text = format!(
            "without {}, the service {} from outside its stack decides who may use {}",
            login.former, successor.name, login.url
        );
        let stack = login.owner.stack.as_deref();
        let effect = Effect::new(EffectKind::Open, &login.url, stack, text);
        let alternative = format!(
            "To avoid that, change forward_auth of {}.",
            login.owner.name
        );
        found.effects.push(effect.with_alternative(alternative));
    }
    for op in ops {
        if let Op::UpdateCluster { cluster, .. } = op
            && let Some(old) = state.cluster()
        {
            found.effects.extend(reopened(
                &old.spec.closed_subnets,
                &cluster.spec.closed_subnets,
            ));
        }
    }
}

/// Judges a new list of closed subnets that leaves out some of the old one. An empty list states that.
fn reopened(old: &[Ipv4Net], new: &[Ipv4Net]) -> Vec<Effect> {
    let left: Vec<&Ipv4Net> = old
        .iter()
        .filter(|subnet| !new.iter().any(|closed| closed.contains(*subnet)))
        .collect();
    let all: Vec<String> = new
        .iter()
        .chain(left.iter().copied())
        .map(ToString::to_string)
        .collect();
    let effects = left.iter().map(|subnet| {
        let text = format!(
            "containers may reach {subnet} again, because --closed-subnet replaces the list"
        );
        let alternative = format!(
            "To keep it closed, run {}.",
            Command::set_closed_subnets(all.clone())
        );
        Effect {
            is_stated: new.is_empty(),
            ..Effect::new(EffectKind::Open, &subnet.to_string(), None, text)
                .with_alternative(alternative)
        }
    });
    effects.collect()
}
