//! A change that takes data or its protection away says so, and names the data.

use anyhow::Result;

use super::Check;
use crate::Output;

/// Requires a warning with all of `words`.
pub fn check(output: &Output, words: &[&str]) -> Result<()> {
    let is_printed = lines_with(output, words).any(|line| line.starts_with("Warning:"));
    require(is_printed, "warning", output, words)
}

/// Requires any line with all of `words`. That suffices for an effect that a rollback undoes.
pub fn check_note(output: &Output, words: &[&str]) -> Result<()> {
    require(
        lines_with(output, words).next().is_some(),
        "line",
        output,
        words,
    )
}

fn lines_with<'a>(output: &'a Output, words: &[&str]) -> impl Iterator<Item = &'a str> {
    let lines = output.stdout.lines().chain(output.stderr.lines());
    lines.filter(move |line| words.iter().all(|word| line.contains(word)))
}

fn require(is_printed: bool, what: &str, output: &Output, words: &[&str]) -> Result<()> {
    let Output {
        command,
        stdout,
        stderr,
        ..
    } = output;
    match is_printed {
        true => Ok(()),
        false => Check::Warnings.fail(format!(
            "`{command}` has printed no {what} with {words:?}:\n{stdout}{stderr}"
        )),
    }
}
