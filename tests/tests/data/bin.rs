//! Removed data of services comes back from the bin, with the commands that were printed.

use super::{contains, on_own_disks};
use anyhow::{Context, Result, ensure};

const STACK: &str = "
services:
  db: {<<: *idle, volumes: ['data:/data'], deploy: {placement: {constraints: [node.hostname==node2]}}}
  queue: {<<: *idle, volumes: [/jobs], deploy: {update_config: {monitor: 1ms}}}
volumes: {data: {}}";

/// Returns the first command in some output that has a text.
fn command<'a>(said: &'a str, part: &str) -> Result<&'a str> {
    let mut commands = said.split('`').skip(1).step_by(2);
    commands
        .find(|line| line.contains(part))
        .with_context(|| format!("no command with {part} in {said}"))
}

#[test]
fn named_and_anonymous_volumes_come_back_until_the_disk_is_short() {
    on_own_disks(1, |[manager, worker]| {
        manager.ok("c node update --availability pause node1")?;
        manager.deploy(STACK)?;
        manager.ok("c exec s_db cp /etc/hosts /data/rows; c exec s_queue touch /jobs/mail")?;
        let list = command(&manager.ok("c stack rm s")?, "--bin")?.to_owned();
        manager.prints_soon(&list, "s_queue.1.unnamed_jobs.in-bin-")?;
        let removed = manager.ok("c volume rm s_data")?;
        let listed = manager.ok("c volume prune -af >/dev/null; c volume ls -q")?
            + &worker.ok("docker volume ls -q")?;
        ensure!(listed.is_empty(), "{listed}");
        manager.prints("c df node2", "the removed volume s_data")?;
        manager.ok(command(&removed, "restore")?)?;

        // The mistake shows only after the next deploy, which puts the queue on another node.
        worker.prints_soon("docker volume rm s_data", "s_data")?;
        manager.prints_soon("c node inspect node2", "s_data.in-bin-")?;
        manager.ok(
            "c node update --availability active node1; c node update --availability pause node2",
        )?;
        let deployed = manager.ok("c deploy -d s")?;
        manager.runs_on("s_queue", "node1")?;
        manager.ok("c node update --availability active node2")?;
        manager.prints_soon("c exec s_db touch /data/later", "")?;
        manager.ok(command(&deployed, "s_data")?)?;
        manager.ok(command(&deployed, "s_queue")?)?;
        manager.prints(
            "c exec s_db ls /data; c exec s_queue ls /jobs",
            "rows\nmail",
        )?;

        // The undo of an unused copy's removal must not replace the data in use.
        manager.ok("docker volume create s_data; cd /var/lib/clusterd/volumes/s_data; rm volume.json; touch _data/old")?;
        manager.prints_soon("c status", "has another copy on node node1")?;
        let removed = manager.ok("c volume rm --node node1 s_data")?;
        manager.fails(
            command(&removed, "restore")?,
            "the removed volume s_data is on node node1, and",
        )?;
        manager.ok("c volume rm --permanent $(c volume ls --bin -q)")?;

        manager.prints_soon("c status", "volume acknowledge s_data")?;
        let status = manager.ok("c volume acknowledge s_data; c status")?;
        ensure!(!status.contains("aside"), "{status}");
        manager.ok("c volume rm $(c volume ls -q -f name=s_data.aside)")?;
        worker.ok("docker run --rm -v own:/own busybox:1 touch /own/file; docker volume rm own")?;
        let bin = manager.ok("c volume ls --bin -q")?;
        ensure!(
            bin.lines().count() == 1 && bin.starts_with("s_data.aside"),
            "{bin}"
        );
        manager.fails(&format!("c volume rm {bin}"), "--permanent")?;

        worker.ok("cd /var/lib/clusterd; fallocate -l $(($(df --output=avail -B1 . | tail -1) - 500000000)) filler")?;
        manager.prints_soon("c status", "has deleted the removed volume s_data.aside")?;
        ensure!(manager.ok("c volume ls --bin -q")?.is_empty());
        contains(
            &manager.ok("c stack rm s; c volume rm s_data")?,
            &["deleted for good"],
        )
    });
}
