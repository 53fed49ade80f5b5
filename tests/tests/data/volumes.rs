//! Volumes: their order in the container, their files across deploys, and the commands that manage them.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node, paths, wait_for};
use serde_json::Value;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
/// The image declares the volume /a, which contains two mounts of the service.
const STACK: &str = "
services:
  t:
    image: store:1
    command: sleep 100000
    volumes: ['data:/a/b', 'tools:/bin', './conf:/a/b/conf:ro']
    secrets: [{source: key, target: /a/b/keys/key}]
    configs: [{source: script, target: /a/script, mode: 0755}]
    deploy:
      placement: {constraints: [node.hostname==node2]}
volumes:
  data: {labels: {tier: db}}
  tools: {}
secrets:
  key: {file: ./key}
configs:
  script: {file: ./script}
";

fn ctl(node: &Node<'_>, words: &[&str]) -> Result<String> {
    node.run_ok(["clusterctl"].iter().chain(words).copied())
}

/// Runs a shell command in the container.
fn inside(node: &Node<'_>, command: &str) -> Result<String> {
    ctl(node, &["exec", "s_t", "sh", "-c", command])
}

/// Returns the message of a command that must fail.
fn refusal(node: &Node<'_>, words: &[&str]) -> Result<String> {
    let output = node.run(["clusterctl"].iter().chain(words).copied())?;
    ensure!(!output.status.success(), "{output:?}");
    Ok(output.stderr)
}

/// Writes a copy of the archive of busybox, in which the image `store:1` declares the volume /a.
fn image_with_volume(path: &Path) -> Result<()> {
    let mut original = tar::Archive::new(File::open(paths::image("busybox")?)?);
    let mut copy = tar::Builder::new(File::create(path)?);
    for entry in original.entries()? {
        let mut entry = entry?;
        let mut name = entry.path()?.into_owned();
        let mut data = Vec::new();
        entry.read_to_end(&mut data)?;
        if name
            .extension()
            .is_some_and(|extension| extension == "json")
        {
            let mut json: Value = serde_json::from_slice(&data)?;
            if let Some(image) = json.get_mut(0) {
                image["RepoTags"] = serde_json::json!(["store:1"]);
                // The original name is the digest of the content.
                image["Config"] = "image.json".into();
            } else if json.get("rootfs").is_some() {
                json["config"]["Volumes"] = serde_json::json!({ "/a": {} });
                name = "image.json".into();
            }
            data = serde_json::to_vec(&json)?;
        }
        let mut header = entry.header().clone();
        header.set_size(data.len() as u64);
        copy.append_data(&mut header, name, data.as_slice())?;
    }
    Ok(copy.finish()?)
}

/// Returns the lines of `volume ls` without its header, with single spaces.
fn listed(node: &Node<'_>, filter: &str) -> Result<Vec<String>> {
    let table = ctl(node, &["volume", "ls", "--filter", filter])?;
    let lines = table.lines().skip(1);
    Ok(lines
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect())
}

