//! The docker command manages the cluster through Swarm's endpoints.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node, paths, wait_for};
use serde_json::Value;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);
/// Folder of the test's files in a node.
const DIR: &str = "/run/clusterd/test";
/// A stack with settings that Docker's spec lacks.
const NATIVE_STACK: &str = "
services:
  app:
    image: busybox:1
    command: sleep 1000
    stop_signal: SIGKILL
    shm_size: 8m
    tmpfs: ['/z:size=1m,noexec', /a]
    ports: ['127.0.0.1:8080:80']
    secrets: [key]
secrets:
  key: {file: stack.yml}
";

fn sh(node: &Node<'_>, line: &str) -> Result<String> {
    Ok(node.run_ok(["sh", "-ec", line])?.trim().to_owned())
}

fn refused(node: &Node<'_>, line: &str, expected: &str) -> Result<()> {
    let output = node.run(["sh", "-ec", line])?;
    ensure!(
        !output.success() && output.stderr.contains(expected),
        "{line}: {}",
        output.stderr
    );
    Ok(())
}

fn wait_for_output(node: &Node<'_>, line: &str, expected: &str) -> Result<()> {
    wait_for(format!("`{line}` prints {expected:?}"), LIMIT, || {
        let output = sh(node, line)?;
        ensure!(output == expected, "{output}");
        Ok(true)
    })
}

fn prepare(node: &Node<'_>) -> Result<()> {
    // A busy machine must not count as a lost node.
    sh(node, "clusterctl cluster update --dead-after 60s")?;
    let archive = paths::image("busybox")?.display().to_string();
    node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    for (name, text) in [
        ("commands.sh", include_str!("commands.sh")),
        ("stack.yml", include_str!("stack.yml")),
        ("client.py", include_str!("client.py")),
        ("native.yml", NATIVE_STACK),
    ] {
        let write = format!("mkdir -p {DIR}; printf %s \"$1\" > {DIR}/{name}");
        node.run_ok(["sh", "-ec", &write, "sh", text])?;
    }
    Ok(())
}

fn commands(node: &Node<'_>) -> Result<()> {
    prepare(node)?;
    let output = sh(node, &format!("bash {DIR}/commands.sh busybox:1"))?;
    ensure!(output == include_str!("commands.out").trim(), "{output}");
    let events =
        "docker events --since 1 --until 0s -f service=each --format '{{.Scope}} {{.Action}}'";
    wait_for_output(node, events, "swarm create\nswarm remove")
}

#[test]
fn commands_print_the_same_as_on_swarm() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    lab.passes(commands(&lab.node(1)));
}

fn shared_stacks(node: &Node<'_>) -> Result<()> {
    prepare(node)?;
    sh(
        node,
        &format!("clusterctl deploy -c {DIR}/native.yml native"),
    )?;
    let tasks = sh(node, "clusterctl stack ps native")?;
    ensure!(tasks.contains("127.0.0.1:8080->80/tcp"), "{tasks}");
    sh(
        node,
        &format!(
            "IMAGE=busybox:1 SECRET_FILE=stack.yml docker stack deploy --resolve-image never -c {DIR}/stack.yml shop"
        ),
    )?;
    for tool in ["docker", "clusterctl"] {
        let list = sh(node, &format!("{tool} stack ls"))?;
        ensure!(list.contains("native") && list.contains("shop"), "{list}");
    }

    let spec = || -> Result<Value> {
        Ok(node.run_json(["clusterctl", "service", "inspect", "native_app"])?[0]["spec"].take())
    };
    let mut expected = spec()?;
    sh(
        node,
        "docker service scale -d native_app=2; docker service update -d --label-add a=b native_app",
    )?;
    expected["mode"]["replicated"]["replicas"] = 2.into();
    expected["labels"]["a"] = "b".into();
    ensure!(spec()? == expected, "{} is not {expected}", spec()?);
    refused(
        node,
        "docker service update -d --isolation hyperv native_app",
        "Isolation",
    )?;

    sh(node, "docker stack rm native; clusterctl stack rm shop")?;
    let left = "clusterctl stack ls --format json; docker secret ls -q; docker network ls -q -f driver=overlay";
    wait_for_output(node, left, "[]")
}

#[test]
fn docker_and_clusterctl_manage_each_others_stacks() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    lab.passes(shared_stacks(&lab.node(1)));
}

