//! Errors in a Dockerfile.

/// A defect of a Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A problem of the whole file.
    #[error("{0}")]
    File(String),
    /// A problem of the instruction that starts at `line`, counted from 1.
    #[error("line {line}: {problem}\n{line:>5} | {text:.300}")]
    Line {
        line: usize,
        text: String,
        problem: String,
    },
}
