//! Progress as the lines of Docker's classic builder, which clients parse.

use super::display::Display;
use crate::image;
use crate::protocol::response::BodySender;
use builder::{Event, Step};
use docker_types::models::ErrorDetail;
use images::{ImageId, Progress, Reference};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use tokio::runtime::Handle;

/// Length from which an unfinished line is printed.
const LINE_BYTES_MAX: usize = 64 << 10;

pub(super) struct Text {
    pub runtime: Handle,
    pub client: BodySender,
    pub is_quiet: bool,
    /// Prints the standard error of commands in red.
    pub has_color: bool,
    /// Sends the result as dockerd does with BuildKit.
    pub is_version_2: bool,
    /// Start of a line by step and stream. Only whole lines are printed, so that parallel stages don't mix within one.
    pub unfinished: Mutex<BTreeMap<(usize, bool), Vec<u8>>>,
}

/// Message with text for the user.
#[derive(Serialize)]
struct Printed {
    stream: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Failure {
    error: String,
    error_detail: ErrorDetail,
}

/// Message with data for the client's program.
#[derive(Serialize)]
pub(super) struct Aux<T> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<&'static str>,
    pub aux: T,
}

/// Returns the message with the id of the built image.
pub(super) fn result(id: ImageId, is_version_2: bool) -> impl Serialize + Sync {
    Aux {
        id: is_version_2.then_some("moby.image.id"),
        aux: docker_types::models::ImageId {
            id: Some(id.to_string()),
        },
    }
}

/// Returns the only text of a quiet build.
pub(super) fn quiet_result(id: ImageId) -> impl Serialize + Sync {
    let stream = format!("{id}\n");
    Printed { stream }
}

/// Returns the last message of a failed build. `docker` exits with the code.
pub(super) fn failure(error: &builder::Error) -> Failure {
    let (message, code) = match error {
        // Clients match the start of this text.
        builder::Error::Dockerfile {
            error:
                builder::DockerfileError::Line {
                    line,
                    text,
                    problem,
                },
            code: Some(code),
            ..
        } => (format!("{problem}\n{line:>5} | {text:.300}"), *code),
        _ => (error.to_string(), 1),
    };
    Failure {
        error: message.clone(),
        error_detail: ErrorDetail {
            code: Some(code.into()),
            message: Some(message),
        },
    }
}

impl Text {
    fn send(&self, message: &(impl Serialize + Sync)) {
        self.runtime.block_on(self.client.json(message));
    }

    fn print(&self, text: String) {
        if !self.is_quiet && !text.is_empty() {
            self.send(&Printed { stream: text });
        }
    }

    /// Adds output of a command. A carriage return ends a line too, so that progress bars move.
    fn output(&self, prefix: &str, key @ (_, is_stderr): (usize, bool), data: &[u8]) {
        let mut unfinished = self
            .unfinished
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let (mut line, mut text) = (unfinished.remove(&key).unwrap_or_default(), String::new());
        for piece in data.split_inclusive(|byte| b"\r\n".contains(byte)) {
            line.extend(piece);
            if matches!(line.last(), Some(b'\r' | b'\n')) || line.len() > LINE_BYTES_MAX {
                text.extend([prefix, &String::from_utf8_lossy(&line)]);
                line.clear();
            }
        }
        if !line.is_empty() {
            unfinished.insert(key, line);
        }
        drop(unfinished);
        match is_stderr && self.has_color && !text.is_empty() {
            true => self.print(format!("\x1b[91m{text}\x1b[0m")),
            false => self.print(text),
        }
    }

    /// Ends the last lines of a command.
    fn finish(&self, prefix: &str, step: usize) {
        for key in [(step, false), (step, true)] {
            let unfinished = self
                .unfinished
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            let is_open = unfinished.contains_key(&key);
            drop(unfinished);
            if is_open {
                self.output(prefix, key, b"\n");
            }
        }
    }
}

impl Display for Text {
    fn step(&self, step: &Step<'_>, event: Event<'_>) {
        let prefix = step
            .stage
            .map(|name| format!("[{name}] "))
            .unwrap_or_default();
        let line = |text: &str| self.print(format!("{prefix}{text}\n"));
        match (event, step.position) {
            (Event::Started, Some((number, total))) => {
                line(&format!("Step {number}/{total} : {}", step.text));
            }
            (Event::Started, None) => line(step.text),
            (Event::Note(text), _) => line(&format!(" ---> {text}")),
            (Event::Output { is_stderr, data }, _) => {
                self.output(&prefix, (step.id, is_stderr), data)
            }
            (Event::Layer { image, is_cached }, _) => {
                self.finish(&prefix, step.id);
                if is_cached {
                    line(" ---> Using cache");
                }
                line(&format!(" ---> {}", image.short()));
            }
            (Event::Ended { .. }, _) => self.finish(&prefix, step.id),
        }
    }

    fn pull(&self, _: &str, report: &Progress) {
        if !self.is_quiet {
            self.send(&image::progress_message(report));
        }
    }

    fn warn(&self, text: &str) {
        self.print(format!("[Warning] {text}\n"));
    }

    fn built(&self, id: ImageId, tags: &[Reference]) {
        self.send(&result(id, self.is_version_2));
        self.print(format!("Successfully built {}\n", id.short()));
        for name in tags {
            self.print(format!("Successfully tagged {}\n", name.familiar()));
        }
        if self.is_quiet {
            self.send(&quiet_result(id));
        }
    }
}
