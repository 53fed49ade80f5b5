//! Decides what follows from a poll, and where images are built. Pure.

use api::model::{
    Availability, LEVEL_0_4, Node, NodeId, NodeState, RunCause, RunResult, SourceRun, StackSource,
    Timestamp,
};
use api::state::State;
use scheduler::routes::is_manager;
use std::collections::BTreeMap;

/// Number of a source's runs that are kept, with their output.
const RUNS_KEPT: usize = 10;
/// Number of the runs that may fail to fetch one commit.
const UNFETCHED_MAX: usize = 3;

/// Notes the result of a poll that began after this number of requests, and starts a run if one is due.
pub(crate) fn polled(
    state: &State,
    stack: &str,
    source: &mut StackSource,
    requested: u64,
    head: &Result<String, String>,
    now: Timestamp,
) {
    let is_requested = source.answered < requested;
    source.answered = source.answered.max(requested);
    let commit = match head {
        Ok(commit) => commit,
        // The words of a lasting failure may change with each poll.
        Err(_) if !source.failure.is_empty() && !is_requested => return,
        Err(reason) => return source.failure.clone_from(reason),
    };
    source.failure.clear();
    if source.is_paused || source.running().is_some() {
        return;
    }
    let is_scheduled = source
        .settings
        .schedule()
        .is_some_and(|it| it.due(source.pulled_at, now).is_some());
    let last = source.runs.first();
    // Newer images must not undo a rollback, or a deploy by hand.
    let is_current = state.releases(stack).next().is_none_or(|it| {
        !it.content.commit.is_empty() || last.is_some_and(|run| it.meta.created_at < run.at)
    });
    // The server may fail between a poll and its fetch.
    let unfetched = source.runs.iter().take_while(|run| {
        run.commit == *commit && run.manager.is_none() && run.result == RunResult::Failed
    });
    let is_retry = (1..UNFETCHED_MAX).contains(&unfetched.count());
    let cause = if source.is_forced {
        RunCause::User
    } else if is_retry || last.is_none_or(|run| run.commit != *commit) {
        RunCause::Commit
    } else if is_scheduled
        && is_current
        && last.is_some_and(|run| {
            run.result == RunResult::Succeeded || run.cause == RunCause::Schedule
        })
    {
        RunCause::Schedule
    } else {
        return;
    };
    let run = SourceRun {
        number: last.map_or(0, |run| run.number) + 1,
        commit: commit.clone(),
        cause,
        at: now,
        builder: last.and_then(|run| run.builder),
        ..SourceRun::default()
    };
    if cause == RunCause::Schedule {
        source.pulled_at = now;
    }
    source.is_forced = false;
    source.runs.insert(0, run);
    source.runs.truncate(RUNS_KEPT);
}

/// Returns the node that builds: not the leader if another suits, and if possible the last one, which has the cache.
pub(crate) fn builder(
    state: &State,
    source: &StackSource,
    leader: NodeId,
    needs_manager: bool,
) -> NodeId {
    let arch = state
        .nodes()
        .get(&leader)
        .map(|node| &node.description.arch);
    // A worker that built an image could choose its content.
    let trusts_workers = crate::images::origin::are_workers_trusted(state) && !needs_manager;
    let suits = |node: &&Node| {
        let description = &node.description;
        node.id != leader
            && node.status.state == NodeState::Ready
            && node.spec.availability == Availability::Active
            && description.feature_level() >= LEVEL_0_4
            && description.low_disk_bytes.is_none()
            && Some(&description.arch) == arch
            && (trusts_workers || is_manager(node))
    };
    let last = source.runs.first().and_then(|run| run.builder);
    let nodes = state.nodes().values().map(|node| &**node).filter(suits);
    let best = nodes.max_by_key(|node| {
        (
            Some(node.id) == last,
            !is_manager(node),
            node.description.memory_bytes,
        )
    });
    best.map_or(leader, |node| node.id)
}

pub(crate) fn is_released(state: &State, stack: &str, run: &SourceRun) -> bool {
    let mut releases = state.releases(stack);
    releases.any(|it| it.content.commit == run.commit && it.meta.created_at >= run.at)
}

/// Returns the reason of a failure without the stored variables' values: it appears in findings and alerts.
pub(crate) fn without_values(reason: String, source: &StackSource) -> String {
    let variables: BTreeMap<String, String> =
        serde_json::from_str(&source.secrets.variables.text).unwrap_or_default();
    let mut values = Vec::from_iter(variables.into_values().filter(|it| it.len() >= 6));
    values.sort_by_key(|it| std::cmp::Reverse(it.len()));
    values
        .iter()
        .fold(reason, |text, value| text.replace(value, "(hidden)"))
}

