//! Findings about the sources of stacks. Pure.

use crate::sources::results;
use api::model::{Finding, FindingKind, Severity, StackSource, Subject, SubjectKind};
use api::state::State;
use api::text::printable_within;

/// Returns at most one finding for each source.
pub(crate) fn findings(state: &State) -> impl Iterator<Item = Finding> {
    let active = state
        .records::<StackSource>()
        .filter(|it| !it.content.is_paused);
    active.filter_map(|stored| {
        let (stack, source) = (stored.name, stored.content);
        let (cause, cure) = match source.failure.is_empty() {
            false => {
                let (cause, cure) = source.failure.rsplit_once("; ").unwrap_or((&source.failure, "see the leader's log"));
                (format!("stack {stack} gets no new commits: {cause}"), cure.to_owned())
            }
            true => {
                let run = results::failed(state, stack, source)?;
(
                    format!("commit {} of stack {stack} has failed: {}", run.title(), printable_within(&run.reason, 600)),
                    format!("read the output of that deploy, which has the number {0}, then push a commit that works: `clusterctl stack source {stack} --output {0}`", run.number),
                )
            }
        };
        Some(Subject::named(SubjectKind::Stack, stack, Some(stack)).finding(Severity::Warning, FindingKind::Source, cause, cure))
    })
}
