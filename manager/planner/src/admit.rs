//! The one chain of checks between a planned change and the log.
//!
//! Requests, their dry runs, the delayed switch of a release and the simulator all pass [`admit`].

mod job_runs;
mod trials;

use crate::consent::{self, Consent, Effect, Review};
use crate::refusal::Refusal;
use crate::{clone, deploy, guard, one_off, shared_names, size_limit, stops};
use api::message;
use api::model::{Message, Timestamp};
use api::state::{Op, State};

/// Rights of the user or the Git deploy that asks for a change.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// Stacks to which the caller is limited; empty if there is no limit.
    pub stacks: &'a [String],
    /// False for an operator, who may restart a service but not repeat a migration.
    pub may_run_jobs: bool,
    /// The effects that the caller accepts.
    pub consent: Consent<'a>,
    /// Effects that nodes have found for this request, because the state doesn't show them.
    pub observed: &'a [Effect],
}

impl<'a> Caller<'a> {
    /// A user without limits, who has accepted no effect.
    pub const ADMIN: Self = Self::accepting(&[]);

    /// The cluster itself, when it takes a failed release back. Nobody can be asked, and the site must return.
    pub const UNASKED: Self = Self {
        consent: Consent::Unasked,
        ..Self::ADMIN
    };

    /// Returns a user without limits who has accepted the effects with these ids.
    #[must_use]
    pub const fn accepting(accepted: &'a [String]) -> Self {
        Self {
            stacks: &[],
            may_run_jobs: true,
            consent: Consent::Administrator {
                accepted,
                names_each_setting: false,
            },
            observed: &[],
        }
    }

    fn is_limited(&self) -> bool {
        !self.stacks.is_empty()
    }

    fn sees(&self, stack: Option<&str>) -> bool {
        !self.is_limited() || self.stacks.iter().any(|own| Some(own.as_str()) == stack)
    }
}

/// Checks a transaction, adds the operations that make it harmless, and returns the remarks for its caller.
///
/// # Errors
/// If the change must not be made, or lacks consent.
pub fn admit(
    state: &State,
    ops: &mut Vec<Op>,
    caller: Caller<'_>,
    now: Timestamp,
) -> Result<Vec<Message>, Refusal> {
    let review = review(state, ops, caller, now)?;
    if let Some(question) = review.question() {
        return Err(question.into());
    }
    review.record(state, ops);
    Ok(review.remarks)
}

/// Does the checks of [`admit`], but returns the effects that an administrator has yet to accept instead of refusing them.
///
/// # Errors
/// If the change must not be made, or has effects that this caller can't accept.
pub fn review(
    state: &State,
    ops: &mut Vec<Op>,
    caller: Caller<'_>,
    now: Timestamp,
) -> Result<Review, Refusal> {
    let mut found = consent::Found::default();
    if !ops.is_empty() {
        found.effects.extend_from_slice(caller.observed);
    }
    check(state, ops, caller, now, &mut found)?;
    consent::origin::judge(state, ops, &mut found);
    caller
        .consent
        .decide(state, found, |stack| caller.sees(stack))
}

/// Checks and completes a transaction, and collects its effects and remarks.
fn check(
    state: &State,
    ops: &mut Vec<Op>,
    caller: Caller<'_>,
    now: Timestamp,
    found: &mut consent::Found,
) -> Result<(), Refusal> {
    if !caller.may_run_jobs {
        job_runs::refuse(state, ops, now)?;
    }

    trials::refuse(state, ops)?;

    // A release that prepares changes its services later. Its user gets the effects of that switch now.
    if let Some((prepared, mut switch)) = deploy::postponed(state, ops, now)? {
        check(&prepared, &mut switch, caller, now, found)?;
    }

    clone::close::judge(state, ops, now)?;
    found
        .remarks
        .extend(check_shared_names(state, ops, caller, now)?);

    let ended_releases = deploy::overtaken(state, ops, now);
    ops.splice(..0, ended_releases);

    let verdict = guard::judge(state, ops, now)?;
    ops.extend(verdict.findings(state, caller.consent.is_asked()));
    found
        .remarks
        .extend(verdict.remarks(|stack| caller.sees(stack)));
    consent::judge(state, ops, &verdict, caller.consent, found);
    found.remarks.extend(stops::remark(state, ops));

    size_limit::check(state, ops)?;
    one_off::check_exclusive(state, ops)
}

/// Refuses a port or a volume that has another owner. A limited caller gets no text that names other stacks.
fn check_shared_names(
    state: &State,
    ops: &[Op],
    caller: Caller<'_>,
    now: Timestamp,
) -> Result<Vec<Message>, Refusal> {
    let judged = shared_names::judge(state, ops, now);
    if !caller.is_limited() {
        return judged;
    }
    match judged {
        Ok(_) => Ok(Vec::new()),
        Err(_) => Err(Refusal::first(message!(
            "this change needs a port or a volume that is in use now";
            "ask an administrator of the cluster"
        ))),
    }
}
