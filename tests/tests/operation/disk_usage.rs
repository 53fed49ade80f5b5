//! `df`, `volume ls --size`, the finding about a full disk with its cure, and the logs of a removed node.

use anyhow::{Context, Result};
use cluster_tests::shell::{Shell, contains, on_own_disks};

const STACK: &str = "
volumes: {data: {}}
services:
  db: {<<: *idle, volumes: ['data:/data'], deploy: {placement: {constraints: [node.hostname==node1]}}}
  web: {<<: *idle, deploy: {placement: {constraints: [node.hostname==node2]}}}";
const FILES: &str = "the files that s_web.1 has written outside its volumes, mostly in /tmp/up";

fn scenario([manager, worker]: [Shell<'_>; 2]) -> Result<()> {
    manager.deploy(STACK)?;
    // More files than a quick count reads, and a file that takes its space without being written.
    manager.ok("cd /var/lib/clusterd/volumes/s_data/_data; seq 50001 | xargs touch; fallocate -l 300M large")?;
    manager.ok("c exec s_web sh -c 'mkdir /tmp/up; fallocate -l 7300M /tmp/up/file'")?;
    let table = worker.ok("c df")?;
    contains(
        &table,
        &[
            &format!("Largest:\n  node2    7.6 GB  {FILES}"),
            "volume s_data",
        ],
    )?;
    let parts = "[.volumes_bytes / 1e6, .containers_bytes / 1e6, .used_bytes - ([to_entries[] | select(.key | test(\"^(volumes|copies|set|images|containers|logs|other)\")).value] | add)] | map(floor)";
    manager.prints(
        &format!("c df --format json | jq -c 'map({parts})'"),
        "[[314,0,0],[0,7654,0]]",
    )?;
    manager.prints("c volume ls --size", "314.5 MB")?;

    // A new volume makes the node report at once.
    worker.ok("docker volume create other")?;
    manager.prints_soon("c status", FILES)?;
    let cure = manager.ok(r#"c status --format json | jq -r '.findings[] | select(.kind == "disk_full").cures[0].command'"#)?;
    contains(&cure, &["service restart s_web"])?;
    manager.ok(&cure)?;
    manager.prints_soon(
        "c df --format json node2 | jq '.[0].free_bytes > 7e9'",
        "true",
    )?;

    worker.ok("c leave")?;
    manager.ok("c node rm --force node2 || ! c node inspect node2")?;
    let gap = "the logs of node node2 are missing";
    manager.fails("c logs --since 1h s_web", gap)?;
    manager.prints("c logs s_web", gap)?;
    manager
        .ok("c logs --since 1h s_db")?
        .is_empty()
        .then_some(())
        .context("a service of another node has a gap")
}

#[test]
fn df_and_the_finding_name_the_task_that_fills_a_disk() {
    on_own_disks(1, scenario);
}
