//! The reasons and the last output of tasks that are slow to start.

use crate::client::Client;
use crate::screen;
use api::model::{ServiceProgress, ServiceStage, TaskId};
use api::proto::LogsRequest;
use api::text::end_of;
use std::time::{Duration, Instant};

/// Time for which a start is not worth a line.
const QUIET: Duration = Duration::from_secs(2);
const STUCK: Duration = Duration::from_secs(8);
/// Shortest time between two reads of a task's output.
const READ_INTERVAL: Duration = Duration::from_secs(1);
/// Longest time to wait for the output of a task.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Beginning of a line of a task's output.
pub const OUTPUT_MARK: &str = "    | ";

/// Returns the last lines of a task's output, or none if they can't be read. They only help to understand a reason.
pub async fn last_output(client: &Client, task: TaskId, count: u64) -> Vec<String> {
    let request = LogsRequest {
        target: task.to_string(),
        tail: Some(count),
        ..LogsRequest::default()
    };
    let mut lines = Vec::new();
    let read = async {
        let mut stream = client.control().logs(request).await?.into_inner();
        while let Some(record) = stream.message().await? {
            lines.push(api::text::output_line(&record.line));
        }
        Ok::<_, tonic::Status>(())
    };
    let _ = tokio::time::timeout(READ_TIMEOUT, read).await;
    lines.retain(|line| !line.is_empty());
    lines
}

/// A task whose container runs, and that is not ready yet; or that of a job.
pub struct Start {
    pub task: TaskId,
    pub name: String,
    since: Instant,
    next_read: Instant,
    /// Newest reason; may be empty.
    reason: String,
    /// Last line of the output; may be empty.
    output: String,
}

impl Start {
    pub fn new(task: TaskId, name: &str) -> Self {
        Self {
            task,
            name: name.into(),
            since: Instant::now(),
            next_read: Instant::now() + QUIET,
            reason: String::new(),
            output: String::new(),
        }
    }

    /// Takes the newest reason, and reads the output if that is due. Returns its last line if that is new.
    pub async fn update(
        &mut self,
        client: &Client,
        progress: &ServiceProgress,
        is_terminal: bool,
    ) -> Option<String> {
        if progress.stage <= ServiceStage::Starting && !progress.text.is_warning() {
            self.reason = progress.text.to_string();
        }
        if Instant::now() < self.next_read {
            return None;
        }
        // Some programs end their output with empty lines.
        let line = last_output(client, self.task, 3)
            .await
            .pop()
            .filter(|line| *line != self.output);
        // So a pipe gets about 60 lines of a migration that takes 20 minutes.
        let pause = match is_terminal || line.is_none() {
            true => READ_INTERVAL,
            false => READ_INTERVAL.max(self.since.elapsed() / 10),
        };
        self.next_read = Instant::now() + pause;
        self.output = line?;
        Some(format!("{} | {}", self.name, self.output))
    }

    /// Returns true if the task has had a problem for longer than most starts take.
    pub fn is_stuck(&self) -> bool {
        !self.reason.is_empty() && self.since.elapsed() >= STUCK
    }

    /// Returns the lines for a terminal.
    pub fn lines(&self) -> Vec<String> {
        let (age, columns) = (
            self.since.elapsed(),
            screen::columns().unwrap_or(usize::MAX),
        );
        if age < QUIET && self.reason.is_empty() {
            return Vec::new();
        }
        let facts = match self.reason.as_str() {
            "" => vec![format!("{} has run for {} s", self.name, age.as_secs())],
            reason => Vec::from_iter(api::text::facts(reason).into_iter().map(String::from)),
        };
        let facts = facts
            .iter()
            .map(|fact| screen::wrap(&format!("  {fact}"), columns, "    "));
        let output = end_of(&self.output, columns.saturating_sub(OUTPUT_MARK.len()));
        facts
            .chain((!output.is_empty()).then(|| format!("{OUTPUT_MARK}{output}")))
            .collect()
    }
}
