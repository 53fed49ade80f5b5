//! Results of checking Compose files, as text and as JSON.

use super::files::Stack;
use crate::output::{self, Format, plural};
use crate::screen;
use anyhow::Result;
use api::model::StackSpec;
use compose::{ComposeError, Lack, Position, Warning};
use serde::Serialize;
use std::path::Path;

/// An error or a warning in `--check --format json`.
#[derive(Serialize)]
struct Row<'a> {
    file: &'a Path,
    /// Absent if the message concerns the whole file.
    line: Option<u64>,
    column: Option<u64>,
    /// Path of keys, such as `services.web.ports[0]`.
    path: &'a str,
    text: &'a str,
    /// Cure for an error, if known.
    cure: Option<&'a str>,
    /// Other services with the same problem.
    also: &'a [String],
}

#[derive(Serialize)]
struct Report<'a> {
    stack: &'a str,
    valid: bool,
    errors: Vec<Row<'a>>,
    warnings: Vec<Row<'a>>,
}

fn error(error: &ComposeError) -> Row<'_> {
    row(
        &error.file,
        error.at,
        &error.path,
        &error.problem,
        error.cure.as_deref(),
        &error.also,
    )
}

fn warning(warning: &Warning) -> Row<'_> {
    row(
        &warning.file,
        warning.at,
        &warning.path,
        &warning.text,
        None,
        &warning.also,
    )
}

fn row<'a>(
    file: &'a Path,
    at: Option<Position>,
    path: &'a str,
    text: &'a str,
    cure: Option<&'a str>,
    also: &'a [String],
) -> Row<'a> {
    Row {
        file,
        line: at.map(|at| at.line),
        column: at.map(|at| at.column),
        path,
        text,
        cure,
        also,
    }
}

/// Prints warnings on stderr.
pub fn warn(warnings: &[Warning]) {
    warning_texts(warnings).into_iter().for_each(screen::warn);
}

/// Returns the texts of warnings. Some files have dozens of optional variables, so only the first of these are named.
pub fn warning_texts(warnings: &[Warning]) -> Vec<String> {
    const VARIABLES_SHOWN: usize = 3;
    let mut texts = Vec::new();
    let mut variables = 0;
    for warning in warnings {
        // A warning about an env file has no path, and may concern a damaged password.
        if warning.lack == Some(Lack::Variable) && !warning.path.is_empty() && !screen::is_verbose()
        {
            variables += 1;
            if variables > VARIABLES_SHOWN {
                continue;
            }
        }
        texts.push(warning.to_string());
    }
    if variables > VARIABLES_SHOWN {
        let more = variables - VARIABLES_SHOWN;
        texts.push(format!(
            "{more} more {} no value; --verbose lists all",
            plural(more, "variable has", "variables have")
        ));
    }
    texts
}

/// Returns the text for the errors of a stack's files.
pub fn error_text(errors: &[ComposeError], consequence: &str) -> String {
    let lines: Vec<String> = errors.iter().map(ToString::to_string).collect();
    match lines.as_slice() {
        [one] => one.clone(),
        many => format!(
            "{} errors in the Compose file{consequence}:\n  {}",
            many.len(),
            many.join("\n  ")
        ),
    }
}

/// Prints the result of a check and returns the exit code: 1 if there are errors.
///
/// # Errors
/// The errors of the files, or if stdout can't be written.
pub fn show(stack: &Stack, format: Format) -> Result<u8> {
    if format == Format::Json {
        let (errors, warnings) = match &stack.read {
            Ok((_, warnings)) => (vec![], warnings.iter().map(warning).collect()),
            Err(errors) => (errors.iter().map(error).collect(), vec![]),
        };
        output::json(&Report {
            stack: &stack.name,
            valid: errors.is_empty(),
            errors,
            warnings,
        })?;
        return Ok(u8::from(stack.read.is_err()));
    }
    match &stack.read {
        Ok((spec, warnings)) => {
            warn(warnings);
            let files = output::join(stack.files.iter().map(|file| file.display()));
            let verb = plural(stack.files.len(), "is", "are");
            output::line(format!("{files} {verb} valid: {}", summary(spec)))?;
            Ok(0)
        }
        Err(errors) => anyhow::bail!(error_text(errors, "")),
    }
}

/// Returns the number of objects of each kind, such as "2 services, 1 network".
fn summary(spec: &StackSpec) -> String {
    let counts = [
        (spec.services.len(), "service", "services"),
        (spec.networks.len(), "network", "networks"),
        (spec.volumes.len(), "volume", "volumes"),
        (
            spec.payloads.len(),
            "secret or config",
            "secrets and configs",
        ),
    ];
    let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
    output::join(counts.map(|(count, one, many)| format!("{count} {}", plural(count, one, many))))
}
