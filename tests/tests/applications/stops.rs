//! Stopped services, and the names, ports and logs that containers have under Compose.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

/// `web` runs on the worker, and fetches a file from `db` while it stops.
const STACK: &str = r#"
services:
  db:
    image: busybox:1
    container_name: store
    command: httpd -f -h /etc
    stop_signal: SIGKILL
    ports: ['127.0.0.1:18080:80']
    expose: [81-82/udp]
    volumes: [/data]
    deploy: {placement: {constraints: [node.role==manager]}, update_config: {monitor: 1s}}
  web:
    image: busybox:1
    command: [sh, -c, 'trap "sleep 0.5; wget -qO /dev/null db/hostname && echo saved; exit" TERM; httpd -h /etc; seq 3; sleep 100000 & wait']
    depends_on: [db]
    x-routes: ['http://shop.test -> 80']
    deploy: {placement: {constraints: [node.role==worker]}}
  agent:
    <<: *idle
    deploy: {mode: global}
"#;

fn names_and_ports(manager: Shell<'_>) -> Result<()> {
    manager.ok(
        "c exec store sh -c 'echo kept >/data/file'; c cp store:/data/file .; c exec s-web-1 true",
    )?;
    manager.prints("c inspect s-web-1 | jq -r '.[0].Node.Name'", "node2")?;
    manager.prints("c ps", "127.0.0.1:18080->80/tcp")?;
    let shown = manager.ok(
        "docker inspect store | jq -c '.[0] | .Config.Labels, .Config.ExposedPorts, .HostConfig.PortBindings, .NetworkSettings.Ports'",
    )?;
    contains(
        &shown,
        &[
            r#""com.docker.compose.container-number":"1","com.docker.compose.project":"s","com.docker.compose.service":"db""#,
            r#"{"80/tcp":{},"81/udp":{},"82/udp":{}}"#,
            r#"{"80/tcp":[{"HostIp":"127.0.0.1","HostPort":"18080"}]}"#,
            r#""81/udp":null"#,
        ],
    )?;
    // Compose would take containers with these labels for its own.
    ensure!(
        !shown.contains("config-hash") && !shown.contains("oneoff"),
        "{shown}"
    );

    let id = manager.ok("docker ps -q -f name=^store$")?;
    let by_compose = r#"curl -sSG -A docker-compose/1.29.2 --unix-socket /run/clusterd/docker.sock http://docker/containers/json \
        --data-urlencode 'filters={"label":["com.docker.compose.project=s"]}'"#;
    ensure!(manager.ok(by_compose)? == "[]");
    manager.deploy(&STACK.replace("81-82/udp", "83"))?;
    manager.prints_soon("docker ps -q -f expose=83", &id)
}

fn through_the_socket(manager: Shell<'_>, worker: Shell<'_>) -> Result<()> {
    let id = manager.ok("docker ps -q --no-trunc -f name=^store$")?;
    manager.ok(&format!("docker stop {id}"))?;
    manager.prints("docker inspect -f '{{.State.Status}}' store", "exited")?;
    manager.prints("c stack ls", "partly-stopped")?;
    manager.ok(&format!("docker start {id}"))?;
    manager.prints(&format!("docker exec {id} cat /data/file"), "kept")?;
    manager.prints("echo \"<$(docker ps -aq -f name=s_db | wc -l)>\"", "<1>")?;

    // Backup tools that find Swarm's labels start a container in this way.
    manager.ok("docker stop store; docker service update -d --force s_db")?;
    manager.prints_soon("c exec store cat /data/file", "kept")?;

    worker.fails("docker stop s-web-1", "manager")?;
    worker.ok("docker stop $(docker ps -q --no-trunc -f name=s-web-1)")?;
    manager.prints_soon("c logs s_web | grep -c ^3", "2")?;
    manager.runs_on("s_web", "node2")?;
    manager.prints("c stop s_web.1", "its restart policy decides")?;
    manager.prints_soon("c logs s_web | grep -c ^3", "3")
}

fn whole_stack(manager: Shell<'_>) -> Result<()> {
    manager.ok("c stack stop s")?;
    ensure!(manager.ok("c ps -q")?.is_empty());
    let last = manager.ok("c logs --tail 5 s_web | xargs")?;
    ensure!(last == "saved 1 2 3 saved", "{last}");
    manager.prints("c logs --tail 1 s_web store", "s_web.1@node2 | saved")?;
    manager.prints(
        "curl -s -m 20 -o /dev/null -w '%{http_code}' -H 'Host: shop.test' 127.0.0.1",
        "503",
    )?;
    manager.fails("c exec store true", "clusterctl start s_db")?;

    manager.0.shutdown()?;
    manager.0.reboot()?;
    manager.prints_soon("c status --check", "stopped: s_agent, s_db, s_web")?;
    contains(&manager.ok("c stack ls")?, &["stopped", "http://shop.test"])?;
    ensure!(manager.ok("c ps -q")?.is_empty());
    manager.ok("docker start store; c stack start s")?;
    manager.prints("c exec store cat /data/file", "kept")?;
    manager.prints("echo \"<$(c ps -q | wc -l)>\"", "<4>")?;

    manager.ok("c stop store s_agent; c restart s_agent")?;
    contains(
        &manager.deploy(STACK)?,
        &["starts the stopped service s_db"],
    )?;
    manager.ok("c exec store true").map(drop)
}

#[test]
fn a_stopped_service_stays_stopped_and_has_composes_names() {
    in_lab(1, |[manager, worker]| {
        manager.deploy(STACK)?;
        names_and_ports(manager)?;
        through_the_socket(manager, worker)?;
        whole_stack(manager)
    });
}
