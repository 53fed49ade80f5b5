//! Tasks as Docker's clients see them, and the settings that tasks and single containers get from their node.

use anyhow::Result;
use cluster_tests::{Lab, Node, paths, run};
use std::time::Duration;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/containers/docker_tasks");
const LIMIT: Duration = Duration::from_secs(300);

/// Runs functions of `steps.sh` on a node, one after the other.
fn steps(node: &Node<'_>, names: &str) -> Result<()> {
    let mut command = node.command(["bash", &format!("{FOLDER}/steps.sh")])?;
    command
        .args(names.split(' '))
        .env("BUSYBOX", paths::image("busybox")?);
    run::with_timeout(&mut command, b"", LIMIT)?
        .checked()
        .map(drop)
}

#[test]
fn a_tasks_container_is_a_container() -> Result<()> {
    let lab = Lab::builder().nodes(1).up()?;
    let node = lab.node(1);
    let scenario = || {
        steps(&node, "prepare identity health signals exits groups")?;
        node.kill()?;
        steps(&node, "without_daemon")?;
        node.start()?;
        steps(&node, "after_restart removal")
    };
    lab.passes(scenario());
    Ok(())
}

#[test]
fn containers_get_folders_namespaces_collectors_and_devices() -> Result<()> {
    let lab = Lab::builder().nodes(1).up()?;
    lab.passes(steps(
        &lab.node(1),
        "prepare beside_docker docker_folders namespaces collectors devices",
    ));
    Ok(())
}
