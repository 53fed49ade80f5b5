//! Progress of the work that a node does with a repository.

use crate::exit::Interrupted;
use crate::output;
use crate::progress::Progress;
use anyhow::{Context, Result};
use api::proto::RepositoryReport;
use std::io::IsTerminal;
use std::time::{Duration, Instant};
use tonic::Streaming;

/// Interval of the lines with the counted bytes, where stderr is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Progress on stderr.
pub struct Display {
    progress: Progress,
    logged: Instant,
}

impl Display {
    pub fn start() -> Self {
        Self {
            progress: Progress::start(),
            logged: Instant::now(),
        }
    }

    pub fn show(&mut self, report: &RepositoryReport) {
        let activity = &report.activity;
        self.progress.show(activity);
        let counted = match (output::bytes(report.bytes), report.bytes_total) {
            _ if report.bytes == 0 => return,
            (done, 0) => format!("{activity}: {done}"),
            (done, total) => format!("{activity}: {done} of {}", output::bytes(total)),
        };
        self.progress.show_on_terminal(&counted);
        if self.logged.elapsed() > LOG_INTERVAL && !std::io::stderr().is_terminal() {
            self.progress.print(&counted);
            self.logged = Instant::now();
        }
    }
}

/// Shows reports, and returns the last one. Ctrl-C cancels the work, which `title` names.
///
/// # Errors
/// If the work fails or is interrupted.
pub async fn follow(
    mut reports: Streaming<RepositoryReport>,
    title: &str,
) -> Result<RepositoryReport> {
    let mut display = Display::start();
    let until_done = async {
        loop {
            let report = reports.message().await?;
            let report = report
                .with_context(|| format!("{title} has ended with its leader; run it again"))?;
            if report.is_done {
                return Ok(report);
            }
            display.show(&report);
        }
    };
    tokio::select! {
        last = until_done => last,
        _ = tokio::signal::ctrl_c() => Err(Interrupted(format!("interrupted; {title} is cancelled")).into()),
    }
}
