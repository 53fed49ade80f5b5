//! Injects the faults of a plan into a lab.

use std::{
    net::Ipv4Addr,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use super::plan::{Action, Lane, MANAGERS, NODES, Plan, Step};
use super::stores;
use crate::{Lab, wait_for};

/// Timeout of a role change after all faults have ended.
const LIMIT: Duration = Duration::from_secs(60);
const DONE: &str = "done";

/// Executes a plan, with one thread per lane. Returns the first error after all lanes have ended.
pub fn run(lab: &Lab, plan: &Plan, print: &(dyn Fn(&str) + Sync)) -> Result<()> {
    let began = Instant::now();
    thread::scope(|scope| {
        let lanes = [Lane::Network, Lane::Processes, Lane::Clocks, Lane::Roles];
        let threads = lanes.map(|lane| {
            scope.spawn(move || {
                plan.lane(lane)
                    .try_for_each(|step| execute(lab, step, began, print))
            })
        });
        let ends = threads.map(|thread| match thread.join() {
            Ok(end) => end,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        ends.into_iter().collect()
    })
}

/// Waits until a step is due and executes it.
fn execute(lab: &Lab, step: &Step, began: Instant, print: &(dyn Fn(&str) + Sync)) -> Result<()> {
    let due = Duration::from_millis(step.at_ms);
    thread::sleep(due.saturating_sub(began.elapsed()));
    print(&format!(
        "{:7.1} s  {}",
        began.elapsed().as_secs_f64(),
        step.action
    ));
    run_action(lab, &step.action, print).with_context(|| step.action.to_string())
}

/// Changes a node's role through the first manager that succeeds, and describes the result.
fn change_role(lab: &Lab, what: &str, node: usize) -> Result<String> {
    let name = lab.node(node).name();
    let words = ["timeout", "10", "clusterctl", "node", what, name];
    let mut result = String::new();
    // A node isn't demoted through itself, since it then couldn't report the result. For a promotion, it is the last
    // choice: it may be the only manager left.
    let own = (what == "promote").then_some(node);
    let others = (1..=MANAGERS).filter(|through| *through != node);
    for through in others.chain(own) {
        let output = lab.node(through).run(words)?;
        if output.status.success() {
            return Ok(format!("           {what} {name}: {DONE}"));
        }
        // This node may be a worker now, or disconnected.
        let why = output.stderr.lines().last().unwrap_or("timeout");
        result = format!("           {what} {name}: {why}");
    }
    Ok(result)
}

fn run_action(lab: &Lab, action: &Action, print: &(dyn Fn(&str) + Sync)) -> Result<()> {
    let signal = |nodes: &[usize], signal| -> Result<()> {
        for node in nodes {
            if let Some(daemon) = lab.node(*node).clusterd()? {
                daemon.signal(signal)?;
            }
        }
        Ok(())
    };
    match action {
        Action::Partition(pairs) => partition(lab, pairs),
        Action::Heal => partition(lab, &[]),
        Action::Kill(nodes) => {
            // Kill all at the same time, then wait for each.
            signal(nodes, libc::SIGKILL)?;
            nodes.iter().try_for_each(|node| lab.node(*node).kill())
        }
        Action::LoseStore(node) => stores::lose(lab, *node),
        Action::RevertStore(node) => stores::revert(lab, *node).map(print),
        Action::Start(nodes) => start(lab, nodes),
        Action::Pause(nodes) => signal(nodes, libc::SIGSTOP),
        Action::Resume(nodes) => signal(nodes, libc::SIGCONT),
        Action::Clock(node, seconds) => lab.node(*node).set_clock(seconds * 1_000),
        // A role change may fail without a majority: only print its result.
        Action::Demote(node) => change_role(lab, "demote", *node).map(|result| print(&result)),
        Action::Promote(node) => change_role(lab, "promote", *node).map(|result| print(&result)),
    }
}

/// Replaces the current partition. Each pair is a receiver and a sender whose packets it drops.
fn partition(lab: &Lab, pairs: &[(usize, usize)]) -> Result<()> {
    for node in 1..=NODES {
        let senders: Vec<Ipv4Addr> = pairs
            .iter()
            .filter(|(receiver, _)| *receiver == node)
            .map(|(_, sender)| lab.node(*sender).address())
            .collect();
        lab.node(node).drop_packets_from(&senders)?;
    }
    Ok(())
}

/// Starts clusterd on several nodes in parallel: a node may wait for another before its socket accepts connections.
fn start(lab: &Lab, nodes: &[usize]) -> Result<()> {
    thread::scope(|scope| {
        let starts: Vec<_> = nodes
            .iter()
            .map(|node| scope.spawn(|| lab.node(*node).start()))
            .collect();
        starts.into_iter().try_for_each(|start| match start.join() {
            Ok(end) => end,
            Err(panic) => std::panic::resume_unwind(panic),
        })
    })
}

/// Ends all faults.
pub fn heal(lab: &Lab) -> Result<()> {
    partition(lab, &[])?;
    let mut stopped = Vec::new();
    for node in 1..=NODES {
        lab.node(node).set_clock(0)?;
        match lab.node(node).clusterd()? {
            Some(daemon) => daemon.signal(libc::SIGCONT)?,
            None => stopped.push(node),
        }
    }
    start(lab, &stopped)?;
    for node in 1..=MANAGERS {
        let name = lab.node(node).name();
        wait_for(format!("{name} is a manager again"), LIMIT, || {
            let result = change_role(lab, "promote", node)?;
            ensure!(result.ends_with(DONE), "{result}");
            Ok(true)
        })?;
    }
    Ok(())
}
