//! Nodes without a connection to the managers: exclusive tasks stop when their lease expires, and all others keep
//! running.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, lab::links::Cut, paths, wait_for};
use serde_json::Value;
use std::path::PathBuf;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);
const STACK: &str = "
services:
  only:
    image: busybox:1
    command: sh -c 'trap exit TERM; while :; do sleep 0.2; done'
    deploy:
      exclusive: true
      disconnect: {stop_after: 3s}
      placement: {constraints: [node.role==worker]}
  each:
    image: busybox:1
    command: sleep 100000
    deploy:
      replicas: 2
      placement: {constraints: [node.role==worker]}
";

/// Returns the id, hostname, pid and state of each task of a service whose desired state is running.
fn tasks(node: &Node<'_>, service: &str) -> Result<Vec<(String, String, i64, String)>> {
    let rows = node.run_json(["clusterctl", "service", "ps", service, "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    let wanted = rows
        .iter()
        .filter(|row| row.pointer("/desired").and_then(Value::as_str) == Some("running"));
    wanted
        .map(|row| {
            let text = |pointer: &str| {
                let value = row.pointer(pointer).and_then(Value::as_str);
                value.unwrap_or_default().to_owned()
            };
            let pid = row.pointer("/status/pid").and_then(Value::as_i64);
            Ok((
                text("/id"),
                text("/hostname"),
                pid.unwrap_or_default(),
                text("/status/state"),
            ))
        })
        .collect()
}

fn runs(pid: i64) -> bool {
    pid > 0 && PathBuf::from(format!("/proc/{pid}/exe")).exists()
}

fn scenario(lab: &Lab) -> Result<()> {
    let manager = lab.node(1);
    let archive = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    manager.run_ok(["clusterctl", "cluster", "update", "--replace-after", "4s"])?;
    manager.run_ok(["sh", "-c", deploy, "sh", STACK])?;
    let [(first, host, pid, _)] = tasks(&manager, "s_only")?
        .try_into()
        .ok()
        .context("expected one task")?;
    let others = tasks(&manager, "s_each")?;
    let kept = others
        .iter()
        .find(|(_, at, ..)| *at == host)
        .context("expected a task on each node")?
        .2;
    ensure!(runs(pid) && runs(kept), "the containers don't run");
    let lost = lab
        .nodes()
        .find(|node| node.name() == host)
        .context("no such node")?;
    lost.cut(Cut::Silent)?;
    lost.kill()?;
    // Until the lease has expired, the node can be removed only with --force.
    let mut refused = String::new();
    wait_for("the node is down", LIMIT, || {
        refused = manager.run(["clusterctl", "node", "rm", &host])?.stderr;
        Ok(!refused.contains("is ready"))
    })?;
    ensure!(
        refused.contains("s_only.1, which must not run twice"),
        "{refused}"
    );
    let mut twice = false;
    wait_for("the exclusive task runs on another node", LIMIT, || {
        let now = tasks(&manager, "s_only")?;
        let has_started = now
            .iter()
            .any(|(id, _, _, state)| *id != first && state != "pending");
        twice |= has_started && runs(pid);
        Ok(now
            .iter()
            .any(|(id, at, _, state)| *id != first && *at != host && state == "running"))
    })?;
    ensure!(
        !twice,
        "the task started on another node while it still ran"
    );
    ensure!(!runs(pid), "the task still runs on the disconnected node");
    ensure!(runs(kept), "a task without a lease was stopped");
    lost.heal()?;
    lost.start()?;
    lab.wait_ready()?;
    wait_for(
        "the replaced task ends after the node has reconnected",
        LIMIT,
        || Ok(!runs(kept)),
    )?;
    let now = tasks(&manager, "s_only")?;
    ensure!(now.len() == 1 && now[0].0 != first, "{now:?}");
    Ok(())
}

#[test]
fn an_exclusive_task_never_runs_twice_even_without_clusterd_on_its_node() {
    let lab = Lab::builder().nodes(3).up().expect("a lab");
    lab.passes(scenario(&lab));
}

const FAILING: &str = "
services:
  t:
    image: busybox:1
    command: sh -c 'until [ -e /go ]; do sleep 0.1; done; exit 3'
    networks: [n]
    deploy:
      placement: {constraints: [node.hostname==node2]}
  page:
    image: busybox:1
    command: sh -c 'mkdir /www; echo here > /www/index.html; exec httpd -f -p 80 -h /www'
    networks: [n]
    deploy:
      placement: {constraints: [node.hostname==node1]}
networks: {n: {}}
";

/// Returns the pid of a task's container from the shim's record on the node.
fn process(node: &Node<'_>, id: &str) -> Result<i64> {
    let record = format!("/run/clusterd/containers/{id}/running.json");
    let record: Value = serde_json::from_str(&node.run_ok(["cat", &record])?)?;
    record
        .pointer("/init/pid")
        .and_then(Value::as_i64)
        .context("no process")
}

/// Deploys a service whose task fails on request, and returns the task's id and pid.
fn deploy_failing(manager: &Node<'_>, worker: &Node<'_>) -> Result<(String, i64)> {
    let archive = paths::image("busybox")?.display().to_string();
    for node in [manager, worker] {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    manager.run_ok(["sh", "-c", deploy, "sh", FAILING])?;
    let (id, _, pid, _) = tasks(manager, "s_t")?.pop().context("no task")?;
    Ok((id, pid))
}

fn without_managers(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let (id, first) = deploy_failing(&manager, &worker)?;
    manager.kill()?;
    worker.run_ok(["touch", &format!("/proc/{first}/root/go")])?;
    wait_for("the node has restarted the task", LIMIT, || {
        let now = process(&worker, &id)?;
        Ok(now != first && runs(now))
    })?;
    let second = process(&worker, &id)?;
    // The task reaches a service on the other node by its name, without any manager.
    wait_for("the task can read the page", LIMIT, || {
        let inside = format!("--target={second}");
        let enter = ["nsenter", &inside, "--all", "timeout", "3"];
        let fetch = ["wget", "-q", "-O", "-", "http://page/"];
        Ok(worker.run([&enter[..], &fetch].concat())?.stdout == "here\n")
    })?;
    manager.start()?;
    lab.wait_ready()?;
    wait_for("the managers have the new pid", LIMIT, || {
        Ok(tasks(&manager, "s_t")? == [(id.clone(), "node2".into(), second, "running".into())])
    })?;
    let rows = manager.run_json(["clusterctl", "service", "ps", "s_t", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    ensure!(rows.len() == 1, "the task was replaced: {rows:?}");
    let message = rows[0].pointer("/status/message").and_then(Value::as_str);
    let message = message.unwrap_or_default();
    ensure!(
        message.contains("started again by its node") && message.contains("exit code 3"),
        "{message}"
    );
    ensure!(
        runs(second),
        "the task was stopped when the managers came back"
    );
    Ok(())
}

#[test]
fn without_managers_a_node_restarts_failed_tasks_itself() {
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(without_managers(&lab));
}

const MAJORITY: &str = "
services:
  each:
    image: busybox:1
    command: sleep 100000
    deploy:
      replicas: 6
      placement: {constraints: [node.hostname!=node2, node.hostname!=node3]}
";

fn without_a_majority(lab: &Lab) -> Result<()> {
    let (leader, worker) = (lab.node(1), lab.node(4));
    let archive = paths::image("busybox")?.display().to_string();
    for node in [&leader, &worker] {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    leader.run_ok(["sh", "-c", deploy, "sh", MAJORITY])?;
    let before = tasks(&leader, "s_each")?;
    ensure!(before.len() == 6, "{before:?}");
    lab.node(2).kill()?;
    lab.node(3).kill()?;
    // The worker's session ends, and a second time after the timeout of the leader without a majority.
    wait_for("the worker has tried all managers twice", LIMIT, || {
        let log = worker.log_tail(400);
        Ok(log.matches("no session with this manager: ").count() >= 8)
    })?;
    // `exec --stale` works without a majority, when users need it most.
    let inside = |words: &[&str]| leader.run([&["clusterctl", "exec"], words].concat());
    for task in ["s_each.1", "s_each.2"] {
        let output = inside(&["--stale", task, "echo", "here"])?;
        ensure!(
            output.success() && output.stdout == "here\n",
            "{task}: {output:?}"
        );
    }
    // The worker's error explains the missing majority, although its agent keeps trying to connect.
    let output = worker.run(["clusterctl", "status"])?.stderr;
    ensure!(output.contains("bring a manager back"), "{output}");
    let refused = inside(&["s_each.1", "echo", "here"])?;
    ensure!(refused.stderr.contains("--stale"), "{refused:?}");
    lab.node(2).start()?;
    wait_for("the managers have a majority", LIMIT, || {
        let made = leader.run(["clusterctl", "network", "create", "n"])?;
        Ok(made.success() || made.stderr.contains("exists already"))
    })?;
    // Only the killed manager becomes down. By then, all nodes have been without heartbeats for longer than the limit.
    wait_for("the killed manager is down", LIMIT, || {
        let rows = leader.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
        let rows = rows.as_array().context("no list")?;
        let state = |row: &Value| {
            row["status"]["state"]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };
        let down = rows.iter().filter(|row| state(row) == "down");
        let down: Vec<_> = down
            .map(|row| row["description"]["hostname"].clone())
            .collect();
        ensure!(down.iter().all(|name| name == "node3"), "{down:?}");
        Ok(down.len() == 1)
    })?;
    let mut after = tasks(&leader, "s_each")?;
    let mut before = before;
    after.sort();
    before.sort();
    ensure!(after == before, "before {before:?}, after {after:?}");
    let rows = leader.run_json(["clusterctl", "service", "ps", "s_each", "--format", "json"])?;
    ensure!(
        rows.as_array().map(Vec::len) == Some(6),
        "some tasks were replaced: {rows}"
    );
    Ok(())
}

#[test]
fn a_leader_that_regains_its_majority_keeps_healthy_nodes() {
    let lab = Lab::builder().nodes(4).managers(3).up().expect("a lab");
    lab.passes(without_a_majority(&lab));
}

fn with_its_leader(lab: &Lab) -> Result<()> {
    let (leader, next) = (lab.node(1), lab.node(2));
    let archive = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    let stack = MAJORITY.replace("node2", "node9").replace("node3", "node9");
    leader.run_ok(["sh", "-c", deploy, "sh", &stack])?;
    leader.cut(Cut::Silent)?;
    // The new leader treats the old leader's node as suspect from the start.
    wait_for("the old leader's node is suspect", LIMIT, || {
        let list = next.run(["clusterctl", "node", "ls"])?.stdout;
        let row = list.lines().find(|line| line.contains("node1"));
        ensure!(!row.is_some_and(|row| row.contains("Down")), "{list}");
        Ok(row.is_some_and(|row| row.contains("Suspect")))
    })?;
    wait_for("its tasks run on other nodes", LIMIT, || {
        let now = tasks(&next, "s_each")?;
        let runs = now
            .iter()
            .filter(|(_, at, _, state)| at != "node1" && state == "running");
        Ok(runs.count() == 6)
    })
}

#[test]
fn tasks_on_a_lost_leaders_node_are_replaced_quickly() {
    let lab = Lab::builder().nodes(3).managers(3).up().expect("a lab");
    lab.passes(with_its_leader(&lab));
}

/// A task that waits for a registry without a response.
const FIRST: &str = "
services:
  one:
    image: 127.0.0.1:5999/busybox:1
    command: sleep 1000
    deploy:
      placement: {constraints: [node.hostname==node2]}
      restart_policy: {condition: none}
";
/// An exclusive task that waits for the same image.
const SECOND: &str = "
services:
  only:
    image: 127.0.0.1:5999/busybox:1
    command: sh -c 'while :; do sleep 0.2; done'
    deploy:
      exclusive: true
      disconnect: {stop_after: 3s}
      placement: {constraints: [node.role==worker]}
";

/// Creates an archive with the busybox image under the registry's name, and returns its path.
fn renamed_image(dir: &std::path::Path) -> Result<String> {
    let to = dir.join("renamed.tar").display().to_string();
    let script = r#"
        mkdir "$1/all"
        tar -C "$1/all" -xf "$2"
        sed -i 's|"busybox:1"|"127.0.0.1:5999/busybox:1"|' "$1/all/manifest.json"
        tar -C "$1/all" -cf "$3" .
    "#;
    let done = std::process::Command::new("sh")
        .args(["-euc", script, "sh"])
        .arg(dir)
        .arg(paths::image("busybox")?)
        .arg(&to)
        .status()?;
    ensure!(done.success(), "the image can't be renamed: {done}");
    Ok(to)
}

fn waiting(lab: &Lab, registry: &mut std::process::Child) -> Result<()> {
    let (manager, slow, other) = (lab.node(1), lab.node(2), lab.node(3));
    let dir = tempfile::tempdir()?;
    let archive = renamed_image(dir.path())?;
    let available = |to: &str| {
        let update = ["clusterctl", "node", "update", "--availability", to];
        manager.run_ok(update.into_iter().chain([other.name()]))
    };
    available("drain")?;
    let deploy = r#"printf "%s" "$2" | clusterctl deploy --detach -c - "$1""#;
    manager.run_ok(["sh", "-c", deploy, "sh", "f", FIRST])?;
    wait_for("the node has connected to the registry", LIMIT, || {
        let words = ["ss", "-Htn", "state", "established", "sport = :5999"];
        Ok(!slow.run_ok(words)?.is_empty())
    })?;
    manager.run_ok(["sh", "-c", deploy, "sh", "s", SECOND])?;
    let mut first = String::new();
    wait_for("the task is being prepared", LIMIT, || {
        let now = tasks(&manager, "s_only")?;
        first = now.first().map(|(id, ..)| id.clone()).unwrap_or_default();
        Ok(now.iter().any(|(.., state)| state == "preparing"))
    })?;
    // Only now, because the slow node would have copied the image from there.
    other.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    available("active")?;
    manager.drop_packets_from(&[slow.address()])?;
    slow.drop_packets_from(&[manager.address()])?;
    // Before the replacement, because the pull ahead of the task can time out at about that moment.
    slow.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    wait_for("the task is replaced on another node", LIMIT, || {
        let now = tasks(&manager, "s_only")?;
        Ok(now.iter().any(|(_, at, ..)| at == other.name()))
    })?;
    // Now the first task could start, but its lease has expired.
    registry.kill()?;
    wait_for("the first task waits for a lease", LIMIT, || {
        let waits = format!("id={first} state=\"starting\"");
        Ok(slow.log_tail(50).contains(&waits))
    })?;
    manager.drop_packets_from(&[])?;
    slow.drop_packets_from(&[])?;
    let mut ended = Value::Null;
    wait_for("the first task has ended", LIMIT, || {
        let all =
            manager.run_json(["clusterctl", "service", "ps", "s_only", "--format", "json"])?;
        let is_it = |row: &&Value| row.pointer("/id").and_then(Value::as_str) == Some(&*first);
        let row = all.as_array().context("no list")?.iter().find(is_it);
        ended = row
            .context("the first task is missing in the list")?
            .clone();
        let state = ended.pointer("/status/state").and_then(Value::as_str);
        Ok(["shutdown", "failed"].map(Some).contains(&state))
    })?;
    let code = ended.pointer("/status/exit_code").and_then(Value::as_i64);
    let state = ended.pointer("/status/state").and_then(Value::as_str);
    ensure!(
        code.is_none() && state == Some("shutdown"),
        "the first task was started after its replacement: {ended}"
    );
    Ok(())
}

#[test]
fn an_exclusive_task_that_was_replaced_before_its_start_never_starts() {
    let lab = Lab::builder().nodes(3).up().expect("a lab");
    let mut registry = lab
        .node(2)
        .command(["busybox", "nc", "-ll", "-p", "5999"])
        .and_then(|mut command| Ok(command.stdin(std::process::Stdio::piped()).spawn()?))
        .expect("a registry without responses");
    let done = waiting(&lab, &mut registry);
    // The process may have ended already.
    let _ = registry.kill();
    registry.wait().expect("the process is a child of this one");
    lab.passes(done);
}

fn removed_while_down(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let (id, first) = deploy_failing(&manager, &worker)?;
    worker.kill()?;
    wait_for("the node is down and removed", LIMIT, || {
        Ok(manager
            .run(["clusterctl", "node", "rm", "node2"])?
            .success())
    })?;
    worker.run_ok(["touch", &format!("/proc/{first}/root/go")])?;
    wait_for("the container ends", LIMIT, || Ok(!runs(first)))?;
    worker.start()?;
    wait_for("the node learns of its removal", LIMIT, || {
        let log = std::fs::read_to_string(worker.log_path()?)?;
        Ok(log.contains("was removed from the cluster"))
    })?;
    // After this time, a node that is only disconnected would have restarted the task.
    std::thread::sleep(Duration::from_secs(8));
    ensure!(
        !runs(process(&worker, &id).unwrap_or(first)),
        "the task was restarted"
    );
    Ok(())
}

#[test]
fn a_removed_node_restarts_no_task() {
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(removed_while_down(&lab));
}
