//! Findings about the sources of stacks. Pure.

use api::model::{
    Finding, FindingKind, RunResult, Severity, SourceRun, StackSource, Subject, SubjectKind,
};
use api::state::State;
use api::text::printable_within;

/// Returns the last run that has ended, if it has failed.
pub(crate) fn failed_run(source: &StackSource) -> Option<&SourceRun> {
    let last = source
        .runs
        .iter()
        .find(|run| run.result != RunResult::Running);
    last.filter(|run| run.result == RunResult::Failed)
}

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
                let run = failed_run(source)?;
                (
                    format!("commit {} of stack {stack} has failed: {}", run.title(), printable_within(&run.reason, 300)),
                    format!("push a commit that works; `clusterctl stack source {stack} --output {}` shows the deploy", run.number),
                )
            }
        };
        Some(Subject::named(SubjectKind::Stack, stack, Some(stack)).finding(Severity::Warning, FindingKind::Source, cause, cure))
    })
}
