//! Runs a real dockerd on a node of a lab.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_lab::{Node, paths, wait_for};

const LIMIT: Duration = Duration::from_secs(120);

/// Script that runs dockerd. Its files and cgroups are in clusterd's folders, so that they are removed with the lab.
/// Its argument is a folder with programs that it prefers to the machine's.
const START: &str = r#"PATH=$1:$PATH
exec dockerd --data-root /var/lib/clusterd/docker --exec-root /run/docker --pidfile /run/dockerd.pid \
    -H unix:///run/docker.sock --userland-proxy-path "$(command -v docker-proxy)" \
    --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent /clusterd.docker"#;

/// A running dockerd. It ends with its lab.
pub struct Dockerd(Child);

impl Dockerd {
    /// Starts dockerd, and waits until it responds.
    pub fn start(node: Node<'_>, log: &File) -> Result<Self> {
        let programs = paths::bin_dir()?.with_file_name("peers/docker/bin");
        let child = node
            .command(["sh", "-c", START, "sh", &programs.to_string_lossy()])?
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log.try_clone()?)
            .spawn()
            .context("cannot start dockerd")?;
        wait_for("dockerd responds", LIMIT, || version(node).map(|_| true))?;
        Ok(Self(child))
    }

    /// Stops dockerd and its containers, as a shutdown of the server does.
    pub fn stop(&mut self, node: Node<'_>) -> Result<()> {
        node.run_ok(["sh", "-c", &format!("kill {}", self.0.id())])?;
        wait_for("dockerd has ended", LIMIT, || {
            Ok(self.0.try_wait()?.is_some())
        })
    }
}

/// Returns the path of Compose.
pub fn compose() -> Result<PathBuf> {
    Ok(paths::docker_plugins()?.join("docker-compose"))
}

/// Returns the versions of the node's dockerd and of Compose, for a recording.
pub fn versions(node: Node<'_>) -> Result<String> {
    let compose = node.run_ok([&compose()?.to_string_lossy(), "version", "--short"])?;
    Ok(format!(
        "dockerd {} and Compose {}",
        version(node)?.trim(),
        compose.trim()
    ))
}

fn version(node: Node<'_>) -> Result<String> {
    node.run_ok([
        "docker",
        "--host=unix:///run/docker.sock",
        "version",
        "--format={{.Server.Version}}",
    ])
}
