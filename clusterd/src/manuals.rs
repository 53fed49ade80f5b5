//! `clusterd man` and `clusterd completions`.

use crate::cli::Cli;
use anyhow::{Context, Result};
use clap::CommandFactory;
use clap_complete::Shell;
use std::io::Write;
use std::path::Path;

/// Writes the man pages to `dir`.
///
/// # Errors
/// If they can't be written.
pub fn write_pages(dir: &Path) -> Result<()> {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        .with_context(|| format!("can't write man pages to {}", dir.display()))
}

/// Prints the completion script for `shell`.
///
/// # Errors
/// If standard output is closed.
pub fn print_completions(shell: Shell) -> Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "clusterd", &mut script);
    Ok(std::io::stdout().lock().write_all(&script)?)
}
