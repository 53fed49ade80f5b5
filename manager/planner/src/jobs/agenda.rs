//! Tracks which jobs of one kind run, wait or are done. Pure.

use super::failure::Outcome;
use super::{Next, Rules};
use std::collections::{BTreeMap, BTreeSet};

/// Wait after a transaction that gives a job up has failed.
const UNDO_RETRY_MS: u64 = 500;

/// The attempts of a job under this leader. Times are of a monotonic clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct History {
    /// Start of the last attempt.
    pub began_ms: u64,
    /// Number of attempts that have ended.
    pub attempts: u32,
    /// End of the first failure that counts.
    pub failing_since_ms: Option<u64>,
    /// Number of times that the earlier failures were forgiven.
    pub recoveries: u32,
}

impl History {
    /// Lets the earlier failures count no longer.
    pub fn forgive(&mut self) {
        (self.failing_since_ms, self.recoveries) = (None, self.recoveries.saturating_add(1));
    }

    /// Counts a failure, and returns the time since the first one.
    pub fn fail(&mut self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(*self.failing_since_ms.get_or_insert(now_ms))
    }
}

/// Work that the agenda starts for a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// An attempt, after these earlier ones.
    Attempt(History),
    /// The transaction of [`Rules::undo`], with its reason.
    Undo(String),
}

#[derive(Debug)]
enum Phase<W> {
    Waiting { until_ms: u64 },
    Running(W),
    Done,
}

#[derive(Debug)]
struct Entry<W> {
    phase: Phase<W>,
    history: History,
    /// Reason to give the job up.
    undo: Option<String>,
}

/// The jobs `J`, each with its work in progress `W`. Dropping that cancels it.
#[derive(Debug)]
pub struct Agenda<J, W>(BTreeMap<J, Entry<W>>);

impl<J, W> Default for Agenda<J, W> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<J: Rules, W> Agenda<J, W> {
    /// Drops the jobs that are no longer due, and starts those whose time has come.
    pub fn update(&mut self, due: &[J], now_ms: u64, mut start: impl FnMut(&J, Task) -> W) {
        let kept = BTreeSet::from_iter(due);
        self.0.retain(|job, entry| {
            kept.contains(job) || J::FINISHES && matches!(entry.phase, Phase::Running(_))
        });
        let mut running = self.running().count();
        for job in due {
            let entry = self.0.entry(job.clone()).or_insert(Entry {
                phase: Phase::Waiting { until_ms: 0 },
                history: History::default(),
                undo: None,
            });
            if matches!(entry.phase, Phase::Waiting { until_ms } if until_ms <= now_ms)
                && job.has_room(running)
            {
                entry.history.began_ms = now_ms;
                let task = (entry.undo.clone()).map_or(Task::Attempt(entry.history), Task::Undo);
                entry.phase = Phase::Running(start(job, task));
                running += 1;
            }
        }
    }

    /// Returns the work in progress.
    pub fn running(&mut self) -> impl Iterator<Item = (&J, &mut W)> {
        (self.0.iter_mut()).filter_map(|(job, entry)| match &mut entry.phase {
            Phase::Running(work) => Some((job, work)),
            _ => None,
        })
    }

    /// Notes the end of a job's work.
    pub fn finish(&mut self, job: &J, outcome: Outcome, now_ms: u64) {
        let Some(entry) = self.0.get_mut(job) else {
            return;
        };
        let next = match (&entry.undo, &outcome) {
            (Some(_), Ok(())) => Next::Done,
            (Some(_), Err(_)) => Next::Repeat(UNDO_RETRY_MS),
            (None, _) => {
                entry.history.attempts = entry.history.attempts.saturating_add(1);
                job.after(&outcome, &mut entry.history, now_ms)
            }
        };
        entry.phase = match next {
            Next::Done => Phase::Done,
            Next::Repeat(wait_ms) => Phase::Waiting {
                until_ms: now_ms.saturating_add(wait_ms),
            },
            Next::Undo => {
                entry.undo = Some(
                    outcome
                        .err()
                        .map(|it| it.text.to_string())
                        .unwrap_or_default(),
                );
                Phase::Waiting { until_ms: now_ms }
            }
        };
    }

