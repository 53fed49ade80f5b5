//! Reports a pull or push as a stream of Docker's progress messages.

use crate::protocol::{Response, Result, response};
use docker_types::progress::{Bytes, Message};
use images::{Phase, Progress, ProgressFn};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Number of reports that wait for the client. A slow client misses further ones.
const QUEUE_LEN: usize = 1024;
/// Time after which the response starts without a report.
const HEADERS_BOUND: Duration = Duration::from_secs(45);

/// Runs a transfer that returns its last messages. An error before the first report becomes the response's status.
/// The transfer stops when the client disconnects.
pub(super) async fn respond<F>(
    title: Message,
    transfer: impl FnOnce(ProgressFn) -> F,
) -> Result<Response>
where
    F: Future<Output = Result<Vec<Message>>> + Send + 'static,
{
    let (sender, mut reports) = mpsc::channel(QUEUE_LEN);
    let mut work = support::task::spawn(transfer(Arc::new(move |report| {
        drop(sender.try_send(report))
    })));
    let mut first = vec![title];
    let mut last = None;
    tokio::select! {
        biased;
        Some(report) = reports.recv() => first.push(message(&report)),
        ended = &mut work => last = Some(ended??),
        () = tokio::time::sleep(HEADERS_BOUND) => {}
    }
    let (body, response) = response::stream(response::JSON);
    support::task::spawn(async move {
        for line in first {
            body.json(&line).await;
        }
        while last.is_none() {
            tokio::select! {
                biased;
                () = body.closed() => return work.abort(),
                Some(report) = reports.recv() => { body.json(&message(&report)).await; }
                ended = &mut work => last = Some(outcome(ended.unwrap_or_else(|error| Err(error.into())))),
            }
        }
        for line in last.into_iter().flatten() {
            body.json(&line).await;
        }
    });
    Ok(response)
}

/// Returns the last messages of a transfer, or its error as one.
pub(super) fn outcome(result: Result<Vec<Message>>) -> Vec<Message> {
    result.unwrap_or_else(|error| vec![Message::error(&error.message)])
}

pub(crate) fn message(report: &Progress) -> Message {
    let bytes = Bytes {
        current: Some(report.done_bytes),
        total: report.total_bytes,
    };
    let (status, detail) = match report.phase {
        Phase::Reading | Phase::Downloading => ("Downloading", bytes),
        Phase::Done => ("Pull complete", Bytes::default()),
        Phase::Compressing => ("Preparing", bytes),
        Phase::Uploading => ("Pushing", bytes),
        Phase::Uploaded => ("Pushed", Bytes::default()),
        Phase::Present => ("Layer already exists", Bytes::default()),
        Phase::Mounted => ("Mounted from another repository", Bytes::default()),
    };
    Message {
        id: Some(report.object.clone()),
        progress_detail: Some(detail),
        ..Message::status(status)
    }
}
