//! Recovery of clusters that have lost their managers. The workers' containers keep running.

mod forced;

use anyhow::{Context, Result};
use cluster_tests::{Lab, Node, lab::links::Cut, paths, wait_for};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const PASSPHRASE: &str = "CLUSTERCTL_PASSPHRASE=correct horse";
/// A service with a task on the node HOST.
const STACK: &str = "
services:
  t:
    image: busybox:1
    command: sleep 100000
    networks: [n]
    deploy:
      placement: {constraints: [node.hostname==HOST]}
networks: {n: {}}
";

fn deploy(on: &Node<'_>, asked: &Node<'_>) -> Result<()> {
    let archive = paths::image("busybox")?.display().to_string();
    on.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    let stack = STACK.replace("HOST", on.name());
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    asked.run_ok(["sh", "-c", deploy, "sh", &stack])?;
    Ok(())
}

/// Returns the id, pid and state of the only task.
fn task(node: &Node<'_>) -> Result<(String, i64, String)> {
    task_of(node, "s_t")
}

fn task_of(node: &Node<'_>, service: &str) -> Result<(String, i64, String)> {
    let rows = node.run_json(["clusterctl", "service", "ps", service, "--format", "json"])?;
    let row = rows.pointer("/0").context("no task")?;
    let text = |pointer: &str| {
        row.pointer(pointer)
            .and_then(Value::as_str)
            .map(str::to_owned)
    };
    Ok((
        text("/id").context("no id")?,
        row.pointer("/status/pid")
            .and_then(Value::as_i64)
            .unwrap_or_default(),
        text("/status/state").context("no state")?,
    ))
}

fn is_alive(pid: i64) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

/// Runs a command that must be refused, and returns its error.
fn refused(node: &Node<'_>, words: &[&str]) -> Result<String> {
    let output = node.run(words.iter().copied())?;
    anyhow::ensure!(
        output.status.code() == Some(1),
        "{words:?} was not refused: {}",
        output.stdout
    );
    Ok(output.stderr)
}

fn ready(node: &Node<'_>, wanted: usize) -> Result<()> {
    wait_for(format!("{wanted} nodes are ready"), LIMIT, || {
        let rows = node.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
        let rows = rows.as_array().context("no list")?;
        let is_ready =
            |row: &&Value| row.pointer("/status/state").and_then(Value::as_str) == Some("ready");
        Ok(rows.len() == wanted && rows.iter().filter(is_ready).count() == wanted)
    })
}

/// Deletes the cluster's data on a node, as if the machine had been reinstalled.
fn wipe(node: &Node<'_>) -> Result<()> {
    node.kill()?;
    node.run_ok([
        "sh",
        "-c",
        "cd /var/lib/clusterd && rm -rf raft identity agent containers",
    ])?;
    node.start()
}

/// Returns whether an error is that of a removed manager.
fn says_removed(message: &str) -> bool {
    message.contains("was removed from the cluster") && message.contains("clusterctl leave --force")
}

