//! Templates in the content of secrets and configs, in the syntax of Go's `text/template`.
//!
//! A template has actions with pipelines, variables and comments, and `if`, `with` and `range`. It reads `.Service`,
//! `.Task` and `.Node`, and calls the functions in [`parse::FUNCTIONS`]. Errors have a line, and no text from outside
//! the action.

mod evaluate;
mod parse;
#[cfg(test)]
mod tests;

use crate::model::{Labels, PayloadKind};
use crate::template::TemplateValues;

/// Values that a template reads for one task.
pub struct Context<'a> {
    /// Names and ids of the service, the task and the node.
    pub values: TemplateValues<'a>,
    /// Labels of the service.
    pub service_labels: &'a Labels,
    /// Environment of the container, as `KEY=value`.
    pub env: &'a [String],
    /// Secrets and configs of the task: kind, path in the container and content.
    pub files: &'a [(PayloadKind, &'a str, &'a [u8])],
}

/// Error of a template.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} of the template: {problem}")]
pub struct Error {
    line: usize,
    problem: String,
}

/// Checks the syntax of a template.
///
/// # Errors
/// The first invalid action.
pub fn check(content: &[u8]) -> Result<(), Error> {
    parse::template(content).map(drop)
}

/// Returns true if a template may read the service's labels.
#[must_use]
pub fn reads_labels(content: &[u8]) -> bool {
    const FIELD: &[u8] = b".Labels";
    content.windows(FIELD.len()).any(|window| window == FIELD)
}

/// Returns the content of a task's file.
///
/// # Errors
/// If the template is invalid, reads something that the task doesn't have, or produces too much.
pub fn expand(content: &[u8], context: &Context<'_>) -> Result<Vec<u8>, Error> {
    evaluate::run(&parse::template(content)?, context)
}
