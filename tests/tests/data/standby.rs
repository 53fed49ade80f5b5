//! Standby copies follow their volumes, and services continue with them.

use super::{Shell, contains, on_own_disks};
use anyhow::{Result, ensure};
use cluster_tests::lab::links::Cut;

const VOLUMES: &str = "/var/lib/clusterd/volumes";
const STANDBYS: &str = r#"c volume inspect s_data | jq -r '[.[].nodes[].standbys[] | "\(.node) \(.state)"] | "[\(join(","))]"'"#;

/// Returns a stack whose service counts in two volumes, first in `data` and then in `log`.
fn stack(standby: &str, lease: &str, constraint: &str) -> String {
    format!(
        "services:
  db:
    <<: *idle
    command: sh -c 'cp /data/n /data/first; cp /log/n /log/first; n=$$(cat /data/n); while n=$$((n+1)); do for v in data log; do echo $$n >/$$v/new; mv /$$v/new /$$v/n; done; sleep 0.02; done'
    volumes: ['data:/data', 'log:/log']
    deploy: {{disconnect: {{{lease}}}, placement: {{constraints: [{constraint}]}}}}
volumes: {{data: {{x-standby: {standby}}}, log: {{}}}}"
    )
}

/// Checks that the service has started with one instant of both volumes.
fn check_instant(manager: Shell<'_>) -> Result<()> {
    let difference = "c exec s_db sh -c 'echo [$(($(cat /data/first) - $(cat /log/first) >> 1))]'";
    manager.prints_soon(difference, "[0]")
}

#[test]
fn a_standby_follows_moves_and_takes_over_from_a_lost_node() {
    on_own_disks(1, |[manager, second, third]| {
        let stack = |standby| stack(standby, "stop_after: 3s", "node.role==worker");
        manager.ok("c volume create --node node2 s_data")?;
        second.ok(&format!(
            "head -c 8000000 /dev/urandom >{VOLUMES}/s_data/_data/large"
        ))?;
        let notes = manager.deploy(&stack("{every: 1h, failover: automatic}"))?;
        contains(
            &notes,
            &["can't reach most managers for 3s", "fewer than 3 managers"],
        )?;
        manager.prints_soon(STANDBYS, "[node3 ready]")?;
        third.prints_soon("docker image ls", "busybox")?;
        manager.prints("c volume ls", "old)")?;
        manager.prints("c node drain --plan node3", "can no longer fail over")?;

        // Rounds send deltas, and write nothing to the log.
        manager.prints_soon("c stack history s", "succeeded")?;
        let revision = "c volume sync s_data >/dev/null; c status --format json | jq '.. | .revision? // empty' | head -1";
        let before = manager.ok(revision)?;
        manager.prints(
            "c volume sync --format json s_data | jq '.[0].bytes < 1000'",
            "true",
        )?;
        ensure!(!before.is_empty() && manager.ok(revision)? == before);

        let moved = "c volume move --format json s_data node3 2>/dev/null | jq '.bytes < 1000'";
        manager.prints(moved, "true")?;
        manager.prints_soon(STANDBYS, "[node2 ready]")?;
        manager.fails("c volume promote s_data", "its node is not lost")?;

        manager.ok(
            "c exec s_db touch /data/kept; c volume sync s_data; c exec s_db touch /data/late",
        )?;
        let instant =
            manager.ok("c volume inspect s_data | jq -r '.[].nodes[].standbys[].taken_at'")?;
        third.0.cut(Cut::Silent)?;
        manager.runs_on("s_db", "node2")?;
        third.prints("echo [$(docker ps -q)]", "[]")?;
        check_instant(manager)?;
        manager.ok("c exec s_db sh -c 'test -e /data/kept -a ! -e /data/late'")?;
        manager.prints(
            "c status || true",
            "to node node2, and lacks at most the last ",
        )?;
        manager.prints(
            "c events --filter type=volume",
            &format!("with the copy from {instant} ("),
        )?;

        third.0.heal()?;
        manager.prints_soon(STANDBYS, "[node3 ready]")?;
        manager.ok("c volume prune --all --force")?;
        third.ok("docker volume prune --force --filter all=true")?;
        let aside = manager.ok("c volume ls -q -f name=s_data.aside")?;
        manager.prints(
            "c status || true",
            &format!("is set aside as {aside} on node node3"),
        )?;
        manager.prints(
            &format!("c volume export -o old.tar {aside}; tar tf old.tar"),
            "late",
        )?;
        manager.ok("c volume rm $(c volume ls -q -f name=.aside)")?;

        // A volume that has lost its files doesn't overwrite the standby, and its service doesn't start empty.
        manager.ok("c service scale s_db=0; c volume sync s_data")?;
        second.prints_soon("echo [$(docker ps -q)]", "[]")?;
        second.ok(&format!("rm {VOLUMES}/s_data/_data/*"))?;
        manager.fails("c volume sync s_data", "was emptied or replaced")?;
        manager.prints_soon(STANDBYS, "[node3 held]")?;
        manager.ok("c service scale --detach s_db=1")?;
        manager.waits("s_db", "clusterctl volume promote s_data")?;
        let promote = "clusterctl volume promote --yes --node node3 s_data";
        manager.fails("c volume promote s_data", promote)?;
        manager.prints(promote, "continue on node node3, with the copy from")?;
        manager.ok("c exec s_db test -e /data/kept")?;
        manager.prints_soon(STANDBYS, "[node2 ready]")?;

        manager.deploy_with_consent(&stack("false"), "no-standby:s_data")?;
        manager.prints_soon(STANDBYS, "[]")?;
        second.prints_soon(&format!("echo [$(ls {VOLUMES}/.standby)]"), "[]")
    });
}

