//! Scheduled jobs: the options of `service create` and `service update`, runs by hand, and the texts about runs.

use super::fetch;
use crate::client::Client;
use crate::follow;
use crate::output;
use crate::screen;
use crate::time::{ago, format_duration, format_timestamp, parse_interval_ms};
use anyhow::{Context, Result, bail};
use api::message;
use api::model::{JobRun, JobRunState, Overlap, Schedule, Service, ServiceSpec};
use api::proto::{ListServicesRequest, ListTasksRequest, RunJobRequest};

/// Options that run a service on a schedule.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct ScheduleArgs {
    /// Run as a job at these times: minute, hour, day, month and weekday ("0 3 * * *"), or @daily
    #[arg(long, value_name = "CRON", help_heading = "Schedule")]
    schedule: Option<String>,
    /// Time zone of the schedule (Europe/Berlin) [default: UTC]
    #[arg(long, value_name = "ZONE", help_heading = "Schedule")]
    schedule_time_zone: Option<String>,
    /// Rule for a due time at which a run has not ended [default: skip]
    #[arg(long, value_name = "RULE", help_heading = "Schedule", value_parser = Overlap::WORDS.map(|(word, _)| word))]
    schedule_overlap: Option<String>,
    /// Time after which a run is stopped and fails; 0s for no limit
    #[arg(long, value_name = "DURATION", help_heading = "Schedule", value_parser = parse_interval_ms)]
    schedule_timeout: Option<u64>,
    /// Time by which a run may start late, as after an outage [default: always]
    #[arg(long, value_name = "DURATION", help_heading = "Schedule")]
    schedule_catch_up: Option<String>,
}

impl ScheduleArgs {
    /// Adds a schedule to a service, or changes the one that it has.
    ///
    /// # Errors
    /// If a value is invalid, or the service would have no times.
    pub fn apply(&self, spec: &mut ServiceSpec) -> Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        if spec.schedule.is_none() && self.schedule.is_none() {
            bail!("service {} has no schedule; add --schedule", spec.name);
        }
        let schedule = spec.schedule.get_or_insert_default();
        schedule.times = Schedule::new(
            self.schedule.as_ref().unwrap_or(&schedule.times.cron),
            self.schedule_time_zone
                .as_ref()
                .unwrap_or(&schedule.times.time_zone),
        )?;
        let is_chosen =
            |(word, _): &(&str, Overlap)| self.schedule_overlap.as_deref() == Some(word);
        if let Some((_, overlap)) = Overlap::WORDS.into_iter().find(is_chosen) {
            schedule.overlap = overlap;
        }
        if let Some(ms) = self.schedule_timeout {
            schedule.timeout_ms = Some(ms).filter(|ms| *ms > 0);
        }
        match self.schedule_catch_up.as_deref() {
            None => {}
            Some("always") => schedule.catch_up_ms = None,
            Some(text) => schedule.catch_up_ms = Some(parse_interval_ms(text)?),
        }
        spec.fit_to_schedule();
        Ok(())
    }
}

/// Starts a run of a scheduled job, and waits for its result unless `detach` is set.
pub async fn run(client: &Client, name: &str, detach: bool, format: output::Format) -> Result<()> {
    let request = RunJobRequest {
        service: name.to_owned(),
    };
    let mut run = JobRun::try_from(client.control().run_job(request).await?.into_inner())?;
    let number = run.number;
    follow::until("the run", async |progress| {
        if detach || !run.is_running() {
            return Ok(Some(()));
        }
        progress.show(&format!(
            "run {number} of job {name}: {}",
            state_of_tasks(client, name, number).await?
        ));

        let filter = ListServicesRequest {
            services: vec![name.to_owned()],
            stack: None,
            ..ListServicesRequest::default()
        };
        let runs = fetch(client, filter)
            .await?
            .pop()
            .and_then(|row| row.service.runs);
        let found = runs
            .into_iter()
            .flat_map(|runs| runs.list)
            .find(|run| run.number == number);
        run = found.with_context(|| format!("job {name} no longer has run {number}"))?;
        Ok((!run.is_running()).then_some(()))
    })
    .await?;
    let is_json = format == output::Format::Json;
    if is_json {
        output::json(&run)?;
    }
    match run.state {
        JobRunState::Failed | JobRunState::Stopped => bail!(message!(
            "run {number} of job {name} {}: {}", run.state.as_str(), run.message;
            "see {command}" => service_logs(&name)
        )),
        _ if is_json => Ok(()),
        JobRunState::Running => output::line(format!("Run {number} of job {name} has started.")),
        JobRunState::Succeeded => output::line(format!("Run {number} of job {name} succeeded.")),
    }
}

/// Returns the reason why a task of a run waits or was rejected, or else `running`.
async fn state_of_tasks(client: &Client, service: &str, number: u32) -> Result<String> {
    let request = ListTasksRequest {
        service: Some(service.to_owned()),
        ..ListTasksRequest::default()
    };
    let mut tasks = crate::commands::tasks::fetch(client, request).await?;
    tasks.retain(|row| row.task.run == number);
    let is_running = tasks.iter().any(|row| row.task.is_running());
    let mut errors = tasks
        .iter()
        .map(|row| crate::commands::tasks::error_text(&row.task));
    let reason = errors.find(|error| !is_running && !error.is_empty());
    Ok(reason.unwrap_or_else(|| "running".into()))
}

/// Returns the LAST RUN column, such as `failed 5 minutes ago`. Empty without a schedule.
pub fn last_run(service: &Service, now: jiff::Timestamp) -> String {
    let Some(runs) = service
        .runs
        .as_ref()
        .filter(|_| service.spec.schedule.is_some())
    else {
        return String::new();
    };
    let ended = runs.last_ended().map(|run| {
        let at = run.ended_at.unwrap_or(run.started_at);
        format!("{} {}", run.state.as_str(), ago(at.0, now))
    });
    match (runs.running().next(), ended) {
        (Some(_), Some(ended)) => format!("running; previous {ended}"),
        (Some(_), None) => "running".into(),
        (None, ended) => ended.unwrap_or_else(|| "never".into()),
    }
}

/// Returns the NEXT RUN column, such as `2026-01-02T03:00:00Z (in 5 hours)`. Empty without a schedule.
pub fn next_run(service: &Service, now: jiff::Timestamp) -> String {
    let Some(at) = service.next_run() else {
        return service
            .spec
            .schedule
            .as_ref()
            .map(|_| "suspended".to_owned())
            .unwrap_or_default();
    };
    match at.0.saturating_sub(now.as_millisecond()) {
        ..=0 => format!("{} (due)", format_timestamp(at.0)),
        ms => format!(
            "{} (in {})",
            format_timestamp(at.0),
            format_duration(ms / 1_000)
        ),
    }
}

/// Returns the line that a change prints about a scheduled job, in place of waiting for it.
pub fn note(service: &Service) -> Option<String> {
    let (name, times) = (&service.spec.name, &service.spec.schedule.as_ref()?.times);
    let next = next_run(service, jiff::Timestamp::now());
    Some(format!(
        "job {name} has the schedule {times}; next run: {next}"
    ))
}

/// Prints the next runs of the scheduled jobs among these services.
///
/// # Errors
/// If no manager responds.
pub async fn print_next_runs(client: &Client, filter: &ListServicesRequest) -> Result<()> {
    for row in fetch(client, filter.clone()).await? {
        if let Some(note) = note(&row.service) {
            screen::remark(note);
        }
    }
    Ok(())
}
