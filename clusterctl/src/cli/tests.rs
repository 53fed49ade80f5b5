//! Gives the parser every command that a message can offer, and every command in the help.

use super::Cli;
use api::model::Command;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};

/// Returns the arguments of each `clusterctl` in a line for a shell.
fn calls(line: &str) -> Vec<Vec<String>> {
    let words = shlex::split(line).unwrap_or_else(|| panic!("unbalanced quotes: {line}"));
    let is_operator =
        |word: &String| word.starts_with(['>', '<', '|', '&']) || word.starts_with("2>");
    let own = words.split(is_operator).filter_map(|words| {
        let words = words.strip_prefix(&["sudo".to_owned()]).unwrap_or(words);
        (words.first()? == "clusterctl").then(|| words.to_vec())
    });
    own.collect()
}

/// Returns the parser's refusals of a line. It may lack values if it `is_only_named`.
fn refusals(line: &str, is_only_named: bool) -> Vec<String> {
    let refusal = |words| {
        let error = Cli::try_parse_from(words).err()?;
        let text = error.to_string();
        let first = text.lines().next().unwrap_or_default();
        let value = first.split('\'').nth(1).unwrap_or_default();
        let is_fine = match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
            ErrorKind::MissingRequiredArgument
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_only_named,
            ErrorKind::InvalidValue if first.contains("a value is required") => is_only_named,
            // The user replaces a word in capitals.
            ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
                value == "..."
                    || (!value.is_empty() && value.chars().all(|c| c.is_ascii_uppercase()))
            }
            _ => false,
        };
        (!is_fine).then(|| format!("{line}: {first}"))
    };
    calls(line).into_iter().filter_map(refusal).collect()
}

#[test]
fn the_parser_accepts_every_command_of_a_message() {
    let mut wrong = Vec::new();
    for is_full in [false, true] {
        let (complete, named) = (
            Command::complete_samples(is_full),
            Command::named_samples(is_full),
        );
        wrong.extend(complete.iter().flat_map(|it| refusals(it.line(), false)));
        wrong.extend(named.iter().flat_map(|it| refusals(it.line(), true)));
    }
    assert_eq!(wrong, [""; 0]);
    for line in [
        "sudo clusterctl volume prune --node a",
        "clusterctl status >a && clusterctl machine replace web1",
    ] {
        assert_eq!(refusals(line, false).len(), 1, "{line}");
    }
}

fn help_texts(command: &clap::Command, all: &mut Vec<String>) {
    let own = [
        command.get_about(),
        command.get_long_about(),
        command.get_after_help(),
        command.get_after_long_help(),
    ];
    let of_options = command
        .get_arguments()
        .flat_map(|it| [it.get_help(), it.get_long_help()]);
    all.extend(
        own.into_iter()
            .chain(of_options)
            .flatten()
            .map(ToString::to_string),
    );
    command.get_subcommands().for_each(|it| help_texts(it, all));
}

#[test]
fn the_parser_accepts_every_command_of_the_help() {
    let (mut texts, mut count, mut wrong) = (Vec::new(), 0, Vec::new());
    help_texts(&Cli::command(), &mut texts);
    for text in texts.iter().map(|it| it.replace("\\\n", "")) {
        let examples = text
            .lines()
            .filter(|it| it.starts_with("  ") && it.contains("clusterctl "));
        let named = api::earlier::commands(&text).into_iter();
        for (line, is_only_named) in examples
            .map(|it| (it, false))
            .chain(named.map(|it| (it, true)))
        {
            count += calls(line).len();
            wrong.extend(refusals(line, is_only_named));
        }
    }
    assert!(
        count > 200 && wrong.is_empty(),
        "of {count}:\n{}",
        wrong.join("\n")
    );
}
