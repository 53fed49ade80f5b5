//! A change that takes data or its protection away needs consent, and names the data.

use anyhow::Result;

use super::Check;
use crate::Output;
use crate::operate::cluster::Cluster;

/// Runs a command that must first be refused for an effect with all of `words`, and then with the consent that it asks for.
pub fn check_consent(cluster: &mut Cluster<'_>, line: &str, words: &[&str]) -> Result<()> {
    let refusal = cluster.repeat(line, |output| {
        output.success() || consent_options(output).is_some()
    })?;
    let options = consent_options(&refusal);
    let is_named = options.is_some() && lines_with(&refusal, words).next().is_some();
    require(is_named, "refusal", &refusal, words)?;
    let accepted = format!("{line}{}", options.unwrap_or_default());
    cluster.insist(&accepted).map(drop)
}

/// Returns the options with which a refusal asks for consent, each after a space.
pub fn consent_options(output: &Output) -> Option<String> {
    let command = output
        .stderr
        .lines()
        .last()?
        .strip_prefix("  clusterctl ")?;
    let mut options = String::new();
    for rest in command.split("--accept ").skip(1) {
        options += " --accept ";
        options += rest.split(' ').next()?;
    }
    Some(options)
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
