//! Recovery with `init --force-new-cluster` on a remaining manager.

use super::*;

/// An exclusive service on the nodes with a label.
const EXCLUSIVE: &str = "
services:
  t:
    image: busybox:1
    command: sleep 100000
    deploy:
      exclusive: true
      placement: {constraints: [node.labels.only==here]}
";

/// Enough content that a snapshot is sent in several messages.
const CONFIGS: [&str; 4] = ["c1", "c2", "c3", "c4"];
const CONFIG_BYTES: usize = 900_000;

fn forced(lab: &Lab) -> Result<()> {
    let (left, lost, third, worker) = (lab.node(1), lab.node(2), lab.node(3), lab.node(4));
    deploy(&worker, &left)?;
    for name in CONFIGS {
        let create = r#"yes "$1" | head -c "$2" | clusterctl config create "$1" -"#;
        left.run_ok(["sh", "-c", create, "sh", name, &CONFIG_BYTES.to_string()])?;
    }
    let before = task(&left)?;
    let force = ["clusterctl", "init", "--force-new-cluster"];
    let message = refused(&left, &force)?;
    assert!(
        message.contains("3 of 3 managers can be reached"),
        "{message}"
    );
    lab.node(2).kill()?;
    lab.node(3).kill()?;
    let status = left.run(["clusterctl", "status"])?.stdout;
    let states = status.lines().filter(|line| line.contains("unreachable"));
    assert_eq!(
        states.count(),
        2,
        "both lost managers should be unreachable: {status}"
    );
    for words in [
        &["clusterctl", "network", "create", "n1"][..],
        &["clusterctl", "status"],
    ] {
        let message = refused(&left, words)?;
        assert!(
            message.contains("1 of 3 managers can be reached")
                && message.contains("bring a manager back")
                && message.contains("init --force-new-cluster"),
            "{message}"
        );
    }
    let message = left.run_ok(force)?;
    assert!(
        message.contains("node2") && message.contains("node3"),
        "{message}"
    );
    wait_for("the manager lists the task as running", LIMIT, || {
        Ok(task(&left)? == before)
    })?;
    assert!(is_alive(before.1), "the container has ended");
    ready(&left, 2)?;
    // The write without a majority may have taken effect, as its error said. Other writes succeed.
    left.run_ok(["clusterctl", "network", "create", "n0"])?;
    // The removed managers come back while the recovered one is down. They have a majority of the old cluster and
    // don't know that they were removed.
    left.kill()?;
    lost.start()?;
    third.start()?;
    lost.run_ok(["clusterctl", "network", "create", "n2"])?;
    // Once the recovered manager is back, the removed ones refuse all changes until they join again.
    left.start()?;
    for node in [&lost, &third] {
        wait_for("the removed manager refuses changes", LIMIT, || {
            let made = node.run(["clusterctl", "network", "create", "n3"])?;
            Ok(says_removed(&made.stderr))
        })?;
        let message = refused(node, &force)?;
        assert!(
            says_removed(&message),
            "a removed manager created a second cluster: {message}"
        );
    }
    left.run_ok(["clusterctl", "network", "create", "n4"])?;
    // They remember their removal without the recovered manager.
    left.kill()?;
    for node in [&lost, &third] {
        node.kill()?;
        node.start()?;
    }
    for node in [&lost, &third] {
        let message = refused(node, &["clusterctl", "network", "create", "n5"])?;
        assert!(says_removed(&message), "{message}");
    }
    left.start()?;
    // A removed manager can leave without advice to remove its node.
    let gone = lost.run(["clusterctl", "leave"])?.checked()?;
    assert!(!gone.stderr.contains("node rm"), "{}", gone.stderr);
    let token = left.run_ok(["clusterctl", "join-token", "manager", "-q"])?;
    let target = format!("{}:2377", left.address());
    lost.run_ok(["clusterctl", "join", "--token", token.trim(), &target])?;
    ready(&lost, 3)?;
    let status = lost.run_json(["clusterctl", "status", "--format", "json"])?;
    let managers = status.pointer("/managers").and_then(Value::as_array);
    assert_eq!(managers.map(Vec::len), Some(2), "{status}");
    assert_eq!(task(&lost)?, before);
    // The log of the recovered cluster is new: the joined manager received the earlier state as a snapshot.
    for name in CONFIGS {
        let shown = lost.run_json(["clusterctl", "--stale", "config", "inspect", name])?;
        let content = shown.pointer("/0/data").and_then(Value::as_str);
        let is_whole = |content: &str| content.len() == CONFIG_BYTES && content.starts_with(name);
        assert!(content.is_some_and(is_whole), "{name} is incomplete");
    }
    Ok(())
}

