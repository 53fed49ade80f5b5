//! Short network failures, and the loss of the leader, don't affect the tasks of other nodes.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, lab::links::Cut, paths, wait_for};
use serde_json::Value;
use std::fs;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(60);
/// Default time after which a node is down.
const DEAD_AFTER: Duration = Duration::from_secs(3);
const STACK: &str = "
services:
  t:
    image: busybox:1
    command: sleep 100000
    deploy:
      placement: {constraints: [node.hostname==node2]}
";

/// Returns the ids and pids of all tasks of the service, past and present.
fn tasks(manager: &Node<'_>) -> Result<Vec<(String, i64)>> {
    let rows = manager.run_json(["clusterctl", "service", "ps", "s_t", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    let of = |row: &Value| {
        let id = row.pointer("/id").and_then(Value::as_str);
        let pid = row.pointer("/status/pid").and_then(Value::as_i64);
        Some((id?.to_owned(), pid?))
    };
    let tasks: Option<Vec<_>> = rows.iter().map(of).collect();
    tasks.context("a task without id or process")
}

fn deploy(manager: &Node<'_>, worker: &Node<'_>) -> Result<Vec<(String, i64)>> {
    let archive = paths::image("busybox")?.display().to_string();
    worker.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    manager.run_ok(["sh", "-c", deploy, "sh", STACK])?;
    tasks(manager)
}

/// Returns how often a manager has logged that this node is down.
fn times_down(manager: &Node<'_>, hostname: &str) -> Result<usize> {
    let log = fs::read_to_string(manager.log_path()?)?;
    let field = format!("hostname={hostname}");
    Ok(log
        .lines()
        .filter(|line| line.contains("node is down") && line.contains(&field))
        .count())
}

fn state(manager: &Node<'_>, hostname: &str) -> Result<String> {
    let rows = manager.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    let name = |row: &&Value| {
        row.pointer("/description/hostname").and_then(Value::as_str) == Some(hostname)
    };
    let row = rows.iter().find(name).context("no such node")?;
    let state = row.pointer("/status/state").and_then(Value::as_str);
    Ok(state.context("no state")?.to_owned())
}

/// Returns the time since boot in milliseconds, the clock of the nodes' leases.
fn boot_ms() -> Result<u64> {
    let uptime = fs::read_to_string("/proc/uptime")?;
    let seconds = uptime.split(' ').next().context("no uptime")?;
    Ok(seconds.replace('.', "").parse::<u64>()? * 10)
}

fn short_failures(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let mut before = deploy(&manager, &worker)?;
    let mut downs_by_long_cuts = 0;
    let mut tries = 0;
    // Duration of each cut and pause before it, in milliseconds. The pauses vary the position of TCP's retransmissions.
    let mut cuts = vec![
        (2_900, 800),
        (2_900, 500),
        (2_900, 200),
        (2_900, 0),
        (2_200, 0),
    ];
    while let Some((cut_ms, after_ms)) = cuts.pop() {
        std::thread::sleep(Duration::from_millis(after_ms));
        let began = Instant::now();
        worker.cut(Cut::Silent)?;
        std::thread::sleep(Duration::from_millis(cut_ms));
        worker.heal()?;
        let was_too_long = began.elapsed() >= DEAD_AFTER;
        // Wait for a heartbeat: without one, the next cut would prolong this one.
        let healed = boot_ms()?;
        wait_for("a heartbeat is acknowledged", LIMIT, || {
            let lease = worker.run_ok(["cat", "/run/clusterd/containers/lease"])?;
            Ok(lease.trim().parse::<u64>()? > healed)
        })?;
        // On a slow machine, the cut may have lasted too long: repeat it, and don't count what it has caused.
        if was_too_long {
            tries += 1;
            ensure!(tries < 20, "this machine is too slow to make short cuts");
            lab.wait_ready()?;
            before = deploy(&manager, &worker)?;
            downs_by_long_cuts = times_down(&manager, "node2")?;
            cuts.push((cut_ms, after_ms));
            continue;
        }
        ensure!(
            times_down(&manager, "node2")? == downs_by_long_cuts,
            "the node was down after {cut_ms} ms"
        );
        ensure!(
            tasks(&manager)? == before,
            "its tasks were replaced after {cut_ms} ms"
        );
    }
    Ok(())
}

#[test]
fn a_network_failure_shorter_than_the_limit_restarts_no_task() {
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(short_failures(&lab));
}

/// Creates the cluster in the usual order: one manager, then a worker, then more managers.
fn leader_vanishes(lab: &Lab) -> Result<()> {
    let (first, worker) = (lab.node(1), lab.node(2));
    let others = [lab.node(3), lab.node(4)];
    let addr = first.address().to_string();
    first.run_ok([
        "clusterctl",
        "init",
        "--workers=open",
        "--advertise-addr",
        &addr,
    ])?;
    let target = format!("{addr}:2377");
    let join = |node: &Node<'_>, role: &str| {
        let token = first.run_ok(["clusterctl", "join-token", role, "-q"])?;
        let joined = node.run(["clusterctl", "join", "--token", token.trim(), &target])?;
        ensure!(joined.success(), "{}", joined.stderr);
        anyhow::Ok(joined.stderr)
    };
    join(&worker, "worker")?;
    let has_warning = |message: &str| message.contains("the loss of either stops");
    let message = join(&others[0], "manager")?;
    ensure!(
        has_warning(&message),
        "two managers without a warning: {message}"
    );
    let message = join(&others[1], "manager")?;
    ensure!(
        !has_warning(&message),
        "three managers with a warning: {message}"
    );
    lab.wait_ready()?;
    let before = deploy(&first, &worker)?;
    // Disconnect the leader without closing its connections.
    first.cut(Cut::Silent)?;
    // The new leader checks all nodes without heartbeats at the same time.
    wait_for("the old leader is down", LIMIT, || {
        Ok(state(&others[0], "node1")? == "down")
    })?;
    for manager in &others {
        ensure!(
            times_down(manager, "node2")? == 0,
            "the worker was marked as down with the leader"
        );
    }
    ensure!(
        state(&others[0], "node2")? == "ready",
        "the worker is not ready"
    );
    ensure!(tasks(&others[0])? == before, "its tasks were replaced");
    Ok(())
}

#[test]
fn workers_keep_their_tasks_after_the_loss_of_the_leader() {
    let lab = Lab::builder().nodes(4).init(false).up().expect("a lab");
    lab.passes(leader_vanishes(&lab));
}
