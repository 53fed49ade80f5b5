//! Promotions, demotions and CA rotations don't affect running containers. The CA may be the user's own.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, wait_for};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const STACK: &str = "
services:
  t:
    image: busybox:1
    command: sleep 100000
    networks: [n]
    deploy: {replicas: 3}
networks: {n: {}}
";

/// Returns the pids of the service's tasks by task id.
fn pids(node: &Node<'_>) -> Result<BTreeMap<String, i64>> {
    let rows = node.run_json(["clusterctl", "service", "ps", "s_t", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    let pid = |row: &Value| {
        let id = row.pointer("/id")?.as_str()?.to_owned();
        Some((id, row.pointer("/status/pid")?.as_i64()?))
    };
    rows.iter().map(|row| pid(row).context("no pid")).collect()
}

/// Returns the MANAGER column of `node ls` for each node.
fn managers(node: &Node<'_>) -> Result<Vec<String>> {
    let list = node.run_ok(["clusterctl", "node", "ls"])?;
    let words = list.lines().skip(1).map(|line| {
        let at = list.lines().next().and_then(|head| head.find("MANAGER"));
        let rest = at.and_then(|at| line.get(at..)).unwrap_or_default();
        let word = rest.split_whitespace().next().unwrap_or_default();
        // For a worker, the column is empty and the next one contains its address.
        word.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.')
            .to_owned()
    });
    Ok(words.collect())
}

/// Returns the numbers of leaders and followers.
fn count(words: &[String]) -> (usize, usize) {
    let of = |what: &str| words.iter().filter(|word| *word == what).count();
    (of("leader"), of("reachable"))
}

/// Returns data that changes when clusterd restarts.
fn daemon(node: &Node<'_>) -> Result<String> {
    node.run_ok([
        "sh",
        "-c",
        "cat /proc/net/unix | grep -c clusterd.sock; stat -c %Y /run/clusterd/clusterd.sock",
    ])
}

/// Loads the image on every node and deploys the service.
fn deploy(lab: &Lab) -> Result<()> {
    let archive = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    lab.node(1).run_ok(["sh", "-c", deploy, "sh", STACK])?;
    Ok(())
}

fn scenario(lab: &Lab) -> Result<()> {
    let (first, second, third) = (lab.node(1), lab.node(2), lab.node(3));
    // A busy machine may take seconds to restart a daemon, which must not count as a lost node.
    first.run_ok(["clusterctl", "cluster", "update", "--dead-after", "30s"])?;
    deploy(lab)?;
    let before = pids(&first)?;
    ensure!(before.len() == 3, "{before:?}");
    let daemons: Vec<_> = lab
        .nodes()
        .map(|node| daemon(&node))
        .collect::<Result<_>>()?;

    // The only manager can't be demoted.
    let refused = first.run(["clusterctl", "node", "demote", "node1"])?;
    ensure!(!refused.status.success(), "the last manager was demoted");
    ensure!(
        refused.stderr.contains("node1 stays a manager") && refused.stderr.contains("last manager"),
        "{}",
        refused.stderr
    );

    let two = first
        .run(["clusterctl", "node", "promote", "node2"])?
        .checked()?;
    ensure!(two.stderr.contains("two managers now"), "{}", two.stderr);
    first.run_ok(["clusterctl", "node", "promote", "node3"])?;
    // A new manager accepts managers' commands on its own socket. Promoting a manager again succeeds.
    third.run_ok(["clusterctl", "node", "promote", "node3", "node2"])?;
    assert_eq!(count(&managers(&second)?), (1, 2));
    assert_eq!(pids(&third)?, before, "a promotion restarted a container");

    // Demote the leader through its own socket: another manager becomes the leader.
    first.run_ok(["clusterctl", "node", "demote", "node1"])?;
    assert_eq!(count(&managers(&second)?), (1, 1));
    let gone = first.run_ok(["sh", "-c", "ls /var/lib/clusterd"])?;
    ensure!(!gone.contains("raft"), "its state was not deleted: {gone}");
    // The former leader refuses managers' commands, like any worker.
    let refused = first.run(["clusterctl", "network", "create", "late"])?;
    ensure!(
        refused.stderr.contains("this node is a worker"),
        "{}",
        refused.stderr
    );
    assert_eq!(pids(&first)?, before, "a demotion restarted a container");

    // A promotion continues after a restart of the node.
    first.kill()?;
    second.run_ok(["clusterctl", "node", "promote", "-d", "node1"])?;
    first.start()?;
    wait_for("node1 is a manager again", LIMIT, || {
        Ok(count(&managers(&second)?) == (1, 2))
    })?;

    // Demote several nodes through one of them: it must be the last.
    first.run_ok(["clusterctl", "node", "demote", "node1", "node3"])?;
    assert_eq!(count(&managers(&second)?), (1, 0));
    second.run_ok(["clusterctl", "node", "promote", "node1", "node3"])?;

    // Rotate the CA.
    let token = second.run_ok(["clusterctl", "join-token", "-q", "worker"])?;
    second.run_ok(["clusterctl", "ca", "rotate"])?;
    let shown = third.run_json(["clusterctl", "ca", "show", "--format", "json"])?;
    assert_eq!(shown["rotating"], false);
    let digest = shown["digest"].as_str().context("no digest")?;
    let rotated = second.run_ok(["clusterctl", "join-token", "-q", "worker"])?;
    ensure!(
        rotated.contains(digest) && !token.contains(digest),
        "{rotated}"
    );
    for node in lab.nodes() {
        wait_for("only the new root is trusted", LIMIT, || {
            let count =
                node.run_ok(["grep", "-c", "BEGIN", "/var/lib/clusterd/identity/ca.crt"])?;
            Ok(count.trim() == "1")
        })?;
    }
    third.run_ok(["clusterctl", "network", "create", "after"])?;
    assert_eq!(
        pids(&second)?,
        before,
        "the CA rotation restarted a container"
    );
    let now: Vec<_> = lab
        .nodes()
        .skip(1)
        .map(|node| daemon(&node))
        .collect::<Result<_>>()?;
    assert_eq!(now, daemons[1..], "a daemon was restarted");
    rotation_without_its_leader(lab, &before)?;

    let left = first.run(["clusterctl", "leave"])?.checked()?;
    ensure!(left.stderr.contains("two managers now"), "{}", left.stderr);
    Ok(())
}

/// Kills the leader during a CA rotation: the next leader continues it, and waits for the old one's new certificate.
fn rotation_without_its_leader(lab: &Lab, before: &BTreeMap<String, i64>) -> Result<()> {
    let any = lab.node(1);
    let words = managers(&any)?;
    let leads = words.iter().position(|word| word == "leader");
    let leader = lab.node(leads.context("the cluster has no leader")? + 1);
    let other = lab
        .nodes()
        .find(|node| node.name() != leader.name())
        .context("there is only one node")?;
    let old = other.run_json(["clusterctl", "ca", "show", "--format", "json"])?;
    leader.run_ok(["clusterctl", "ca", "rotate", "-d"])?;
    leader.kill()?;
    let shown = |of: &str| {
        let shown = other.run_json(["clusterctl", "ca", "show", "--format", "json"])?;
        anyhow::Ok(shown[of].clone())
    };
    wait_for("another leader has the new CA", LIMIT, || {
        Ok(shown("digest").is_ok_and(|digest| digest != old["digest"]))
    })?;
    assert_eq!(
        shown("rotating")?,
        true,
        "the rotation must wait for all nodes"
    );
    leader.start()?;
    wait_for("the new CA is the only one", LIMIT, || {
        Ok(shown("rotating").is_ok_and(|rotating| rotating == false))
    })?;
    leader.run_ok(["clusterctl", "network", "create", "last"])?;
    assert_eq!(
        &pids(&other)?,
        before,
        "the CA rotation restarted a container"
    );
    Ok(())
}

#[test]
fn role_changes_and_ca_rotations_restart_no_container() {
    let lab = Lab::builder().nodes(3).managers(1).up().expect("a lab");
    lab.passes(scenario(&lab));
}

/// Creates a CA with openssl, with this kind of key. Returns the paths of its certificate and key.
fn own_ca(dir: &Path, name: &str, kind: &[&str]) -> Result<(String, String)> {
    let path = |end: &str| dir.join(format!("{name}.{end}")).display().to_string();
    let (cert, key) = (path("crt"), path("key"));
    let subject = format!("/O=Example/CN={name}");
    let made = Command::new("openssl")
        .args(["req", "-x509", "-nodes", "-days", "3650", "-subj", &subject])
        .args(kind)
        .args(["-out", &cert, "-keyout", &key])
        .output()
        .context("openssl is not installed")?;
    let message = String::from_utf8_lossy(&made.stderr);
    ensure!(made.status.success(), "{message}");
    Ok((cert, key))
}

/// Returns whether openssl verifies the node's certificate with this CA.
fn is_certified(node: &Node<'_>, ca: &str) -> Result<bool> {
    let verify = "openssl verify -CAfile \"$1\" /var/lib/clusterd/identity/node.crt";
    Ok(node.run(["sh", "-c", verify, "sh", ca])?.success())
}

fn own_cas(lab: &Lab, dir: &Path) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let p256 = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"];
    let (first, first_key) = own_ca(dir, "first", &p256)?;
    let (second, second_key) = own_ca(dir, "second", &["-newkey", "rsa:2048"])?;
    let init = |cert: &str, key: &str| {
        manager.run([
            "clusterctl",
            "init",
            "--workers=open",
            "--ca-cert",
            cert,
            "--ca-key",
            key,
        ])
    };
    // Invalid combinations of certificate and key are refused.
    for (cert, key, why) in [
        (&first, &second_key, "the key is not the certificate's"),
        (&first_key, &first_key, "give one certificate in PEM"),
        (&first, &first, "its key can't be read"),
    ] {
        let refused = init(cert, key)?;
        ensure!(
            !refused.success() && refused.stderr.contains(why),
            "{refused:?}"
        );
    }
    ensure!(
        !manager.run(["clusterctl", "status"])?.success(),
        "a cluster was created"
    );

    init(&first, &first_key)?.checked()?;
    let token = manager.run_ok(["clusterctl", "join-token", "-q", "worker"])?;
    let address = manager.address().to_string();
    worker.run_ok(["clusterctl", "join", "--token", token.trim(), &address])?;
    lab.wait_ready()?;
    for node in lab.nodes() {
        ensure!(
            is_certified(&node, &first)?,
            "{} has no certificate of the user's CA",
            node.name()
        );
    }
    deploy(lab)?;
    let before = pids(&manager)?;

    // Rotate to another CA of the user, with another kind of key.
    let rotate = [
        "clusterctl",
        "ca",
        "rotate",
        "--ca-cert",
        &second,
        "--ca-key",
        &second_key,
    ];
    manager.run_ok(rotate)?;
    let shown = manager.run_json(["clusterctl", "ca", "show", "--format", "json"])?;
    let subject = shown["subject"].as_str().unwrap_or_default();
    ensure!(subject.contains("second"), "{shown}");
    for node in lab.nodes() {
        wait_for("the node has a certificate of the new CA", LIMIT, || {
            is_certified(&node, &second)
        })?;
    }
    worker.run_ok(["clusterctl", "node", "ls"])?;
    assert_eq!(
        pids(&manager)?,
        before,
        "the CA rotation restarted a container"
    );
    Ok(())
}

#[test]
fn a_cluster_can_use_the_users_own_ca() {
    let lab = Lab::builder().nodes(2).init(false).up().expect("a lab");
    let dir = tempfile::tempdir().expect("a folder");
    lab.passes(own_cas(&lab, dir.path()));
}

fn demote_and_promote_while_down(lab: &Lab) -> Result<()> {
    let (first, third) = (lab.node(1), lab.node(3));
    third.kill()?;
    // Each command waits for the node, which is down, until `timeout` ends it. The change itself remains requested.
    let change_role = |change: &str| {
        let words = ["timeout", "2", "clusterctl", "node", change, "node3"];
        first.run(words).map(drop)
    };
    change_role("demote")?;
    wait_for("the managers have removed it", LIMIT, || {
        Ok(first.run_ok(["clusterctl", "status"])?.contains("2 of 2"))
    })?;
    change_role("promote")?;
    // According to its own log, the returning node is still a voter.
    third.start()?;
    wait_for("node3 is a manager again", LIMIT, || {
        Ok(count(&managers(&first)?) == (1, 2))
    })?;
    ensure!(first.run_ok(["clusterctl", "status"])?.contains("3 of 3"));
    Ok(())
}

#[test]
fn a_manager_demoted_and_promoted_while_down_rejoins() {
    let lab = Lab::builder().nodes(3).managers(3).up().expect("a lab");
    lab.passes(demote_and_promote_while_down(&lab));
}
