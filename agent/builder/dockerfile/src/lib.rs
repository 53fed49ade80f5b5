//! Reads Dockerfiles and `.dockerignore` files, without I/O.
//!
//! ```text
//! bytes ─ text ─ parse, command ─→ instructions ─ plan ─→ stages ─ settings ─→ image config
//! ```
//!
//! Instructions keep their quotes and variables. `expand` replaces them during the build, because values may come from
//! the base image.

mod command;
mod error;
mod expand;
mod glob;
mod ignore;
mod mount;
mod parse;
mod plan;
mod settings;
#[cfg(test)]
mod tests;
mod text;

pub use command::{Command, CommandLine, Heredoc, Run, Setting, Transfer};
pub use error::Error;
pub use expand::{Scope, Variables};
pub use glob::Glob;
pub use ignore::Ignore;
pub use mount::{Mount, MountKind, parse_mode};
pub use parse::{Dockerfile, Instruction, parse};
pub use plan::{Inputs, Origin, Plan, Stage};
pub use settings::{Settings, apply_changes};
pub use text::{clean_path, decode};

/// Start of the name of a folder in a build's archive that is a context of its own. A number follows.
pub const PACKED_CONTEXT_PREFIX: &str = ".build-context.";
