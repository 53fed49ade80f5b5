//! Errors and warnings, with their position in the file.

use api::yaml::Position;
use std::fmt;
use std::path::{Path, PathBuf};

/// An error in a Compose file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ComposeError {
    /// The file, as the caller named it.
    pub file: PathBuf,
    /// Position of the error; absent if it concerns the whole file.
    pub at: Option<Position>,
    /// Path of keys, such as `services.web.ports[0]`; empty for the whole file.
    pub path: String,
    /// The cause.
    pub problem: String,
    /// The cure, if one is known.
    pub cure: Option<String>,
    /// Other services with the same error.
    pub also: Vec<String>,
}

/// A warning about a setting that is accepted but may not have the expected effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The file, as the caller named it.
    pub file: PathBuf,
    /// Position in the file.
    pub at: Option<Position>,
    /// Path of keys, such as `services.web.ports`.
    pub path: String,
    /// The message.
    pub text: String,
    /// Other services that the warning applies to.
    pub also: Vec<String>,
    /// Set if the stack lacks something that the files ask for.
    pub lack: Option<Lack>,
}

/// Part of the files that a stack is deployed without. A deploy that nobody watches fails instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lack {
    /// The value of a variable.
    Variable,
    /// The build of an image.
    Build {
        /// Name of the image that would run instead.
        image: String,
        /// The project has the Dockerfile, so its user expects a build.
        has_sources: bool,
    },
}

/// Returns the warning about a variable without a value.
pub(crate) fn unset(name: &str) -> String {
    format!("the variable {name} is not set and defaults to an empty string")
}

/// Returns the same warning for an env file, in which a `$` is often part of a password.
pub(crate) fn unset_in_file(name: &str) -> String {
    format!(
        "{}; if the $ is part of the value, put the value in single quotes",
        unset(name)
    )
}

fn place(f: &mut fmt::Formatter<'_>, file: &Path, at: Option<Position>, path: &str) -> fmt::Result {
    write!(f, "{}:", file.display())?;
    if let Some(at) = at {
        write!(f, "{}:", at.line)?;
    }
    f.write_str(" ")?;
    if !path.is_empty() {
        write!(f, "{path}: ")?;
    }
    Ok(())
}

/// Writes the list of further services, or nothing if there are none.
fn others(f: &mut fmt::Formatter<'_>, also: &[String]) -> fmt::Result {
    match also {
        [] => Ok(()),
        [one] => write!(f, " (also in service {one})"),
        _ => write!(f, " (also in services {})", also.join(", ")),
    }
}

impl fmt::Display for ComposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        place(f, &self.file, self.at, &self.path)?;
        f.write_str(&self.problem)?;
        if let Some(cure) = &self.cure {
            write!(f, "; {cure}")?;
        }
        others(f, &self.also)
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        place(f, &self.file, self.at, &self.path)?;
        f.write_str(&self.text)?;
        others(f, &self.also)
    }
}