    /// Returns the end of the next wait. A job that lacks room waits for the end of another one instead.
    #[must_use]
    pub fn next_ms(&self, now_ms: u64) -> Option<u64> {
        let ends = self.0.values().filter_map(|entry| match entry.phase {
            Phase::Waiting { until_ms } if until_ms > now_ms => Some(until_ms),
            _ => None,
        });
        ends.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::Due;
    use crate::jobs::failure::{Cause, Failure};
    use api::model::Timestamp;
    use api::state::State;

    /// Two run at a time. A refusal undoes one, and another failure repeats it after 100 ms.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
    struct Job<const FINISHES: bool>(u8);

    impl<const FINISHES: bool> Rules for Job<FINISHES> {
        const FINISHES: bool = FINISHES;

        fn due(_: &State, _: Timestamp) -> Due<Self> {
            Due::new([])
        }

        fn after(&self, outcome: &Outcome, _: &mut History, _: u64) -> Next {
            match outcome {
                Ok(()) => Next::Done,
                Err(failure) if failure.cause == Cause::Refused => Next::Undo,
                Err(_) => Next::Repeat(100),
            }
        }

        fn has_room(&self, running: usize) -> bool {
            running < 2
        }
    }

    /// Returns the jobs that run after an update.
    fn update<const F: bool>(agenda: &mut Agenda<Job<F>, Task>, due: &[u8], now: u64) -> Vec<u8> {
        let due = Vec::from_iter(due.iter().copied().map(Job));
        agenda.update(&due, now, |_, task| task);
        agenda.running().map(|(job, _)| job.0).collect()
    }

    #[test]
    fn urgent_jobs_start_first_and_a_done_one_starts_again_only_after_a_gap() {
        let agenda = &mut Agenda::<Job<false>, _>::default();
        assert_eq!(update(agenda, &[3, 2, 1], 0), [2, 3]);
        assert_eq!(agenda.next_ms(0), None);
        agenda.finish(&Job(3), Ok(()), 0);
        assert_eq!(update(agenda, &[3, 2, 1], 0), [1, 2]);
        assert_eq!(update(agenda, &[3], 0), [0; 0]);
        update(agenda, &[], 0);
        assert_eq!(update(agenda, &[3], 0), [3]);
    }

    #[test]
    fn an_attempt_that_has_to_finish_is_not_cancelled_and_not_repeated() {
        let agenda = &mut Agenda::<Job<true>, _>::default();
        update(agenda, &[1], 0);
        assert_eq!(update(agenda, &[], 0), [1]);
        agenda.finish(&Job(1), Err(Failure::outdated()), 0);
        update(agenda, &[], 0);
        assert_eq!(agenda.next_ms(0), None);
    }

    #[test]
    fn a_job_that_is_given_up_makes_no_further_attempt() {
        let agenda = &mut Agenda::<Job<false>, _>::default();
        let failure = |cause| Err(Failure::new(cause, "no"));
        update(agenda, &[1], 0);
        agenda.finish(&Job(1), failure(Cause::Other), 10);
        assert_eq!(update(agenda, &[1], 109), [0; 0]);
        assert_eq!(agenda.next_ms(109), Some(110));
        assert_eq!(update(agenda, &[1], 110), [1]);
        for (cause, now) in [(Cause::Refused, 110), (Cause::Other, 110 + UNDO_RETRY_MS)] {
            agenda.finish(&Job(1), failure(cause), 110);
            update(agenda, &[1], now);
            let tasks = Vec::from_iter(agenda.running().map(|(_, task)| task.clone()));
            assert_eq!(tasks, [Task::Undo("no".into())]);
        }
    }
}