/// Returns true if a run also builds the images whose files haven't changed: for newer base images, or because a user asks
/// while a service lacks its tasks.
pub(crate) fn rebuilds(state: &State, stack: &str, run: &SourceRun) -> bool {
    let mut services = state
        .services_of_stack(stack)
        .filter(|it| !it.spec.job && state.desired_tasks(it) > 0);
    match run.cause {
        RunCause::Commit => false,
        RunCause::Schedule => true,
        RunCause::User => {
            services.any(|it| !state.tasks_of_service(it.id).any(|task| task.is_ready()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node, state_of};
    use api::model::{LEVEL, Release};
    use api::state::Op;

    const DAY_MS: i64 = 86_400_000;

    /// Polls, and ends a new run with success. Returns its cause.
    fn poll(state: &State, source: &mut StackSource, commit: &str, day: i64) -> Option<RunCause> {
        polled(
            state,
            "shop",
            source,
            source.requested,
            &Ok(commit.into()),
            Timestamp(day * DAY_MS),
        );
        let cause = source.running()?.cause;
        source.runs[0].result = RunResult::Succeeded;
        Some(cause)
    }

    fn release(state: &mut State, number: u32, commit: &str) {
        let release = Release {
            stack: "shop".into(),
            number,
            commit: commit.into(),
            ..Release::default()
        };
        let op = state.put_record(&release.record_name(), release);
        apply(state, vec![op]);
    }

    #[test]
    fn a_commit_is_tried_once_and_a_rollback_outlasts_the_schedule() {
        let (mut state, source) = (
            state_of(vec![Op::RaiseLevel(LEVEL)]),
            &mut StackSource::default(),
        );
        source.settings.pull_schedule = "0 3 * * *".into();
        assert_eq!(poll(&state, source, "a", 0), Some(RunCause::Commit));
        release(&mut state, 1, "a");
        let before = source.clone();
        assert_eq!((poll(&state, source, "a", 0), &*source), (None, &before));
        assert_eq!(poll(&state, source, "a", 1), Some(RunCause::Schedule));
        assert_eq!(poll(&state, source, "a", 1), None);
        source.runs[0].at = Timestamp(0);
        release(&mut state, 2, "");
        assert_eq!(poll(&state, source, "a", 2), None);
        assert_eq!(poll(&state, source, "b", 2), Some(RunCause::Commit));
        source.is_forced = true;
        assert_eq!(poll(&state, source, "b", 2), Some(RunCause::User));
        source.is_paused = true;
        assert_eq!(poll(&state, source, "c", 2), None);
    }

    #[test]
    fn a_commit_that_was_not_fetched_gets_three_runs() {
        let source = &mut StackSource::default();
        while poll(&State::default(), source, "a", 0).is_some() && source.runs.len() < RUNS_KEPT {
            source.runs[0].result = RunResult::Failed;
        }
        assert_eq!(source.runs.len(), 3);
    }

    #[test]
    fn a_reason_shows_no_stored_value() {
        let mut source = StackSource::default();
        source.secrets.variables.text =
            r#"{"A": "secret", "B": "secret-too", "PORT": "80"}"#.into();
        assert_eq!(
            without_values("80: secret-too, secret".into(), &source),
            "80: (hidden), (hidden)"
        );
    }

    #[test]
    fn a_lasting_failure_is_written_once() {
        let (state, mut source) = (State::default(), StackSource::default());
        for (requested, reason, stored) in
            [(0, "one", "one"), (0, "two", "one"), (1, "three", "three")]
        {
            polled(
                &state,
                "shop",
                &mut source,
                requested,
                &Err(reason.into()),
                Timestamp(0),
            );
            assert_eq!(source.failure, stored);
        }
    }

    #[test]
    fn the_leader_builds_only_without_another_suitable_node() {
        let chosen = |edit: fn(&mut Node)| {
            let nodes = [1, 2].map(|number| {
                let mut node = node(number, &format!("node{number}"));
                (node.description.level, node.status.state) = (LEVEL, NodeState::Ready);
                if number == 2 {
                    edit(&mut node);
                }
                Op::CreateNode(Box::new(node))
            });
            builder(
                &state_of(nodes.into()),
                &StackSource::default(),
                NodeId(1),
                false,
            )
        };
        assert_eq!(chosen(|_| {}), NodeId(2));
        assert_eq!(
            chosen(|node| node.description.arch = "other".into()),
            NodeId(1)
        );
        assert_eq!(
            chosen(|node| node.spec.availability = Availability::Drain),
            NodeId(1)
        );
    }
}
