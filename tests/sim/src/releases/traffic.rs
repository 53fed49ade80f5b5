//! The checks of the traffic during a release. They run after each transaction.

use super::checks::ensure;
use super::file::{SCHEDULED, STACK, Version, WEB, WORKER, version_in};
use super::history::{Flaw, LATE_FLAWS};
use super::world::World;
use crate::edits::{Checked, fault};
use api::model::{Release, ReleaseResult, Task, TaskId, Timestamp, Traffic};
use std::collections::{BTreeMap, BTreeSet};

/// Longest time from a failure to the return of the traffic.
const RETURN_MS: u64 = 1_000;
/// Time after a result in which the tasks that it leaves over have to end.
const CLEANUP_MS: u64 = 5_000;

/// A step in the way of the traffic from one version to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Candidates run beside the tasks that serve.
    Trial,
    /// The release has recorded the promotion, but the tasks have not changed sides yet.
    Promotion,
    /// Retired tasks run beside the tasks that serve.
    Watch,
    /// Requests wait for a task that is ready.
    Hold,
    /// The release has failed after its promotion, and tasks of both versions run.
    Return,
}

pub const STAGES: [Stage; 5] = [
    Stage::Trial,
    Stage::Promotion,
    Stage::Watch,
    Stage::Hold,
    Stage::Return,
];

/// The past of one step of a history, as far as the checks need it.
#[derive(Debug, Clone, Default)]
pub struct TrafficLog {
    /// Number of the last applied release that the checks have seen.
    release: u32,
    /// Versions that are new in a release with a group, until its promotion.
    unpromoted: BTreeSet<Version>,
    /// The application has been without a ready old task, so its candidates may serve.
    has_left_trial: bool,
    /// Tasks that have been held.
    held: BTreeSet<TaskId>,
    /// Tasks whose page a probe has found right.
    passed: BTreeSet<TaskId>,
    /// Tasks of the application that served before the step. Empty once the release can't be expected to keep them.
    old_tasks: BTreeSet<TaskId>,
    /// Version of those tasks. Their containers are gone once they have crashed.
    old_version: Option<Version>,
    /// The application is in the group of the step's release.
    is_in_group: bool,
    /// A version with a late flaw was promoted, and the old one has not had the time to return.
    may_be_down: bool,
    /// Time at which the release failed, or the user asked for a rollback.
    left_at: Option<Timestamp>,
    /// Start and end of the first span of each stage.
    pub stages: BTreeMap<Stage, (Timestamp, Option<Timestamp>)>,
}

impl TrafficLog {
    pub fn note_pass(&mut self, task: TaskId) {
        self.passed.insert(task);
    }

    /// Stops expecting that the old tasks serve.
    pub fn lose_old_tasks(&mut self) {
        self.old_tasks.clear();
    }
}

impl World {
    /// Starts the log of a step.
    pub fn begin_step(&mut self) {
        let is_clean = self.newest().is_some_and(|release| {
            release.result == ReleaseResult::Succeeded || release.returned().is_some()
        });
        let working: BTreeSet<TaskId> = self
            .reached()
            .into_iter()
            .filter(|task| is_clean && self.works(*task))
            .collect();
        self.traffic = TrafficLog {
            release: self.traffic.release,
            old_version: working.first().map(|task| self.containers[task].version),
            old_tasks: working,
            ..TrafficLog::default()
        };
    }

    fn applied(&self) -> Option<&Release> {
        self.cluster.state.applied_releases(STACK).next()
    }

    fn ready_tasks(&self) -> impl Iterator<Item = &Task> {
        let state = &self.cluster.state;
        let tasks = state.tasks().values().map(AsRef::as_ref);
        tasks.filter(|task| state.is_ready(task))
    }

    fn stage(&self) -> Option<Stage> {
        let release = self.applied()?;
        let has = |traffic| self.ready_tasks().any(|task| task.traffic == traffic);
        if has(Traffic::Held) {
            return Some(Stage::Hold);
        }
        let group = release.watch.group.as_ref()?;
        let has_sides = has(Traffic::Candidate) || has(Traffic::Retired);
        match (group.promoted_at, release.result) {
            (None, ReleaseResult::Deploying) => {
                let mut tasks = self.cluster.state.tasks().values();
                tasks
                    .any(|task| task.traffic == Traffic::Candidate && !task.status.state.is_ended())
                    .then_some(Stage::Trial)
            }
            (Some(_), ReleaseResult::Deploying) if has(Traffic::Candidate) => {
                Some(Stage::Promotion)
            }
            (Some(_), ReleaseResult::Deploying) if has_sides => Some(Stage::Watch),
            (Some(_), ReleaseResult::Failed) if has_sides => Some(Stage::Return),
            _ => None,
        }
    }

