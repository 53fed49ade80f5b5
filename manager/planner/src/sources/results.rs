//! The present outcome of a source's runs. A commit has the result of its release, which can change after the run. Pure.

use api::model::{Message, Release, ReleaseResult, RunResult, SourceRun, StackSource};
use api::state::State;

/// Returns the release that has the stack of a run's commit, while it is kept.
pub fn release<'a>(state: &'a State, stack: &str, run: &SourceRun) -> Option<&'a Release> {
    let runs = state
        .record::<StackSource>(stack)
        .map_or(&[][..], |source| &source.content.runs);
    // A run that was refused has no release, and a later run of its commit may have one.
    let is_taken = |number| {
        runs.iter()
            .any(|other| other.release == number && !other.is_unchanged)
    };
    let found = state.releases(stack).find(|it| match run.release {
        // A leader before 0.5.0 has begun the run.
        0 => {
            it.content.commit == run.commit
                && it.meta.created_at >= run.at
                && !is_taken(it.content.number)
        }
        number => it.content.number == number,
    });
    found.map(|it| it.content)
}

/// Returns a run as users see it.
pub fn present(state: &State, stack: &str, source: &StackSource, run: &SourceRun) -> SourceRun {
    let mut run = run.clone();
    let Some(own) = release(state, stack, &run).filter(|_| !run.is_cancelled) else {
        return run;
    };
    match own.result {
        ReleaseResult::Deploying => run.phase = own.phase.as_str().into(),
        ReleaseResult::Failed => run.failure = own.cause,
        ReleaseResult::Succeeded | ReleaseResult::Replaced => {}
    }
    if run.result == RunResult::Running {
        return run;
    }
    match (own.result, run.result) {
        (ReleaseResult::Succeeded, _) => {
            (run.result, run.reason) = (RunResult::Succeeded, Message::default())
        }
        (ReleaseResult::Failed, RunResult::Succeeded) => {
            (run.result, run.reason) = (
                RunResult::Failed,
                super::plan::without_values(&own.reason, source),
            )
        }
        _ => {}
    }
    let mut later = state
        .applied_releases(stack)
        .filter(|it| it.number > own.number);
    // A rollback may restore an earlier rollback.
    let restored = later.find_map(|it| it.restores).map(|number| {
        later.fold(number, |number, it| {
            it.restores
                .filter(|_| it.number == number)
                .unwrap_or(number)
        })
    });
    run.is_rolled_back = restored.is_some_and(|it| it < own.number);
    run.release = own.number;
    run
}

/// Returns the run of the last commit if that has failed, and no release has come since.
pub fn failed(state: &State, stack: &str, source: &StackSource) -> Option<SourceRun> {
    let mut ended = source
        .runs
        .iter()
        .filter(|run| run.result != RunResult::Running && !run.is_cancelled);
    let last = ended
        .clone()
        .find(|run| !run.is_unchanged)
        .or_else(|| ended.next())?;
    let run = present(state, stack, source, last);
    (run.result == RunResult::Failed && is_last_change(state, stack, &run)).then_some(run)
}

/// Returns true if no other release has come since a run.
pub(super) fn is_last_change(state: &State, stack: &str, run: &SourceRun) -> bool {
    state
        .releases(stack)
        .next()
        .is_none_or(|newest| match run.release {
            0 => newest.meta.created_at < run.at,
            number => newest.content.number == number,
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, state_of};
    use api::model::ReleaseResult::{Failed, Succeeded};
    use api::state::Op;

    #[test]
    fn a_refused_run_stays_failed_when_a_later_run_of_its_commit_succeeds() {
        let mut state = state_of(vec![Op::RaiseLevel(api::model::LEVEL)]);
        let release = Release {
            stack: "shop".into(),
            number: 1,
            result: Succeeded,
            ..Release::default()
        };
        let run = |release, result| SourceRun {
            release,
            result,
            ..SourceRun::default()
        };
        let source = StackSource {
            runs: vec![run(1, RunResult::Succeeded), run(0, RunResult::Failed)],
            ..StackSource::default()
        };
        let ops = vec![
            state.put_record(&release.record_name(), release),
            state.put_record("shop", source.clone()),
        ];
        apply(&mut state, ops);
        assert_eq!(
            present(&state, "shop", &source, &source.runs[1]).result,
            RunResult::Failed
        );
    }

    #[test]
    fn a_commit_has_the_present_result_of_its_release() {
        // The stored result of the run of release 2, the releases from 2 on, what users see, and whether that is a finding.
        for (stored, releases, label, is_finding) in [
            (RunResult::Failed, &[(Failed, None)][..], "failed", true),
            (RunResult::Failed, &[(Succeeded, None)], "succeeded", false),
            (RunResult::Succeeded, &[(Failed, None)], "failed", true),
            (
                RunResult::Failed,
                &[(Failed, None), (Succeeded, None)],
                "failed",
                false,
            ),
            (
                RunResult::Failed,
                &[(Failed, None), (Succeeded, Some(1))],
                "failed",
                false,
            ),
            (
                RunResult::Succeeded,
                &[(Succeeded, None), (Succeeded, Some(1))],
                "rolled back",
                false,
            ),
            (
                RunResult::Succeeded,
                &[
                    (Succeeded, None),
                    (Succeeded, Some(1)),
                    (Succeeded, Some(2)),
                ],
                "succeeded",
                false,
            ),
            (
                RunResult::Succeeded,
                &[
                    (Succeeded, None),
                    (Succeeded, Some(1)),
                    (Succeeded, Some(2)),
                    (Succeeded, Some(3)),
                ],
                "rolled back",
                false,
            ),
        ] {
            let mut state = state_of(vec![Op::RaiseLevel(api::model::LEVEL)]);
            for (number, &(result, restores)) in (2..).zip(releases) {
                let release = Release {
                    stack: "shop".into(),
                    number,
                    result,
                    restores,
                    ..Release::default()
                };
                let op = state.put_record(&release.record_name(), release);
                apply(&mut state, vec![op]);
            }
            let run = SourceRun {
                release: 2,
                result: stored,
                ..SourceRun::default()
            };
            assert_eq!(
                present(&state, "shop", &StackSource::default(), &run).label(),
                label,
                "{releases:?}"
            );
            let source = StackSource {
                runs: vec![run],
                ..StackSource::default()
            };
            assert_eq!(
                failed(&state, "shop", &source).is_some(),
                is_finding,
                "{releases:?}"
            );
        }
    }
}
