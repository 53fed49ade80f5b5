//! Builds and backups yield CPU time, memory and disk space.

use super::{fill_bin, write_dockerfile};
use crate::data::volume_backups::create;
use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, in_lab, on_own_disks};

const FREE_MB: &str = "df -B1MB --output=avail /srv | tail -1";

/// Fills the node's disk up to this free space. Reserved blocks take no space on the machine.
fn leave_free(node: Shell<'_>, megabytes: u64) -> Result<()> {
    node.ok(&format!(
        "fallocate -l $(($({FREE_MB}) - {megabytes}))MB $(mktemp -p /srv)"
    ))?;
    Ok(())
}

#[test]
fn a_tight_disk_costs_the_caches_then_the_build_and_the_bin_last() {
    on_own_disks(1, |[node]| {
        fill_bin(node)?;
        let cached = "FROM busybox:1\nRUN --mount=type=cache,target=/cache fallocate -l 200M /cache/packages";
        write_dockerfile(node, "web", cached)?;
        node.prints("c build web; c builder prune --node node1", "freed 209")?;
        node.ok("c build --no-cache web")?;
        // The disk counts as almost full below 1,000 MB.
        leave_free(node, 900)?;
        node.prints_soon(&format!("test $({FREE_MB}) -gt 1050"), "")?;

        let endless = "FROM busybox:1\nRUN --mount=type=cache,target=/cache \
            while fallocate -l 10M $(mktemp -p /cache); do sleep 0.05; done";
        write_dockerfile(node, "web", endless)?;
        node.fails("c build web", "before it filled the disk of node node1")?;
        node.prints_soon(&format!("test $({FREE_MB}) -gt 1050"), "")?;
        node.prints("c volume ls --bin", "old_data")?;

        // Below the reserve, only a small build works.
        write_dockerfile(
            node,
            "web",
            "FROM busybox:1\nRUN head -c 20000000 /dev/zero >/large",
        )?;
        node.ok("c build -t large web")?;
        leave_free(node, 300)?;
        write_dockerfile(node, "web", "FROM busybox:1\nCOPY --from=large /large /")?;
        node.fails("c build web", "the disk is almost full")?;
        write_dockerfile(node, "web", "FROM busybox:1\nRUN touch /fix")?;
        node.ok("c build web")?;
        node.prints_soon("test -z \"$(c volume ls --bin -q)\"", "")
    });
}

#[test]
fn the_bin_outlasts_a_failed_deploy_but_not_the_reserve() {
    on_own_disks(1, |[node]| {
        fill_bin(node)?;
        write_dockerfile(
            node,
            "good",
            "FROM busybox:1\nRUN fallocate -l 100M /assets",
        )?;
        write_dockerfile(node, "worse", "FROM busybox:1\nRUN false")?;
        node.ok("echo 'services: {good: {build: good}, worse: {build: worse}}' >two.yml")?;
        node.fails("c deploy -c two.yml two", "nothing was deployed")?;
        node.prints("c image ls", "two-good")?;
        leave_free(node, 960)?;
        node.prints_soon("! c image ls | grep two-good", "")?;
        node.prints("c volume ls --bin", "old_data")?;

        node.ok(&format!("{} spare /srv/backups", create(node)?))?;
        node.deploy(
            "services: {db: {<<: *idle, volumes: ['data:/data']}}
volumes: {data: {x-backup: {to: spare, schedule: '@yearly', after: 'touch /begun; sleep 200'}}}",
        )?;
        node.prints_soon("c exec s_db ls /begun", "")?;
        leave_free(node, 200)?;
        node.prints_soon("test -z \"$(c volume ls --bin -q)\"", "")
    });
}

#[test]
fn builds_dumps_and_backups_have_the_lowest_priority() {
    in_lab(1, |[node]| {
        let shows = "FROM busybox:1\nRUN echo score=$(cat /proc/self/oom_score_adj); \
            cd /sys/fs/cgroup; test $(cat cpu/cpu.shares) = 128 || test $(cat cpu.weight) -lt 50";
        write_dockerfile(node, "web", shows)?;
        node.prints("c build web", "score=1000")?;
        write_dockerfile(
            node,
            "web",
            "FROM busybox:1\nRUN dd if=/dev/zero of=/dev/null bs=100M count=1",
        )?;
        node.fails(
            "DOCKER_BUILDKIT=0 docker build --memory 30m --memory-swap 30m web",
            "ran out of memory",
        )?;

        node.ok(&format!("{} spare /srv/backups", create(node)?))?;
        node.deploy(
            "services: {db: {<<: *idle, volumes: ['data:/data']}}
volumes:
  data:
    x-backup: {to: spare, schedule: '@yearly', dump: 'cat /proc/self/oom_score_adj >/score; sleep 1000'}",
        )?;
        node.prints_soon("c exec s_db cat /score", "1000")?;
        ensure!(node.ok("c exec s_db cat /proc/self/oom_score_adj")? == "0");
        let of_backup = "cd /proc/$(pgrep --ns $$ --nslist uts -x clusterd-backup); cat";
        node.prints_soon(&format!("{of_backup} oom_score_adj"), "1000")?;
        node.prints_soon(&format!("{of_backup} cgroup"), ":/clusterd/background")
    });
}