    /// Records the stage at the start of a round, which is when an interruption can come.
    pub fn note_stage(&mut self) {
        let now = self.now();
        let present = self.stage();
        for (stage, (_, end)) in &mut self.traffic.stages {
            if Some(*stage) != present {
                end.get_or_insert(now);
            }
        }
        if let Some(stage) = present {
            self.traffic.stages.entry(stage).or_insert((now, None));
        }
    }

    /// Lets the visitors reach the application, and runs all checks of the traffic.
    pub fn check_traffic(&mut self) -> Checked {
        let now = self.now();
        self.note_release();
        let reached = self.reached();
        for task in &reached {
            if let Some(container) = self.containers.get_mut(task) {
                container.visited_at.get_or_insert(now);
            }
        }
        self.check_candidates(&reached)?;
        self.check_held_tasks()?;
        self.check_web_server(&reached)?;
        self.check_continuity(&reached)?;
        self.check_leftovers()
    }

    fn note_release(&mut self) {
        let state = self.cluster.state.clone();
        let Some(release) = state.applied_releases(STACK).next() else {
            return;
        };
        let Some(spec) = release.service(WEB) else {
            return;
        };
        let version = version_in(&spec.template.container.image);
        let group = release.watch.group.as_ref();
        let group = group.filter(|group| group.members.contains(WEB));
        let now = self.now();
        let is_rollback = self.goal.is_rollback;
        let has_run = self.last_started.values().any(|own| *own == version);
        let has_late_flaw = self.files[&version]
            .flaw
            .is_some_and(|flaw| LATE_FLAWS.contains(&flaw));
        let log = &mut self.traffic;
        if log.release != release.number {
            log.release = release.number;
            if is_rollback {
                // The user returns to a version that has worked, so a task of it needs no further probe.
                log.passed.extend(&log.held);
            } else {
                // The next release protects the promoted version, and lets the retired tasks go.
                if log.is_in_group && log.unpromoted.is_empty() {
                    log.lose_old_tasks();
                }
                log.left_at = None;
                log.is_in_group = group.is_some();
                if group.is_none() {
                    log.lose_old_tasks();
                } else if !has_run {
                    log.unpromoted.insert(version);
                }
            }
        }
        if group.is_some_and(|group| group.promoted_at.is_some()) && log.unpromoted.remove(&version)
        {
            log.may_be_down = has_late_flaw;
        }
        if is_rollback || (release.result == ReleaseResult::Failed && log.is_in_group) {
            log.left_at.get_or_insert(now);
        }
    }

    fn check_candidates(&mut self, reached: &BTreeSet<TaskId>) -> Checked {
        if self.traffic.unpromoted.is_empty() {
            return Ok(());
        }
        let is_unpromoted = |task: &TaskId| {
            let container = self.containers.get(task);
            container.is_some_and(|own| self.traffic.unpromoted.contains(&own.version))
        };
        let has_old_task = self
            .ready_tasks()
            .any(|task| *task.service_name == *WEB && !is_unpromoted(&task.id));
        let candidate = reached.iter().find(|task| is_unpromoted(task));
        self.traffic.has_left_trial |= !has_old_task;
        match candidate.filter(|_| !self.traffic.has_left_trial) {
            Some(task) => fault(
                "no candidate serves before its promotion",
                format!("visitors reach version {}", self.containers[task].version),
            ),
            None => Ok(()),
        }
    }

    fn check_held_tasks(&mut self) -> Checked {
        const CHECK: &str = "no held task gets requests before its pages have passed";
        let tasks = self.cluster.state.tasks().values();
        let held = tasks.filter(|task| task.traffic == Traffic::Held && task.is_ready());
        self.traffic.held.extend(held.map(|task| task.id));
        // A task that stays after the verdict serves, whatever its pages are.
        let is_open = self.applied().is_some_and(|release| {
            release.result == ReleaseResult::Deploying || release.is_returning()
        });
        if !is_open {
            self.traffic.held.clear();
        }
        if self.traffic.held.is_empty() {
            return Ok(());
        }
        for task in self.routed_tasks() {
            if self.traffic.held.remove(&task) {
                let text = format!("requests reach version {}", self.containers[&task].version);
                ensure(self.traffic.passed.contains(&task), CHECK, text)?;
                self.count("check: a held task had passed");
            }
        }
        Ok(())
    }

