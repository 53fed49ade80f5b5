//! Follows services, or a release, until the leader reports their result.

use super::screen::{Screen, progress_of};
use super::{RUNNING_TIMEOUT, TimeoutArg, findings};
use crate::client::Client;
use crate::commands::rows::ServiceRow;
use crate::commands::{service, stack::history};
use crate::exit::{Failure, Interrupted};
use crate::follow;
use crate::output::few;
use crate::progress::Progress;
use anyhow::{Context, Result, bail};
use api::message;
use api::model::{
    Command, Cure, FailureCause, Message, ReleaseResult, START_TIME_MS, ServiceStage as Stage,
    UpdateState,
};
use api::proto::{ListRoutesRequest, ListServicesRequest, ReleaseRow};
use api::wire::Marked;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Longest time to wait for the findings after a wait, which may have failed for lack of a leader.
const FINDINGS_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest number of reasons in an error.
const REASONS_MAX: usize = 6;

/// The end of a wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// The services have their numbers of tasks.
    Running,
    /// Surplus tasks have stopped, too.
    Scaled,
    /// All tasks have their configuration, have been watched for failures, and answer their routes.
    Updated,
    /// All jobs have completed.
    Completed,
    /// The stack's release with this number has a result.
    Release(u32),
}

/// A wait for some services. Scheduled jobs don't count.
#[derive(Debug, Clone)]
pub struct Wait<'a> {
    pub filter: ListServicesRequest,
    pub goal: Goal,
    pub timeout: TimeoutArg,
    /// Print errors only.
    pub is_quiet: bool,
    /// Sentence for errors about how to undo the change; may be empty.
    pub undo: &'a str,
}

/// State of a wait between two polls.
struct Waiting<'a> {
    wait: &'a Wait<'a>,
    client: &'a Client,
    screen: Screen<'a>,
    /// Start of the time that `--timeout` limits.
    begun: Instant,
    /// Start of each service's present trouble.
    troubled: BTreeMap<String, Instant>,
    /// Services whose update has been seen.
    updating: BTreeSet<String>,
}

impl Wait<'_> {
    pub fn for_services(services: Vec<String>, goal: Goal, timeout: TimeoutArg) -> Self {
        let filter = ListServicesRequest {
            services,
            ..ListServicesRequest::default()
        };
        Self {
            filter,
            goal,
            timeout,
            is_quiet: false,
            undo: "",
        }
    }

    pub fn for_stack(stack: &str, goal: Goal, timeout: TimeoutArg) -> Self {
        let mut wait = Self::for_services(Vec::new(), goal, timeout);
        wait.filter.stack = Some(stack.to_owned());
        wait
    }

    /// Waits, and then prints the findings that concern the services.
    ///
    /// # Errors
    /// A [`Failure`] with the leader's reasons, also after the timeout.
    pub async fn run(&self, client: &Client) -> Result<()> {
        let mut waiting = Waiting {
            wait: self,
            client,
            screen: Screen::new(client, self.is_quiet),
            begun: Instant::now(),
            troubled: BTreeMap::new(),
            updating: BTreeSet::new(),
        };
        let patience = self
            .timeout
            .timeout
            .map_or(follow::PATIENCE, Duration::from_secs);
        let poll = async |_: &mut Progress| Ok(waiting.poll().await?.then_some(()));
        let waited = follow::until_with(Progress::quiet(), patience, "the change", poll).await;
        let failure = match &waited {
            Err(error) if error.is::<Interrupted>() => {
                waiting.screen.interrupt();
                return waited;
            }
            outcome => outcome.as_ref().err().map(ToString::to_string),
        };
        waiting.screen.finish(failure.is_some()).await;
        if !self.is_quiet {
            // The outcome stands without these warnings.
            let shown = findings::show(client, &self.filter, failure.as_deref());
            let _ = tokio::time::timeout(FINDINGS_TIMEOUT, shown).await;
        }
        waited
    }
}

