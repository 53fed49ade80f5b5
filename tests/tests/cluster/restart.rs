//! Restarts of clusterd keep containers running, and lose no data, even after damage on the disk.

use anyhow::{Context, Result};
use cluster_tests::{Lab, Node, lab, paths, wait_for};
use serde_json::Value;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const STACK: &str = "
services:
  t:
    image: busybox:1
    command: sleep 100000
    networks: [n]
networks: {n: {}}
";
const ENDING: &str = "
services:
  t:
    image: busybox:1
    command: sh -c 'until [ -e /go ]; do sleep 0.1; done'
    deploy:
      placement: {constraints: [node.hostname==node2]}
      restart_policy: {condition: none}
";
const SLOW: &str = "
services:
  t:
    image: 127.0.0.1:5999/nothing:1
    deploy:
      placement: {constraints: [node.hostname==node2]}
      restart_policy: {delay: 1h}
";
const ASSIGNMENTS: &str = "/var/lib/clusterd/agent/assignments";

/// Returns the id, pid (0 without a process) and state of the only task.
fn task(node: &Node<'_>) -> Result<(String, i64, String)> {
    let rows = node.run_json(["clusterctl", "service", "ps", "s_t", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    anyhow::ensure!(
        rows.len() == 1,
        "expected one task, got {}: {rows:?}",
        rows.len()
    );
    let text = |pointer: &str| {
        let value = rows[0].pointer(pointer).and_then(Value::as_str);
        value
            .map(str::to_owned)
            .with_context(|| format!("no {pointer}"))
    };
    let pid = rows[0].pointer("/status/pid").and_then(Value::as_i64);
    Ok((
        text("/id")?,
        pid.unwrap_or_default(),
        text("/status/state")?,
    ))
}

fn scenario(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    let archive = paths::image("busybox")?.display().to_string();
    node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    node.run_ok(["sh", "-c", deploy, "sh", STACK])?;
    let before = task(&node)?;
    let losses = [
        ("half of the file", format!("truncate -s 20 {ASSIGNMENTS}")),
        ("the file's content", format!(": > {ASSIGNMENTS}")),
        ("the file", format!("rm {ASSIGNMENTS}")),
    ];
    for (what, lose) in losses {
        node.kill()?;
        node.run_ok(["sh", "-c", &lose])?;
        node.start()?;
        wait_for("the node is ready and has a session", LIMIT, || {
            let rows = node.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
            let ready = rows.pointer("/0/status/state").and_then(Value::as_str) == Some("ready");
            let kept = node.run(["sh", "-c", &format!("test -s {ASSIGNMENTS}")])?;
            Ok(ready && kept.status.success())
        })?;
        // The new daemon answers DNS requests of existing containers.
        wait_for("the task's name resolves", LIMIT, || {
            let words = ["clusterctl", "exec", "s_t", "nslookup", "tasks.s_t"];
            Ok(node.run(words)?.status.success())
        })?;
        assert_eq!(
            task(&node)?,
            before,
            "the container did not survive the loss of {what}"
        );
    }
    // The container can still be removed.
    node.run_ok(["clusterctl", "stack", "rm", "s"])?;
    let left = node.run_ok([
        "sh",
        "-c",
        "ls /run/clusterd/containers /run/clusterd/netns",
    ])?;
    assert!(!left.contains(&before.0), "{left}");
    Ok(())
}

#[test]
fn containers_survive_the_loss_of_the_saved_assignments() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    lab.passes(scenario(&lab));
}

fn full_disk(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    let dir = "/var/lib/clusterd/raft";
    let mount = format!("mkdir -p {dir} && mount -t tmpfs -o size=4m none {dir}");
    node.run_ok(["sh", "-c", &mount])?;
    node.run_ok(["clusterctl", "init"])?;
    let create = r#"head -c 100000 /dev/zero | clusterctl config create "$0" -"#;
    node.run_ok(["sh", "-c", create, "before"])?;
    // Fill the disk: `dd` fails when there is no more space.
    node.run([
        "sh",
        "-c",
        &format!("dd if=/dev/zero of={dir}/filler bs=1k"),
    ])?;
    let mut kept = vec!["before".to_owned()];
    let refused = loop {
        let name = format!("n{}", kept.len());
        let made = node.run(["sh", "-c", create, &name])?;
        if !made.status.success() {
            break made.stderr;
        }
        kept.push(name);
    };
    // The error comes from the store, or from the end of clusterd.
    assert!(
        refused.contains("No space left") || refused.contains("clusterd"),
        "{refused}"
    );
    wait_for("clusterd has ended", LIMIT, || {
        Ok(lab::daemon::running(lab.record(), node.name())?.is_none())
    })?;
    let log = node.log_tail(5);
    assert!(
        log.contains("this manager's store has failed: the log can't be written to disk"),
        "{log}"
    );
    node.run_ok(["rm", &format!("{dir}/filler")])?;
    node.start()?;
    // The first command after the restart succeeds and returns all acknowledged configs.
    let rows = node.run_json(["clusterctl", "config", "ls", "--format", "json"])?;
    for name in kept {
        let found = rows
            .as_array()
            .context("no list")?
            .iter()
            .any(|row| row["name"].as_str() == Some(&name));
        assert!(found, "{name} was acknowledged but is lost");
    }
    Ok(())
}

#[test]
fn a_manager_with_a_full_disk_reports_it_and_loses_nothing() {
    let lab = Lab::builder().nodes(1).init(false).up().expect("a lab");
    lab.passes(full_disk(&lab));
}

/// A task completes while the manager is down, and the worker restarts before the manager.
fn unreported_completion(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let archive = paths::image("busybox")?.display().to_string();
    worker.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    manager.run_ok(["sh", "-c", deploy, "sh", ENDING])?;
    let (id, pid, _) = task(&manager)?;
    manager.kill()?;
    worker.run_ok(["touch", &format!("/proc/{pid}/root/go")])?;
    wait_for("the container is removed", LIMIT, || {
        let record = format!("/run/clusterd/containers/{id}");
        Ok(!worker.run(["test", "-e", &record])?.status.success())
    })?;
    worker.kill()?;
    worker.start()?;
    manager.start()?;
    wait_for("the manager has the task's final state", LIMIT, || {
        Ok(task(&manager)?.2 != "running")
    })?;
    assert_eq!(task(&manager)?.2, "complete");
    Ok(())
}

#[test]
fn a_completion_without_managers_is_reported_after_a_restart() {
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(unreported_completion(&lab));
}

/// Starts a registry that accepts connections but never responds.
fn silent_registry(node: &Node<'_>) -> Result<std::process::Child> {
    let registry = node
        .command(["busybox", "nc", "-ll", "-p", "5999"])?
        .stdin(std::process::Stdio::piped())
        .spawn()?;
    wait_for("the registry listens", LIMIT, || {
        Ok(!node.run_ok(["ss", "-Hltn", "sport = :5999"])?.is_empty())
    })?;
    Ok(registry)
}

/// An image pull fails while the manager is down, and the worker restarts before the manager. The pull must not be
/// repeated.
fn unreported_rejection(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let is_connected = || -> Result<bool> {
        let words = ["ss", "-Htn", "state", "established", "sport = :5999"];
        Ok(!worker.run_ok(words)?.is_empty())
    };
    let mut registry = silent_registry(&worker)?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy --detach -c - s"#;
    manager.run_ok(["sh", "-c", deploy, "sh", SLOW])?;
    wait_for(
        "the node has connected to the registry",
        LIMIT,
        is_connected,
    )?;
    let (id, ..) = task(&manager)?;
    manager.kill()?;
    registry.kill()?;
    registry.wait()?;
    let end = format!("/var/lib/clusterd/containers/{id}/begun");
    wait_for("the task is rejected on the node", LIMIT, || {
        let shown = worker.run(["cat", &end])?;
        Ok(shown.stdout.contains("refused"))
    })?;
    worker.kill()?;
    let mut registry = silent_registry(&worker)?;
    worker.start()?;
    manager.start()?;
    let known = wait_for("the manager has the task's final state", LIMIT, || {
        Ok(task(&manager)?.2 != "preparing")
    });
    let has_retried = is_connected()?;
    registry.kill()?;
    registry.wait()?;
    known?;
    assert!(!has_retried, "the rejected task was prepared again");
    assert_eq!(task(&manager)?.2, "rejected");
    Ok(())
}

#[test]
fn a_rejected_task_is_not_retried_after_a_restart() {
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(unreported_rejection(&lab));
}
