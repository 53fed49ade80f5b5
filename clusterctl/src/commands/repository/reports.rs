//! Progress of the work that a node does with a repository.

use crate::progress::Progress;
use crate::{follow, output};
use anyhow::{Context, Result};
use api::Streaming;
use api::proto::RepositoryReport;
use tonic::Code;

pub fn show(progress: &mut Progress, report: &RepositoryReport) {
    let (activity, done) = (&report.activity, output::bytes(report.bytes));
    match report.bytes_total {
        _ if report.bytes == 0 => progress.show(activity),
        0 => progress.count(activity, &done),
        total => progress.count(activity, &format!("{done} of {}", output::bytes(total))),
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
    let (mut progress, ended) = (
        Progress::start(),
        format!("{title} has ended with its leader; run it again"),
    );
    follow::interruptible(&format!("{title} is cancelled"), async {
        loop {
            let report = match reports.message().await {
                // The connection has broken.
                Err(status) if status.code() == Code::Unknown => return Err(status).context(ended),
                report => report?.with_context(|| ended.clone())?,
            };
            if report.is_done {
                return Ok(report);
            }
            show(&mut progress, &report);
        }
    })
    .await
}
