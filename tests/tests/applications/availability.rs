//! The availability of a node: `pause` keeps its tasks, `drain` moves them to other nodes, `active` accepts new ones.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, wait_for};
use serde_json::Value;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const STACK: &str = "
services:
  t:
    image: busybox:1
    command: sleep 100000
    deploy: {replicas: 4}
";

/// Returns the ids and pids of the running tasks on a node.
fn running(asked: &Node<'_>, on: &Node<'_>) -> Result<Vec<(String, i64)>> {
    let ps = ["clusterctl", "node", "ps", "--format", "json"];
    let filter = ["-f", "desired-state=running", on.name()];
    let rows = asked.run_json(ps.into_iter().chain(filter))?;
    let rows = rows.as_array().context("no list")?.iter();
    let runs = |row: &&Value| row.pointer("/status/state").is_some_and(|s| s == "running");
    let task = |row: &Value| {
        let id = row.pointer("/id")?.as_str()?.to_owned();
        Some((id, row.pointer("/status/pid")?.as_i64()?))
    };
    let mut all: Vec<_> = rows
        .filter(runs)
        .map(|row| task(row).context("a running task has no pid"))
        .collect::<Result<_>>()?;
    all.sort_unstable();
    Ok(all)
}

fn scenario(lab: &Lab) -> Result<()> {
    let (manager, drained) = (lab.node(1), lab.node(2));
    let archive = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    manager.run_ok(["sh", "-c", deploy, "sh", STACK])?;
    let before = (running(&manager, &manager)?, running(&manager, &drained)?);
    ensure!(before.0.len() == 2 && before.1.len() == 2, "{before:?}");
    let set_availability = |availability: &str| -> Result<()> {
        let update = ["clusterctl", "node", "update", "--availability"];
        manager.run_ok(update.into_iter().chain([availability, drained.name()]))?;
        let shown = manager.run_json(["clusterctl", "node", "inspect", drained.name()])?;
        let now = shown.pointer("/0/spec/availability");
        ensure!(now.is_some_and(|now| now == availability), "{shown}");
        Ok(())
    };
    let scale = |to: &str| manager.run_ok(["clusterctl", "service", "scale", &format!("s_t={to}")]);

    set_availability("pause")?;
    scale("6")?;
    assert_eq!(
        running(&manager, &drained)?,
        before.1,
        "existing tasks stay"
    );
    assert_eq!(
        running(&manager, &manager)?.len(),
        4,
        "new tasks run on the other node"
    );

    set_availability("drain")?;
    wait_for("the tasks run on the other node", LIMIT, || {
        Ok(running(&manager, &manager)?.len() == 6 && running(&manager, &drained)?.is_empty())
    })?;
    let kept = running(&manager, &manager)?;
    ensure!(
        before.0.iter().all(|task| kept.contains(task)),
        "the drain restarted containers on another node: {before:?}, {kept:?}"
    );
    wait_for("the drained node's containers have ended", LIMIT, || {
        Ok((before.1.iter())
            .all(|(_, pid)| !std::path::Path::new(&format!("/proc/{pid}")).exists()))
    })?;

    set_availability("active")?;
    scale("8")?;
    assert_eq!(
        running(&manager, &drained)?.len(),
        2,
        "the node accepts tasks again"
    );
    ensure!(
        (kept.iter()).all(|task| running(&manager, &manager).is_ok_and(|now| now.contains(task)))
    );
    Ok(())
}

#[test]
fn a_drain_moves_only_the_tasks_of_its_node() {
    let lab = Lab::builder().nodes(2).managers(1).up().expect("a lab");
    lab.passes(scenario(&lab));
}
