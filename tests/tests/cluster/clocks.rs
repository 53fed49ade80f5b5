//! Nodes with wrong clocks: errors name the clock as the cause, and the node recovers when its clock is right again.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node, wait_for};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const HOUR_MS: i64 = 3_600_000;

fn join(node: &Node<'_>, token: &str, manager: &str) -> Result<cluster_tests::Output> {
    node.run(["clusterctl", "join", "--token", token, manager])
}

/// Checks the warnings while a connected node's clock is wrong, and that they disappear afterwards.
fn check_warnings(manager: &Node<'_>, node: &Node<'_>) -> Result<()> {
    let status = || manager.run_ok(["clusterctl", "status"]);
    let said = format!("the clock of node {}", node.name());
    ensure!(!status()?.contains("the clock of"), "all clocks are right");
    node.set_clock(HOUR_MS + HOUR_MS / 2)?;
    wait_for("the status names the clock", LIMIT, || {
        Ok(status()?.contains(&said))
    })?;
    let text = status()?;
    ensure!(
        text.contains("is 1 hour ") && text.contains(" ahead of the leader's"),
        "{text}"
    );
    let list = manager.run_ok(["clusterctl", "node", "ls"])?;
    ensure!(
        list.contains("(its clock is 1 hour ") && list.contains(" ahead)"),
        "{list}"
    );
    ensure!(
        node.log_tail(20).contains("this node's clock is"),
        "{}",
        node.log_tail(20)
    );
    node.set_clock(0)?;
    wait_for("the status has no warning about clocks", LIMIT, || {
        Ok(!status()?.contains("the clock of"))
    })?;
    wait_for("the node's log reports the right clock", LIMIT, || {
        Ok(node.log_tail(20).contains("agrees with the leader's again"))
    })
}

fn scenario(lab: &Lab) -> Result<()> {
    let (manager, node) = (lab.node(1), lab.node(2));
    let address = manager.address().to_string();
    manager.run_ok(["clusterctl", "init"])?;
    let token = manager.run_ok(["clusterctl", "join-token", "worker", "-q"])?;
    for (off_ms, way) in [(HOUR_MS, "ahead of"), (-HOUR_MS, "behind")] {
        node.set_clock(off_ms)?;
        let refused = join(&node, token.trim(), &address)?;
        ensure!(!refused.success(), "the join succeeded: {refused:?}");
        let minutes = ["59", "60"].map(|m| format!("{m} min {way} the manager's at {address}"));
        ensure!(
            minutes.iter().any(|text| refused.stderr.contains(text))
                && refused.stderr.contains("timedatectl set-ntp true"),
            "{refused:?}"
        );
    }
    node.set_clock(0)?;
    join(&node, token.trim(), &address)?.checked()?;
    lab.wait_ready()?;
    check_warnings(&manager, &node)?;
    // Restart the node with a clock before the start of all certificates' validity.
    node.stop()?;
    node.set_clock(-5 * HOUR_MS)?;
    node.start()?;
    wait_for("the status names the clock", LIMIT, || {
        let status = manager.run_ok(["clusterctl", "status"])?;
        Ok(status.contains("the clock of node node2") && status.contains("behind the leader's"))
    })?;
    node.set_clock(0)?;
    lab.wait_ready()
}

#[test]
fn errors_caused_by_a_wrong_clock_name_it() {
    let lab = Lab::builder()
        .nodes(2)
        .init(false)
        .false_clocks()
        .up()
        .expect("a lab");
    scenario(&lab).expect("the scenario succeeds");
}

const DAY_MS: i64 = 24 * HOUR_MS;

/// Returns the current certificate of each node.
fn certificates(lab: &Lab) -> Result<Vec<String>> {
    let cat = ["cat", "/var/lib/clusterd/identity/node.crt"];
    lab.nodes().map(|node| node.run_ok(cat)).collect()
}

/// Stops the whole cluster and starts it with the clocks at this number of days. Waits until each node has a new
/// certificate.
fn restart_after(lab: &Lab, days: i64) -> Result<()> {
    let before = certificates(lab)?;
    for node in lab.nodes() {
        node.stop()?;
        node.set_clock(days * DAY_MS)?;
    }
    for node in lab.nodes() {
        node.start()?;
    }
    lab.wait_ready()?;
    wait_for("each node has a new certificate", LIMIT, || {
        let now = certificates(lab)?;
        Ok(before.iter().zip(&now).all(|(before, now)| before != now))
    })?;
    // The new certificates work: read through a worker. The managers may still elect a leader.
    let (manager, worker, network) = (lab.node(1), lab.node(4), format!("day{days}"));
    wait_for("a change is accepted", LIMIT, || {
        let created = manager.run(["clusterctl", "network", "create", &network])?;
        let list = worker.run_ok(["clusterctl", "network", "ls"])?;
        ensure!(list.contains(&network), "{}{list}", created.stderr);
        Ok(true)
    })
}

#[test]
fn certificates_are_renewed_even_if_all_have_expired() {
    let lab = Lab::builder()
        .nodes(4)
        .managers(3)
        .false_clocks()
        .up()
        .expect("a lab");
    // Certificates are valid for 90 days, so those issued on day 75 have expired on day 175.
    // Day 500 is beyond the grace period. On day 1, all certificates come from the future.
    for days in [75, 175, 500, 1] {
        if let Err(error) = restart_after(&lab, days) {
            for node in lab.nodes() {
                eprintln!("{}:\n{}", node.name(), node.log_tail(40));
            }
            panic!("day {days}: {error:?}");
        }
    }
}
