//! Consent to the effects that the leader refuses without it: by `--accept`, or by an answer on a terminal.

use crate::{screen, terminal};
use api::proto::ConsentQuestion;
use api::text::{printable, shell_word};
use std::io::{IsTerminal, stderr, stdin};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tonic::Status;

/// Ids of the effects that the user has accepted so far. Each call carries them.
static ACCEPTED: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn ids() -> MutexGuard<'static, Vec<String>> {
    ACCEPTED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Adds effects to those that the user has accepted.
pub fn accept(more: Vec<String>) {
    ids().extend(more);
}

pub fn accepted() -> Vec<String> {
    ids().clone()
}

/// Returns the accepted effects as options for a clusterctl on another machine, each after a space.
pub fn options() -> String {
    as_options(&ids())
}

fn as_options(ids: &[String]) -> String {
    let mut options = String::new();
    for id in ids {
        options += " --accept ";
        options += &shell_word(id);
    }
    options
}

/// Makes a call. If it needs consent, a user on a terminal is asked, and the call is repeated.
pub async fn ask<T>(call: impl AsyncFn() -> Result<T, Status>) -> Result<T, Status> {
    ask_unless(|_| false, call).await
}

/// Does the same as [`ask`], but accepts the effects that the command itself states.
pub async fn ask_unless<T>(
    is_stated: impl Fn(&str) -> bool,
    call: impl AsyncFn() -> Result<T, Status>,
) -> Result<T, Status> {
    loop {
        let refusal = match call().await {
            Ok(reply) => return Ok(reply),
            Err(refusal) => refusal,
        };
        let Some(question) = api::consent::question(&refusal) else {
            return Err(refusal);
        };
        let mut asked = question.ids();
        asked.retain(|id| !ids().contains(id));
        let stated: Vec<String> = asked.extract_if(.., |id| is_stated(id)).collect();
        if !stated.is_empty() {
            accept(stated);
        } else if asked.is_empty() || !stdin().is_terminal() || !stderr().is_terminal() {
            return Err(refusal);
        } else if confirm(&question).await {
            accept(asked);
        } else {
            return Err(Status::cancelled("nothing was changed"));
        }
    }
}

async fn confirm(question: &ConsentQuestion) -> bool {
    show("This change needs your consent:", question);
    eprint!("Accept {}? [y/N] ", these_effects(question));
    let answer = support::task::spawn_blocking(terminal::read_yes).await;
    matches!(answer, Ok(Ok(true)))
}

/// Prints a refusal for lack of consent, with the command that gives it.
pub fn report(question: &ConsentQuestion) {
    let label = if stderr().is_terminal() {
        "error:"
    } else {
        "clusterctl:"
    };
    show(
        &format!("{label} this change was not made, because it needs your consent:"),
        question,
    );
    screen::print(format_args!(
        "If you want {}:\n  {}",
        these_effects(question),
        repeated_with(&question.ids())
    ));
}

/// Prints the effects that a plan has found.
pub fn show_planned(question: Option<&ConsentQuestion>) {
    let Some(question) = question else {
        return;
    };
    show("This change would need your consent:", question);
    screen::print(format_args!(
        "To give it in a script, add:{}",
        as_options(&question.ids())
    ));
}

fn show(heading: &str, question: &ConsentQuestion) {
    let mut lines = vec![heading.to_owned()];
    for line in question.lines() {
        let text = line.trim_start();
        let indent = &line[..line.len() - text.len()];
        lines.push(format!("{indent}{}", printable(text)));
    }
    screen::print(screen::render(&lines, stderr().is_terminal()));
}

fn these_effects(question: &ConsentQuestion) -> &'static str {
    match question.effects.len() {
        1 => "this effect",
        _ => "these effects",
    }
}

/// Returns this program's command line, with consent to further effects.
pub fn repeated_with(ids: &[String]) -> String {
    let arguments = std::env::args_os().skip(1);
    let arguments: Vec<String> = arguments
        .map(|argument| argument.to_string_lossy().into_owned())
        .collect();
    with_options(&arguments, ids, screen::names_cluster())
}

/// Inserts the options before the first other one, because the last arguments may belong to a container's command. In a line that
/// names its cluster they come first, so that the screen doesn't name it again.
fn with_options(arguments: &[String], ids: &[String], names_cluster: bool) -> String {
    let first_option = arguments.iter().position(|word| word.starts_with('-'));
    let position = if names_cluster {
        0
    } else {
        first_option.unwrap_or(arguments.len())
    };
    let mut words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let options = ids.iter().flat_map(|id| ["--accept", id]);
    words.splice(position..position, options);
    let quoted: Vec<String> = words
        .iter()
        .map(|word| shell_word(word).to_string())
        .collect();
    format!("clusterctl {}", quoted.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Cli;
    use clap::Parser;

    #[test]
    fn the_repeated_command_has_the_consent_and_keeps_its_arguments() {
        let ids = ["open:80/tcp".to_owned()];
        for (line, expected) in [
            ("deploy", "deploy --accept open:80/tcp"),
            (
                "deploy -c a.yml shop",
                "deploy --accept open:80/tcp -c a.yml shop",
            ),
            (
                "service create -p 80:80 nginx sh -x",
                "service create --accept open:80/tcp -p 80:80 nginx sh -x",
            ),
        ] {
            let arguments: Vec<String> = line.split(' ').map(Into::into).collect();
            let repeated = with_options(&arguments, &ids, false);
            assert_eq!(repeated, format!("clusterctl {expected}"));
            assert_eq!(Cli::parse_from(repeated.split(' ')).accept, ids);
        }
    }
}
