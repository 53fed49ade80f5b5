//! Row `port-change`: time until the rules of a large cluster's nodes no longer lead to a removed task.
//!
//! A node changes the rules for published ports last, so its kernel's notice of that transaction ends the measurement.

use std::{
    os::fd::{AsFd, AsRawFd, OwnedFd},
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use nix::{
    poll::{PollFd, PollFlags, poll},
    sys::socket::{AddressFamily, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, socket},
    time::ClockId,
    unistd::Pid,
};
use serde_json::{Map, json};

use super::{
    IMAGE,
    checks::checked_tasks,
    figure::{Figure, p99},
    ports::deploy,
};
use cluster_tests::sockets::open_on;
use cluster_tests::{Lab, Node, paths, run};

const NODES: usize = 50;
const TASKS: usize = 1_000;
/// Number of services that each deploy adds. The nodes share this machine's CPUs, so starts would time out if all began at once.
const SERVICES_PER_DEPLOY: usize = 10;
/// Number of changes with a preferred node, and of those without.
const PREFERRED_CHANGES: usize = 100;
const SHARED_CHANGES: usize = 20;
/// Time in which all nodes together have handled a change and the task's end.
const PERIOD: Duration = Duration::from_millis(1_000);
const SETTLING: Duration = Duration::from_secs(5);
const TIMEOUT_MS: u16 = 30_000;

/// Measures with all tasks in one service and in 100, always on one network.
///
/// # Errors
/// If the cluster doesn't start or a change fails.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for services in [1, 100] {
        let mut cluster = Cluster::up(bin_dir, services)?;
        let (all, cpu) = cluster.shared()?;
        let one = cluster.preferred()?;
        let tasks = checked_tasks(cluster.lab.node(1), "many", cluster.replicas.iter().sum())?;
        let row = format!("port-change-{services}-tasks");
        figures.extend(Figure::of(&row, "ours", "tasks", &[tasks]));
        let rows = [
            ("cpu", vec![cpu]),
            ("all-nodes", all),
            ("one-node-p99", vec![p99(&one)]),
            ("one-node", one),
        ];
        figures.extend(rows.into_iter().filter_map(|(row, runs)| {
            Figure::of(
                &format!("port-change-{services}-{row}"),
                "ours",
                "ms",
                &runs,
            )
        }));
    }
    Ok(figures)
}

struct Cluster {
    lab: Lab,
    /// Number of tasks of each service.
    replicas: Vec<usize>,
    /// Daemon of each node. The first is the manager.
    daemons: Vec<i32>,
}

impl Cluster {
    fn up(bin_dir: &Path, services: usize) -> Result<Self> {
        let lab = Lab::builder()
            .nodes(NODES)
            .bin_dir(bin_dir.to_owned())
            .up()?;
        let image = paths::image("busybox")?.display().to_string();
        let mut daemons = Vec::new();
        for node in lab.nodes() {
            node.run_ok(["clusterctl", "image", "load", "-i", &image])?;
            daemons.push(node.clusterd()?.context("a clusterd has ended")?.pid);
        }
        // Enough that the last change leaves `TASKS`.
        let each = (TASKS + PREFERRED_CHANGES + SHARED_CHANGES).div_ceil(services);
        let service = |n| {
            let spec = json!({
                "image": IMAGE, "command": "sleep 1000000", "stop_signal": "SIGKILL",
                "ports": [format!("{}:80", 8000 + n)], "deploy": {"replicas": each},
            });
            (format!("t{n}"), spec)
        };
        for first in (0..services).step_by(SERVICES_PER_DEPLOY) {
            let count = services.min(first + SERVICES_PER_DEPLOY);
            let specs: Map<_, _> = (0..count).map(service).collect();
            deploy(&lab, "many", &json!({"services": specs}).to_string())?;
        }
        thread::sleep(SETTLING);
        Ok(Self {
            lab,
            replicas: vec![each; services],
            daemons,
        })
    }

