//! Shows the progress that the leader reports for some services.

use crate::client::Client;
use crate::commands::rows::ServiceRow;
use crate::output::few;
use crate::progress::Progress;
use api::message;
use api::model::{
    Message, RELEASE_PATIENCE_MS, Reason, ReleasePhase, ServiceProgress, ServiceStage as Stage,
    TaskId,
};
use api::proto::{LogsRequest, ReleaseRow};
use std::collections::BTreeSet;
use std::time::Duration;

/// Largest number of services that are shown one by one.
const SHOWN_MAX: usize = 8;
/// Number of lines that are shown of a failed task's output.
const LOG_LINES: u64 = 10;
/// Longest time to wait for the output of a failed task.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after which the reason of a wait for a route is shown. Most programs listen sooner.
const ROUTE_QUIET_MS: u64 = 2_000;

/// Returns a service's progress. For a leader before 0.5.0, it follows from the update and the number of tasks.
pub fn progress_of(row: &ServiceRow) -> ServiceProgress {
    row.progress.clone().unwrap_or_else(|| {
        let (service, paused) = (&row.service, row.service.paused());
        let is_updating = service.update.iter().any(|it| !it.state.has_ended());
        ServiceProgress {
            stage: match paused {
                Some(update) if update.is_final => Stage::Failed,
                Some(_) => Stage::Troubled,
                None if is_updating || row.running + row.completed < row.wanted => Stage::Starting,
                None => Stage::Works,
            },
            text: paused.map(|it| it.message.clone()).unwrap_or_default(),
            patience_ms: RELEASE_PATIENCE_MS,
            ..ServiceProgress::default()
        }
    })
}

/// The lines of one wait.
pub struct Screen {
    progress: Progress,
    is_quiet: bool,
    printed: BTreeSet<String>,
    /// The last task that has failed: name and id.
    failed: Option<(String, TaskId)>,
}

impl Screen {
    pub fn new(is_quiet: bool) -> Self {
        Self {
            progress: if is_quiet {
                Progress::quiet()
            } else {
                Progress::start()
            },
            is_quiet,
            printed: BTreeSet::new(),
            failed: None,
        }
    }

    fn print_once(&mut self, text: &Message) {
        if !text.is_empty() && self.printed.insert(text.to_string()) {
            self.progress.print(text);
        }
    }

    /// Shows the leader's work for a release, or else its services.
    pub fn show_release(&mut self, release: &ReleaseRow, rows: &[ServiceRow]) {
        release.remarks().iter().for_each(|it| self.print_once(it));
        match release.known_phase() {
            Some(ReleasePhase::Preparing | ReleasePhase::Restoring)
                if release.activity.is_empty() => {}
            Some(ReleasePhase::Preparing | ReleasePhase::Restoring) => {
                self.progress.show(&release.activity)
            }
            _ => self.show(rows),
        }
        if release.failure().is_none() && !release.reason.is_empty() {
            self.progress.show(&release.reason);
        }
    }

    /// Shows why a task that has been ready for this long doesn't serve its route.
    pub fn show_wait(&mut self, text: &str, ready_ms: u64) {
        if ready_ms >= ROUTE_QUIET_MS {
            self.progress.show(text);
        }
    }

    /// Shows the numbers of tasks, and prints each new reason once.
    pub fn show(&mut self, rows: &[ServiceRow]) {
        let (mut counts, mut waiting, mut worst) = (Vec::new(), Vec::new(), Stage::Works);
        for row in rows {
            let (name, progress) = (&row.service.spec.name, progress_of(row));
            let update = row
                .service
                .update
                .as_ref()
                .filter(|it| !it.state.has_ended());
            let is_told = |why: &&Message| {
                matches!(
                    why.reason(),
                    Some(Reason::StoppedFirst | Reason::AwaitsReplicas)
                )
            };
            if let Some(why) = update.map(|it| &it.message).filter(is_told) {
                self.print_once(&message!("{name}: {why}"));
            }
            // The error repeats the text of a failure.
            if progress.stage != Stage::Failed && !row.service.is_halted() {
                self.print_once(&progress.text);
            }
            let is_new =
                progress.stage >= Stage::Retrying || update.is_some_and(|it| !it.cause.is_none());
            if let Some(task) = progress.failed_task.filter(|_| is_new) {
                self.failed = Some((progress.failed_name, task));
            }
            worst = worst.max(progress.stage);
            waiting.extend((progress.stage > Stage::Watched).then_some(name.as_str()));
            counts.push(match progress.surplus {
                0 => format!("{name} {}", row.replicas()),
                _ if update.is_some() => format!("{name} {}", row.replicas()),
                count => format!("{name} {}, {count} stopping", row.replicas()),
            });
        }
        let running: u32 = rows.iter().map(|it| it.running).sum();
        let wanted: u32 = rows
            .iter()
            .map(|it| it.wanted.saturating_sub(it.completed))
            .sum();
        let is_updating = rows.iter().any(|it| it.service.proven.is_some());
        self.progress.show(&match counts.len() {
            _ if worst == Stage::Watched && is_updating => {
                "watching the new tasks for failures".to_owned()
            }
            ..=SHOWN_MAX => counts.join("   "),
            _ if waiting.is_empty() => format!("{running}/{wanted} tasks run"),
            _ => format!(
                "{running}/{wanted} tasks run, waiting for {}",
                few(waiting.iter().copied())
            ),
        });
        if worst >= Stage::Retrying {
            let text = format!("waiting for {} (Ctrl-C only stops the wait)", few(waiting));
            self.progress.show_on_terminal(&text);
        }
    }

    /// Ends the spinner. After a failure, prints the last lines of the task that has failed last.
    pub async fn finish(self, client: &Client, has_failed: bool) {
        drop(self.progress);
        let Some((name, id)) = self.failed.filter(|_| has_failed && !self.is_quiet) else {
            return;
        };
        let request = LogsRequest {
            target: id.to_string(),
            tail: Some(LOG_LINES),
            ..LogsRequest::default()
        };
        let read = async {
            let mut lines = Vec::new();
            let mut stream = client.control().logs(request).await?.into_inner();
            while let Some(record) = stream.message().await? {
                let line = api::text::printable(&String::from_utf8_lossy(&record.line));
                lines.extend(
                    record
                        .notice
                        .is_empty()
                        .then(|| format!("    | {}", line.trim_end())),
                );
            }
            Ok::<_, tonic::Status>(lines)
        };
        // The output only helps to understand the error, which follows in any case.
        if let Ok(Ok(lines)) = tokio::time::timeout(LOG_TIMEOUT, read).await
            && !lines.is_empty()
        {
            crate::screen::print(format_args!(
                "  last output of {name}:\n{}",
                lines.join("\n")
            ));
        }
    }
}
