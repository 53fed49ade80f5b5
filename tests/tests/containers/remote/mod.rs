//! Containers of other nodes, and clients on other machines: by SSH, by TLS and from CI.

use anyhow::Result;
use cluster_tests::{Lab, Node, paths, run};
use std::path::Path;
use std::time::Duration;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/containers/remote");
const LIMIT: Duration = Duration::from_secs(300);

/// Runs bash on a node, with the functions of `checks.sh`. `dir` is the working and the home folder.
fn bash(node: Node<'_>, dir: &Path, script: &str) -> Result<()> {
    let script = format!("cd; . \"$TESTS/checks.sh\"\n{script}");
    let mut command = node.command(["bash", "-c", &script])?;
    command
        .env("HOME", dir)
        .env("TESTS", FOLDER)
        .env("BUSYBOX", paths::image("busybox")?)
        .env("FLASK", paths::image("flask-redis")?);
    command
        .env_remove("XDG_CONFIG_HOME")
        .env_remove("SSH_AUTH_SOCK");
    run::with_timeout(&mut command, b"", LIMIT)?
        .checked()
        .map(drop)
}

#[test]
fn containers_and_tasks_of_another_node() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let lab = Lab::builder().nodes(2).managers(1).init(false).up()?;
    let on = |node, step: &str| {
        bash(
            lab.node(node),
            dir.path(),
            &format!(". \"$TESTS/containers.sh\"; {step}"),
        )
    };
    let scenario = || {
        on(1, "without_cluster")?;
        on(2, "without_cluster")?;
        lab.create_cluster()?;
        for step in [
            "streams",
            "settings",
            "names",
            "files",
            "ports",
            "lifecycle",
            "terminals",
            "tasks",
        ] {
            on(1, step)?;
        }
        on(2, "on_worker")?;
        on(1, "clusterctl cluster update --worker-exec=false")?;
        on(2, "fails 1 worker-exec clusterctl exec job.1 true")?;
        lab.node(2).stop()?;
        on(1, "with_stopped_node")
    };
    lab.passes(scenario());
    Ok(())
}

#[test]
fn a_manager_reaches_containers_without_a_quorum() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let lab = Lab::builder().nodes(3).managers(2).up()?;
    bash(
        lab.node(3),
        dir.path(),
        "clusterctl image load -i \"$BUSYBOX\"",
    )?;
    lab.node(2).kill()?;
    let script = "clusterctl run -d --node node3 --name far --hostname far busybox:1 sleep 1000
        prints far clusterctl exec --node node3 far hostname
        prints far clusterctl rm -f far";
    lab.passes(bash(lab.node(1), dir.path(), script));
    Ok(())
}

#[test]
fn the_docker_api_by_tls_by_link_and_across_a_restart() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let lab = Lab::builder().nodes(1).init(false).start(false).up()?;
    lab.passes(bash(lab.node(1), dir.path(), ". \"$TESTS/sockets.sh\""));
    Ok(())
}

#[test]
fn a_machine_without_clusterd_works_and_deploys_through_ssh() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let lab = Lab::builder().nodes(2).init(false).start(false).up()?;
    let (server, laptop) = (lab.node(1), lab.node(2));
    let address = server.address();
    let on = |node, step: &str| {
        bash(
            node,
            dir.path(),
            &format!("server={address}; . \"$TESTS/ssh.sh\"\n{step}"),
        )
    };
    let scenario = || {
        server.start()?;
        on(server, "serve")?;
        on(laptop, "hosts; contexts")?;
        for (commit, script) in
            cluster_tests::ci_guide::scripts("## Deploy from a pipeline over SSH")
                .iter()
                .enumerate()
        {
            on(
                laptop,
                &format!("check_out c{commit}\n{script}\nis_deployed c{commit}"),
            )?;
        }
        Ok(())
    };
    lab.passes(scenario());
    Ok(())
}
