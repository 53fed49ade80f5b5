//! Measures the limits of one manager with the program `scale`: a million tasks, two thousand agents.

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};

use super::{figure::Figure, memory, node_number};
use cluster_tests::{Lab, lab::daemon, run};

/// Measurements of this project only, in this order.
pub const ROWS: [&str; 2] = ["scale-tasks", "scale-agents"];

const AGENTS: usize = 2_000;
const LIMIT: Duration = Duration::from_secs(120);
const TASKS_LIMIT: Duration = Duration::from_secs(900);
/// Duration of the measurement of the manager's processor time.
const CPU_PERIOD: Duration = Duration::from_secs(20);

/// Measures the placement of a million tasks on ten thousand nodes by one manager.
///
/// # Errors
/// If `scale` fails, takes too long, or prints invalid figures.
pub fn tasks(bin_dir: &Path) -> Result<Vec<Figure>> {
    let mut command = Command::new(bin_dir.join("scale"));
    let output = run::with_timeout(command.arg("tasks"), b"", TASKS_LIMIT)?.checked()?;
    output
        .stdout
        .lines()
        .map(|line| {
            let read: PrintedFigure =
                serde_json::from_str(line).with_context(|| format!("scale printed {line:?}"))?;
            let unit = ["s", "MiB", "tasks"]
                .into_iter()
                .find(|unit| *unit == read.unit);
            let unit = unit.with_context(|| format!("scale printed the unit {:?}", read.unit))?;
            Figure::of(&read.row, &read.system, unit, &read.runs).context("scale measured nothing")
        })
        .collect()
}

/// A figure that `scale` printed.
#[derive(serde::Deserialize)]
struct PrintedFigure {
    row: String,
    system: String,
    unit: String,
    runs: Vec<f64>,
}

/// The process that simulates the agents, killed on drop.
pub(super) struct Agents {
    child: Child,
    /// Number of open sessions, sent after each change.
    open: Receiver<usize>,
}

impl Drop for Agents {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Agents {
    pub(super) fn start(lab: &Lab, count: usize) -> Result<Self> {
        let token = lab
            .node(1)
            .run_ok(["clusterctl", "join-token", "--quiet", "worker"])?;
        let mut child = Command::new(cluster_tests::paths::bin_dir()?.join("scale"))
            .args([
                "agents",
                "--count",
                &count.to_string(),
                "--token",
                token.trim(),
            ])
            .args(lab.nodes().map(|node| format!("{}:2377", node.address())))
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start scale")?;
        let out = child.stdout.take().context("scale has no output")?;
        let (tx, open) = mpsc::channel();
        // The thread ends with the process.
        thread::spawn(move || {
            let numbers = BufReader::new(out)
                .lines()
                .map_while(Result::ok)
                .filter_map(|line| line.parse().ok());
            for number in numbers {
                if tx.send(number).is_err() {
                    return;
                }
            }
        });
        Ok(Self { child, open })
    }

    /// Waits until the number of open sessions meets a condition.
    pub(super) fn wait(&self, what: &str, wanted: impl Fn(usize) -> bool) -> Result<()> {
        let end = Instant::now() + LIMIT;
        let mut last = 0;
        loop {
            match self
                .open
                .recv_timeout(end.saturating_duration_since(Instant::now()))
            {
                Ok(open) if wanted(open) => return Ok(()),
                Ok(open) => last = open,
                Err(RecvTimeoutError::Timeout) => {
                    bail!("{what}: {last} sessions after {} s", LIMIT.as_secs())
                }
                Err(RecvTimeoutError::Disconnected) => bail!("{what}: the agents have ended"),
            }
        }
    }
}

/// Connects two thousand agents to a cluster of three managers. Measures the leader's processor and memory use, and the
/// time until all agents have reconnected after the leader was killed.
///
/// # Errors
/// If not all agents can connect.
pub fn agents(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = Lab::builder()
        .nodes(super::NODES)
        .managers(super::NODES)
        .bin_dir(bin_dir.to_owned())
        .up()?;
    let agents = Agents::start(&lab, AGENTS)?;
    agents.wait("all agents have joined", |open| open == AGENTS)?;
    let leader = leader(&lab)?;
    let record = lab.record();
    let name = lab.node(leader).name();
    let pid = daemon::running(record, name)?
        .with_context(|| format!("no clusterd on {name}"))?
        .pid;
    let (start, before) = (Instant::now(), cpu_seconds(pid)?);
    thread::sleep(CPU_PERIOD);
    let percent = (cpu_seconds(pid)? - before) / start.elapsed().as_secs_f64() * 100.0;
    ensure!(
        agents.open.try_iter().all(|open| open == AGENTS),
        "sessions were lost"
    );
    let resident = memory::resident_mib(pid)?;
    let start = Instant::now();
    lab.node(leader).kill()?;
    agents.wait("the agents notice the leader's loss", |open| {
        open < AGENTS / 2
    })?;
    agents.wait("all agents have reconnected", |open| open == AGENTS)?;
    let back = start.elapsed().as_secs_f64();
    let row = |what: &str| format!("scale-agents-{what}");
    [
        Figure::of(&row("processor"), "ours", "%", &[percent]),
        Figure::of(&row("memory"), "ours", "MiB", &[resident]),
        Figure::of(&row("back"), "ours", "s", &[back]),
        Figure::of(&row("sessions"), "ours", "agents", &[AGENTS as f64]),
    ]
    .into_iter()
    .map(|figure| figure.context("no figure"))
    .collect()
}

fn leader(lab: &Lab) -> Result<usize> {
    let status = lab
        .node(1)
        .run_json(["clusterctl", "status", "--format", "json"])?;
    let name = status.get("leader").and_then(|name| name.as_str());
    node_number(lab, name.context("the cluster has no leader")?)
}

/// Returns the processor time that a process has used, in seconds.
pub fn cpu_seconds(pid: i32) -> Result<f64> {
    let path = format!("/proc/{pid}/stat");
    let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    // The command name in brackets may contain anything. After it, fields 12 and 13 are user and system time.
    let (_, rest) = text
        .rsplit_once(')')
        .context("the command name is missing")?;
    let ticks: f64 = rest
        .split_whitespace()
        .skip(11)
        .take(2)
        .map(|field| field.parse::<f64>())
        .sum::<Result<f64, _>>()
        .with_context(|| format!("{path}: {text}"))?;
    let hertz = nix::unistd::sysconf(nix::unistd::SysconfVar::CLK_TCK)?;
    Ok(ticks / hertz.context("no clock ticks")? as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_increases_with_work() {
        let own = i32::try_from(std::process::id()).expect("a pid");
        let before = cpu_seconds(own).expect("before");
        let mut sum = 0u64;
        while cpu_seconds(own).expect("after") <= before {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
    }
}
