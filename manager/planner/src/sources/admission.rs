//! Refuses commits and rollbacks that exceed the limits of their Git link.

use super::{limits, tokens};
use crate::refusal::Refusal;
use api::message;
use api::model::{ServiceSpec, SourceRun, StackSource, StackSpec};
use api::state::State;
use std::collections::BTreeSet;

pub fn find<'a>(state: &'a State, stack: &str) -> Result<&'a StackSource, Refusal> {
    let missing = || {
        Refusal::not_found(
            message!("stack {stack:?} has no source"; "{command} lists those that have one" => stack_source(None)),
        )
    };
    Ok(state.record(stack).ok_or_else(missing)?.content)
}

/// Returns the run that a deploy belongs to, if the source may deploy this stack.
pub fn admit<'a>(
    state: &'a State,
    stack: &StackSpec,
    number: u64,
    with_options: &BTreeSet<String>,
) -> Result<&'a SourceRun, Refusal> {
    let source = find(state, &stack.name)?;
    let run = source.running().filter(|run| run.number == number);
    let run = run
        .ok_or_else(|| Refusal::first(format!("run {number} of stack {} has ended", stack.name)))?;
    if let Some(text) = limits::problems(state, stack, source, with_options) {
        return Err(crate::refusal::denied(text));
    }
    if source.settings.uploads {
        tokens::admit_backups(state, stack, source)?;
    }
    Ok(run)
}

/// Refuses the configurations of a release if they need a permission that the stack's source no longer has.
pub fn admit_release(
    state: &State,
    stack: &str,
    number: u32,
    specs: &[ServiceSpec],
    with_options: &BTreeSet<String>,
) -> Result<(), Refusal> {
    limits::of_release(state, stack, number, specs, with_options)
        .map_or(Ok(()), |text| Err(Refusal::first(text)))
}
