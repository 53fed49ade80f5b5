//! Managers with autolock: a locked manager refuses commands, its containers keep running, and only the right key
//! unlocks it.

use anyhow::{Context, Result, ensure};
use api::model::UnlockKey;
use cluster_tests::{Lab, Node, paths, wait_for};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const SECRET: &str = "correct-horse-battery-staple";
const STACK: &str = "
services:
  t:
    image: busybox:1
    command: sleep 100000
    networks: [n]
    deploy:
      placement: {constraints: [node.hostname==node2]}
networks: {n: {}}
";

/// Returns the unlock key in a command's output.
fn key_of(message: &str) -> Result<String> {
    let word = message
        .split_whitespace()
        .find(|word| word.starts_with("CLSTKEY-1-"));
    let word = word.with_context(|| format!("no key in: {message}"))?;
    word.parse::<UnlockKey>()?;
    Ok(word.to_owned())
}

fn unlock(node: &Node<'_>, key: &str) -> Result<cluster_tests::Output> {
    node.run(["sh", "-c", r#"echo "$1" | clusterctl unlock"#, "sh", key])
}

/// Runs `unlock` with a wrong key, and returns the error.
fn refused(node: &Node<'_>, key: &str) -> Result<String> {
    let output = unlock(node, key)?;
    ensure!(
        output.code() == 1,
        "the key was accepted: {}",
        output.stdout
    );
    Ok(output.stderr)
}

fn restart(node: &Node<'_>) -> Result<()> {
    node.kill()?;
    node.start()
}

fn is_locked(node: &Node<'_>) -> Result<bool> {
    let status = node.run(["clusterctl", "status"])?;
    Ok(status.code() == 1 && status.stdout.contains(", locked,"))
}

fn state_of(asked: &Node<'_>, node: &Node<'_>) -> Result<String> {
    let list = asked.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
    let rows = list.as_array().context("no list")?;
    let text = |row: &Value, at: &str| row.pointer(at).and_then(Value::as_str).map(str::to_owned);
    let is_it = |row: &&Value| text(row, "/description/hostname").as_deref() == Some(node.name());
    let row = rows
        .iter()
        .find(is_it)
        .context("the node is not in the list")?;
    text(row, "/status/state").context("no state")
}

/// Applies a change, and waits until all managers have written a new key file.
fn after_new_key_files<T>(nodes: &[Node<'_>], change: impl FnOnce() -> Result<T>) -> Result<T> {
    let sum = |node: &Node<'_>| node.run_ok(["cksum", "/var/lib/clusterd/raft.key"]);
    let before = nodes.iter().map(sum).collect::<Result<Vec<_>>>()?;
    let changed = change()?;
    for (node, before) in nodes.iter().zip(before) {
        wait_for(format!("{} has a new key file", node.name()), LIMIT, || {
            Ok(sum(node)? != before)
        })?;
    }
    Ok(changed)
}

fn pid(node: &Node<'_>) -> Result<i64> {
    let rows = node.run_json(["clusterctl", "service", "ps", "s_t", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    let running = rows
        .iter()
        .filter(|row| row.pointer("/status/state").and_then(Value::as_str) == Some("running"));
    let pids = running.filter_map(|row| row.pointer("/status/pid").and_then(Value::as_i64));
    pids.max().with_context(|| format!("no process: {rows:?}"))
}

/// Checks that the files of a manager contain no secret in plain text.
fn check_no_secret_on_disk(node: &Node<'_>) -> Result<()> {
    let text = format!("{SECRET}|PRIVATE KEY|CLSTKEY-1");
    let places = "raft raft.key identity agent";
    let search = format!("cd /var/lib/clusterd && grep -raElE '{text}' {places}; ls raft.*");
    let found = node.run_ok(["sh", "-c", &search])?;
    ensure!(found == "raft.key\n", "{}: {found}", node.name());
    Ok(())
}

fn check_locked_manager(node: &Node<'_>, others: &Node<'_>, key: &str) -> Result<()> {
    let pid = pid(others)?;
    restart(node)?;
    ensure!(is_locked(node)?, "the manager is not locked");
    for words in [
        &["clusterctl", "node", "ls"][..],
        &["clusterctl", "--stale", "service", "ls"],
        &["clusterctl", "image", "ls"],
        &["clusterctl", "init"],
        &["clusterctl", "init", "--force-new-cluster"],
        &["clusterctl", "leave"],
        &["clusterctl", "unlock-key"],
    ] {
        let output = node.run(words.iter().copied())?;
        ensure!(
            output.code() == 1 && output.stderr.contains("is locked: run `clusterctl unlock`"),
            "{words:?}: {} {}",
            output.stdout,
            output.stderr
        );
    }
    wait_for("the other managers list it as down", LIMIT, || {
        Ok(state_of(others, node)? == "down")
    })?;
    ensure!(
        Path::new(&format!("/proc/{pid}")).exists(),
        "the container has ended"
    );
    let pid = pid.to_string();
    let inside = ["nsenter", "-t", &pid, "-m", "-n"];
    wait_for("names resolve in the container", LIMIT, || {
        let words = inside
            .iter()
            .copied()
            .chain(["/bin/busybox", "nslookup", "tasks.t"]);
        Ok(node.run(words)?.success())
    })?;

    // Try a key with a typo, a join token, the key of another cluster, and the right key.
    let mut typo = key.to_owned();
    typo.replace_range(20..21, if &key[20..21] == "7" { "8" } else { "7" });
    let message = refused(node, &typo)?;
    ensure!(message.contains("typing error"), "{message}");
    let message = refused(node, "CLSTR-1-of-joining")?;
    ensure!(message.contains("not an unlock key"), "{message}");
    let message = refused(node, &UnlockKey::random().text())?;
    ensure!(message.contains("doesn't fit"), "{message}");
    ensure!(is_locked(node)?, "a wrong key unlocked the manager");
    unlock(node, key)?.checked()?;
    wait_for("the manager is ready again", LIMIT, || {
        Ok(state_of(node, node)? == "ready")
    })?;
    let message = refused(node, key)?;
    ensure!(message.contains("is not locked"), "{message}");
    Ok(())
}

fn scenario(lab: &Lab) -> Result<()> {
    let [first, second, third] = [1, 2, 3].map(|n| lab.node(n));
    let all = [first, second, third];
    let addr = first.address().to_string();
    let message = first.run_ok([
        "clusterctl",
        "init",
        "--autolock",
        "--advertise-addr",
        &addr,
    ])?;
    let key = key_of(&message)?;
    let token = first.run_ok(["clusterctl", "join-token", "-q", "manager"])?;
    for node in [second, third] {
        node.run_ok(["clusterctl", "join", "--token", token.trim(), &addr])?;
    }
    let shown = second.run_ok(["clusterctl", "unlock-key", "-q"])?;
    ensure!(shown.trim() == key, "another key: {shown}");
    let secret = format!("printf {SECRET} | clusterctl secret create s -");
    first.run_ok(["sh", "-c", &secret])?;
    for node in &all {
        check_no_secret_on_disk(node)?;
    }
    let archive = paths::image("busybox")?.display().to_string();
    second.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    first.run_ok(["sh", "-c", deploy, "sh", STACK])?;
    check_locked_manager(&second, &first, &key)?;

    // Rotate the key while one manager is down: it still needs the earlier key, and then gets the new one.
    third.kill()?;
    let rotate = || first.run_ok(["clusterctl", "unlock-key", "--rotate", "-q"]);
    let next = key_of(&after_new_key_files(&[first, second], rotate)?)?;
    ensure!(next != key, "the same key");
    third.start()?;
    let message = refused(&third, &next)?;
    ensure!(message.contains("doesn't fit"), "{message}");
    after_new_key_files(&[third], || unlock(&third, &key)?.checked())?;

    // Restart all managers: there is no majority until two are unlocked.
    for node in &all {
        restart(node)?;
    }
    let message = refused(&third, &key)?;
    ensure!(message.contains("doesn't fit"), "{message}");
    for node in &all {
        check_no_secret_on_disk(node)?;
        ensure!(is_locked(node)?, "{} is not locked", node.name());
        unlock(node, &next)?.checked()?;
    }
    lab.wait_ready()?;

    // Turn autolock off, and on again. A manager that can't be unlocked can still leave.
    let off = ["clusterctl", "cluster", "update", "--autolock=false"];
    after_new_key_files(&all, || second.run_ok(off))?;
    for node in &all {
        restart(node)?;
        ensure!(!is_locked(node)?, "{} is locked", node.name());
    }
    lab.wait_ready()?;
    let none = first.run(["clusterctl", "unlock-key"])?;
    ensure!(none.stderr.contains("autolock is off"), "{}", none.stderr);
    let on = ["clusterctl", "cluster", "update", "--autolock=true"];
    let last = key_of(&after_new_key_files(&all, || first.run_ok(on))?)?;
    ensure!(last != key && last != next, "an earlier key was reused");
    restart(&second)?;
    second.run_ok(["clusterctl", "leave", "--force"])?;
    let left = second.run_ok(["sh", "-c", "ls /var/lib/clusterd /run/clusterd/containers"])?;
    ensure!(
        !left.contains("raft") && !left.contains("identity"),
        "{left}"
    );
    Ok(())
}

#[test]
fn locked_managers_need_the_key_that_was_valid_when_they_last_ran() {
    let lab = Lab::builder().nodes(3).init(false).up().expect("a lab");
    lab.passes(scenario(&lab));
}
