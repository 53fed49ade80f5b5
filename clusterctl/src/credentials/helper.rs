//! Runs Docker's credential helpers.

use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::io::Write;
use std::process::{Command, Stdio};

/// Runs `docker-credential-NAME ACTION`. Returns its JSON, or `None` if it has no such credentials.
pub fn call(name: &str, action: &str, input: &str) -> Result<Option<Value>> {
    let program = format!("docker-credential-{name}");
    let mut child = Command::new(&program)
        .arg(action)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| {
            format!("can't run {program}; install it, or remove it from Docker's config.json")
        })?;
    if let Some(mut stdin) = child.stdin.take() {
        // The exit status reports a helper that ends without reading.
        let _ = stdin.write_all(input.as_bytes());
    }
    let output = child.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    match output.status.success() {
        true => Ok(Some(serde_json::from_str(&text).unwrap_or_default())),
        false if text.contains("credentials not found") => Ok(None),
        false => bail!(
            "{program} {action} failed ({}): {:.300}",
            output.status,
            text.trim()
        ),
    }
}
