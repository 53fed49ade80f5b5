//! Runs the benchmarks on this project.

use std::os::unix::fs::MetadataExt;
use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::writes::{self, Writes};
use super::{COMMAND, IMAGE, MEMORY_LIMIT, NODES, System, Task, memory, node_number};
use cluster_tests::{Lab, lab::daemon, paths, procfs, run, wait_for};

const NETWORK: &str = "bench";
/// Name of the only service in each stack. The stack has the name that the benchmark gives to its service.
const SERVICE: &str = "t";
const LIMIT: Duration = Duration::from_secs(60);
/// Timeout of one write while the leader is missing.
const WRITE_LIMIT: Duration = Duration::from_secs(2);

/// A cluster of three managers.
pub struct Ours {
    lab: Lab,
}

impl Ours {
    /// Creates the cluster and the network, and loads the image on all nodes.
    pub fn up(bin_dir: PathBuf) -> Result<Self> {
        let lab = Lab::builder()
            .nodes(NODES)
            .managers(NODES)
            .neighbour()
            .clusterd_arg(format!("--insecure-registry={}", super::release::REGISTRY))
            .bin_dir(bin_dir)
            .up()?;
        let image = paths::image("busybox")?.display().to_string();
        for node in lab.nodes() {
            node.run_ok(["clusterctl", "image", "load", "-i", &image])?;
        }
        lab.node(1)
            .run_ok(["clusterctl", "network", "create", "-d", "overlay", NETWORK])?;
        Ok(Self { lab })
    }

    /// Returns the running tasks of the service with this full name.
    ///
    /// # Errors
    /// If there is no such service.
    pub fn tasks_of(&self, name: &str) -> Result<Vec<Task>> {
        let mut tasks = Vec::new();
        for row in self.json(&["service", "ps", name])? {
            if row.pointer("/status/state").and_then(Value::as_str) == Some("running") {
                tasks.push(
                    task(&row)
                        .with_context(|| format!("missing fields in a running task: {row}"))?,
                );
            }
        }
        Ok(tasks)
    }

    /// Runs a clusterctl command that lists objects, and returns them.
    fn json(&self, words: &[&str]) -> Result<Vec<Value>> {
        let all = ["clusterctl"]
            .iter()
            .chain(words)
            .chain(&["--format", "json"]);
        let value = self.lab.node(1).run_json(all.copied())?;
        value
            .as_array()
            .cloned()
            .with_context(|| format!("{words:?} didn't print a JSON list"))
    }
}

