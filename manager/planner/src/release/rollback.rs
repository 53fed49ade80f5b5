//! Rolls a failed release back to the one that served before it: rules 4 and 5 of [`scheduler::judge`].

pub use crate::staying::{Comparison, awaits_starts, comparisons};

use super::data_return;
use crate::admit::{Caller, admit};
use crate::refusal::Refusal;
use crate::sources::admission::admit_release;
use crate::{deploy, staying};
use api::model::{Release, Timestamp};
use api::state::{Op, State};
use scheduler::releases::steps::Step;
use scheduler::releases::{Event, record};
use std::collections::BTreeSet;

/// Returns the transaction that gives the services their earlier configurations, or else the one that stores why it can't.
pub fn switch_back(
    state: &State,
    record_name: &str,
    compared: &[Comparison],
    now: Timestamp,
    ids: impl FnMut() -> u128,
) -> Vec<Op> {
    let Some(failed) = super::release_at(state, record_name, &Step::Return) else {
        return Vec::new();
    };
    if data_return::is_due(failed) {
        return data_return::begin(state, failed, now, ids);
    }
    // A further task may have started during the comparison.
    if awaits_starts(state, failed, now) {
        return Vec::new();
    }
    admitted(state, failed, compared, now, ids)
        .unwrap_or_else(|refusal| record(state, failed, Event::RollbackRefused(refusal.text), now))
}

fn admitted(
    state: &State,
    failed: &Release,
    compared: &[Comparison],
    now: Timestamp,
    ids: impl FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    let target = &staying::target(state, failed)?;
    admit_release(
        state,
        &target.stack,
        target.number,
        &target.services,
        &BTreeSet::new(),
    )?;
    let stays = staying::services(state, failed, target, compared)?;
    let mut ops = deploy::automatic_rollback(state, failed, target, stays, now, ids)?;
    admit(state, &mut ops, Caller::UNASKED, now)?;
    Ok(ops)
}