fn scenario(lab: &Lab, dir: &Path) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    let path = |name: &str| dir.join(name).display().to_string();
    image_with_volume(&dir.join("image.tar"))?;
    ctl(&worker, &["image", "load", "-i", &path("image.tar")])?;
    fs::create_dir(dir.join("conf"))?;
    fs::write(dir.join("conf/file"), "conf")?;
    fs::write(dir.join("key"), "secret")?;
    fs::write(dir.join("script"), "#!/bin/sh\necho it runs\n")?;
    fs::write(dir.join("stack.yml"), STACK)?;
    let stack = path("stack.yml");
    let deploy = || ctl(&manager, &["deploy", "-c", &stack, "s"]);
    deploy()?;

    // Each mount is visible, though the image's volume contains the others. The shell itself is in a volume that was
    // filled from the image.
    let read = "cat /a/b/conf/file /a/b/keys/key && /a/script";
    assert_eq!(inside(&manager, read)?, "confsecretit runs\n");
    inside(&manager, "echo kept > /a/b/file; echo lost > /a/file")?;
    let data = "/var/lib/clusterd/volumes/s_data/_data";
    assert_eq!(worker.run_ok(["cat", &format!("{data}/file")])?, "kept\n");
    let written = manager.run(["clusterctl", "exec", "s_t", "touch", "/a/b/conf/x"])?;
    ensure!(
        written.stderr.contains("Read-only file system"),
        "{written:?}"
    );

    // The commands show the volumes and who uses them.
    assert_eq!(
        listed(&worker, "name=s_")?,
        ["local s_data node2", "local s_tools node2"]
    );
    assert_eq!(listed(&manager, "dangling=true")?, Vec::<String>::new());
    assert_eq!(
        ctl(&manager, &["volume", "ls", "-q", "-f", "name=dat"])?,
        "s_data\n"
    );
    let volume = manager.run_json(["clusterctl", "volume", "inspect", "s_data"])?;
    let on = &volume[0]["nodes"][0];
    assert_eq!(on["mountpoint"], data);
    assert_eq!(on["users"], serde_json::json!(["s_t.1"]));
    ensure!(on["size"].as_u64() > Some(0), "{volume}");
    let refused = refusal(&manager, &["volume", "rm", "s_data"])?;
    ensure!(
        refused.contains("s_data on node node2 is in use by s_t.1"),
        "{refused}"
    );
    let refused = refusal(&manager, &["volume", "rm", "s_dat"])?;
    ensure!(refused.contains("did you mean \"s_data\"?"), "{refused}");

    // The managers know the volumes of a node that is down.
    worker.kill()?;
    wait_for("the node is down", LIMIT, || {
        Ok(listed(&manager, "name=s_data")? == ["local s_data node2 (no answer)"])
    })?;
    worker.start()?;
    wait_for("the node is back", LIMIT, || {
        Ok(listed(&manager, "name=s_data")? == ["local s_data node2"])
    })?;

    // Files in a named volume outlive the stack. Those in an anonymous one don't.
    ctl(&manager, &["stack", "rm", "s"])?;
    wait_for("the volumes are unused", LIMIT, || {
        Ok(listed(&manager, "dangling=true")?.len() == 2)
    })?;
    deploy()?;
    let left = inside(&manager, "cat /a/b/file; ls /a")?;
    assert_eq!(left, "kept\nb\nscript\n");
    ctl(&manager, &["stack", "rm", "s"])?;

    // Copies with the same name are removed one at a time.
    manager.run_ok(["mkdir", "-p", data])?;
    let refused = refusal(&manager, &["volume", "rm", "s_data"])?;
    ensure!(
        refused.contains("node1, node2; choose one with --node"),
        "{refused}"
    );
    ctl(&manager, &["volume", "rm", "--node", "node1", "s_data"])?;
    ensure!(
        !manager.run(["ls", data])?.status.success(),
        "the files are left"
    );

    let kept = ctl(&manager, &["volume", "prune", "--force"])?;
    ensure!(
        kept.starts_with("2 unused named volumes are kept"),
        "{kept}"
    );
    let asked = manager.run(["sh", "-c", "echo n | clusterctl volume prune --all"])?;
    ensure!(asked.stdout.contains("Nothing was removed"), "{asked:?}");
    let pruned = ctl(
        &manager,
        &["volume", "prune", "--all", "--force", "--permanent"],
    )?;
    ensure!(
        pruned.contains("s_data (node2)\ns_tools (node2)\n"),
        "{pruned}"
    );
    ensure!(!pruned.contains("space: 0 B"), "{pruned}");
    wait_for("the managers know of no volume", LIMIT, || {
        let node = manager.run_json(["clusterctl", "node", "inspect", "node2"])?;
        Ok(node[0]["description"].get("volumes").is_none())
    })
}

#[test]
fn volumes_keep_their_files_and_are_managed_from_any_node() {
    let dir = tempfile::tempdir().expect("a folder");
    let lab = Lab::builder().nodes(2).up().expect("a lab");
    lab.passes(scenario(&lab, dir.path()));
}

/// Starts a node whose clusterd has a small disk of its own.
fn on_a_small_disk(lab: &Lab) -> Result<()> {
    let node = lab.node(1);
    node.run_ok([
        "mount",
        "-t",
        "tmpfs",
        "-o",
        "size=300m",
        "none",
        "/var/lib/clusterd",
    ])?;
    node.start()?;
    lab.create_cluster()?;
    let warning = format!(
        "Warning: the disk of node node1 ({}) is almost full: ",
        node.address()
    );
    wait_for("status names the node", LIMIT, || {
        Ok(ctl(&node, &["status"])?.contains(&warning))
    })
}

#[test]
fn a_node_with_a_full_disk_is_named_by_status() {
    let lab = Lab::builder().nodes(1).start(false).up().expect("a lab");
    lab.passes(on_a_small_disk(&lab));
}
