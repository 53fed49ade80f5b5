//! Rights of workers: none gains the power of another node, and a strict one sees only its own tasks.

use anyhow::Result;
use cluster_tests::{Lab, Node, paths, run};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(240);

/// Runs a function of `workers.sh` on a node.
fn step(node: Node<'_>, name: &str) -> Result<()> {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/containers");
    let script = format!(". '{tests}/remote/checks.sh'; . '{tests}/remote/workers.sh'; {name}");
    let mut command = node.command(["bash", "-ec", &script])?;
    command.env("BUSYBOX", paths::image("busybox")?);
    run::with_timeout(&mut command, b"", LIMIT)?
        .checked()
        .map(drop)
}

#[test]
fn a_worker_gains_no_power_and_a_strict_one_sees_only_itself() {
    let lab = Lab::builder().nodes(2).managers(1).up().expect("a lab");
    let steps = [
        (1, "deploy_tasks"),
        (2, "enter_tasks"),
        (2, "name_images"),
        (1, "choose_images"),
        (2, "open_streams"),
        (1, "become_strict"),
        (2, "see_own_tasks"),
    ];
    lab.passes(
        steps
            .into_iter()
            .try_for_each(|(node, name)| step(lab.node(node), name)),
    );
}
