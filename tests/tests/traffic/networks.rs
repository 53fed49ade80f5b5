//! Networks as a Compose file describes them: encrypted, without a way out, with fixed addresses.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, paths};
use std::path::Path;
use std::process::Stdio;

const STACK: &str = "
services:
  store:
    image: busybox:1
    command: sh -c 'echo hello > /index.html; exec httpd -f -p 80 -h /'
    networks: {back: {ipv4_address: 10.77.0.77}}
    ports: [{target: 80, published: 8077, x-allow: [0.0.0.0/0]}]
    deploy: {placement: {constraints: [node.hostname==node2]}}
  client:
    image: busybox:1
    command: sleep 100000
    networks: [back]
    deploy: {placement: {constraints: [node.hostname==node1]}}
networks:
  back:
    internal: true
    driver_opts: {encrypted: '', com.docker.network.driver.mtu: 1200}
    ipam: {config: [{subnet: 10.77.0.0/24, ip_range: 10.77.0.64/26}]}
";

fn scenario(lab: &Lab, dir: &Path) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let image = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &image])?;
    }
    let stack = dir.join("stack.yml");
    std::fs::write(&stack, STACK)?;

    // A program of node1 has the published port. The deploy fails and names it, and the tasks keep running.
    let mut program = manager.command(["busybox", "nc", "-l", "-p", "8077"])?;
    let mut program = program.stdin(Stdio::piped()).spawn()?;
    let stack = stack.display().to_string();
    let deployed = manager.run(["clusterctl", "deploy", "--timeout=8", "-c", &stack, "s"])?;
    let status = manager.run_ok(["clusterctl", "status"]);
    program.kill()?;
    program.wait()?;
    ensure!(deployed.status.code() == Some(1), "{deployed:?}");
    let warning = "the published port 8077/tcp doesn't answer on node node1";
    ensure!(deployed.stderr.contains(warning), "{deployed:?}");
    ensure!(status?.contains(warning));

    let network = manager.run_json(["clusterctl", "network", "inspect", "s_back"])?;
    ensure!(network[0]["spec"]["encrypted"] == true, "{network}");
    let request = "printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 10";
    let inside =
        |command: &str| manager.run(["clusterctl", "exec", "s_client", "sh", "-c", command]);
    let answer = inside(&format!("{request} 10.77.0.77 80; ip addr show eth0"))?;
    ensure!(answer.stdout.contains("hello"), "{answer:?}");
    ensure!(answer.stdout.contains("mtu 1200"), "{answer:?}");
    let host = worker.address();
    let refused = inside(&format!("{request} {host} 8077"))?;
    ensure!(
        refused.stderr.contains("Network is unreachable"),
        "{refused:?}"
    );
    let published = manager.run_ok([
        "sh",
        "-c",
        &format!("{request} {host} 8077").replace("| nc", "| busybox nc"),
    ])?;
    ensure!(published.contains("hello"), "{published}");
    Ok(())
}

#[test]
fn a_network_is_encrypted_and_internal_and_has_fixed_addresses() {
    let dir = tempfile::tempdir().expect("a folder");
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(scenario(&lab, dir.path()));
}

const GOODBYE: &str = r#"
services:
  db:
    image: busybox:1
    command: sh -c 'exec nc -l -p 80 -e touch /out/goodbye'
    volumes: [.:/out]
    healthcheck: {test: "netstat -ltn | grep :80", interval: 200ms, start_period: 60s, start_interval: 200ms}
    stop_grace_period: 30s
  app:
    image: busybox:1
    command: sh -c 'trap "sleep 1; nc db 80; exit" TERM; touch /ready; sleep 100000 & wait'
    healthcheck: {test: "test -e /ready", interval: 200ms, start_period: 60s, start_interval: 200ms}
    stop_grace_period: 30s
"#;

#[test]
fn a_stopping_task_of_a_removed_stack_reaches_its_database_by_name() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let stack = dir.path().join("stack.yml");
    std::fs::write(&stack, GOODBYE)?;
    let lab = Lab::builder().nodes(1).up()?;
    let node = lab.node(1);
    node.run_ok([
        "clusterctl",
        "image",
        "load",
        "-i",
        &paths::image("busybox")?.to_string_lossy(),
    ])?;
    node.run_ok(["clusterctl", "deploy", "-c", &stack.to_string_lossy(), "s"])?;
    node.run_ok(["clusterctl", "stack", "rm", "s"])?;
    ensure!(dir.path().join("goodbye").exists());
    Ok(())
}
