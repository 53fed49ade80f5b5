//! Compares services with their configuration, and prints the errors that prevent their tasks from running.

use super::WaitOptions;
use super::slots::{ended_for_good, failed_for_good, newest};
use crate::client::Client;
use crate::commands::rows::{ServiceRow, TaskRow};
use crate::commands::tasks::{down_nodes, error_text, fetch};
use crate::exit::Failure;
use crate::output::few;
use crate::progress::Progress;
use anyhow::{Result, bail};
use api::findings::update_effect;
use api::model::{Cure, Reason};
use api::model::{DependencyCondition, FailureAction, TaskId, TaskState, UpdateState};
use api::proto::{ListTasksRequest, LogsRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Largest number of services that are shown one by one.
const SHOWN_MAX: usize = 8;
/// Largest number of reasons in an error.
const REASONS_MAX: usize = 6;
/// Number of lines that are shown of a failed task's output.
const LOG_LINES: u64 = 10;
/// Longest time to wait for the output of a failed task.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// Result of one poll.
#[derive(Default)]
pub struct Poll {
    /// Services that don't match their configuration yet.
    pub waiting: Vec<String>,
    /// Descriptions of surplus tasks that have not stopped yet.
    pub stopping: Vec<String>,
    /// True while new tasks are ready, but a failure would still undo their update.
    pub is_watched: bool,
    /// The newest tasks of services with missing tasks: name, state, error.
    slots: Vec<(String, TaskState, String)>,
}

impl Poll {
    /// Returns the input of [`super::StallDetector::observe`].
    pub fn slots(&self) -> impl Iterator<Item = (&str, TaskState, &str)> {
        let slots = self.slots.iter();
        slots.map(|(name, state, why)| (&**name, *state, &**why))
    }
}

/// Polls services, and remembers which errors are already printed.
pub struct Monitor<'c> {
    client: &'c Client,
    options: WaitOptions<'c>,
    progress: Progress,
    /// The last task that failed: name and id.
    failed: Option<(String, TaskId)>,
    /// Services whose update has been observed.
    updating: BTreeSet<String>,
    /// Time at which each update was first seen paused.
    paused: BTreeMap<String, Instant>,
    /// The last error of each slot.
    errors: BTreeMap<String, String>,
    /// Services with a task whose program has failed.
    crashed: BTreeSet<String>,
    /// Global services for which the reason why they run nowhere is printed.
    idle: BTreeSet<String>,
    /// Remarks about updates that are printed.
    remarks: BTreeSet<String>,
    /// Time at which each job that others wait for was first seen to fail.
    failing_jobs: BTreeMap<String, Instant>,
    /// Services that still run tasks of an earlier configuration.
    outdated: BTreeSet<String>,
    has_failed: bool,
}

/// Returns false for a global service that needs no task, because no node suits it, or none was looked for yet.
fn service_needs_tasks(row: &ServiceRow) -> bool {
    row.service.spec.mode.replicas().is_some() || row.wanted > 0
}

/// Returns true for a job that has not completed, and that one of the services waits for.
fn is_awaited_job(row: &ServiceRow, services: &[ServiceRow]) -> bool {
    let mut dependencies = services
        .iter()
        .flat_map(|other| &other.service.spec.depends_on);
    row.service.spec.job
        && row.completed < row.wanted
        && dependencies.any(|on| {
            on.condition == DependencyCondition::Completed && on.service == row.service.spec.name
        })
}

impl<'c> Monitor<'c> {
    pub fn new(client: &'c Client, wait: WaitOptions<'c>) -> Self {
        let progress = match wait.is_quiet {
            true => Progress::quiet(),
            false => Progress::start(),
        };
        Self {
            client,
            options: wait,
            progress,
            failed: None,
            updating: BTreeSet::new(),
            paused: BTreeMap::new(),
            errors: BTreeMap::new(),
            crashed: BTreeSet::new(),
            idle: BTreeSet::new(),
            remarks: BTreeSet::new(),
            failing_jobs: BTreeMap::new(),
            outdated: BTreeSet::new(),
            has_failed: false,
        }
    }

