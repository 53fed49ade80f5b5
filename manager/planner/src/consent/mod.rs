//! Consent: the effects of a change that take data or its protection away, or admit more clients, and who may accept them. Pure.
//!
//! Each submodule finds effects of some kinds. An effect that is already in force is never found again, so a repeated deploy asks
//! nothing. [`Consent::decide`] is the one place that lets them pass or refuses the change.

mod access;
mod addresses;
mod decision;
mod guarded;
mod nodes;
pub(crate) mod origin;
mod ports;
#[cfg(test)]
mod tests;
pub mod writers;

pub use decision::{Consent, Review};

use crate::guard::Verdict;
use api::model::{EffectKind, Message, ServiceSpec};
use api::state::{Op, State};

/// An effect that needs consent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Effect {
    /// The id for `--accept`.
    pub id: String,
    pub text: String,
    /// A sentence with the way to avoid the effect; may be empty.
    alternative: String,
    /// Stack of the affected object.
    stack: Option<String>,
    /// The command or the file asks for exactly this effect, so an administrator has given consent with it.
    is_stated: bool,
}

impl Effect {
    fn new(kind: EffectKind, object: &str, stack: Option<&str>, text: String) -> Self {
        Self {
            id: kind.id(object),
            text,
            alternative: String::new(),
            stack: stack.map(str::to_owned),
            is_stated: false,
        }
    }

    fn with_alternative(self, alternative: impl Into<String>) -> Self {
        Self {
            alternative: alternative.into(),
            ..self
        }
    }
}

/// Results of the checks of a change.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub effects: Vec<Effect>,
    /// Lines for the user that need no answer.
    pub remarks: Vec<Message>,
    /// A sentence about the likely cause of the effects; may be empty.
    note: String,
}

/// A service that a transaction creates or changes.
#[derive(Clone, Copy)]
struct Changed<'a> {
    old: Option<&'a ServiceSpec>,
    new: &'a ServiceSpec,
}

/// Adds the effects of a transaction. `verdict` has those that the guard has found.
pub(crate) fn judge(
    state: &State,
    ops: &[Op],
    verdict: &Verdict,
    consent: Consent<'_>,
    found: &mut Found,
) {
    let changed = changed_services(state, ops);
    if !nodes::removes_lost_node(state, ops) || !consent.is_asked() {
        guarded::judge(verdict, &changed, consent, found);
    }
    ports::judge(state, &changed, consent, found);
    for service in changed {
        writers::judge(state, service, consent, found);
        addresses::judge(state, ops, service, found);
    }
    access::judge(state, ops, found);
    nodes::judge(state, ops, found);
}

/// Returns the services that a transaction creates or changes. A one-off command only repeats the settings of its service.
fn changed_services<'a>(state: &'a State, ops: &'a [Op]) -> Vec<Changed<'a>> {
    let changed = ops.iter().filter_map(|op| match op {
        Op::CreateService(service) => Some(Changed {
            old: None,
            new: &service.spec,
        }),
        Op::UpdateService { id, spec, .. } => Some(Changed {
            old: state.services().get(id).map(|service| &service.spec),
            new: spec,
        }),
        _ => None,
    });
    changed
        .filter(|service| service.new.template.one_off.is_none())
        .collect()
}