impl Waiting<'_> {
    /// Returns true once the goal is reached.
    async fn poll(&mut self) -> Result<bool> {
        // The release comes first, so that the services are at least as new as its result.
        let release = match (self.wait.goal, &self.wait.filter.stack) {
            (Goal::Release(number), Some(stack)) => {
                let mut all = history::fetch(self.client, stack)
                    .await?
                    .releases
                    .into_iter();
                Some(
                    all.find(|it| it.number == number)
                        .with_context(|| format!("release {number} is no longer kept"))?,
                )
            }
            _ => None,
        };
        let request = ListServicesRequest {
            with_progress: true,
            ..self.wait.filter.clone()
        };
        let mut rows = service::fetch(self.client, request).await?;
        rows.retain(|row| row.service.spec.schedule.is_none());
        let open = Vec::from_iter(rows.iter().filter(|row| !self.has_reached(row)));
        let is_done = match &release {
            Some(release) => self.follow(release, &rows).await?,
            None => {
                self.screen.show(&rows).await;
                rows.iter().try_for_each(|row| self.check(row))?;
                open.is_empty() && self.routes_answer(&rows).await?
            }
        };
        let TimeoutArg { timeout, default } = self.wait.timeout;
        let limit = timeout.map(Duration::from_secs).or(default);
        if !is_done && self.begun.elapsed() >= limit.unwrap_or(RUNNING_TIMEOUT) {
            bail!(self.give_up(release.as_ref(), &open));
        }
        Ok(is_done)
    }

    /// Shows a release, and returns true once it has succeeded.
    async fn follow(&mut self, release: &ReleaseRow, rows: &[ServiceRow]) -> Result<bool> {
        let has_timeout = self.wait.timeout.timeout.is_some();
        self.screen.show_release(release, rows).await;
        if !release.activity.is_empty() && !has_timeout {
            // A backup or a download may take any time.
            self.begun = Instant::now();
        }
        let culprit = rows
            .iter()
            .find(|it| it.service.spec.name == release.culprit);
        match release.outcome() {
            ReleaseResult::Succeeded => Ok(true),
            ReleaseResult::Deploying => Ok(false),
            ReleaseResult::Failed if release.is_returning => Ok(false),
            ReleaseResult::Failed if release.is_retried && has_timeout => Ok(false),
            ReleaseResult::Failed => {
                // A user who is limited to some stacks gets no reason.
                let reason = match (release.reason.as_str(), culprit) {
                    ("", Some(row)) => progress_of(row).text,
                    ("", None) => release.label().into(),
                    _ => reason_of(release),
                };
                let advice = match release.failure().unwrap_or_default() {
                    cause if cause != FailureCause::Image && release.is_retried => {
                        "the cluster keeps trying"
                    }
                    _ if release.restores.is_some() => "correct the cause and try again",
                    _ if !reason.advice().is_empty() => "then deploy again",
                    cause => cause.advice(),
                };
                bail!(self.failure(culprit, vec![reason, advice.into()]))
            }
            ReleaseResult::Replaced => {
                bail!(self.failure(
                    None,
                    vec![message!(
                        "another change has replaced release {}",
                        release.number
                    )]
                ))
            }
        }
    }

    fn has_reached(&self, row: &ServiceRow) -> bool {
        let progress = progress_of(row);
        // The number of a global service's tasks is known once it has been planned.
        let is_planned = row.wanted > 0
            || row.service.spec.mode.replicas().is_some()
            || progress.stage != Stage::Waiting;
        let runs = is_planned && row.running + row.completed >= row.wanted;
        match self.wait.goal {
            Goal::Running => runs,
            Goal::Scaled => runs && progress.surplus == 0,
            Goal::Completed => !row.service.spec.job || row.completed >= row.wanted,
            Goal::Updated | Goal::Release(_) => progress.stage == Stage::Works,
        }
    }

    /// Fails if a service has failed, or has been in trouble for too long. Without a release, nobody stores that.
    fn check(&mut self, row: &ServiceRow) -> Result<()> {
        let (name, progress) = (&row.service.spec.name, progress_of(row));
        let update = row
            .service
            .update
            .as_ref()
            .filter(|_| self.wait.goal == Goal::Updated);
        if update.is_some_and(|it| it.state == UpdateState::Updating) {
            self.updating.insert(name.clone());
        }
        if let Some(undone) =
            update.filter(|it| it.state.is_rollback() && self.updating.contains(name))
        {
            let text = format!(
                "the update of {name} has failed, and it returns to its previous configuration: {}",
                undone.message
            );
            bail!(self.failure(Some(row), vec![text.into()]));
        }
        if let Some(failed) =
            update.filter(|update| update.has_continued() && self.updating.contains(name))
        {
            let reason = failed.message.clone();
            let facts = vec![
                reason.after(format_args!("the update of {name} has failed: ")),
                "the new tasks stay, because failure_action is continue".into(),
            ];
            bail!(self.failure(Some(row), facts));
        }
        let has_failed = match progress.stage {
            Stage::Retrying => false,
            _ if self.has_reached(row) || progress.stage < Stage::Retrying => {
                self.troubled.remove(name);
                false
            }
            // An update that has failed earlier doesn't keep other tasks from running.
            Stage::Failed if update.is_some() || row.service.paused().is_none() => true,
            _ => {
                let since = self
                    .troubled
                    .entry(name.clone())
                    .or_insert_with(Instant::now);
                self.wait.timeout.timeout.is_none()
                    && since.elapsed() >= Duration::from_millis(progress.patience_ms)
            }
        };
        match progress.stage {
            _ if !has_failed => Ok(()),
            Stage::Failed => bail!(self.failure(
                Some(row),
                vec![progress.text, progress.cause.advice().into()]
            )),
            _ => bail!(self.give_up(None, &[row])),
        }
    }

    /// Returns true unless a ready task refuses the port of its route. Fails if that lasts.
    async fn routes_answer(&mut self, rows: &[ServiceRow]) -> Result<bool> {
        let specs = rows.iter().map(|row| &row.service.spec);
        let routed = specs
            .filter(|it| self.wait.goal == Goal::Updated && it.served_routes().next().is_some());
        let request = ListRoutesRequest {
            try_services: routed.map(|spec| spec.name.clone()).collect(),
            ..ListRoutesRequest::default()
        };
        if request.try_services.is_empty() {
            return Ok(true);
        }
        let routes = self
            .client
            .control()
            .list_routes(request)
            .await?
            .into_inner()
            .routes;
        let closed = routes
            .iter()
            .find_map(|it| Some((it, it.trial.as_ref()?, it.trial.as_ref()?.closed.as_ref()?)));
        let Some((route, trial, closed)) = closed else {
            return Ok(true);
        };
        let text = format!(
            "route {} doesn't answer: task {} {}",
            route.url,
            trial.task,
            closed.text()
        );
        let limit = self
            .wait
            .timeout
            .timeout
            .map_or(Duration::from_millis(START_TIME_MS), Duration::from_secs);
        if self
            .begun
            .elapsed()
            .max(Duration::from_millis(trial.ready_ms))
            >= limit
        {
            bail!(self.failure(
                rows.iter().find(|it| it.service.spec.name == route.service),
                vec![message!("{text}"; "if the program needs more time to start, raise healthcheck.start_period")]
            ));
        }
        self.screen.show_wait(&text, trial.ready_ms);
        Ok(false)
    }

    /// Returns the error after the timeout.
    fn give_up(&self, release: Option<&ReleaseRow>, open: &[&ServiceRow]) -> Failure {
        let (names, seconds) = (
            few(open.iter().map(|it| it.service.spec.name.as_str())),
            self.begun.elapsed().as_secs(),
        );
        let mut facts = vec![
            match release.filter(|it| open.is_empty() || !it.activity.is_empty()) {
                Some(release) if release.activity.is_empty() => {
                    format!("the wait has ended after {seconds} s")
                }
                Some(release) => format!(
                    "after {seconds} s, the cluster is still {}",
                    release.activity
                ),
                None => format!("some services are not ready after {seconds} s: {names}"),
            }
            .into(),
        ];
        let reasons = open.iter().map(|row| match progress_of(row) {
            it if it.text.is_empty() && it.surplus > 0 => {
                message!("a task of {} has not stopped yet", row.service.spec.name)
            }
            it => it.text,
        });
        let mut reasons = Vec::from_iter(release.map(reason_of).into_iter().chain(reasons));
        reasons.retain(|it| !it.is_empty());
        reasons.dedup();
        facts.extend(reasons.into_iter().take(REASONS_MAX));
        let outdated = open
            .iter()
            .filter(|it| it.service.proven.is_some() && it.running > 0);
        let outdated = Vec::from_iter(outdated.map(|it| it.service.spec.name.as_str()));
        facts.extend((!outdated.is_empty()).then(|| {
            message!(
                "the earlier tasks of {} keep running",
                few(outdated.iter().copied())
            )
        }));
        facts.push("the cluster keeps trying".into());
        facts.extend(
            (outdated.is_empty() && !self.wait.undo.is_empty()).then(|| self.wait.undo.into()),
        );
        self.failure(
            open.iter().copied().max_by_key(|it| progress_of(it).stage),
            facts,
        )
    }

    /// Returns an error that ends with the way back, or else with the way to the reason.
    fn failure(&self, row: Option<&ServiceRow>, facts: Vec<Message>) -> Failure {
        // The scheduler's reasons have their own advice, which `status` puts in order.
        let is_advised = row.is_some_and(|it| progress_of(it).cause == FailureCause::NoNode)
            && facts.iter().any(Message::has_command);
        let command = |purpose, command: fn(&str) -> Command, row: &ServiceRow| {
            Cure::new(purpose, command(&row.service.spec.name))
        };
        let cure = match row.filter(|_| !is_advised) {
            Some(row)
                if row.service.proven.is_some()
                    && !row.service.update.iter().any(|it| it.state.is_rollback()) =>
            {
                command(
                    "to go back to its earlier configuration",
                    Command::service_rollback,
                    row,
                )
            }
            Some(row) if progress_of(row).failed_task.is_some() => {
                command("to read all its output", Command::service_logs, row)
            }
            Some(row) => command("to see its tasks", Command::service_ps, row),
            None if is_advised => Cure::new("to see what you can do", Command::status()),
            None => Cure::new("to see the state of the cluster", Command::status()),
        };
        let facts = facts.iter().flat_map(|fact| match fact.advice() {
            _ if is_advised => vec![fact.cause().to_owned()],
            advice if advice.is_empty() || advice.has_command() => vec![fact.as_str().to_owned()],
            advice => vec![fact.cause().to_owned(), advice.to_string()],
        });
        Failure {
            facts: facts.collect(),
            cure,
        }
    }
}

fn reason_of(release: &ReleaseRow) -> Message {
    Message::from_wire(release.reason.clone(), release.reason_marks.clone())
}