    /// Checks that a failed release lets no visitor through the web server to a task that is still held.
    fn check_web_server(&self, reached: &BTreeSet<TaskId>) -> Checked {
        let is_returning = self.applied().is_some_and(Release::is_returning);
        let tasks = self.cluster.state.tasks();
        // A web server can't tell replicas apart, so it reaches a held one while another is admitted.
        let are_all_held = reached
            .iter()
            .all(|task| tasks[task].traffic == Traffic::Held);
        ensure(
            !is_returning || reached.is_empty() || !are_all_held,
            "requests keep waiting while a held task is rolled back",
            format!("visitors reach {}", self.describe(reached)),
        )
    }

    /// Checks the site while the old tasks of a group are able to serve.
    fn check_continuity(&mut self, reached: &BTreeSet<TaskId>) -> Checked {
        let now = self.now();
        if self.traffic.old_tasks.is_empty() || !self.traffic.is_in_group {
            return Ok(());
        }
        let old_file = self.traffic.old_version.map(|version| self.files[&version]);
        if old_file.is_some_and(|file| !self.is_readable(&file)) {
            self.traffic.lose_old_tasks();
            return Ok(());
        }
        // A probe has found the old version broken, as while its database restarts. Requests wait instead of failing.
        let mut groups = self.applied().into_iter().flat_map(|own| &own.watch.group);
        if reached.is_empty() && groups.any(|group| !group.failing_urls.is_empty()) {
            return Ok(());
        }
        let log = &self.traffic;
        if log.left_at.is_some_and(|at| now >= at.plus_ms(RETURN_MS)) {
            return ensure(
                *reached == log.old_tasks,
                "a failure or a rollback leaves the same old tasks serving",
                format!(
                    "visitors reach {} instead of {}",
                    self.describe(reached),
                    self.describe(&log.old_tasks)
                ),
            );
        }
        let has_errors =
            |task: &TaskId| self.files[&self.containers[task].version].flaw == Some(Flaw::Errors);
        if log.may_be_down || !reached.iter().all(has_errors) {
            return Ok(());
        }
        fault(
            "some task serves at every moment of a side-by-side release",
            format!("visitors reach {}", self.describe(reached)),
        )
    }

    fn describe(&self, tasks: &BTreeSet<TaskId>) -> String {
        let all = self.cluster.state.tasks();
        let names: Vec<String> = tasks
            .iter()
            .map(|id| {
                all.get(id)
                    .map_or("a removed task".into(), |task| task.name())
            })
            .collect();
        format!("{names:?}")
    }

    fn check_leftovers(&self) -> Checked {
        const CHECK: &str = "a result leaves no task held, aside or doubled";
        if self
            .ended
            .is_none_or(|(_, at)| self.now() < at.plus_ms(CLEANUP_MS))
        {
            return Ok(());
        }
        let state = &self.cluster.state;
        let is_success = self
            .newest()
            .is_some_and(|release| release.result == ReleaseResult::Succeeded);
        let mut slots = BTreeSet::new();
        for task in self.ready_tasks() {
            let service = &state.services()[&task.service];
            let problem = if !task.traffic.is_admitted() {
                task.traffic.as_str()
            } else if !slots.insert((task.service, task.slot)) {
                "the second task of its slot"
            } else if is_success && !state.is_current(service, task) {
                "outdated"
            } else {
                continue;
            };
            return fault(CHECK, format!("{} is {problem}", task.name()));
        }
        Ok(())
    }

    /// Checks a worker or a scheduled job whose container starts.
    pub fn check_background_start(&self, task: &Task, version: Version) -> Checked {
        let service = &*task.service_name;
        if service != WORKER && service != SCHEDULED {
            return Ok(());
        }
        let text = format!("{} starts with version {version}", task.name());
        let mut containers = self.containers.values();
        let runs = containers.any(|own| own.service == service && !own.has_ended());
        ensure(
            !runs,
            "a worker or a scheduled job never runs twice",
            text.clone(),
        )?;
        ensure(
            !self.traffic.unpromoted.contains(&version),
            "workers and scheduled jobs wait for the promotion",
            text,
        )
    }
}
