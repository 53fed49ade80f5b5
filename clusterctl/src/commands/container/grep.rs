//! `clusterctl logs --grep` for a single container.
//!
//! The node filters the lines. One of an earlier release ignores the pattern, and its response looks the same. So the lines
//! always pass a [`LateFilter`], too.

use crate::commands::logs::{Selection, write};
use crate::engine::Request;
use anyhow::{Context, Result};
use api::log_filter::{LateFilter, Pattern};
use api::proto::LogRecord;
use bytes::Bytes;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};

/// Prints the selected lines. `request` returns a request for the log that lacks only `follow`, `tail` and `timestamps`.
pub async fn print(
    request: impl Fn() -> Request,
    pattern: Pattern,
    selection: &Selection,
    has_terminal: bool,
) -> Result<()> {
    let request = || {
        request()
            .query("timestamps", true)
            .query_each("grep", &selection.grep)
    };
    let mut filter = LateFilter::new(pattern);
    if let Some(tail @ 1..) = selection.tail {
        let mut log = request().send().await?.reader();
        while let Some(record) = next(&mut log, has_terminal).await? {
            filter.scan(&record, tail);
        }
    }
    let selected = request()
        .query("follow", selection.follow)
        .query_each("tail", selection.tail.filter(|tail| *tail == 0));
    let mut log = selected.send().await?.reader();
    while let Some(record) = next(&mut log, has_terminal).await? {
        if filter.accepts(&record) {
            write(&record, selection.timestamps, true)?;
        }
    }
    Ok(())
}

/// Reads a line with its time. Without a terminal, each line has a header with its stream and length.
async fn next(
    log: &mut (impl AsyncBufRead + Unpin),
    has_terminal: bool,
) -> Result<Option<LogRecord>> {
    if log.fill_buf().await?.is_empty() {
        return Ok(None);
    }
    let (mut text, mut stderr) = (Vec::new(), false);
    if has_terminal {
        log.read_until(b'\n', &mut text).await?;
    } else {
        stderr = log.read_u32_le().await? == 2;
        let len = log.read_u32().await?;
        (&mut *log).take(len.into()).read_to_end(&mut text).await?;
    }
    text.pop_if(|last| *last == b'\n');
    let timed = text.iter().position(|byte| *byte == b' ').and_then(|end| {
        let at: jiff::Timestamp = std::str::from_utf8(&text[..end]).ok()?.parse().ok()?;
        Some((i64::try_from(at.as_nanosecond()).ok()?, end + 1))
    });
    // Only an error of the node has no time.
    let (at_ns, start) = timed.with_context(|| String::from_utf8_lossy(&text).into_owned())?;
    Ok(Some(LogRecord {
        at_ns,
        stderr,
        line: Bytes::from(text).slice(start..),
        ..LogRecord::default()
    }))
}