    /// Returns whether a task has failed or was rejected by its node since the start.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Checks the services, and shows progress and new errors.
    ///
    /// # Errors
    /// If a task has failed and will not be restarted, or no manager responds.
    pub async fn poll(&mut self, services: &[ServiceRow]) -> Result<Poll> {
        let (mut poll, mut counts) = (Poll::default(), Vec::new());
        let (mut running, mut wanted) = (0, 0);
        if self.options.await_update {
            // Report failed services before the services that wait for them.
            let mut rows: Vec<&ServiceRow> = services.iter().collect();
            rows.sort_by_key(|row| (!row.service.is_halted(), !row.service.spec.job));
            for row in rows {
                self.check_update(row).await?;
                poll.is_watched |= row.service.proven.is_some();
            }
        }
        for row in services {
            let name = &row.service.spec.name;
            let stopping = poll.stopping.len();
            // After an update, the running tasks may still be those of the earlier version: check them, too.
            let was_updated = row.service.meta.created_at != row.service.meta.updated_at;
            let is_done = match service_needs_tasks(row) {
                true if self.options.await_jobs && row.service.spec.job => {
                    self.is_done(row, &mut poll).await? && row.completed >= row.wanted
                }
                false => self.has_reason(row).await?,
                true if self.options.await_surplus || row.running < row.wanted || was_updated => {
                    self.is_done(row, &mut poll).await?
                }
                true => true,
            };
            if is_awaited_job(row, services) && !row.service.spec.gives_up {
                self.check_job(row).await?;
            }
            if !is_done {
                poll.waiting.push(name.clone());
            }
            if row.service.spec.job && row.running > 0 {
                // Others may wait for the job to complete, however long that takes.
                let slot = (name.clone(), TaskState::Starting, String::new());
                poll.slots.push(slot);
            }
            running += row.running;
            wanted += row.wanted.saturating_sub(row.completed);
            let stopping = match poll.stopping.len() - stopping {
                0 => String::new(),
                count => format!(", {count} stopping"),
            };
            counts.push(format!("{name} {}{stopping}", row.replicas()));
        }
        let status = match counts.len() {
            _ if poll.is_watched && poll.waiting.is_empty() && running >= wanted => {
                "watching the new tasks for failures".to_owned()
            }
            ..=SHOWN_MAX => counts.join("   "),
            _ if poll.waiting.is_empty() => format!("{running}/{wanted} tasks run"),
            _ => {
                let waiting = poll.waiting.iter().map(String::as_str);
                format!("{running}/{wanted} tasks run, waiting for {}", few(waiting))
            }
        };
        self.progress.show(&status);
        if !self.errors.is_empty() && !poll.waiting.is_empty() {
            self.progress.show_on_terminal(&format!(
                "waiting for {} (Ctrl-C only stops the wait)",
                few(poll.waiting.iter().map(String::as_str))
            ));
        }
        Ok(poll)
    }

    /// Fails if the update of a service is stuck or was undone since the start of the wait.
    async fn check_update(&mut self, row: &ServiceRow) -> Result<()> {
        let name = &row.service.spec.name;
        let Some(update) = &row.service.update else {
            return Ok(());
        };
        let why = &update.message;
        let is_reordered = Reason::StoppedFirst.is_in(why) && self.updating.contains(name);
        if (is_reordered || Reason::AwaitsReplicas.is_in(why))
            && self.remarks.insert(format!("{name}: {why}"))
        {
            self.progress.print(&format!("{name}: {why}"));
        }
        match update.state {
            UpdateState::Updating => {
                self.updating.insert(name.clone());
                self.paused.remove(name);
            }
            UpdateState::Paused => self.check_pause(row, why).await?,
            UpdateState::RollbackPaused if !self.updating.contains(name) => {
                self.check_pause(row, why).await?;
            }
            UpdateState::RollingBack | UpdateState::RolledBack | UpdateState::RollbackPaused
                if self.updating.contains(name) =>
            {
                // The tasks that have failed are outdated by now.
                self.failed = self
                    .last_failure(row, true)
                    .await?
                    .map(|last| (last.name, last.task.id));
                bail!(self.failure(name, false, vec![format!("the update of {name} has failed, and its configuration before is in use again: {why}")]))
            }
            _ => {}
        }
        Ok(())
    }