fn membership(lab: &Lab) -> Result<()> {
    let (first, second) = (&lab.node(1), &lab.node(2));
    let state = "docker info -f '{{.Swarm.LocalNodeState}} {{.Swarm.ControlAvailable}}'";
    refused(first, "docker node ls", "not a swarm manager")?;
    sh(
        first,
        "docker swarm init --autolock --dispatcher-heartbeat 5s",
    )?;
    let join = || sh(first, "docker swarm join-token worker | grep -e --token");
    let revoked = join()?;
    sh(first, "docker swarm join-token --rotate worker")?;
    refused(second, &revoked, "token")?;
    ensure!(sh(second, &join()?)?.contains("as a worker"));
    for line in [
        "docker swarm join-token manager",
        "docker swarm unlock-key",
        "echo a | docker secret create key -",
    ] {
        refused(second, line, "manager")?;
    }
    lab.wait_ready()?;

    let root = sh(first, "docker swarm ca")?;
    sh(first, "docker swarm ca --rotate --quiet")?;
    ensure!(sh(first, "docker swarm ca")? != root);

    // The node's reports change its version, so an update may be out of sequence.
    let change_role =
        |verb: &str| wait_for_output(first, &format!("docker node {verb} node2 > /dev/null"), "");
    // While its port is closed, the promoted node can't join the consensus.
    sh(
        second,
        "nft 'add table ip closed; add chain ip closed input { type filter hook input priority 0; }; add rule ip closed input tcp dport 2377 reject with tcp reset'",
    )?;
    change_role("promote")?;
    wait_for_output(second, state, "active true")?;
    change_role("demote")?;
    wait_for_output(second, state, "active false")?;
    sh(second, "nft delete table ip closed")?;

    change_role("promote")?;
    wait_for_output(
        first,
        "clusterctl node ls | grep -cwE 'leader|reachable'",
        "2",
    )?;
    let key = sh(first, "docker swarm unlock-key -q")?;
    first.kill()?;
    first.start()?;
    wait_for_output(first, state, "locked false")?;
    ensure!(sh(second, state)? == "active true", "info needs a quorum");
    sh(first, &format!("echo {key} | docker swarm unlock"))?;
    change_role("demote")?;
    wait_for_output(second, state, "active false")?;
    sh(second, "docker swarm leave")?;
    ensure!(sh(second, state)? == "inactive false");
    Ok(())
}

#[test]
fn nodes_join_change_roles_and_leave() {
    let lab = Lab::builder().nodes(2).init(false).up().expect("a lab");
    lab.passes(membership(&lab));
}

fn loopback_cluster(lab: &Lab) -> Result<()> {
    let (first, second) = (&lab.node(1), &lab.node(2));
    sh(
        first,
        "docker swarm init --advertise-addr 127.0.0.1 --listen-addr 0.0.0.0:2400",
    )?;
    prepare(first)?;
    sh(first, &format!("/usr/bin/python3 {DIR}/client.py"))?;

    first.stop()?;
    first.start()?;
    let manager = "docker node inspect -f '{{.Status.State}} {{.ManagerStatus.Addr}}' self";
    wait_for_output(first, manager, "ready 127.0.0.1:2400")?;
    let addresses = "docker inspect --type task -f '{{len .NetworksAttachments}}' $(docker service ps -q -f desired-state=running web)";
    wait_for_output(first, addresses, "1")?;

    let token = sh(first, "docker swarm join-token -q worker")?;
    let addr = first.address();
    let join = format!("docker swarm join --availability drain --token {token} {addr}:2400");
    refused(second, &join, "which no other machine reaches")?;
    sh(first, &format!("clusterctl node update --addr {addr} self"))?;
    wait_for_output(first, manager, &format!("ready {addr}:2400"))?;
    sh(second, &join)?;
    let availability = "docker node inspect -f '{{.Spec.Availability}}' node2";
    wait_for_output(first, availability, "drain")?;
    refused(
        second,
        "docker swarm join-token worker",
        "This node is not a swarm manager.",
    )
}

#[test]
fn a_cluster_on_the_loopback_serves_docker_py_and_grows_later() {
    let builder = Lab::builder().nodes(2).init(false);
    let lab = builder
        .clusterd_arg("--node-generic-resource=key=a,key=b")
        .up()
        .expect("a lab");
    lab.passes(loopback_cluster(&lab));
}