impl System for Ours {
    fn name(&self) -> &'static str {
        "ours"
    }

    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn docker_socket(&self, number: usize) -> Result<PathBuf> {
        Ok(self
            .lab
            .node(number)
            .socket()?
            .with_file_name("docker.sock"))
    }

    fn deploy(&self, service: &str, replicas: usize, node: Option<&str>) -> Result<()> {
        let limits = json!({"cpus": "0.5", "memory": MEMORY_LIMIT});
        let mut deploy = json!({"replicas": replicas, "resources": {"limits": limits}});
        if let Some(node) = node {
            deploy["placement"] = json!({"constraints": [format!("node.hostname=={node}")]});
        }
        // JSON is valid YAML.
        let file = json!({
            "services": {SERVICE: {
                "image": IMAGE, "command": COMMAND, "networks": [NETWORK], "deploy": deploy,
            }},
            "networks": {NETWORK: {"external": true}},
        });
        let words = ["clusterctl", "deploy", "--detach", "-c", "-", service];
        let mut command = self.lab.node(1).command(words)?;
        run::with_timeout(&mut command, file.to_string().as_bytes(), LIMIT)?
            .checked()
            .map(drop)
    }

    fn dns_name(&self, service: &str) -> String {
        format!("{service}_{SERVICE}")
    }

    fn tasks(&self, service: &str) -> Result<Vec<Task>> {
        self.tasks_of(&self.dns_name(service))
    }

    fn update(&self, service: &str) -> Result<()> {
        let name = self.dns_name(service);
        let words = [
            "clusterctl",
            "service",
            "update",
            "--detach",
            "--env-add",
            "V=2",
            &name,
        ];
        self.lab.node(1).run_ok(words).map(drop)
    }

    fn remove(&self, service: &str) -> Result<()> {
        self.lab
            .node(1)
            .run_ok(["clusterctl", "stack", "rm", "--detach", service])
            .map(drop)
    }

    fn containers(&self) -> Result<usize> {
        let is_shim = |pid: &i32| {
            std::fs::read_to_string(format!("/proc/{pid}/comm"))
                .is_ok_and(|name| name.trim() != "clusterd-net")
        };
        Ok(self.shims()?.into_iter().filter(is_shim).count())
    }

    fn daemons_mib(&self) -> Result<Vec<f64>> {
        let record = self.lab.record();
        let mut all = Vec::new();
        for node in &record.nodes {
            let daemon = daemon::running(record, &node.name)?;
            all.push(memory::resident_mib(
                daemon
                    .with_context(|| format!("no clusterd on {}", node.name))?
                    .pid,
            )?);
        }
        Ok(all)
    }

    fn leader(&self) -> Result<usize> {
        let nodes = self.json(&["node", "ls"])?;
        let leads = |row: &&Value| row.get("leader").and_then(Value::as_bool) == Some(true);
        let name = nodes
            .iter()
            .find(leads)
            .and_then(|row| row.pointer("/description/hostname")?.as_str());
        node_number(&self.lab, name.context("the cluster has no leader")?)
    }

    fn write(&self, through: usize, service: &str) -> bool {
        let file = json!({"services": {SERVICE: {
            "image": IMAGE, "command": COMMAND, "deploy": {"replicas": 0},
        }}});
        let words = ["clusterctl", "deploy", "--detach", "-c", "-", service];
        self.lab
            .node(through)
            .command(words)
            .is_ok_and(|mut command| {
                run::with_timeout(&mut command, file.to_string().as_bytes(), WRITE_LIMIT)
                    .is_ok_and(|output| output.status.success())
            })
    }

    fn writes(&self, prefix: &str, clients: usize, count: usize) -> Result<Writes> {
        let holder = self.lab.node(self.leader()?).holder_pid()?;
        let socket = format!("/proc/{holder}/root/run/clusterd/clusterd.sock");
        writes::to_clusterd(socket.as_ref(), prefix, clients, count)
    }

    fn many_clients(&self) -> usize {
        64
    }

    fn kill(&self, number: usize) -> Result<()> {
        self.lab.node(number).kill()
    }

    fn restart(&self, number: usize) -> Result<bool> {
        self.lab.node(number).start()?;
        self.wait_ready()?;
        wait_for("all managers can be reached", LIMIT, || {
            let nodes = self.json(&["node", "ls"])?;
            let reached = |row: &Value| row.get("reachable").and_then(Value::as_bool) == Some(true);
            Ok(nodes.iter().all(reached))
        })?;
        Ok(true)
    }

    fn wait_ready(&self) -> Result<()> {
        self.lab.wait_ready()
    }

    fn shims(&self) -> Result<Vec<i32>> {
        // Shims and `clusterd-net` run the daemons' binary, or a sealed copy of it.
        let record = self.lab.record();
        let mut daemons = Vec::new();
        let mut spaces = Vec::new();
        for node in &record.nodes {
            daemons.extend(daemon::running(record, &node.name)?.map(|id| id.pid));
            spaces.extend(
                record
                    .holder(&node.name)?
                    .and_then(|h| procfs::namespace(h.pid, "mnt")),
            );
        }
        let program = std::fs::metadata(record.bin_dir.join("clusterd"))?.ino();
        let mut shims = Vec::new();
        for process in procfs::processes()? {
            let pid = process.id.pid;
            let exe = format!("/proc/{pid}/exe");
            let runs = std::fs::metadata(&exe).is_ok_and(|file| file.ino() == program)
                || std::fs::read_link(&exe)
                    .is_ok_and(|path| path.to_string_lossy().starts_with("/memfd:shim"));
            let inside = procfs::namespace(pid, "mnt").is_some_and(|space| spaces.contains(&space));
            if runs && inside && !daemons.contains(&pid) && process.state != 'Z' {
                shims.push(pid);
            }
        }
        Ok(shims)
    }
}

fn task(row: &Value) -> Option<Task> {
    let at = row.pointer("/status/at")?.as_i64()?;
    Some(Task {
        node: row.get("hostname")?.as_str()?.to_owned(),
        pid: i32::try_from(row.pointer("/status/pid")?.as_i64()?).ok()?,
        address: row.pointer("/addresses/0/addr")?.as_str()?.parse().ok()?,
        running_since: std::time::Duration::from_millis(u64::try_from(at).ok()?).as_secs_f64(),
    })
}