    /// Returns the delays until the last node, and a worker's processor time per change, in milliseconds. The delays
    /// contain the work of all nodes, which share this machine.
    fn shared(&mut self) -> Result<(Vec<f64>, f64)> {
        let (before, all): (_, Vec<_>) = (self.worker_cpu_ms()?, (1..=NODES).collect());
        let delays = (0..SHARED_CHANGES)
            .map(|_| self.remove_task(&all))
            .collect::<Result<_>>()?;
        Ok((
            delays,
            (self.worker_cpu_ms()? - before) / SHARED_CHANGES as f64,
        ))
    }

    /// Returns the delays of one worker after the other. That worker and the manager run before all others, as if they had
    /// machines of their own.
    fn preferred(&mut self) -> Result<Vec<f64>> {
        let _own = Priority::raise(Pid::this().as_raw())?;
        let _manager = Priority::raise(self.daemons[0])?;
        let workers = (2..=NODES).cycle().take(PREFERRED_CHANGES);
        workers
            .map(|node| {
                let _worker = Priority::raise(self.daemons[node - 1])?;
                self.remove_task(&[node])
            })
            .collect()
    }

    /// Returns the milliseconds from the start of `service scale` until these nodes have changed their rules.
    fn remove_task(&mut self, nodes: &[usize]) -> Result<f64> {
        let largest = self
            .replicas
            .iter_mut()
            .enumerate()
            .max_by_key(|(_, count)| **count);
        let (service, count) = largest.context("no service")?;
        *count -= 1;
        let scale = format!("many_t{service}={count}");
        let mut command =
            self.lab
                .node(1)
                .command(["clusterctl", "service", "scale", "--detach", &scale])?;
        let sockets = nodes.iter().map(|node| watch_rules(self.lab.node(*node)));
        let sockets: Vec<_> = sockets.collect::<Result<_>>()?;
        let start = Instant::now();
        let mut client = command.stdout(Stdio::null()).spawn()?;
        for socket in &sockets {
            let ready = poll(
                &mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)],
                TIMEOUT_MS,
            )?;
            ensure!(ready > 0, "a node kept its rules after {scale}");
        }
        let delay = start.elapsed();
        ensure!(client.wait()?.success(), "{scale} failed");
        thread::sleep(PERIOD);
        Ok(delay.as_secs_f64() * 1e3)
    }

    /// Returns the mean processor time of the workers' daemons.
    fn worker_cpu_ms(&self) -> Result<f64> {
        let mut sum = Duration::ZERO;
        for pid in &self.daemons[1..] {
            sum += Duration::from(ClockId::pid_cpu_clock_id(Pid::from_raw(*pid))?.now()?);
        }
        Ok(sum.as_secs_f64() * 1e3 / (NODES - 1) as f64)
    }
}

/// Returns a socket that becomes readable with the next change of a node's nftables.
fn watch_rules(node: Node<'_>) -> Result<OwnedFd> {
    open_on(node, || {
        let fd = socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            SockProtocol::NetlinkNetFilter,
        )?;
        bind(
            fd.as_raw_fd(),
            &NetlinkAddr::new(0, 1 << (libc::NFNLGRP_NFTABLES - 1)),
        )?;
        Ok(fd)
    })
}

/// Real-time priority of all threads of a process, until it is dropped.
struct Priority(i32);

impl Priority {
    fn raise(pid: i32) -> Result<Self> {
        let priority = Self(pid);
        priority.set("--rr", "1").map(|()| priority)
    }

    fn set(&self, policy: &str, level: &str) -> Result<()> {
        let mut chrt = Command::new("chrt");
        chrt.args(["--all-tasks", policy, "--pid", level, &self.0.to_string()]);
        let mut attempt = || {
            run::with_timeout(&mut chrt, b"", SETTLING)?
                .checked()
                .map(drop)
        };
        // Fails if a thread ends meanwhile.
        attempt().or_else(|_| attempt())
    }
}

impl Drop for Priority {
    fn drop(&mut self) {
        let _ = self.set("--other", "0");
    }
}
