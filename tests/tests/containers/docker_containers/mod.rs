//! A node's own containers through real clients: `docker`, docker-py and docker-compose.

mod node_state;
mod vm;

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node, paths, run, wait_for};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(200);
const FOLDER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/containers/docker_containers"
);

fn shell(node: &Node<'_>, script: &str) -> Result<run::Output> {
    let mut command = node.command(["bash", "-ec", script])?;
    command
        .env("FOLDER", FOLDER)
        .env("IMAGE", paths::image("busybox")?);
    run::with_timeout(&mut command, b"", LIMIT)?.checked()
}

/// Waits until a script prints these words.
fn prints(node: &Node<'_>, script: &str, words: &str) -> Result<()> {
    wait_for(script, Duration::from_secs(60), || {
        let output = shell(node, script)?.stdout;
        ensure!(
            output.split_whitespace().eq(words.split_whitespace()),
            "expected {words:?}, got {output:?}"
        );
        Ok(true)
    })
}

/// Runs a scenario on a node that belongs to no cluster.
fn on_node(scenario: impl FnOnce(&Node<'_>) -> Result<()>) {
    let lab = Lab::builder().nodes(1).init(false).up().unwrap();
    let node = lab.node(1);
    lab.passes(shell(&node, r#"docker load -i "$IMAGE""#).and_then(|_| scenario(&node)));
}

#[test]
fn docker_prints_the_same_as_with_dockerd() {
    on_node(|node| {
        shell(
            node,
            r#"bash "$FOLDER/commands.sh" | diff -u "$FOLDER/commands.txt" - >&2"#,
        )?;
        prints(node, "ls /var/lib/clusterd/containers", "")
    });
}

#[test]
fn docker_py_runs_fifty_containers_at_once_and_terminals_work() {
    // Debian's own Python has the package of docker-py.
    on_node(|node| shell(node, r#"/usr/bin/python3 "$FOLDER/client.py""#).map(drop));
}

#[test]
fn requests_of_other_tools_work_as_with_dockerd() {
    on_node(|node| {
        let script = |part| {
            shell(
                node,
                &format!(r#"/usr/bin/python3 "$FOLDER/tools.py" {part}"#),
            )
        };
        script("first")?;
        node.kill()?;
        node.start()?;
        prints(node, "docker ps -qf name=^db$ | wc -l", "1")?;
        script("after-restart").map(drop)
    });
}

#[test]
fn docker_compose_starts_keeps_replaces_and_removes_a_project() {
    on_node(|node| {
        let compose = |words: &str| {
            shell(
                node,
                &format!(r#"docker-compose -p app -f "$FOLDER/compose.yml" {words}"#),
            )
        };
        let page = "curl -sm 5 --noproxy '*' 127.0.0.1:8081";
        compose("up -d")?;
        prints(node, page, "start")?;
        let ids = shell(node, "docker ps -q")?.stdout;
        compose("up -d")?;
        prints(node, "docker ps -q", &ids)?;
        compose("up -d --force-recreate")?;
        prints(node, page, "start start")?;
        compose("down -v")?;
        prints(
            node,
            "docker ps -aq; docker volume ls -q; docker network ls -qf name=app",
            "",
        )
    });
}

#[test]
fn containers_outlive_clusterd_and_their_policies_apply_after_a_reboot() {
    on_node(|node| {
        shell(
            node,
            "for policy in no always unless-stopped; do for name in $policy stopped-$policy; do
                docker run -d --init --name $name --restart $policy busybox:1 sleep 1000
            done; docker stop stopped-$policy; done
            docker exec always sh -c 'echo kept > /file'
            docker exec -d always sleep 999",
        )?;
        let pids = "docker inspect -f {{.State.Pid}} $(docker ps -aq)";
        let before = shell(node, pids)?.stdout;
        node.kill()?;
        node.start()?;
        prints(node, pids, &before)?;
        prints(node, "docker top always | grep -c 'sleep 999'", "1")?;
        node.stop()?;
        shell(
            node,
            "clusterd stop-containers; rm /run/clusterd/engine-started",
        )?;
        node.start()?;
        prints(
            node,
            "docker ps -f status=running --format {{.Names}}",
            "unless-stopped stopped-always always",
        )?;
        prints(node, "docker exec always cat /file", "kept")
    });
}

#[test]
fn tasks_are_listed_beside_containers_and_only_the_cluster_changes_them() {
    on_node(|node| {
        shell(
            node,
            &format!(
                "docker run -d --name own busybox:1 sleep 1000
            clusterctl init --advertise-addr {}
            clusterctl service create --name web --init busybox:1 sh -c 'echo hello; sleep 1000'",
                node.address()
            ),
        )?;
        let task = "$(docker ps -qf label=com.docker.swarm.service.name=web)";
        let read = format!(
            "docker logs {task}; docker exec {task} echo in; docker cp {task}:/etc/hosts - | tar t"
        );
        prints(node, &read, "hello in hosts")?;
        prints(
            node,
            &format!("docker pause {task} 2>&1 | grep -o 'is a task'"),
            "is a task",
        )?;
        node.kill()?;
        node.start()?;
        prints(node, &read, "hello in hosts")?;
        shell(node, "clusterctl leave --force")?;
        prints(
            node,
            "docker ps -a --format '{{.Names}} {{.State}}'",
            "own running",
        )
    });
}