#[test]
fn one_of_three_managers_recovers_the_cluster_and_containers_keep_running() {
    let lab = Lab::builder().nodes(4).managers(3).up().expect("a lab");
    lab.passes(forced(&lab));
}

fn forced_with_exclusive(lab: &Lab) -> Result<()> {
    let (left, lost, third) = (lab.node(1), lab.node(2), lab.node(3));
    let archive = paths::image("busybox")?.display().to_string();
    let label = ["clusterctl", "node", "update", "--label-add", "only=here"];
    for node in [&left, &lost] {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    left.run_ok(label.iter().copied().chain([lost.name()]))?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - e"#;
    left.run_ok(["sh", "-c", deploy, "sh", EXCLUSIVE])?;
    let before = task_of(&left, "e_t")?;
    left.run_ok(label.iter().copied().chain([left.name()]))?;
    // Only the daemons are killed: the containers keep running.
    lost.kill()?;
    third.kill()?;
    left.run_ok(["clusterctl", "init", "--force-new-cluster"])?;
    assert!(
        is_alive(before.1),
        "the lease expired too early for this test"
    );
    let rows = left.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    assert_eq!(rows.len(), 2, "{rows:?}");
    wait_for("the task runs on another node", LIMIT, || {
        let now = task_of(&left, "e_t")?;
        let has_moved = now.0 != before.0 && now.1 > 0;
        anyhow::ensure!(
            !(has_moved && is_alive(before.1)),
            "the task runs twice: {now:?}"
        );
        Ok(has_moved && now.2 == "running")
    })?;
    ready(&left, 1)
}

#[test]
fn an_exclusive_task_waits_for_the_lease_of_a_removed_manager() {
    let lab = Lab::builder().nodes(3).managers(3).up().expect("a lab");
    lab.passes(forced_with_exclusive(&lab));
}

fn restore_elsewhere_by_force(lab: &Lab, dir: &Path) -> Result<()> {
    let (first, worker, other) = (lab.node(1), lab.node(2), lab.node(3));
    deploy(&worker, &first)?;
    let before = task(&first)?;
    let path = dir.join("cluster.backup").display().to_string();
    first.run_ok(["env", PASSPHRASE, "clusterctl", "backup", &path])?;
    other.run_ok(["clusterctl", "leave"])?;
    // The original manager still runs and has a majority on its own.
    let restore = ["env", PASSPHRASE, "clusterctl", "restore", "--force", &path];
    other.run_ok(restore)?;
    wait_for("the worker belongs to the restored cluster", LIMIT, || {
        // The worker gets the message about the removal from a removed manager, but isn't itself removed.
        let message = worker.run(["clusterctl", "status"])?.stderr;
        anyhow::ensure!(!message.contains("leave --force"), "{message}");
        let rows = other.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
        let rows = rows.as_array().context("no list")?;
        Ok(rows.iter().any(|row| {
            row.pointer("/description/hostname").and_then(Value::as_str) == Some("node2")
                && row.pointer("/status/state").and_then(Value::as_str) == Some("ready")
        }))
    })?;
    assert_eq!(task(&other)?, before, "the container was replaced");
    // The machine with the restored cluster was a worker in the backup.
    let rows = other.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
    assert_eq!(rows.as_array().map(Vec::len), Some(2), "{rows}");
    let message = refused(&first, &["clusterctl", "network", "create", "n1"])?;
    assert!(says_removed(&message), "{message}");
    Ok(())
}

#[test]
fn a_manager_replaced_by_a_forced_restore_refuses_changes() {
    let lab = Lab::builder().nodes(3).up().expect("a lab");
    let dir = tempfile::tempdir().expect("a folder");
    lab.passes(restore_elsewhere_by_force(&lab, dir.path()));
}

fn rivals(lab: &Lab) -> Result<()> {
    let (first, second) = (lab.node(1), lab.node(2));
    let force = ["clusterctl", "init", "--force-new-cluster"];
    for n in 2..=3 {
        lab.node(n).kill()?;
    }
    first.run_ok(force)?;
    first.kill()?;
    second.start()?;
    second.run_ok(force)?;
    first.start()?;
    for node in [&first, &second] {
        wait_for("both managers have logged the conflict", LIMIT, || {
            let log = std::fs::read_to_string(node.log_path()?)?;
            Ok(log.contains("refuses to stop"))
        })?;
    }
    for node in [&first, &second] {
        node.run_ok(["clusterctl", "network", "create", "n1"])?;
    }
    Ok(())
}

#[test]
fn two_clusters_recovered_from_the_same_one_both_keep_working() {
    let lab = Lab::builder().nodes(3).managers(3).up().expect("a lab");
    lab.passes(rivals(&lab));
}
