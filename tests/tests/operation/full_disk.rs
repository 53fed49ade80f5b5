//! A manager whose disk is full keeps serving, cleans up, restarts, and gets its reserve back.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node, paths, wait_for};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);
/// Puts the state folder on a file system of its own, which ends with the node.
const SMALL_DISK: &str = "
truncate -s 256M disk.img
mkfs.ext4 -q -b 4096 disk.img
mount -o loop disk.img $STATE
";
/// Helpers of all scripts. `fill` takes all free space, also what was freed a moment ago.
const PRELUDE: &str = r#"
cd /srv
STATE=/var/lib/clusterd
fill() { for round in 1 2; do sync -f $STATE; dd if=/dev/zero bs=4k 2>/dev/null >>$STATE/filler || true; done; }
slices() { ls $STATE/raft/reserve | wc -l; }
"#;
const STACK: &str = "
volumes: {data: {}}
services:
  web: {image: 'busybox:1', command: sleep 1000, stop_signal: SIGKILL}
  db: {image: 'busybox:1', command: sleep 1000, stop_signal: SIGKILL, volumes: [data:/data]}
";
/// Number of configs that are created on the full disk. Together they are larger than the space that the log owns.
const CONFIGS: usize = 12;

fn sh(node: &Node<'_>, script: &str) -> Result<String> {
    let output = node.run_ok(["sh", "-ec", &format!("{PRELUDE}{script}")])?;
    Ok(output.trim().to_owned())
}

fn soon(node: &Node<'_>, script: &str) -> Result<()> {
    wait_for(script, LIMIT, || sh(node, script).map(|_| true))
}

fn scenario(node: &Node<'_>) -> Result<()> {
    sh(node, SMALL_DISK)?;
    node.start()?;
    let (address, image) = (node.address(), paths::image("busybox")?);
    sh(
        node,
        &format!(
            "clusterctl init --advertise-addr {address}
            docker load -i '{}'
            echo \"{STACK}\" | clusterctl deploy -c - s
            clusterctl exec s_db dd if=/dev/zero of=/data/large bs=1M count=40
            docker run --name once busybox:1 dd if=/dev/urandom of=/large bs=1M count=2
            docker commit once
            head -c 400000 /dev/urandom >content",
            image.display()
        ),
    )?;
    let complete = sh(node, "slices")?;
    let daemon = node.clusterd()?;
    for n in 0..CONFIGS {
        sh(
            node,
            &format!("fill; clusterctl config create c{n} content"),
        )?;
    }
    sh(node, &format!("fill; [ $(slices) -lt {complete} ]"))?;
    ensure!(node.clusterd()? == daemon, "clusterd has ended");

    for is_killed in [true, false] {
        match is_killed {
            true => node.kill()?,
            false => node.stop()?,
        }
        sh(node, "fill")?;
        node.start()?;
        soon(node, "fill; clusterctl exec s_web true")?;
    }
    let configs = sh(node, "clusterctl config ls -q | wc -l")?;
    ensure!(configs == CONFIGS.to_string(), "{configs} configs are left");

    sh(node, "fill; clusterctl service rm s_db")?;
    sh(node, "fill; docker rm once")?;
    sh(node, "fill; docker image prune -f | grep -i deleted")?;
    soon(node, "fill; clusterctl volume rm s_data")?;
    soon(node, &format!("[ $(slices) = {complete} ]"))?;
    sh(node, "rm $STATE/filler; clusterctl service scale s_web=2")?;

    // An earlier release has left no reserve.
    node.stop()?;
    sh(node, "rm -r $STATE/raft/reserve; fill")?;
    node.start()?;
    soon(node, "docker image prune -f")?;
    sh(node, "rm $STATE/filler")?;
    soon(node, "clusterctl exec s_web.2 true")?;
    soon(node, &format!("[ $(slices) = {complete} ]"))
}

#[test]
fn a_manager_with_a_full_disk_restarts_and_cleans_up() {
    let builder = Lab::builder().nodes(1).managers(1).init(false).start(false);
    let lab = builder.up().expect("a lab");
    lab.passes(scenario(&lab.node(1)));
}