    /// Fails if an update has failed for good and its slots have returned, or if it stays paused.
    async fn check_pause(&mut self, row: &ServiceRow, why: &str) -> Result<()> {
        let (service, name) = (&row.service, &row.service.spec.name);
        let change = match service.update.iter().any(|it| it.state.is_rollback()) {
            true => "rollback",
            false => "update",
        };
        let effect = update_effect(service, self.outdated.contains(name));
        let text = format!("the {change} of {name} {effect}: {why}");

        if !self.paused.contains_key(name) && !service.may_return_all() {
            let cure = api::model::Advice::from(self.failure(name, true, Vec::new()).cure).text;
            // The error repeats it.
            match crate::screen::is_brief() {
                true => self.progress.show(&text),
                false => self.progress.print(&format!("{text}; {cure}")),
            }
        }
        let since = self.paused.entry(name.clone()).or_insert_with(Instant::now);
        let is_over = service.is_halted() && (service.spec.job || row.running >= row.wanted);
        // Any other update goes on by itself if the failed tasks recover.
        if !is_over && since.elapsed() < super::stall::TIMEOUT {
            return Ok(());
        }
        let failed = self.last_failure(row, false).await?;
        self.failed = failed.map(|last| (last.name, last.task.id));
        let facts = vec![text, "correct the cause and deploy again".into()];
        bail!(self.failure(name, service.previous.is_some(), facts))
    }

    /// Returns an error that ends with the way back, or else with the way to the reason. `has_previous`: the service has an
    /// earlier configuration that it isn't using.
    fn failure(&self, service: &str, has_previous: bool, facts: Vec<String>) -> Failure {
        let (purpose, verb) = match has_previous {
            true => ("to go back to its earlier configuration", "rollback"),
            false if self.failed.is_some() || self.crashed.contains(service) => {
                ("to read all its output", "logs")
            }
            false => ("to see its tasks", "ps"),
        };
        let own = || Cure::new(purpose, format!("clusterctl service {verb} {service}"));
        Failure {
            facts,
            cure: self.options.stack_rollback.cloned().unwrap_or_else(own),
        }
    }

    /// Returns a task with a service's current or earlier configuration whose program has ended.
    async fn last_failure(&self, row: &ServiceRow, is_outdated: bool) -> Result<Option<TaskRow>> {
        let request = ListTasksRequest {
            service: Some(row.service.id.to_string()),
            ..ListTasksRequest::default()
        };
        let has_failed = |it: &TaskRow| {
            (it.outdated == Some(true)) == is_outdated
                && it.task.has_exited()
                && (it.task.status.state == TaskState::Failed || !row.service.spec.job)
        };
        let tasks = fetch(self.client, request).await?;
        Ok(tasks.into_iter().find(has_failed))
    }

    /// Fails if a job that others wait for keeps failing. Its first failures are tolerated: its database may still be starting.
    async fn check_job(&mut self, row: &ServiceRow) -> Result<()> {
        let name = &row.service.spec.name;
        let Some(last) = self.last_failure(row, false).await? else {
            return Ok(());
        };
        let is_new = self
            .failed
            .as_ref()
            .is_none_or(|(_, id)| *id != last.task.id);
        self.failed = Some((last.name.clone(), last.task.id));
        let since = self
            .failing_jobs
            .entry(name.clone())
            .or_insert_with(Instant::now);
        if since.elapsed() >= super::stall::TIMEOUT && (is_new || row.running == 0) {
            let facts = vec![
                format!("job {name} keeps failing: {}", error_text(&last.task)),
                "services that wait for it keep their current tasks, if they have any".into(),
                "the cluster keeps trying until you correct the job and deploy again".into(),
            ];
            bail!(self.failure(name, false, facts));
        }
        Ok(())
    }

    /// Prints the last lines of the task that failed last, if any.
    pub async fn show_log(&self) {
        let Some((name, id)) = &self.failed else {
            return;
        };
        let request = LogsRequest {
            target: id.to_string(),
            tail: Some(LOG_LINES),
            ..LogsRequest::default()
        };
        let read = async {
            let mut lines = Vec::new();
            let mut stream = self.client.control().logs(request).await?.into_inner();
            while let Some(record) = stream.message().await? {
                if record.notice.is_empty() {
                    lines.push(format!(
                        "    | {}",
                        api::text::printable(&String::from_utf8_lossy(&record.line)).trim_end()
                    ));
                }
            }
            Ok::<_, tonic::Status>(lines)
        };
        // The output only helps to understand the error, which follows in any case.
        if let Ok(Ok(lines)) = tokio::time::timeout(LOG_TIMEOUT, read).await
            && !lines.is_empty()
            && !self.options.is_quiet
        {
            crate::screen::print(format_args!(
                "  last output of {name}:\n{}",
                lines.join("\n")
            ));
        }
    }

