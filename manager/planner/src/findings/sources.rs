//! Findings about the sources of stacks. Pure.

use crate::sources::results;
use api::model::{Finding, FindingKind, Severity, StackSource, Subject, SubjectKind};
use api::state::State;
use api::text::printable_within;
use api::{advice, message};

/// Returns at most one finding for each source.
pub fn findings(state: &State) -> impl Iterator<Item = Finding> {
    let active = state
        .records::<StackSource>()
        .filter(|it| !it.content.is_paused);
    active.filter_map(|stored| {
        let (stack, source) = (stored.name, stored.content);
        let (problem, cure) = match source.failure.is_empty() {
            false => (source.failure.clone().after(format_args!("stack {stack} gets no new commits: ")), advice!("see the leader's log")),
            true => {
                let run = results::failed(state, stack, source)?;
                let next = if run.is_upload() { "upload a version" } else { "push a commit" };
                (
                    message!("{} {} of stack {stack} has failed: {}", source.settings.noun(), run.title(), printable_within(&run.reason, 600)),
                    advice!(
                        "read the output of that deploy, which has the number {}, then {next} that works: {command}",
                        run.number => stack_output(&stack, run.number)
                    ),
                )
            }
        };
        Some(Subject::named(SubjectKind::Stack, stack, Some(stack)).finding_of(Severity::Warning, FindingKind::Source, &problem, cure))
    })
}
