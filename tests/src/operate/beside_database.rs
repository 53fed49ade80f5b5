//! Work on the database's node that must not disturb it.

use std::process::Stdio;

use anyhow::{Result, ensure};

use super::{
    cluster::{Cluster, poll},
    stack::Store,
    step::Place,
};

/// Reserved blocks take no space on the machine.
const ENDLESS_BUILD: &str = r"mkdir -p /srv/endless; cd /srv/endless
printf 'FROM busybox:1\nRUN while fallocate -l 50M $(mktemp); do sleep 0.05; done\n' >Dockerfile
clusterctl build . 2>&1";

/// Kills the client of a shell whose child runs, as a closed terminal does.
pub fn end_exec(cluster: &mut Cluster<'_>) -> Result<()> {
    let service = Store::Db.name();
    cluster.insist(&format!("exec {service} true"))?;
    let words = [
        "clusterctl",
        "exec",
        &service,
        "sh",
        "-c",
        "sleep 600; true",
    ];
    let mut client = cluster
        .entry()
        .command(words)?
        .stdin(Stdio::null())
        .spawn()?;
    let started = wait_for_sleep(cluster, true);
    client.kill()?;
    client.wait()?;
    started?;
    wait_for_sleep(cluster, false)
}

fn wait_for_sleep(cluster: &Cluster<'_>, is_running: bool) -> Result<()> {
    poll("the child of the shell has started or ended", || {
        // Most images of PostgreSQL have no `ps`.
        let list = "cat /proc/[0-9]*/comm; true";
        let processes =
            cluster
                .entry()
                .run_ok(["clusterctl", "exec", &Store::Db.name(), "sh", "-c", list])?;
        ensure!(processes.contains("sleep") == is_running);
        Ok(())
    })
}

/// Runs a build that never stops writing, and removes what is left of it.
pub fn endless_build(cluster: &mut Cluster<'_>) -> Result<()> {
    let node = cluster.node(Place::Home(Store::Db))?;
    let output = node.run(["sh", "-c", ENDLESS_BUILD])?;
    cluster.log("build .", &output);
    ensure!(
        output.stdout.contains("before it filled the disk"),
        "{output:?}"
    );
    cluster.insist(&format!("builder prune --node {}", node.name()))?;
    Ok(())
}