    /// Prints why a global service runs on no node. Returns whether the managers have looked for nodes yet.
    async fn has_reason(&mut self, row: &ServiceRow) -> Result<bool> {
        let request = ListTasksRequest {
            service: Some(row.service.id.to_string()),
            ..ListTasksRequest::default()
        };
        let tasks = fetch(self.client, request).await?;
        let waiting = tasks
            .iter()
            .find(|row| row.task.status.state == TaskState::Pending);
        if let Some(why) = waiting
            .map(|row| error_text(&row.task))
            .filter(|why| !why.is_empty())
        {
            let name = &row.service.spec.name;
            if self.idle.insert(name.clone()) {
                self.progress
                    .print(&format!("{name} runs on no node: {why}"));
            }
        }
        Ok(!tasks.is_empty())
    }

    /// Returns whether a service matches its configuration.
    async fn is_done(&mut self, row: &ServiceRow, poll: &mut Poll) -> Result<bool> {
        let service = &row.service;
        let request = ListTasksRequest {
            service: Some(service.id.to_string()),
            ..ListTasksRequest::default()
        };
        let all = fetch(self.client, request).await?;
        let stopping = match self.options.await_surplus {
            true => stopping(self.client, &all, row.wanted).await?,
            false => Vec::new(),
        };
        let has_stopped = stopping.is_empty();
        poll.stopping.extend(stopping);
        // Errors of earlier versions of the service don't matter.
        let (tasks, earlier): (Vec<TaskRow>, Vec<TaskRow>) =
            all.into_iter().partition(|t| match t.outdated {
                Some(is_outdated) => !is_outdated,
                None => t.task.template_revision == service.template_revision,
            });
        let mut earlier: Vec<&TaskRow> = earlier
            .iter()
            .filter(|t| !t.task.status.state.is_ended())
            .collect();
        if !earlier.is_empty() {
            // A node that is down stops its tasks when it is back.
            let down = down_nodes(self.client).await?;
            earlier.retain(|t| t.task.node.is_none_or(|node| !down.contains(&node)));
        }
        let has_earlier_task = !earlier.is_empty() && self.options.await_update;
        match earlier.iter().any(|row| row.task.is_ready()) {
            true => self.outdated.insert(service.spec.name.clone()),
            false => self.outdated.remove(&service.spec.name),
        };
        if !has_earlier_task && row.running >= row.wanted {
            return Ok(has_stopped);
        }
        let newest = newest(&tasks);
        self.print_errors(&service.spec.name, &newest);
        let (done, failed) = ended_for_good(&service.spec.template.restart, &tasks);
        let goes_on = service.spec.update.failure_action == FailureAction::Continue;
        // Otherwise the failure ends the update, and the slot returns.
        if let Some(task) = failed.filter(|_| service.proven.is_none() || goes_on) {
            bail!(self.failure(&service.spec.name, false, vec![failed_for_good(task)]));
        }
        let running = newest.iter().filter(|it| it.task.is_ready()).count();
        let down = match running > row.running as usize {
            true => down_nodes(self.client).await?,
            false => BTreeSet::new(),
        };
        for row in newest {
            let (name, mut state, mut why) = (
                row.name.clone(),
                row.task.status.state,
                error_text(&row.task),
            );
            // A task stays on a node that is down if no other one can run it.
            if row.task.node.is_some_and(|node| down.contains(&node)) {
                let node = row.hostname.as_deref().unwrap_or_default();
                (state, why) = (TaskState::Pending, format!("its node {node} is down"));
                self.errors.insert(name.clone(), why.clone());
            }
            // A backup or a restore may take any time.
            if Reason::AwaitsData.is_in(&why) {
                state = TaskState::Preparing;
            }
            poll.slots.push((name, state, why));
        }
        Ok(has_stopped && !has_earlier_task && row.running + done >= row.wanted)
    }

