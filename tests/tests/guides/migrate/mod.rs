//! The steps of docs/guides/migrate.md work against a real dockerd, which runs beside clusterd in a node of the lab.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, paths, run};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(280);

#[test]
#[ignore = "long: make test-long"]
fn a_compose_project_and_a_swarm_stack_move_with_their_data_and_back() -> Result<()> {
    let lab = Lab::builder().nodes(1).init(false);
    let lab = lab.clusterd_arg("--listen-addr=0.0.0.0:2378").up()?;
    let (node, image) = (lab.node(1), paths::image("busybox")?);
    let (image, address) = (image.display().to_string(), node.address().to_string());
    let steps = || {
        let script = include_str!("steps.sh");
        let mut bash = node.command(["bash", "-c", script, "steps.sh", &image, &address])?;
        let output = run::with_timeout(&mut bash, b"", LIMIT)?;
        ensure!(output.success(), "{}\n{}", output.stdout, output.stderr);
        Ok(())
    };
    lab.passes(steps());
    Ok(())
}
