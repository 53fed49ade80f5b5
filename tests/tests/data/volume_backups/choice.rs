//! The first backup of a policy, and the choice among the snapshots of a volume.

use super::create;
use anyhow::Result;
use cluster_tests::shell::{Shell, contains, on_own_disks};

fn file(settings: &str) -> String {
    format!(
        "services: {{db: {{<<: *idle, volumes: ['data:/data'], deploy: {{update_config: {{monitor: 1s}}}}}}}}
volumes: {{data: {{x-backup: {{to: spare, {settings}}}}}}}"
    )
}

/// Runs a command on a terminal, and types an answer.
fn answer(node: Shell<'_>, command: &str, answer: &str) -> Result<cluster_tests::Output> {
    node.run(&format!(
        "echo '{answer}' | script -qec '{command}' /dev/null"
    ))
}

#[test]
fn a_mistake_in_a_dump_shows_after_its_deploy() {
    on_own_disks(1, |[node]| {
        node.ok(&format!("{} --shared spare /srv/backups", create(node)?))?;
        for (dump, problem) in [
            ("echo rows >/data/dump", "the dump is empty"),
            ("sleep 900 & echo rows", "still has its output open"),
        ] {
            node.deploy(&file(&format!(
                "schedule: '@yearly', timeout: 1s, dump: '{dump}'"
            )))?;
            node.prints_soon("c status", problem)?;
        }
        node.ok("clusterctl service run s_db -- sleep 900 </dev/null >/dev/null 2>&1 &")?;
        node.prints_soon("c service ls", "s_db-run-")?;
        node.deploy(&file("schedule: '@yearly', dump: echo rows"))?;
        node.prints_soon("c volume dump s_data >out; cat out", "rows")
    });
}

#[test]
fn after_an_empty_start_the_earlier_data_is_offered() {
    on_own_disks(1, |[manager, worker]| {
        manager.ok(&format!(
            "{} spare /srv/backups; c volume create --node node2 s_data",
            create(manager)?
        ))?;
        let dump = |count| {
            file(&format!(
                "schedule: '@yearly', keep: {{last: {count}}}, dump: 'echo header; cat /data/table || true {count}'"
            ))
        };
        manager.deploy(&dump(2))?;
        manager.ok("c exec s_db sh -c 'echo 1 >/data/table'")?;
        manager.deploy(&dump(3))?;
        manager.prints_soon("c volume dump s_data >out; cat out", "header\n1")?;
        worker.0.power_off()?;
        manager.prints_soon("c status", "use its dump of")?;
        let cure = manager.ok("c status | grep '^    clusterctl volume' | head -1")?;

        let asked = answer(manager, "clusterctl volume forget s_data", "n")?;
        contains(
            &asked.stdout,
            &[
                "copies of it exist",
                "clusterctl volume dump --from spare",
                "nothing was changed",
            ],
        )?;
        // The printed command saves the dump before it drops anything.
        let (save, forget) = cure.split_once(" && ").unwrap_or_default();
        manager.prints(&format!("{save}; cat dump-*"), "header\n1")?;
        contains(forget, &["clusterctl volume forget --yes s_data"])?;
        manager.fails("c volume forget s_data", forget)?;
        manager.ok(forget)?;
        manager.runs_on("s_db", "node1")?;
        manager.deploy_with_consent(&dump(1), "keep-less:s_data")?;
        manager.prints_soon("c volume snapshots s_data", "node1")?;

        let dump = "c volume dump s_data >out";
        manager.fails(dump, "volume s_data has started anew")?;
        let best = super::first_choice(manager, dump)?;
        manager.prints(&format!("{best} >out; cat out"), "header\n1")?;
        let asked = answer(manager, "clusterctl volume dump s_data >out", "2")?.checked()?;
        contains(
            &asked.stdout,
            &["1  dump ", "9 B, node node2", "2  dump ", "7 B, node node1"],
        )?;
        manager.ok("echo header | cmp - out").map(drop)
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_lower_keep_frees_a_full_repository() {
    on_own_disks(1, |[node]| {
        node.ok("mkdir /srv/disk; mount -t tmpfs -o size=7m none /srv/disk")?;
        node.ok(&format!("{} spare /srv/disk/backups", create(node)?))?;
        let keep = |count| {
            file(&format!(
                "schedule: '* * * * * *', keep: {{last: {count}}}, dump: head -c 2000000 /dev/urandom"
            ))
        };
        node.deploy(&keep(100))?;
        node.prints_soon("c status", "lower keep in x-backup")?;
        let before = node.ok("c volume snapshots -q | tail -1")?;
        node.deploy_with_consent(&keep(1), "keep-less:s_data")?;
        node.prints_soon(
            &format!("c volume snapshots -q | tail -1 | grep -v {before}"),
            "",
        )
    });
}

#[test]
#[ignore = "long: make test-long"]
fn the_printed_command_frees_a_repository_that_releases_have_filled() {
    on_own_disks(1, |[node]| {
        node.ok("mkdir /srv/disk; mount -t tmpfs -o size=5m none /srv/disk")?;
        node.ok(&format!("{} spare /srv/disk/backups", create(node)?))?;
        let release = |version: u32| {
            format!(
                "services: {{db: {{<<: *idle, environment: {{V: {version}}}, volumes: ['data:/data'], deploy: {{update_config: {{monitor: 100ms}}}}}}}}
volumes: {{data: {{x-backup: {{to: spare, schedule: '@yearly', before_release: true}}}}}}"
            )
        };
        for version in 1..=3 {
            node.deploy(&release(version))?;
            node.prints_soon("c volume snapshots", "scheduled")?;
            node.ok("c exec s_db sh -c 'head -c 2000000 /dev/urandom >/data/rows'")?;
        }
        node.prints(
            "echo $(c volume snapshots | grep -ow 'scheduled\\|release')",
            "scheduled release release",
        )?;
        node.write(&release(4))?;
        let said = node.run("c deploy s")?.stdout;
        anyhow::ensure!(!said.contains("keep"), "{said}");
        let mut quoted = said.split(['`', '\'']);
        let command = quoted.find(|it| it.starts_with("clusterctl repository prune"));
        node.ok(anyhow::Context::context(command, said.clone())?)?;
        node.deploy(&release(4)).map(drop)
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_standby_from_before_a_restore_is_promoted_only_after_a_question() {
    on_own_disks(1, |[manager, worker]| {
        manager.ok(&format!(
            "{} spare /srv/backups; c volume create --node node2 s_data",
            create(manager)?
        ))?;
        manager.deploy(
            "services: {db: {<<: *idle, volumes: ['data:/data']}}\nvolumes: {data: {x-standby: {bandwidth: 100k}}}",
        )?;
        manager.ok(
            "c exec s_db sh -c 'head -c 9000000 /dev/urandom >/data/rows'; c volume backup --to spare s_data
            c exec s_db sh -c 'touch /data/small; rm /data/rows'; c volume sync s_data; c volume restore s_data",
        )?;
        worker.0.power_off()?;
        manager.prints_soon("c status", "out of reach")?;
        let asked = answer(manager, "clusterctl volume promote s_data", "n")?;
        contains(
            &asked.stdout,
            &[
                "is from before the volume was restored",
                "clusterctl volume restore --from spare",
                "nothing was changed",
            ],
        )?;
        let promote = "clusterctl volume promote --yes --node node1 s_data";
        manager.fails("c volume promote s_data", promote)?;
        manager.ok(promote).map(drop)
    });
}