    /// Prints the errors of a service's newest tasks, each error once.
    fn print_errors(&mut self, service: &str, newest: &[&TaskRow]) {
        use TaskState::{Failed, Pending, Rejected};
        for row in newest {
            let state = row.task.status.state;
            self.has_failed |= matches!(state, Failed | Rejected);
            if state == Failed {
                self.failed = Some((row.name.clone(), row.task.id));
            }
            let why = error_text(&row.task);
            if !matches!(state, Pending | Rejected | Failed)
                || why.is_empty()
                || Reason::AwaitsPaths.is_in(&why)
                || self.errors.get(&row.name) == Some(&why)
            {
                continue;
            }
            // Tasks often have the same error, such as a missing image or too few nodes.
            if !self.errors.values().any(|error| *error == why) {
                let place = match &row.hostname {
                    Some(node) => format!("{} on {node}", row.name),
                    None => row.name.clone(),
                };
                let text = match Reason::AwaitsData.is_in(&why) {
                    true => why.clone(),
                    false => format!("{place} {}: {why}", state.as_str()),
                };
                self.progress.print(&text);
            }
            self.errors.insert(row.name.clone(), why);
        }
        if newest.iter().any(|row| row.task.status.state == Failed) {
            self.crashed.insert(service.to_owned());
        }
    }

    /// Ends the wait after the timeout.
    ///
    /// # Errors
    /// If services don't match their configuration, or tasks have failed recently.
    pub fn give_up(&self, poll: Poll, after: Duration) -> Result<()> {
        let mut waiting = poll.waiting;
        if waiting.is_empty() {
            if !self.has_failed {
                return Ok(());
            }
            // All tasks run now, but some have failed recently.
            let of_tasks = self.errors.keys();
            let services = of_tasks.filter_map(|name| name.rsplit_once('.'));
            waiting.extend(services.map(|(service, _)| service.to_owned()));
            waiting.dedup();
        }
        // The reasons of the scheduler have their own advice, which `status` puts in order.
        let mut errors = self.errors.clone();
        let pending = poll
            .slots
            .iter()
            .filter(|it| it.1 == TaskState::Pending && it.2.contains('`'));
        let advised =
            Vec::from_iter(pending.filter_map(|(name, _, why)| {
                Some((name.clone(), why.split_once("; ")?.0.to_owned()))
            }));
        let is_advised = !advised.is_empty();
        errors.extend(advised);
        let mut reasons = by_reason(&errors);
        reasons.extend(poll.stopping);
        if !self.outdated.is_empty() {
            let names = few(self.outdated.iter().map(String::as_str));
            reasons.push(format!("the earlier tasks of {names} keep running"));
        }
        let names = few(waiting.iter().map(String::as_str));
        let mut facts = vec![format!(
            "some services are not ready after {} s: {names}",
            after.as_secs()
        )];
        facts.extend(reasons.into_iter().take(REASONS_MAX));
        facts.push("the cluster keeps trying".into());
        facts.extend(
            (self.outdated.is_empty() && !self.options.undo.is_empty())
                .then(|| self.options.undo.into()),
        );
        if is_advised {
            bail!(Failure {
                facts,
                cure: Cure::new("to see the ways out", "clusterctl status")
            });
        }
        let service = self
            .outdated
            .first()
            .or(waiting.first())
            .map_or("SERVICE", String::as_str);
        bail!(self.failure(service, !self.outdated.is_empty(), facts));
    }
}

/// Describes the surplus tasks of a service that have not stopped yet, except those on nodes that are down: they stop
/// when the node is back.
async fn stopping(client: &Client, tasks: &[TaskRow], wanted: u32) -> Result<Vec<String>> {
    // A successor without a container is no surplus.
    let is_waiting = |row: &TaskRow| row.task.node.is_none() || row.task.is_prefetch();
    let live = tasks
        .iter()
        .filter(|row| !row.task.status.state.is_ended() && !is_waiting(row));
    let mut live: Vec<&TaskRow> = live.collect();
    let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
    if live.len() > wanted {
        let down = down_nodes(client).await?;
        live.retain(|row| row.task.node.is_none_or(|node| !down.contains(&node)));
    }
    if live.len() <= wanted {
        return Ok(Vec::new());
    }
    let count = live.len() - wanted;
    // List the tasks that should stop first.
    live.sort_by_key(|row| std::cmp::Reverse(row.task.desired));
    let stopping = live.into_iter().take(count).map(|row| {
        let node = row.hostname.as_deref().unwrap_or("no node");
        format!("{} on {node} has not stopped yet", row.name)
    });
    Ok(stopping.collect())
}

/// Groups task names by their error.
fn by_reason(errors: &BTreeMap<String, String>) -> Vec<String> {
    let mut of: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, why) in errors {
        of.entry(why).or_default().push(name);
    }
    let groups = of.into_iter();
    groups
        .map(|(why, names)| format!("{}: {why}", few(names)))
        .collect()
}
