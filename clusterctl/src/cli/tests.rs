//! Gives the parser every command that the product's source can print.

use super::Cli;
use clap::Parser;
use clap::error::ErrorKind;
use std::path::Path;

/// Value that stands for a `{placeholder}`.
const VALUE: &str = "7";

/// Returns the product's source and the snapshots of its output, without comments and tests, and with joined strings.
fn sources(folder: &Path, all: &mut Vec<(String, String)>) {
    for path in folder.read_dir().unwrap().map(|it| it.unwrap().path()) {
        let name = path.file_name().unwrap().to_string_lossy();
        let is_source = name.ends_with(".rs")
            && !path
                .to_string_lossy()
                .replace(env!("CARGO_MANIFEST_DIR"), "")
                .contains("tests");
        if path.is_dir() && !name.starts_with('.') && name != "target" {
            sources(&path, all);
        } else if is_source || name.ends_with("reads_well.snap") {
            let text = std::fs::read_to_string(&path).unwrap();
            let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            let mut joined = String::new();
            for line in product
                .lines()
                .map(str::trim)
                .filter(|it| !it.starts_with("//"))
            {
                joined += &line
                    .strip_suffix('\\')
                    .map_or(format!("{line}\n"), Into::into);
            }
            all.push((path.display().to_string(), joined));
        }
    }
}

/// Returns the commands in backticks, those that are a whole string, and those that begin a line, as in the help.
fn commands(text: &str) -> Vec<&str> {
    let starts = text.match_indices("clusterctl ");
    let found = starts.filter_map(|(at, start)| {
        let (before, rest) = (
            text[..at].trim_end_matches("sudo "),
            &text[at + start.len()..],
        );
        let ends: &[char] = match before.chars().last()? {
            '`' => &['`'],
            '"' => &['"'],
            '\n' => &['\n'],
            _ if before.ends_with("&& ") || before.ends_with("| ") => &['`', '"', '\n'],
            _ => return None,
        };
        let command = rest.split(ends).next()?.trim_end_matches("\")]");
        // The last example of a help text has the end of its string.
        let command = command
            .strip_suffix('"')
            .filter(|it| !it.ends_with('\\'))
            .unwrap_or(command);
        let parts = [" #", " |", " >", " 2>", " < ", " &"]
            .map(|end| command.split(end).next().unwrap_or(command));
        let whole = parts
            .into_iter()
            .filter(|it| it.matches('\'').count() % 2 == 0);
        whole.min_by_key(|it| it.len())
    });
    found.collect()
}

/// Returns the command with each placeholder as a value, as nothing and as some subcommands.
fn variants(command: &str) -> Vec<String> {
    let Some((before, (_, after))) = command
        .split_once('{')
        .and_then(|(a, b)| Some((a, b.split_once('}')?)))
    else {
        return vec![command.into()];
    };
    let rests = variants(after).into_iter();
    rests
        .flat_map(|rest| {
            [VALUE, "", "status", "secret", "restore", "ps"].map(|it| format!("{before}{it}{rest}"))
        })
        .collect()
}

fn check(command: &str) -> Result<(), String> {
    let words = shlex::split(&command.replace("\\\"", "\"")).ok_or("unbalanced quotes")?;
    let Err(error) =
        Cli::try_parse_from(std::iter::once("clusterctl").chain(words.iter().map(String::as_str)))
    else {
        return Ok(());
    };
    let text = error.to_string();
    let first = text.lines().next().unwrap_or_default();
    let value = first.split('\'').nth(1).unwrap_or_default();
    let is_fine = match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            value == VALUE || value.chars().all(|c| c.is_ascii_uppercase()) && !value.is_empty()
        }
        _ => false,
    };
    is_fine
        .then_some(())
        .ok_or(format!("{:?}: {first}", error.kind()))
}

/// Returns true for the name of a command or of its option, without any value.
fn is_only_named(command: &str, error: &str) -> bool {
    let lacks_values = error.contains("Missing") || error.contains("a value is required");
    lacks_values
        && (command == "--host={}"
            || !command.contains(|c: char| c == '{' || c.is_ascii_uppercase()))
}

#[test]
fn the_parser_accepts_every_command_that_the_product_prints() {
    let (mut files, mut count, mut wrong) = (Vec::new(), 0, Vec::new());
    sources(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join(".."),
        &mut files,
    );
    for (path, text) in &files {
        for command in commands(text) {
            count += 1;
            let errors: Option<Vec<String>> =
                variants(command).iter().map(|it| check(it).err()).collect();
            // A finding has its command on a line of its own, so that must be complete.
            let errors =
                errors.filter(|it| path.ends_with(".snap") || !is_only_named(command, &it[0]));
            wrong.extend(errors.map(|it| format!("{path}: {command}: {}", it[0])));
        }
    }
    assert!(
        count > 600 && wrong.is_empty(),
        "of {count}:\n{}",
        wrong.join("\n")
    );
    assert!(check("volume prune --node a").is_err() && check("machine replace web1").is_err());
}
