//! The live log of a service or a stack.

use crate::live::{Live, RETRY};
use crate::pages::{Address, Page};
use crate::session::reason;
use crate::view::text;
use api::Streaming;
use api::log_filter::FILTERED_HEADER;
use api::proto::{LogRecord, LogsRequest};
use futures_util::StreamExt;
use maud::{Markup, html};
use std::time::Duration;
use tokio::time::sleep;
use tonic::{Code, Status};

/// Earlier lines to start with.
const TAIL: u64 = 200;
/// Lines in one event.
const BATCH: usize = 250;
/// Pause after an event. A faster log falls behind, and the browser stays usable.
const BATCH_PAUSE: Duration = Duration::from_millis(50);
/// Bytes of a line that are shown.
const LINE_MAX: usize = 4 << 10;

/// Sends the log until the managers refuse it for good. Returns `None` if the browser is gone.
pub(crate) async fn follow(live: &Live, address: &Address) -> Option<()> {
    let mut shown = String::new();
    loop {
        let status = match open(live, address).await {
            Ok(records) => {
                shown.clear();
                live.send("log-start", "").await?;
                forward(live, records, address.page).await?
            }
            Err(status) => status,
        };
        let is_final = matches!(
            status.code(),
            Code::InvalidArgument | Code::PermissionDenied
        );
        if is_final {
            live.send("log-start", "").await?;
        }
        if shown != reason(&status) {
            shown = reason(&status).to_owned();
            live.send("log", &notice(&shown).into_string()).await?;
        }
        if is_final {
            return Some(());
        }
        sleep(RETRY).await;
    }
}

async fn open(live: &Live, address: &Address) -> Result<Streaming<LogRecord>, Status> {
    let grep = address.query.get("grep");
    let request = LogsRequest {
        target: address.name().to_owned(),
        is_stack: address.page == Page::Stack,
        follow: true,
        tail: Some(TAIL),
        grep: grep.to_owned(),
        ..LogsRequest::default()
    };
    let reply = live.session().await?.read().logs(request).await?;
    if !grep.is_empty() && !reply.metadata().contains_key(FILTERED_HEADER) {
        return Err(Status::invalid_argument(
            "the leader's release can't search logs; upgrade clusterd on all managers",
        ));
    }
    Ok(reply.into_inner())
}

/// Sends records until their stream ends, and returns the reason.
async fn forward(live: &Live, records: Streaming<LogRecord>, page: Page) -> Option<Status> {
    let mut batches = records.ready_chunks(BATCH);
    while let Some(batch) = batches.next().await {
        let lines = html! { @for record in batch.iter().flatten() { (line(record, page)) } };
        live.send("log", &lines.into_string()).await?;
        if let Some(status) = batch.into_iter().find_map(Result::err) {
            return Some(status);
        }
        sleep(BATCH_PAUSE).await;
    }
    Some(Status::unavailable("the log is interrupted"))
}

fn notice(text: &str) -> Markup {
    html! { div.line.remark { (text) } }
}

pub(crate) fn line(record: &LogRecord, page: Page) -> Markup {
    if !record.notice.is_empty() {
        return notice(&record.notice);
    }
    let shown = record.line.get(..LINE_MAX).unwrap_or(&record.line);
    let slot = record.task.rsplit('.').next().unwrap_or_default();
    html! {
        div.line.stderr[record.stderr] {
            (text::clock(record.at_ns / 1_000_000))
            span.source title=(record.task) { @if page == Page::Stack { (record.task) } @else { (slot) "@" (record.node) } }
            span.text {
                (without_controls(&String::from_utf8_lossy(shown)))
                @if shown.len() < record.line.len() { "…" }
            }
        }
    }
}

/// Removes the colour sequences of terminals, and other control characters except tabs.
fn without_controls(line: &str) -> String {
    let mut shown = String::with_capacity(line.len());
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '\x1b' && chars.next_if_eq(&'[').is_some() {
            chars.find(|c| ('@'..='~').contains(c));
        } else if c == '\t' || !c.is_control() {
            shown.push(c);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes: Vec<u8>) -> String {
        let record = LogRecord {
            task: "\"><i>.1".into(),
            line: bytes.into(),
            ..LogRecord::default()
        };
        line(&record, Page::Service).into_string()
    }

    #[test]
    fn a_line_is_text_of_limited_length() {
        let html = shown(b"\x1b[1;31m<script>\x1b[0m\xff\r".to_vec());
        assert!(html.contains(">&lt;script&gt;\u{fffd}</span>"), "{html}");
        assert!(!html.contains("<i>"), "{html}");
        assert!(shown(vec![b'x'; 1 << 20]).len() < LINE_MAX + 500);
    }
}
