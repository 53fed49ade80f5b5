//! Reads a response.

use super::progress::Printer;
use anyhow::{Context, Result, bail};
use docker_types::progress::{Message, Outcome};
use docker_types::{lenient, models::ErrorResponse};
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

const INVALID: &str = "the node's response is invalid";

type Reader = Pin<Box<dyn AsyncBufRead + Send>>;

/// Response with a status from 400 on.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    status: StatusCode,
    message: String,
}

/// Error of the connection to a node, which says nothing about the request.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Lost(pub String);

/// Returns whether the error is a node's response with this status.
pub fn has_status(error: &anyhow::Error, status: StatusCode) -> bool {
    error
        .downcast_ref::<Refusal>()
        .is_some_and(|refusal| refusal.status == status)
}

/// Returns the cause as text only: a broken pipe to a node must not count as a closed standard output.
pub(super) fn root_cause(error: hyper::Error) -> anyhow::Error {
    Lost(anyhow::Error::new(error).root_cause().to_string()).into()
}

/// Successful response, whose body is not yet read.
pub struct Response(pub(super) http::Response<Incoming>);

impl Response {
    pub(super) async fn check(response: http::Response<Incoming>) -> Result<Self> {
        let status = response.status();
        if !status.is_client_error() && !status.is_server_error() {
            return Ok(Self(response));
        }
        let message = match Self(response).json().await {
            Ok(ErrorResponse { message }) => message,
            Err(_) => format!("the node answered {status}"),
        };
        Err(Refusal { status, message }.into())
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.0.headers().get(name)?.to_str().ok()
    }

    /// Reads the body into a type. Fields of a newer node are skipped, and those that an older one lacks are empty.
    pub async fn json<T: DeserializeOwned>(self) -> Result<T> {
        typed(&self.value().await?)
    }

    /// Reads the body with all its fields, to print it.
    pub async fn value(self) -> Result<Value> {
        let body = self.0.into_body().collect().await.map_err(root_cause)?;
        serde_json::from_slice(&body.to_bytes()).context(INVALID)
    }

    /// Returns the body. Reading fails if it is incomplete.
    pub fn reader(self) -> Reader {
        let pieces = self.0.into_body().into_data_stream();
        Box::pin(StreamReader::new(
            pieces.map_err(|error| io::Error::other(root_cause(error))),
        ))
    }

    /// Reads the body as one message per line.
    pub fn messages(self) -> Messages {
        Messages(self.reader().lines())
    }

    /// Prints the progress of a pull, push, load or build to stderr, and returns the `aux` values of its messages.
    ///
    /// # Errors
    /// The error that the stream reports.
    pub async fn print_progress(self, is_quiet: bool) -> Result<Vec<Outcome>> {
        self.print_with((!is_quiet).then(Printer::default)).await
    }

    /// Does the same, without the steps of a build that succeed silently.
    pub async fn print_briefly(self) -> Result<Vec<Outcome>> {
        let mut printer = Printer::default();
        printer.hide_silent_steps();
        self.print_with(Some(printer)).await
    }

    async fn print_with(self, mut printer: Option<Printer>) -> Result<Vec<Outcome>> {
        let (mut messages, mut aux) = (self.messages(), Vec::new());
        while let Some(message) = messages.next().await? {
            if let Some(printer) = &mut printer {
                printer.print(&message);
            }
            aux.extend(message.aux);
        }
        Ok(aux)
    }
}

/// Converts a node's JSON to a type.
pub fn typed<T: DeserializeOwned>(value: &Value) -> Result<T> {
    lenient::from_value(value).context(INVALID)
}

/// Stream of progress messages.
pub struct Messages(Lines<Reader>);

impl Messages {
    /// Returns the next message, or its error.
    pub async fn next(&mut self) -> Result<Option<Message>> {
        while let Some(line) = self
            .0
            .next_line()
            .await
            .map_err(|error| Lost(error.to_string()))?
        {
            if line.trim().is_empty() {
                continue;
            }
            let message: Message = typed(&serde_json::from_str(&line).context(INVALID)?)?;
            if let Some(error) = &message.error {
                bail!("{error}");
            }
            return Ok(Some(message));
        }
        Ok(None)
    }
}