#[test]
fn an_orderly_shutdown_hands_the_volumes_over_with_their_last_changes() {
    on_own_disks(1, |[manager, second, third]| {
        manager.ok("c volume create --node node2 s_data")?;
        let standby = "{every: 1h, failover: automatic}";
        manager.deploy(&stack(standby, "stop_after: 3s", "node.role==worker"))?;
        manager.prints_soon(STANDBYS, "[node3 ready]")?;
        manager.ok("c exec s_db touch /data/late")?;
        second.0.shutdown()?;
        manager.runs_on("s_db", "node3")?;
        manager.ok("c exec s_db test -e /data/late")?;
        manager.prints("c events --filter type=volume", "moved")?;

        // Without its last changes, the standby takes over only on command.
        second.0.reboot()?;
        manager.prints_soon(STANDBYS, "[node2 ready]")?;
        manager.ok("c exec s_db touch /data/later")?;
        third.0.stop()?;
        manager.prints_soon("c status || true", "was stopped in an orderly way")?;
        third.0.start()?;
        manager.prints_soon("c exec s_db ls /data", "later")
    });
}

mod long {
    use super::*;
    use std::time::Instant;

    #[test]
    #[ignore = "long: make test-long"]
    fn a_reboot_of_all_machines_waits_for_the_one_with_the_data() {
        on_own_disks(3, |[first, second, home]| {
            first.ok("c volume create --node node3 s_data")?;
            first.deploy(&stack("{every: 1h, failover: automatic}", "", ""))?;
            first.prints_soon(STANDBYS, " ready]")?;
            first.ok("c exec s_db touch /data/late")?;
            [first, second, home]
                .iter()
                .try_for_each(|it| it.0.shutdown())?;
            first.0.reboot().and_then(|()| second.0.reboot())?;
            first.prints_soon("c status || true", "may be rebooting too")?;
            home.0.reboot()?;
            first.prints_soon("c exec s_db ls /data", "late")
        });
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn a_service_fails_over_when_its_node_was_the_leader_and_a_round_was_running() {
        on_own_disks(3, |nodes @ [first, ..]: [Shell<'_>; 3]| {
            let leader =
                "c node ls --format json | jq -r '.[] | select(.leader).description.hostname'";
            let leader = first.ok(leader)?;
            let (home, others): (Vec<_>, Vec<_>) =
                nodes.into_iter().partition(|node| node.0.name() == leader);
            let (home, user) = (home[0], others[0]);
            user.ok(&format!("c volume create --node {leader} s_data"))?;
            let standby = "{copies: 2, every: 1s, failover: automatic, bandwidth: 200k}";
            user.deploy(&stack(standby, "", ""))?;
            user.prints_soon(&format!("{STANDBYS} | grep -o ready | wc -l"), "2")?;
            user.prints_soon("docker image ls", "busybox")?;
            home.ok(&format!(
                "head -c 20000000 /dev/urandom >large; mv large {VOLUMES}/s_data/_data"
            ))?;
            let is_sending =
                "c volume inspect s_data | jq '[.[].nodes[].standbys[].bytes] | min > 100000'";
            user.prints_soon(is_sending, "true")?;

            home.0.power_off()?;
            let start = Instant::now();
            user.prints_soon("c events --filter event=promoted", "automatic failover")?;
            check_instant(user)?;
            println!("the failover took {:?}", start.elapsed());
            user.ok("c exec s_db test ! -e /data/large")?;
            home.0.reboot()?;
            home.prints_soon(&format!("ls {VOLUMES}/s_data.aside-*/_data"), "large")?;
            user.prints_soon(STANDBYS, &format!("{leader} ready"))
        });
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn a_new_leader_says_that_a_standby_may_be_younger_than_its_record() {
        on_own_disks(3, |[leader, user, _]| {
            user.ok("c volume create --node node1 s_data")?;
            user.deploy(&stack("{every: 1s}", "stop_after: 3s", ""))?;
            user.prints_soon(STANDBYS, " ready]")?;
            user.prints(
                "c node ls --format json | jq -r '.[] | select(.leader).description.hostname'",
                "node1",
            )?;
            leader.0.power_off()?;
            user.prints_soon("c status || true", "(at most ")
        });
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn standbys_survive_a_full_disk_a_removed_stack_a_lost_disk_and_an_import() {
        on_own_disks(1, |[manager, second, third]| {
            let stack = stack("{every: 2s}", "stop_after: 3s", "");
            manager.ok(
                "c node update --availability pause node1; c volume create --node node2 s_data",
            )?;
            third.ok(&format!(
                "mkdir -p {VOLUMES}; mount -t tmpfs -o size=12m none {VOLUMES}"
            ))?;
            manager.deploy(&stack)?;
            manager.prints_soon(STANDBYS, "[node3 ready]")?;
            second.ok(&format!(
                "head -c 20000000 /dev/urandom >large; mv large {VOLUMES}/s_data/_data"
            ))?;
            manager.prints_soon("c status || true", "copying fails: node node3")?;
            manager.prints(STANDBYS, "[node3 ready]")?;
            manager.ok("c node update --availability active node1")?;
            manager.prints_soon(STANDBYS, "[node1 ready]")?;

            manager.ok("c stack rm s")?;
            second.ok(&format!("rm -r {VOLUMES}/s_data"))?;
            second.0.reboot()?;
            manager.prints_soon(
                "c status || true",
                "volume s_data has disappeared from node node2",
            )?;
            manager.write(&stack)?;
            manager.ok("c deploy --detach s")?;
            manager.waits("s_db", "clusterctl volume promote s_data")?;
            manager.prints("c volume promote --format json s_data", r#""to": "node1""#)?;
            check_instant(manager)?;
            manager.prints_soon(STANDBYS, "ready]")?;

            manager.ok("c service scale s_db=0")?;
            manager.prints_soon("echo [$(docker ps -aq --filter status=running)]", "[]")?;
            manager.ok(&format!(
                "rm {VOLUMES}/s_data/_data/*; mkdir new; touch new/imported"
            ))?;
            manager.prints_soon("c volume import s_data new", "s_data")?;
            second.prints_soon(&format!("ls {VOLUMES}"), "s_data.aside-")?;
            manager.prints_soon("c volume sync s_data", "The standby copy on node")?;
            let is_second = manager.ok(STANDBYS)?.contains("node2 ready");
            let standby = if is_second { second } else { third };
            standby.prints(
                &format!("ls {VOLUMES}/.standby/s_data/volume/_data"),
                "imported",
            )?;

            manager.ok("c stack rm s; c volume rm s_data s_log")?;
            second.prints_soon(&format!("echo [$(ls {VOLUMES}/.standby)]"), "[]")
        });
    }
}
