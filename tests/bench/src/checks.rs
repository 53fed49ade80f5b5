//! Checks that the set-up of a benchmark has succeeded.

use anyhow::{Context, Result, ensure};
use cluster_tests::Node;

/// Returns the command that runs a script until its first error, including one in a pipeline or a command substitution.
///
/// Bash still ignores an error before `&&`, and in a substitution that is an argument of a command.
pub fn strict_shell(script: &str) -> [&str; 8] {
    [
        "bash",
        "--norc",
        "-o",
        "pipefail",
        "-O",
        "inherit_errexit",
        "-ec",
        script,
    ]
}

/// Returns a count as the value of a figure. Fails if the count differs from the expected one.
pub fn checked_count(things: &str, found: usize, expected: usize) -> Result<f64> {
    ensure!(
        found == expected,
        "found {found} {things}, expected {expected}"
    );
    Ok(found as f64)
}

/// Returns the number of objects that `clusterctl KIND ls` lists. Fails if the number differs from the expected one.
pub fn checked_objects(manager: Node<'_>, kind: &str, expected: usize) -> Result<f64> {
    let listed = manager.run_json(["clusterctl", kind, "ls", "--format", "json"])?;
    let objects = listed
        .as_array()
        .with_context(|| format!("`{kind} ls` printed no list"))?;
    checked_count(&format!("{kind}s"), objects.len(), expected)
}

/// Returns the number of running tasks of a stack. Fails if the number differs from the expected one.
pub fn checked_tasks(manager: Node<'_>, stack: &str, expected: usize) -> Result<f64> {
    let listed = manager.run_json(["clusterctl", "stack", "ps", "--format", "json", stack])?;
    let tasks = listed.as_array().context("`stack ps` printed no list")?;
    let running = tasks
        .iter()
        .filter(|task| task["status"]["state"] == "running" && task["desired"] == "running");
    checked_count("running tasks", running.count(), expected)
}
