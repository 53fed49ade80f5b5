//! Error output and exit codes.
//!
//! An error is one line on stderr, unless that is a terminal. Exit codes: 1 if the cluster or this machine refused or failed, 2 for wrong usage
//! (set by clap), 130 after Ctrl-C. `exec` returns the exit code of its command.

use crate::screen;
use api::findings::{cure_lines, sentence};
use api::model::{Cure, Message};
use api::proto::ConsentQuestion;
use std::io::IsTerminal;
use std::process::ExitCode;

/// Error of a command that Ctrl-C ended, with the text to print.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Interrupted(pub Message);

/// Errors of a command that has gone on after the first one.
#[derive(Debug, thiserror::Error)]
#[error("{}", Vec::from_iter(.0.iter().map(one_line)).join("\nclusterctl: "))]
pub struct Several(pub Vec<anyhow::Error>);

/// Error with the one command to run next. Its facts may have the output of programs, so none is read as a cure.
#[derive(Debug, thiserror::Error)]
#[error("{}; {}", facts.join("; "), Message::from(cure.clone()))]
pub struct Failure {
    /// At least one, the most important first.
    pub facts: Vec<String>,
    pub cure: Cure,
}

/// Context of an error that replaces the exit code 1. It adds no text.
#[derive(Debug, thiserror::Error)]
#[error("")]
pub struct WithCode(pub u8);

/// Prints the error and returns the exit code.
pub fn report(error: &anyhow::Error) -> ExitCode {
    if is_broken_pipe(error) {
        return ExitCode::SUCCESS;
    }
    if let Some(question) = consent_question(error) {
        crate::consent::report(&question);
        return ExitCode::FAILURE;
    }
    let mut text = message(error);
    if is_result_unknown(error) {
        let lost = "the connection to clusterd was lost, so a change may or may not have been made: check before you repeat it";
        text = text.joined("; ", lost);
    }
    let several = error.downcast_ref::<Several>().map_or(&[][..], |it| &it.0);
    match error.downcast_ref::<Failure>() {
        _ if !std::io::stderr().is_terminal() => screen::error(&text),
        Some(failure @ Failure { facts, cure }) => {
            let context = text.strip_suffix(&failure.to_string()).unwrap_or_default();
            let mut lines = vec![format!("error: {context}{}", facts[0])];
            lines.extend(
                facts[1..]
                    .iter()
                    .map(|it| format!("  {}", sentence(it, '.'))),
            );
            lines.extend(cure_lines(std::slice::from_ref(cure)));
            screen::print(screen::render(&lines, true));
        }
        None => match several {
            [] => screen::error(&text),
            [first, others @ ..] => {
                let context = text.find(&one_line(first)).map_or("", |at| &text[..at]);
                screen::error(&message(first).after(context));
                others.iter().for_each(|it| screen::error(&message(it)));
            }
        },
    }
    screen::flush();
    if several
        .iter()
        .chain([error])
        .any(|it| it.is::<Interrupted>())
    {
        ExitCode::from(130)
    } else {
        error
            .downcast_ref::<WithCode>()
            .map_or(ExitCode::FAILURE, |code| code.0.into())
    }
}

/// Returns the effects for which a call has lacked consent.
pub fn consent_question(error: &anyhow::Error) -> Option<ConsentQuestion> {
    let status = error.chain().find_map(|cause| cause.downcast_ref())?;
    api::consent::question(status)
}

/// Formats an error and all its causes as one line, without repeated parts.
pub fn one_line(error: &anyhow::Error) -> String {
    message(error).to_string()
}

/// Does the same as [`one_line`], and keeps the cures.
pub fn message(error: &anyhow::Error) -> Message {
    // anyhow gives the type of a context only for the error as a whole.
    let typed = [
        error.downcast_ref(),
        error.downcast_ref().map(|Interrupted(it)| it),
    ];
    let mut all = Message::default();
    for cause in error.chain() {
        let text = cause.to_string();
        let part = match cause.downcast_ref::<tonic::Status>() {
            Some(status) if status.message().is_empty() => status.code().to_string().into(),
            Some(status) => rpc::messages::of_status(status),
            None if cause.is::<crate::engine::Refusal>() => api::earlier::read(&text),
            None => {
                let own = typed.into_iter().flatten().chain(cause.downcast_ref());
                own.into_iter()
                    .find(|it: &&Message| **it == text.as_str())
                    .cloned()
                    .unwrap_or(text.into())
            }
        };
        if !all.contains(part.as_str()) {
            all = all.joined(": ", part);
        }
    }
    all
}

/// Returns true if a call has ended without an answer, after it may have been sent. An answer of clusterd has no source.
fn is_result_unknown(error: &anyhow::Error) -> bool {
    let is_lost = |cause: &(dyn std::error::Error + 'static)| {
        cause.is::<tonic::Status>() && cause.source().is_some()
    };
    error.chain().any(is_lost) && !error.chain().any(|cause| cause.is::<tonic::ConnectError>())
}

/// Returns whether the reader of our output has closed it, as in `clusterctl node ls | head -1`. A connection that clusterd
/// has closed causes the same I/O error, below an error of the call.
fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error
        .chain()
        .take_while(|cause| !cause.is::<tonic::Status>() && !cause.is::<tonic::transport::Error>())
        .filter_map(|cause| cause.downcast_ref::<std::io::Error>())
        .any(|io| io.kind() == std::io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;
    use std::io::{Error, ErrorKind};

    #[test]
    fn only_a_lost_connection_leaves_the_result_unknown() {
        let failed =
            |cause| anyhow::Error::from(tonic::Status::from_error(cause)).context("can't scale");
        let reset = || Box::new(Error::from(ErrorKind::ConnectionReset));
        assert!(is_result_unknown(&failed(reset())));
        assert!(!is_result_unknown(&failed(Box::new(tonic::ConnectError(
            reset()
        )))));
        assert!(!is_result_unknown(
            &tonic::Status::unavailable("no leader").into()
        ));
    }

    #[test]
    fn only_a_closed_output_counts_as_success() {
        let broken = || Error::from(ErrorKind::BrokenPipe);
        assert!(is_broken_pipe(&broken().into()));
        assert!(is_broken_pipe(
            &Err::<(), _>(broken()).context("can't print").unwrap_err()
        ));
        let connection = tonic::Status::from_error(Box::new(broken()));
        assert!(!is_broken_pipe(&connection.into()));
    }
}