fn scheduled(manager: &Node<'_>, dir: &Path) -> Result<()> {
    let schedule = |dir: &Path| {
        let dir = dir.display().to_string();
        let words = [
            "env",
            PASSPHRASE,
            "clusterctl",
            "backup",
            "schedule",
            "--every",
            "1h",
        ];
        manager.run_ok(words.into_iter().chain(["--keep", "1", "--dir", &dir]))
    };
    // If the backups' folder can't be created, `status` shows a warning.
    std::fs::write(dir.with_extension("file"), "")?;
    let shown = ["clusterctl", "backup", "schedule"];
    assert!(manager.run_ok(shown)?.contains("Automatic backups are off"));
    schedule(&dir.with_extension("file"))?;
    let plan = manager.run_json(shown.into_iter().chain(["--format", "json"]))?;
    assert_eq!(
        (&plan["every_ms"], &plan["keep"]),
        (&3_600_000.into(), &1.into())
    );
    wait_for("status shows the failure", LIMIT, || {
        let message = manager.run_ok(["clusterctl", "status"])?;
        Ok(message.contains("the scheduled backup on node1 failed"))
    })?;
    schedule(dir)?;
    let newest = || -> Result<Option<String>> {
        let rows = manager.run_json(["clusterctl", "backup", "ls", "--format", "json"])?;
        let made = rows.as_array().context("no list")?.iter();
        let mut made = made.filter(|row| row.pointer("/by_hand") == Some(&Value::Bool(false)));
        let first = made.next().and_then(|row| row.pointer("/path")?.as_str());
        Ok(first.map(str::to_owned))
    };
    wait_for("the first backup exists", LIMIT, || Ok(newest()?.is_some()))?;
    let path = newest()?.context("no backup")?;
    manager.run_ok(["clusterctl", "backup", "inspect", &path])?;
    let message = manager.run_ok(["clusterctl", "status"])?;
    assert!(!message.contains("the scheduled backup"), "{message}");
    // After an hour, a new backup replaces the first one.
    manager.set_clock(3_700_000)?;
    wait_for("the first backup is replaced", LIMIT, || {
        Ok(newest()?.is_some_and(|newest| newest != path) && !Path::new(&path).exists())
    })?;
    manager.set_clock(0)?;
    manager.run_ok(["clusterctl", "backup", "schedule", "--off"])?;
    assert!(Path::new(&newest()?.context("no backup")?).exists());
    Ok(())
}

fn restored(lab: &Lab, dir: &Path) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    deploy(&worker, &manager)?;
    let before = task(&manager)?;
    let file = dir.join("cluster.backup");
    let path = file.display().to_string();
    let backup = ["env", PASSPHRASE, "clusterctl", "backup", &path];
    let message = manager.run_ok(backup)?;
    assert!(message.contains("created and verified"), "{message}");
    use std::os::unix::fs::PermissionsExt;
    assert_eq!(
        std::fs::metadata(&file)?.permissions().mode() & 0o777,
        0o600
    );
    let again = refused(&manager, &backup)?;
    assert!(again.contains("already exists"), "{again}");
    let shown = manager.run_json(["clusterctl", "backup", "inspect", &path, "--format", "json"])?;
    assert_eq!(shown.pointer("/nodes").and_then(Value::as_u64), Some(2));
    let status = manager.run_json(["clusterctl", "status", "--format", "json"])?;
    let last = status.pointer("/last_backup").and_then(Value::as_str);
    assert!(last.is_some_and(|last| last.contains(&path)), "{status}");
    scheduled(&manager, &dir.join("scheduled"))?;
    // Created after the backup, so it will be lost.
    manager.run_ok(["clusterctl", "network", "create", "later"])?;
    let restore = ["env", PASSPHRASE, "clusterctl", "restore", &path];
    // A restore that is refused anyway needs no passphrase.
    let here = refused(&manager, &restore[2..])?;
    assert!(here.contains("--force-new-cluster"), "{here}");

    wipe(&manager)?;
    let whole = std::fs::read(&file)?;
    let bad = dir.join("bad.backup");
    let bad_path = bad.display().to_string();
    let mut flipped = whole.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    for (bytes, why) in [
        (&flipped[..], "is damaged"),
        (&whole[..whole.len() - 100], "incomplete"),
        (b"something else", "not a backup of a cluster"),
    ] {
        std::fs::write(&bad, bytes)?;
        let message = refused(
            &manager,
            &["env", PASSPHRASE, "clusterctl", "restore", &bad_path],
        )?;
        assert!(message.contains(why), "{why}: {message}");
    }
    let wrong = "CLUSTERCTL_PASSPHRASE=battery staple";
    let message = refused(&manager, &["env", wrong, "clusterctl", "restore", &path])?;
    assert!(message.contains("the passphrase is wrong"), "{message}");
    let other = "--cluster=0000000000000000000000001";
    let message = refused(
        &manager,
        &["env", PASSPHRASE, "clusterctl", "restore", other, &path],
    )?;
    assert!(message.contains("this is a backup of cluster"), "{message}");

    let message = manager.run_ok(restore)?;
    assert!(
        message.contains("Next:") && message.contains(worker.name()),
        "{message}"
    );
    ready(&manager, 2)?;
    wait_for("the manager lists the task as running", LIMIT, || {
        Ok(task(&manager)? == before)
    })?;
    assert!(is_alive(before.1), "the container has ended");
    manager.run_ok(["clusterctl", "network", "create", "later"])?;
    // The worker receives assignments from the restored manager.
    manager.run_ok(["clusterctl", "stack", "rm", "s"])?;
    assert!(!is_alive(before.1));
    // The restored manager can be restarted.
    manager.kill()?;
    manager.start()?;
    ready(&manager, 2)
}

