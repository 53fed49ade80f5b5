//! Reads a response.

use super::progress::Printer;
use anyhow::{Context, Result, anyhow, bail};
use futures_util::TryStreamExt;
use http::StatusCode;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::io;
use std::pin::Pin;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, Lines};
use tokio_util::io::StreamReader;

type Reader = Pin<Box<dyn AsyncBufRead + Send>>;

/// Response with a status from 400 on.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Refusal {
    status: StatusCode,
    message: String,
}

/// Returns whether the error is a node's response with this status.
pub fn has_status(error: &anyhow::Error, status: StatusCode) -> bool {
    error
        .downcast_ref::<Refusal>()
        .is_some_and(|refusal| refusal.status == status)
}

/// Returns the cause as text only: a broken pipe to a node must not count as a closed standard output.
pub(super) fn root_cause(error: hyper::Error) -> anyhow::Error {
    anyhow!("{}", anyhow::Error::new(error).root_cause())
}

/// Successful response, whose body is not yet read.
pub struct Response(pub(super) http::Response<Incoming>);

impl Response {
    pub(super) async fn check(response: http::Response<Incoming>) -> Result<Self> {
        let status = response.status();
        if !status.is_client_error() && !status.is_server_error() {
            return Ok(Self(response));
        }
        let body: Value = Self(response).json().await.unwrap_or_default();
        let message = body["message"]
            .as_str()
            .map_or_else(|| format!("the node answered {status}"), str::to_owned);
        Err(Refusal { status, message }.into())
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.0.headers().get(name)?.to_str().ok()
    }

    /// Reads the body as one JSON value.
    pub async fn json<T: DeserializeOwned>(self) -> Result<T> {
        let body = self.0.into_body().collect().await.map_err(root_cause)?;
        serde_json::from_slice(&body.to_bytes()).context("the node's response is invalid")
    }

    /// Returns the body. Reading fails if it is incomplete.
    pub fn reader(self) -> Reader {
        let pieces = self.0.into_body().into_data_stream();
        Box::pin(StreamReader::new(
            pieces.map_err(|error| io::Error::other(root_cause(error))),
        ))
    }

    /// Reads the body as one JSON value per line.
    pub fn messages(self) -> Messages {
        Messages(self.reader().lines())
    }

    /// Prints the progress of a pull, push, load or build to stderr, and returns the `aux` values of its messages.
    ///
    /// # Errors
    /// The error that the stream reports.
    pub async fn print_progress(self, is_quiet: bool) -> Result<Vec<Value>> {
        let (mut messages, mut printer, mut aux) =
            (self.messages(), Printer::default(), Vec::new());
        while let Some(message) = messages.next().await? {
            aux.extend(message.get("aux").cloned());
            if !is_quiet {
                printer.print(&message);
            }
        }
        Ok(aux)
    }
}

/// Stream of JSON values.
pub struct Messages(Lines<Reader>);

impl Messages {
    /// Returns the next value. A value with the key `error` is returned as an error.
    pub async fn next(&mut self) -> Result<Option<Value>> {
        while let Some(line) = self.0.next_line().await? {
            if line.trim().is_empty() {
                continue;
            }
            let message: Value =
                serde_json::from_str(&line).context("the node's response is invalid")?;
            if let Some(error) = message["error"].as_str() {
                bail!("{error}");
            }
            return Ok(Some(message));
        }
        Ok(None)
    }
}
