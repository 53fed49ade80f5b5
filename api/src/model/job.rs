//! Jobs that run on a schedule, and their runs.

use super::{RestartCondition, Schedule, Service, ServiceSpec, Task, Timestamp};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// Times at which a job runs, and the rules for its runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct JobSchedule {
    /// Due times.
    #[serde(flatten)]
    pub times: Schedule,
    /// Rule for a due time at which an earlier run has not ended.
    pub overlap: Overlap,
    /// Milliseconds after which a run is stopped and fails; absent for no limit.
    pub timeout_ms: Option<u64>,
    /// Milliseconds by which a run may start late; absent for no limit.
    pub catch_up_ms: Option<u64>,
}

/// Rule for a due time at which an earlier run has not ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum Overlap {
    /// The due time gets no run.
    #[default]
    Skip,
    /// The run starts after the earlier one. Several due times count as one.
    Queue,
    /// The earlier run is stopped.
    Replace,
    /// Both run at the same time.
    Allow,
}

impl Overlap {
    /// All rules, with their names in files and options.
    pub const WORDS: [(&'static str, Self); 4] = [
        ("skip", Self::Skip),
        ("queue", Self::Queue),
        ("replace", Self::Replace),
        ("allow", Self::Allow),
    ];
}

/// Runs of a scheduled job.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct JobRuns {
    /// Number of changes. They keep the service's revision, so that they don't conflict with the updates of users.
    pub version: u64,
    /// No time up to this one is due any more.
    pub handled: Timestamp,
    /// Reason why the last due time got no run; empty if it got one.
    pub skipped: String,
    /// Number of the newest run.
    pub count: u32,
    /// Runs in progress and the last ended ones, the newest first.
    pub list: Vec<JobRun>,
}

/// One run of a scheduled job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct JobRun {
    /// Number, from 1. Its tasks have it as [`Task::run`].
    pub number: u32,
    /// Due time; absent if a user has started the run.
    pub due: Option<Timestamp>,
    /// Time of the start.
    pub started_at: Timestamp,
    /// Time of the end.
    pub ended_at: Option<Timestamp>,
    /// State or result.
    pub state: JobRunState,
    /// Reason of the first failure or of the stop.
    pub message: String,
}

/// State of a [`JobRun`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum JobRunState {
    /// Its tasks run, or wait for a node or for a restart.
    Running,
    /// All of its tasks have succeeded.
    Succeeded,
    /// A task has failed for good, or the time limit was reached.
    Failed,
    /// The job was suspended, or a later run has replaced this one.
    Stopped,
}

impl JobRunState {
    /// Returns the name, as in tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Stopped => "stopped",
        }
    }
}

impl JobRun {
    /// Returns true until the run has a result.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.state == JobRunState::Running
    }
}

impl JobRuns {
    /// Returns the runs after a service got the configuration `new` at the time `at`. Due times count from the moment at
    /// which a schedule is added, changed or resumed, so no change starts a run.
    #[must_use]
    pub fn after_change(old: Option<&Service>, new: &ServiceSpec, at: Timestamp) -> Option<Self> {
        let runs = old.and_then(|old| old.runs.clone());
        if old.and_then(|old| old.spec.due_times()) == new.due_times()
            && old.is_some_and(|old| old.spec.schedule.is_some()) == new.schedule.is_some()
        {
            return runs;
        }
        let mut runs = runs.unwrap_or_default().resumed(at);
        if new.schedule.is_none() {
            // The count stays, because tasks with those numbers do.
            runs.list.clear();
        }
        Some(runs)
    }

    /// Returns the runs with the due times until `at` left out.
    #[must_use]
    pub fn resumed(mut self, at: Timestamp) -> Self {
        self.version += 1;
        self.skipped.clear();
        if self.handled < at || self.handled.is_far_after(at) {
            self.handled = at;
        }
        self
    }

    /// Returns the runs in progress, the newest first.
    pub fn running(&self) -> impl Iterator<Item = &JobRun> {
        self.list.iter().filter(|run| run.is_running())
    }

    /// Returns the newest run that has a result.
    #[must_use]
    pub fn last_ended(&self) -> Option<&JobRun> {
        self.list.iter().find(|run| !run.is_running())
    }
}

impl ServiceSpec {
    /// Returns the times at which the job runs; `None` without a schedule, and while 0 replicas suspend it.
    #[must_use]
    pub fn due_times(&self) -> Option<&Schedule> {
        let schedule = self.schedule.as_ref()?;
        (self.mode.replicas() != Some(0)).then_some(&schedule.times)
    }

    /// Makes a service with a schedule a job. Its failed tasks restart only with `on-failure` or a number of attempts: endless
    /// restarts would hold up all later runs.
    pub fn fit_to_schedule(&mut self) {
        if self.schedule.is_none() {
            return;
        }
        self.job = true;
        let restart = &mut self.template.restart;
        if restart.condition == RestartCondition::Any {
            restart.condition = match restart.max_attempts {
                Some(_) => RestartCondition::OnFailure,
                None => RestartCondition::None,
            };
        }
    }
}

impl Service {
    /// Returns the first due time that is not handled yet. It is in the past while a run is queued.
    #[must_use]
    pub fn next_run(&self) -> Option<Timestamp> {
        self.due_times()?.next_after(self.runs.as_ref()?.handled)
    }

    /// Returns the times at which the job runs; `None` without a schedule, and while it is stopped or has 0 replicas.
    #[must_use]
    pub fn due_times(&self) -> Option<&Schedule> {
        if self.is_stopped() {
            return None;
        }
        self.spec.due_times()
    }

    /// Returns true for a task of a scheduled job that belongs to no run in progress.
    #[must_use]
    pub fn is_of_past_run(&self, task: &Task) -> bool {
        let mut running = self.runs.iter().flat_map(JobRuns::running);
        self.spec.schedule.is_some() && !running.any(|run| run.number == task.run)
    }
}
