//! Checks of names and labels from the command line, before a request is sent.

use anyhow::{Result, bail};
use std::path::{Component, PathBuf};

/// Checks a stack's name. It becomes part of the names of its services, which are DNS names.
///
/// # Errors
/// Names the first invalid character, or that the name is empty or too long.
pub fn check_stack(name: &str) -> Result<()> {
    let Some(first) = name.chars().next() else {
        bail!("the stack name is empty")
    };
    if name.len() > 40 {
        bail!("the stack name {name:?} is longer than 40 characters");
    }
    if !first.is_ascii_alphanumeric() {
        bail!("the stack name {name:?} must begin with a letter or a digit");
    }
    match name
        .chars()
        .find(|c| !(c.is_ascii_alphanumeric() || *c == '-' || *c == '_'))
    {
        Some(wrong) => {
            bail!(
                "the stack name {name:?} contains {wrong:?}; only letters, digits, - and _ are allowed"
            )
        }
        None => Ok(()),
    }
}

/// Refuses the name of a Compose file in the place of a stack's.
pub fn not_a_file(name: &str) -> Result<String> {
    match name.rsplit_once('.') {
        Some((_, "yml" | "yaml")) => bail!("name a Compose file with -c"),
        _ => Ok(name.to_owned()),
    }
}

/// Reads the name of a volume, or the path of a data folder. A path may be relative, and may end with a slash.
pub fn volume_or_folder(text: &str) -> Result<String> {
    if !text.contains('/') {
        return Ok(text.to_owned());
    }
    let mut path = PathBuf::new();
    for component in std::path::absolute(text)?.components() {
        if component == Component::ParentDir {
            path.pop();
        } else {
            path.push(component);
        }
    }
    Ok(path.display().to_string())
}

/// Parses a label from the command line: `KEY=VALUE`.
///
/// # Errors
/// If there is no `=`, or no key before it.
pub fn parse_label(text: &str) -> Result<(String, String)> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => bail!("invalid label {text:?}: use KEY=VALUE"),
    }
}
