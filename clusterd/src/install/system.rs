//! Runs the system's tools, and reports progress.

use anyhow::{Context, Result, bail};
use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// `PATH` of a systemd service. That of `su` or of an SSH command may lack the `sbin` folders.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Lines of a failed tool's output that the error quotes.
const QUOTED_LINES: usize = 20;

/// Prints a line of progress. A lost terminal doesn't interrupt the installation.
pub fn report(line: impl Display) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Returns true if a service would find `program`.
pub fn has(program: &str) -> bool {
    std::env::split_paths(PATH).any(|folder| folder.join(program).is_file())
}

/// Runs `program`, and returns its standard output without the final newline.
///
/// # Errors
/// If it can't start or fails. The error quotes the end of its output.
pub fn run(program: impl AsRef<Path>, args: &[&str]) -> Result<String> {
    let program: PathBuf = program.as_ref().into();
    let shown = format!("{} {}", program.display(), args.join(" "));
    let output = Command::new(&program)
        .args(args)
        .env("PATH", PATH)
        .env("DEBIAN_FRONTEND", "noninteractive")
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("can't run `{shown}`"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        return Ok(stdout.trim_end().to_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = stdout.lines().chain(stderr.lines()).collect();
    let end = lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n");
    bail!("`{shown}` failed ({}):\n{end}", output.status)
}
