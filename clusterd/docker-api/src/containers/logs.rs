//! `/containers/X/logs`.

use crate::protocol::{ApiError, Request, Response, Result, response, time};
use api::log_filter::Pattern;
use bytes::Bytes;
use engine::{Container, Engine};
use runtime::logs::{LineFilter, Lines, LogLine, LogQuery, Stream};

/// The streams that a client has asked for, and their form.
#[derive(Clone, Copy)]
pub(super) struct OutputFormat {
    pub tty: bool,
    pub stdout: bool,
    pub stderr: bool,
}

impl OutputFormat {
    pub fn new(container: &Container, request: &Request) -> Self {
        Self {
            tty: container.record().config.spec.tty,
            stdout: request.flag("stdout"),
            stderr: request.flag("stderr"),
        }
    }

    /// Returns the bytes to send: none for a stream that the client hasn't asked for.
    pub fn frame(self, stream: Stream, data: &[u8]) -> Bytes {
        match stream {
            Stream::Stdout if self.stdout => response::output_frame(self.tty, false, data),
            Stream::Stderr if self.stderr => response::output_frame(self.tty, true, data),
            _ => Bytes::new(),
        }
    }

    pub fn line(self, line: &LogLine, with_time: bool) -> Bytes {
        let at = if with_time {
            time::format(line.at) + " "
        } else {
            String::new()
        };
        self.frame(
            line.stream,
            &[
                at.as_bytes(),
                &line.bytes,
                if line.partial { b"" } else { b"\n" },
            ]
            .concat(),
        )
    }
}

pub(super) async fn open(engine: &Engine, container: &Container, query: LogQuery) -> Result<Lines> {
    engine
        .runtime()
        .logs(container.runtime_id(), container.dir.log(), query)
        .await
        .map_err(ApiError::internal)
}

pub(super) async fn logs(
    engine: &Engine,
    container: &Container,
    request: Request,
) -> Result<Response> {
    let (format, with_time) = (
        OutputFormat::new(container, &request),
        request.flag("timestamps"),
    );
    if !format.stdout && !format.stderr {
        return Err(ApiError::invalid(
            "you must choose at least one stream: stdout=1 or stderr=1",
        ));
    }
    // An extension for `clusterctl logs --grep`.
    let pattern = Pattern::new(request.param("grep").unwrap_or_default())
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    let query = LogQuery {
        filter: pattern.map(|pattern| LineFilter::new(move |line| pattern.matches(line))),
        after: None,
        // `all` and negative numbers select all lines.
        tail: request.param("tail").and_then(|tail| tail.parse().ok()),
        since: request.time("since")?,
        until: request.time("until")?,
        follow: request.flag("follow"),
    };
    let mut lines = open(engine, container, query).await?;
    let (body, response) = response::stream(response::output_type(format.tty, request.version));
    support::task::spawn(async move {
        let send = async {
            while let Some(line) = lines.next().await {
                let frame = match line {
                    Ok(line) => format.line(&line, with_time),
                    Err(error) => {
                        response::output_frame(format.tty, true, format!("{error}\n").as_bytes())
                    }
                };
                body.send(frame).await;
            }
        };
        tokio::select! {
            () = send => {}
            () = body.closed() => {}
        }
    });
    Ok(response)
}
