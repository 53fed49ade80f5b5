//! A backup has one instant of a service's volumes, and the service runs on whatever happens meanwhile.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, on_own_disks};

/// The service counts in two volumes in turn. Its policy allows no restart. Files in `/flags` slow it down.
const STACK: &str = r#"services:
  db:
    image: busybox:1
    command:
      - sh
      - -c
      - |
        trap 'touch /flags/stopping; while [ -f /flags/slow ]; do sleep 0.05; done; touch /a/closed; exit 0' TERM
        rm -f /a/closed
        while :; do echo >>/a/count; echo >>/b/count; usleep 200; done
    volumes: ['a:/a', 'b:/b', '/srv/flags:/flags']
    stop_grace_period: 1m
    deploy: {restart_policy: {condition: none}}
volumes:
  a:
    x-backup:
      to: local
      schedule: 0 3 29 2 *
      before: test ! -f /flags/fail && echo dump >/a/dump
      after: rm -f /a/dump; echo >>/flags/after
  b: {}"#;
const VOLUMES: &str = "/var/lib/clusterd/volumes";

#[test]
fn backups_are_consistent_and_the_service_runs_on() {
    on_own_disks(1, |[node]| {
        node.ok("mkdir flags; CLUSTERCTL_PASSPHRASE='a long passphrase' clusterctl repository create local /srv/repository")?;
        node.deploy(STACK)?;
        all_writers_are_frozen(node)?;
        failures_leave_the_service_running(node)?;
        a_stopped_service_runs_again(node)
    });
}

/// A writer counts in the first and the last file of the archive, with a large file in between.
fn an_export_is_consistent(node: Shell<'_>) -> Result<()> {
    let lead = node.ok(&format!(
        "docker run -d --name both --stop-signal KILL -v s_a:/a busybox:1 sh -c 'while :; do echo >>/a/0; echo >>/a/z; usleep 200; done' >/dev/null
        cd {VOLUMES}/s_a/_data; head -c 30000000 /dev/urandom >middle; until [ -s z ]; do sleep 0.05; done
        mkdir /srv/out; c volume export s_a | tar -xC /srv/out; docker rm -f both >/dev/null; rm middle
        test -f /srv/out/dump; test ! -f dump; echo $(($(wc -c </srv/out/0) - $(wc -c </srv/out/z)))"
    ))?;
    ensure!(lead == "0" || lead == "1", "the files differ by {lead}");
    Ok(())
}

fn all_writers_are_frozen(node: Shell<'_>) -> Result<()> {
    let own = "--stop-signal KILL -v s_a:/a -v s_b:/b busybox:1";
    node.ok(&format!(
        "docker run -d --name own {own} sh -c 'while :; do echo >>/a/own; echo >>/b/own; usleep 200; done'
        docker run -d --name paused {own} sleep 1000; docker pause paused
        until [ -s {VOLUMES}/s_b/_data/own ]; do sleep 0.05; done
        for n in $(seq 300); do echo $n >{VOLUMES}/s_a/_data/padding$n; done
        c volume backup s_a; c volume restore --as a1 s_a; c volume restore --as b1 s_b"
    ))?;
    for file in ["count", "own"] {
        let size = |volume| format!("$(wc -c <{VOLUMES}/{volume}/_data/{file})");
        let lead = node.ok(&format!("echo $(({} - {}))", size("a1"), size("b1")))?;
        ensure!(lead == "0" || lead == "1", "{file} differs by {lead}");
    }
    node.ok(&format!(
        "test -f {VOLUMES}/a1/_data/dump; test ! -f {VOLUMES}/s_a/_data/dump"
    ))?;
    an_export_is_consistent(node)?;
    // cgroup v1 or v2.
    node.ok("find /sys/fs/cgroup -path \"*$(docker inspect -f '{{.Id}}' paused)/*freeze*\" -exec cat {} + | grep -qx 1")?;
    node.ok("docker rm -f own paused").map(drop)
}

fn failures_leave_the_service_running(node: Shell<'_>) -> Result<()> {
    // The first backup of a policy starts by itself, and may have run beside the one before.
    node.fails(
        "rm flags/after; touch flags/fail; c volume backup s_a",
        "exit code 1",
    )?;
    node.fails(
        "rm flags/fail; c volume backup --max-pause 1ms s_a",
        "needs a pause of more than 1ms",
    )?;
    node.prints("wc -l <flags/after", "2")?;
    counts(node)
}

fn a_stopped_service_runs_again(node: Shell<'_>) -> Result<()> {
    node.ok(&format!(
        "c volume backup --stop s_a; c volume restore --as a2 s_a; test -f {VOLUMES}/a2/_data/closed"
    ))?;
    counts(node)?;
    node.ok("rm flags/*; touch flags/slow; clusterctl volume backup --stop s_a >/dev/null 2>&1 &")?;
    node.prints_soon("ls flags", "stopping")?;
    node.0.kill()?;
    node.ok("rm flags/slow")?;
    node.prints_soon(&format!("ls {VOLUMES}/s_a/_data"), "closed")?;
    node.0.start()?;
    node.prints_soon("ls flags", "after")?;
    counts(node)?;
    // A local copy may be kept for the next backup, but not for longer than its volume.
    node.ok("c stack rm s; c volume rm $(c volume ls -q)")?;
    node.prints_soon(&format!("echo left: $(ls {VOLUMES}/.staging)."), "left: .")
}

/// Waits until the service writes.
fn counts(node: Shell<'_>) -> Result<()> {
    let size = format!("$(wc -c <{VOLUMES}/s_a/_data/count)");
    let before = node.ok(&format!("echo {size}"))?;
    node.prints_soon(&format!("test {size} -gt {before}; echo more"), "more")
}
