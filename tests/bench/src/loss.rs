//! Measures the recovery time after the loss of a worker and of the leader.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::{NODES, System};
use cluster_tests::{lab::links::Cut, wait_for};

/// Number of tasks in the measurement of a worker's loss.
const TASKS: usize = 6;
/// Number of times that the leader is killed, if the system can restart it.
const KILLS: usize = 20;
const LIMIT: Duration = Duration::from_secs(120);

/// Returns the seconds from a node's disconnection until all tasks run on the others, for a service with tasks on each node.
pub fn worker(system: &dyn System) -> Result<f64> {
    let seconds = cut_off(system, "survive", TASKS)?;
    super::measure::remove(system, "survive")?;
    seconds.context("only the leader has tasks")
}

/// Returns the same for a service whose only task is on that node.
pub fn only_task(system: &dyn System) -> Result<f64> {
    // A task that lands on the leader stays there, so that the next one goes elsewhere.
    for attempt in 0..NODES {
        if let Some(seconds) = cut_off(system, &format!("single{attempt}"), 1)? {
            for earlier in 0..attempt {
                system.remove(&format!("single{earlier}"))?;
            }
            super::measure::remove(system, &format!("single{attempt}"))?;
            return Ok(seconds);
        }
    }
    anyhow::bail!("only the leader gets tasks")
}

/// Deploys a service and cuts off a node with one of its tasks. Returns `None` if only the leader has tasks.
fn cut_off(system: &dyn System, service: &str, replicas: usize) -> Result<Option<f64>> {
    system.deploy(service, replicas, None)?;
    wait_for("all tasks run", LIMIT, || {
        Ok(system.running(service)? >= replicas)
    })?;
    let (leader, tasks) = (system.leader()?, system.tasks(service)?);
    let mut others = (1..=NODES)
        .rev()
        .filter(|number| *number != leader)
        .map(|number| system.lab().node(number));
    let Some(node) = others.find(|node| tasks.iter().any(|task| task.node == node.name())) else {
        return Ok(None);
    };
    let on_other_nodes = || -> Result<usize> {
        let tasks = system.tasks(service)?;
        Ok(tasks.iter().filter(|t| t.node != node.name()).count())
    };
    let start = Instant::now();
    node.cut(Cut::Silent)?;
    let replaced = wait_for("the tasks run on other nodes", LIMIT, || {
        Ok(on_other_nodes()? >= replicas)
    });
    let seconds = start.elapsed().as_secs_f64();
    node.heal()?;
    replaced?;
    system.wait_ready()?;
    Ok(Some(seconds))
}

/// Returns the seconds from SIGKILL to the leader until another manager accepts a write, for each kill.
pub fn leader(system: &dyn System) -> Result<Vec<f64>> {
    let mut all = Vec::new();
    for kill in 0..KILLS {
        let leader = system.leader()?;
        let through = (1..=NODES)
            .find(|number| *number != leader)
            .context("there is only one manager")?;
        let start = Instant::now();
        system.kill(leader)?;
        let mut tries = 0;
        wait_for("a write is accepted", LIMIT, || {
            tries += 1;
            Ok(system.write(through, &format!("kill{kill}-{tries}")))
        })?;
        all.push(start.elapsed().as_secs_f64());
        if !system.restart(leader)? {
            break;
        }
    }
    Ok(all)
}
