//! Services over time: health checks, updates, rollbacks, jobs and start conditions.

use anyhow::{Context, Result, ensure};
use cluster_tests::requests::{Clients, compose_file, fetch};
use cluster_tests::{Lab, Node, paths, run::Output, wait_for};
use serde_json::Value;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const CHAIN: &str = r#"
services:
  app:
    image: busybox:1
    command: sleep 100000
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    image: busybox:1
    command: echo migrated
    deploy: {mode: replicated-job}
    depends_on: {db: {condition: service_healthy}}
  db:
    image: busybox:1
    command: sh -c 'sleep 1; touch /ready; sleep 100000'
    healthcheck: {test: "ls /ready", interval: 300ms, retries: 2, start_period: 20s}
"#;

fn lab_with_busybox(nodes: usize) -> Result<Lab> {
    let lab = Lab::builder().nodes(nodes).up()?;
    let archive = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    Ok(lab)
}

fn deploy(node: &Node<'_>, file: &str, options: &str) -> Result<String> {
    let script = format!(r#"printf "%s" "$1" | clusterctl deploy {options} -c - s"#);
    node.run_ok(["sh", "-c", &script, "sh", file])
}

/// Runs `clusterctl` with these words.
fn ctl(node: &Node<'_>, words: &str) -> Result<Output> {
    node.run(["sh", "-c", &format!("clusterctl {words}")])
}

fn ctl_ok(node: &Node<'_>, words: &str) -> Result<String> {
    Ok(ctl(node, words)?.checked()?.stdout)
}

/// Returns the value of a pointer in each task of a service that is not ended.
fn running(node: &Node<'_>, service: &str, pointer: &str) -> Result<Vec<String>> {
    let words = [
        "clusterctl",
        "service",
        "ps",
        service,
        "--format",
        "json",
        "-f",
        "state=running",
    ];
    let rows = node.run_json(words)?;
    let values = rows
        .as_array()
        .context("no list")?
        .iter()
        .map(|row| row.pointer(pointer));
    Ok(values
        .map(|value| value.map(ToString::to_string).unwrap_or_default())
        .collect())
}

#[test]
fn no_request_fails_while_tasks_are_replaced_or_removed() {
    let lab = lab_with_busybox(2).expect("a lab");
    lab.passes(replace_under_load(&lab));
}

fn replace_under_load(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    deploy(&node, &compose_file("one", 2), "")?;
    for node in lab.nodes() {
        ensure!(
            fetch(node.address())? == "one",
            "the first version doesn't answer"
        );
    }
    let clients = Clients::start(lab.nodes().map(|node| node.address()));
    deploy(&node, &compose_file("two", 2), "")?;
    ctl_ok(&node, "service scale s_web=1")?;
    ctl_ok(&node, "service scale s_web=3")?;
    ctl_ok(&node, "node update --availability drain node2")?;
    wait_for("the tasks have left node2", LIMIT, || {
        let hosts = running(&node, "s_web", "/hostname")?;
        Ok(hosts.len() == 3 && hosts.iter().all(|host| host.contains("node1")))
    })?;
    let sent = clients.sent();
    let failures = clients.stop()?;
    ensure!(
        failures.is_empty(),
        "of {sent} requests failed: {failures:?}"
    );
    ensure!(sent > 20, "only {sent} requests");
    for node in lab.nodes() {
        ensure!(fetch(node.address())? == "two", "an old task still answers");
    }
    Ok(())
}

#[test]
fn services_wait_for_health_and_jobs_and_an_unhealthy_task_is_replaced() {
    let lab = lab_with_busybox(1).expect("a lab");
    lab.passes(start_in_order(&lab));
}

fn start_in_order(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    deploy(&node, CHAIN, "--wait-jobs")?;
    let list = ctl_ok(&node, "service ls")?;
    let job = list
        .lines()
        .find(|line| line.contains("s_migrate"))
        .context("no job")?;
    ensure!(
        job.contains("replicated job") && job.contains(" completed ") && !job.contains("0/1"),
        "{job}"
    );
    let status = ctl_ok(&node, "status")?;
    ensure!(status.contains("of 2 running, 1 completed"), "{status}");
    ensure!(
        ctl_ok(&node, "service logs --raw s_migrate")?.contains("migrated"),
        "no log of the job"
    );
    let events = ctl_ok(&node, "events --filter type=task")?;
    let place = |text: &str| {
        events
            .find(text)
            .with_context(|| format!("no {text} in {events}"))
    };
    let order = [
        place("task running s_db.1")?,
        place("task complete s_migrate.1")?,
        place("task running s_app.1")?,
    ];
    ensure!(order.is_sorted(), "{events}");

    let before = running(&node, "s_db", "/id")?;
    ctl_ok(&node, "exec s_db rm /ready")?;
    wait_for("the unhealthy task is replaced", LIMIT, || {
        let now = running(&node, "s_db", "/id")?;
        Ok(now.len() == 1 && now != before)
    })?;
    let tasks = ctl_ok(&node, "service ps --no-trunc s_db")?;
    ensure!(
        tasks.contains("unhealthy") && tasks.contains("/ready: No such file"),
        "{tasks}"
    );
    // Later failures of a dependency don't stop the others.
    ensure!(
        running(&node, "s_app", "/id")?.len() == 1,
        "the app was stopped"
    );
    Ok(())
}

#[test]
fn services_are_created_updated_and_rolled_back_without_a_file() {
    let lab = lab_with_busybox(1).expect("a lab");
    lab.passes(change_one_service(&lab));
}

fn change_one_service(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    let create = "service create --name web --init --replicas 2 -e A=1 -p 8080:80 --update-monitor 1s \
                  --restart-delay 1s busybox:1 sleep 100000";
    ctl_ok(&node, create)?;
    let first = running(&node, "web", "/id")?;
    ensure!(first.len() == 2, "{first:?}");
    // The name resolves on the default network.
    ctl_ok(&node, "exec web nslookup web")?;

    ctl_ok(
        &node,
        "service update --env-add B=2 --env-rm A --limit-memory 64m web",
    )?;
    let env = ctl_ok(&node, "exec web env")?;
    ensure!(env.contains("B=2") && !env.contains("A=1"), "{env}");
    let pretty = ctl_ok(&node, "service inspect --pretty web")?;
    ensure!(pretty.contains("64 MiB"), "{pretty}");

    let failed = ctl(
        &node,
        "service update --args \"sh -c 'echo broken; exit 3'\" --update-failure-action rollback web",
    )?;
    let text = &failed.stderr;
    ensure!(!failed.success(), "a failing update succeeded");
    ensure!(
        text.contains("returns to its previous configuration") && text.contains("exit code 3"),
        "{text}"
    );
    wait_for("the update is rolled back", LIMIT, || {
        let rows = node.run_json(["clusterctl", "service", "inspect", "web"])?;
        let state = rows.pointer("/0/update/state").and_then(Value::as_str);
        Ok(state == Some("rolled_back") && running(&node, "web", "/id")?.len() == 2)
    })?;
    let service = node.run_json(["clusterctl", "service", "inspect", "web"])?;
    let command = service.pointer("/0/spec/template/container/command/0");
    ensure!(command == Some(&"sleep".into()), "{command:?}");

    let before = running(&node, "web", "/id")?;
    ctl_ok(&node, "service restart web")?;
    let after = running(&node, "web", "/id")?;
    ensure!(
        after.iter().all(|id| !before.contains(id)),
        "{before:?} {after:?}"
    );
    ctl_ok(&node, "service update --env-add C=3 web")?;
    ctl_ok(&node, "service rollback web")?;
    let env = ctl_ok(&node, "exec web env")?;
    ensure!(env.contains("B=2") && !env.contains("C=3"), "{env}");
    ctl_ok(&node, "service rm web").map(drop)
}

#[test]
fn a_machine_that_shuts_down_stops_its_containers_gently() {
    let lab = lab_with_busybox(1).expect("a lab");
    lab.passes(shut_down(&lab));
}

fn shut_down(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    let file = r#"
services:
  gentle:
    image: busybox:1
    command: sh -c 'trap "sleep 0.3; echo done >/data/end; exit" INT; sleep 86391 & wait'
    stop_signal: SIGINT
    volumes: [data:/data]
    depends_on: [database]
  stubborn:
    image: busybox:1
    command: sh -c 'trap "" TERM; while :; do sleep 86391; done'
    stop_grace_period: 1s
  database:
    image: busybox:1
    command: sh -c 'trap "cp /data/end /data/seen; exit" TERM; sleep 86391 & wait'
    volumes: [data:/data]
volumes: {data: {}}
"#;
    deploy(&node, file, "")?;
    let refused = node.run(["clusterd", "stop-containers"])?;
    ensure!(
        !refused.success() && refused.stderr.contains("systemctl stop"),
        "{}",
        refused.stderr
    );
    node.stop()?;
    node.run_ok(["clusterd", "stop-containers"])?;
    // The database has outlasted its client.
    node.run_ok([
        "grep",
        "done",
        "/var/lib/clusterd/volumes/s_data/_data/seen",
    ])?;
    let left = node.run(["sh", "-c", "pgrep -f '[s]leep 86391'"])?;
    ensure!(left.stdout.is_empty(), "{}", left.stdout);
    node.start()?;
    wait_for("the tasks run again", LIMIT, || {
        let gentle = running(&node, "s_gentle", "/id")?;
        Ok(gentle.len() == 1 && running(&node, "s_stubborn", "/id")?.len() == 1)
    })
}
