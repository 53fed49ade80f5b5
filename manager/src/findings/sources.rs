//! Findings about the sources of stacks. Pure.

use api::model::{
    Finding, FindingKind, ReleaseResult, RunResult, Severity, SourceRun, StackSource, Subject,
    SubjectKind,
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

/// Returns the number of the newest release if it has ended the effects of a failed run: a user has made it since, or the run's
/// own has recovered.
fn later_release(state: &State, stack: &str, run: &SourceRun) -> Option<u32> {
    let newest = state
        .releases(stack)
        .next()
        .filter(|it| it.meta.created_at >= run.at)?
        .content;
    (newest.commit != run.commit || newest.result == ReleaseResult::Succeeded)
        .then_some(newest.number)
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
                if let Some(release) = later_release(state, stack, run) {
                    let cause = format!("commit {} of stack {stack} has failed, and the stack has release {release} now", run.title());
                    let object = Subject::named(SubjectKind::Stack, stack, Some(stack));
                    return Some(object.finding(Severity::Note, FindingKind::Source, cause, "the next commit replaces that release"));
                }
                (
                    format!("commit {} of stack {stack} has failed: {}", run.title(), printable_within(&run.reason, 300)),
                    format!("read the output of that deploy, which has the number {0}, then push a commit that works: `clusterctl stack source {stack} --output {0}`", run.number),
                )
            }
        };
        Some(Subject::named(SubjectKind::Stack, stack, Some(stack)).finding(Severity::Warning, FindingKind::Source, cause, cure))
    })
}
