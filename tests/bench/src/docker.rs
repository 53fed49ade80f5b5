//! Row `docker`: single containers on node1, through the Docker API of each system.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::checks::checked_count;
use super::{IMAGE, System, figure::Figure, http, memory};
use cluster_tests::run;

const LIMIT: Duration = Duration::from_secs(300);
const CONTAINERS: usize = 100;
/// Number of runs of each short command.
const REPEATS: usize = 15;

/// Client for the Docker API of a node.
pub(super) struct Docker(PathBuf);

impl Docker {
    pub(super) fn of(system: &dyn System, node: usize) -> Result<Self> {
        system.docker_socket(node).map(Self)
    }

    /// Runs the `docker` command, and returns its output.
    pub(super) fn cli(&self, words: &[&str]) -> Result<String> {
        let mut command = Command::new("docker");
        command
            .arg(format!("--host=unix://{}", self.0.display()))
            .args(words)
            .env("DOCKER_BUILDKIT", "0");
        Ok(run::with_timeout(&mut command, b"", LIMIT)?
            .checked()?
            .stdout
            .trim()
            .to_owned())
    }

    /// Posts to the socket, and returns the response's body.
    pub(super) fn post(&self, path: &str, kind: &str, body: &[u8]) -> Result<String> {
        http::send(&self.0, "POST", &format!("/v1.41/{path}"), kind, body)
    }

    fn call(&self, method: &str, path: &str, body: Option<Value>) -> Result<Value> {
        http::call(&self.0, method, &format!("/v1.41/{path}"), body.as_ref())
    }

    fn create(&self, path: &str, body: Value) -> Result<String> {
        let created = self.call("POST", path, Some(body))?;
        Ok(created["Id"]
            .as_str()
            .context("the response has no id")?
            .to_owned())
    }

    fn run_true(&self) -> Result<()> {
        let id = self.create(
            "containers/create",
            json!({"Image": IMAGE, "Cmd": ["true"]}),
        )?;
        self.call("POST", &format!("containers/{id}/start"), None)?;
        let ended = self.call("POST", &format!("containers/{id}/wait"), None)?;
        ensure!(ended["StatusCode"] == 0, "the container failed: {ended}");
        self.call("DELETE", &format!("containers/{id}"), None)
            .map(drop)
    }

    fn exec_echo(&self, container: &str) -> Result<()> {
        let exec = json!({"Cmd": ["echo", "done"], "AttachStdout": true});
        let id = self.create(&format!("containers/{container}/exec"), exec)?;
        let output = self.post(&format!("exec/{id}/start"), "application/json", b"{}")?;
        ensure!(output.ends_with("done\n"), "the command printed {output:?}");
        Ok(())
    }
}

/// Returns the time that `work` takes, in seconds.
pub(super) fn seconds<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let start = Instant::now();
    work()?;
    Ok(start.elapsed().as_secs_f64())
}

/// Returns the times of several runs, in milliseconds.
pub(super) fn repeat_ms<T>(runs: usize, work: impl Fn() -> Result<T>) -> Result<Vec<f64>> {
    (0..runs).map(|_| Ok(seconds(&work)? * 1000.0)).collect()
}

/// Measures one system, and passes each figure to `found`.
pub fn measure(
    system: &dyn System,
    mut found: impl FnMut(Option<Figure>) -> Result<()>,
) -> Result<()> {
    let docker = Docker::of(system, 1)?;
    let mut report = |row, unit, runs: &[f64]| found(Figure::of(row, system.name(), unit, runs));
    // The first container creates the default network.
    docker.run_true()?;
    let run = || docker.cli(&["run", "--pull=never", "--rm", IMAGE, "true"]);
    report("docker-run", "ms", &repeat_ms(REPEATS, run)?)?;
    report(
        "docker-run-socket",
        "ms",
        &repeat_ms(REPEATS, || docker.run_true())?,
    )?;

    let start = Instant::now();
    let started = (0..CONTAINERS)
        .map(|_| docker.cli(&["run", "--pull=never", "-d", IMAGE, "sleep", "1000000"]));
    let ids = started.collect::<Result<Vec<_>>>()?;
    report(
        "docker-run-detached-100",
        "s",
        &[start.elapsed().as_secs_f64()],
    )?;
    let shims = system
        .shims()?
        .into_iter()
        .map(memory::proportional_mib)
        .sum::<Result<f64>>()?;
    report(
        "docker-memory-100",
        "MiB",
        &[system.daemons_mib()?[0] + shims],
    )?;

    report(
        "docker-exec",
        "ms",
        &repeat_ms(REPEATS, || docker.cli(&["exec", &ids[0], "true"]))?,
    )?;
    report(
        "docker-exec-socket",
        "ms",
        &repeat_ms(REPEATS, || docker.exec_echo(&ids[0]))?,
    )?;
    let listed = docker.cli(&["ps", "-q", "--no-trunc"])?;
    let running = ids.iter().filter(|id| listed.contains(id.as_str())).count();
    let running = checked_count("running containers", running, CONTAINERS)?;
    report("docker-containers", "tasks", &[running])?;
    let remove: Vec<&str> = ["rm", "-f"]
        .into_iter()
        .chain(ids.iter().map(String::as_str))
        .collect();
    report(
        "docker-remove-100",
        "s",
        &[seconds(|| docker.cli(&remove))?],
    )
}