#[test]
fn a_cluster_without_managers_is_restored_and_its_containers_keep_running() {
    let lab = Lab::builder().false_clocks().nodes(2).up().expect("a lab");
    let dir = tempfile::tempdir().expect("a folder");
    lab.passes(restored(&lab, dir.path()));
}

fn restored_elsewhere(lab: &Lab, dir: &Path) -> Result<()> {
    let (first, other) = (lab.node(1), lab.node(4));
    let path = dir.join("cluster.backup").display().to_string();
    first.run_ok(["env", PASSPHRASE, "clusterctl", "backup", &path])?;
    other.run_ok(["clusterctl", "leave"])?;
    let restore = ["env", PASSPHRASE, "clusterctl", "restore", &path];
    let message = refused(&other, &restore)?;
    let addrs: Vec<String> = (1..=3)
        .map(|n| format!("{}:2377", lab.node(n).address()))
        .collect();
    let all_named = addrs.iter().all(|addr| message.contains(addr));
    assert!(all_named && message.contains("--force"), "{message}");
    assert!(first.run_ok(["clusterctl", "status"])?.contains("3 of 3"));
    for n in 1..=3 {
        lab.node(n).kill()?;
    }
    other.run_ok(restore)?;
    other.run_ok(["clusterctl", "network", "create", "n1"])?;
    // The former managers don't know this machine: it must contact them.
    for n in 1..=3 {
        lab.node(n).start()?;
    }
    for n in 1..=3 {
        wait_for("the former manager refuses changes", LIMIT, || {
            let made = lab.node(n).run(["clusterctl", "network", "create", "n2"])?;
            Ok(says_removed(&made.stderr))
        })?;
    }
    other.run_ok(["clusterctl", "network", "create", "n3"])?;
    Ok(())
}

#[test]
fn former_managers_learn_that_their_cluster_was_restored_elsewhere() {
    let lab = Lab::builder().nodes(4).managers(3).up().expect("a lab");
    let dir = tempfile::tempdir().expect("a folder");
    lab.passes(restored_elsewhere(&lab, dir.path()));
}

fn restore_while_disconnected(lab: &Lab, dir: &Path) -> Result<()> {
    let (first, copy) = (lab.node(1), lab.node(4));
    let path = dir.join("cluster.backup").display().to_string();
    first.run_ok(["env", PASSPHRASE, "clusterctl", "backup", &path])?;
    copy.run_ok(["clusterctl", "leave"])?;
    copy.cut(Cut::Silent)?;
    copy.run_ok(["env", PASSPHRASE, "clusterctl", "restore", &path])?;
    copy.heal()?;
    wait_for(
        "the copy has logged the conflict with all managers",
        LIMIT,
        || {
            let log = std::fs::read_to_string(copy.log_path()?)?;
            Ok(log.matches("refuses to stop").count() == 3)
        },
    )?;
    for n in 1..=3 {
        let name = format!("n{n}");
        lab.node(n)
            .run_ok(["clusterctl", "network", "create", &name])?;
    }
    assert!(first.run_ok(["clusterctl", "status"])?.contains("3 of 3"));
    Ok(())
}

#[test]
fn a_restore_on_a_disconnected_machine_doesnt_affect_the_running_cluster() {
    let lab = Lab::builder().nodes(4).managers(3).up().expect("a lab");
    let dir = tempfile::tempdir().expect("a folder");
    lab.passes(restore_while_disconnected(&lab, dir.path()));
}
