//! The code of a time: after many releases, a hotfix and a failed release, and on a new machine.

use super::{create, create_offsite};
use anyhow::{Result, ensure};
use cluster_tests::s3::S3Server;
use cluster_tests::shell::{Shell, contains};
use cluster_tests::{Lab, paths};

const FILE: &str = "services:
  app:
    build: app
    init: true
    command: ${COMMAND:-sleep 999}
    volumes: ['data:/data', './setting:/setting:ro']
    deploy: {update_config: {monitor: '${MONITOR:-100ms}'}}
volumes:
  data: {x-backup: {to: offsite, schedule: '0 3 29 2 *'}}";

fn release(node: Shell<'_>, version: u32) -> Result<String> {
    node.ok(&format!(
        "echo {version} | tee setting >app/code; c deploy s"
    ))
}

/// Saves a word as the data, and returns a whole second after that which has passed.
fn save(node: Shell<'_>, word: &str) -> Result<String> {
    node.ok(&format!(
        "c exec s_app sh -c 'echo {word} >/data/word'; c volume backup s_data"
    ))?;
    super::next_second(node)
}

fn check(node: Shell<'_>, expected: &str) -> Result<()> {
    node.prints_soon(
        "c exec s_app sh -c 'echo $(cat /code /setting /data/word) $FIX.'",
        expected,
    )
}

#[test]
fn each_time_has_its_code_also_after_the_loss_of_the_only_machine() {
    let lab = Lab::builder().nodes(1).own_disks().up().expect("a lab");
    let node = Shell(lab.node(1));
    lab.passes(S3Server::start(&lab).and_then(|server| {
        create_offsite(node, &server)?;
        node.ok(&format!(
            "c image load -i '{}'; c backup schedule --every 6h --to offsite",
            paths::image("busybox")?.display()
        ))?;
        node.ok(r"mkdir app; printf 'FROM busybox:1\nCOPY code /\n' >app/Dockerfile")?;
        node.write(FILE)?;
        release(node, 1)?;
        let first = save(node, "first")?;
        node.ok("c service update --env-add FIX=hot s_app")?;
        let fixed = save(node, "fixed")?;
        node.ok("c service update --env-add FIX=other s_app")?;
        release(node, 2)?;
        node.fails("COMMAND=false MONITOR=5s clusterctl deploy s", "has failed")?;
        let undone = save(node, "undone")?;
        for version in 3..=13 {
            release(node, version)?;
        }

        node.ok(&format!("c stack rollback --data --yes --at {undone} s"))?;
        check(node, "2 2 undone .")?;
        node.ok(&format!("c stack rollback --data --yes --at {fixed} s"))?;
        check(node, "1 1 fixed hot.")?;
        // The newest snapshot has the data that this rollback has discarded.
        let returned = super::next_second(node)?;
        node.ok(&format!("c stack rollback --data --yes --at {returned} s"))?;
        check(node, "1 1 fixed hot.")?;
        node.prints(
            &format!("c volume restore --at {first} s_data"),
            "returns to its last snapshot before that time, of 20",
        )?;
        check(node, "1 1 first hot.")?;
        let restored = super::next_second(node)?;
        node.ok(&format!("c volume restore --at {restored} s_data"))?;
        check(node, "1 1 first hot.")?;
        node.fails(
            "c volume restore --at 1h s_data",
            "the nearest time that works is 20",
        )?;

        super::remove_and_await_backup(node, "s")?;
        let layers = server.restic(
            "shop",
            super::PASSPHRASE,
            &["ls", "--path", "/cluster/layers", "latest"],
        )?;
        ensure!(layers.matches("/cluster/layers/").count() < 13, "{layers}");

        let keys = node.ok("cat keys")?;
        node.0.replace_disk()?;
        node.0.reboot()?;
        create(node)?;
        let restore = format!(
            "echo '{keys}' >keys; c restore --keys-file keys --passphrase-file pass --from {}",
            server.location("shop")
        );
        // The prunes stand for the garbage collection, which runs once a minute.
        node.ok("(until [ -e restored ]; do c image prune -f; done) >pruned 2>&1 </dev/null &")?;
        contains(
            &node.ok(&format!("{restore} --at {fixed}; touch restored"))?,
            &["stack s returns to release 1"],
        )?;
        check(node, "1 1 fixed hot.")?;
        node.ok(&format!("c stack rollback --data --yes --at {undone} s"))?;
        check(node, "2 2 undone .")
    }));
}

#[test]
fn a_time_returns_although_volumes_were_removed_and_added_since() {
    let lab = Lab::builder().nodes(1).own_disks().up().expect("a lab");
    let node = Shell(lab.node(1));
    lab.passes(S3Server::start(&lab).and_then(|server| {
        create_offsite(node, &server)?;
        node.ok(&format!(
            "c image load -i '{}'",
            paths::image("busybox")?.display()
        ))?;
        node.ok(r"mkdir app; printf 'FROM busybox:1\nCOPY code /\n' >app/Dockerfile")?;
        node.write(FILE)?;
        release(node, 1)?;
        let first = save(node, "first")?;

        node.ok("c stack rm s")?;
        node.prints_soon("c volume rm s_data && echo gone", "gone")?;
        let said = node.ok(&format!(
            "c stack rollback --data --yes --at {first} s 2>&1"
        ))?;
        ensure!(!said.contains("empty volume"), "{said}");
        check(node, "1 1 first .")?;

        let file = FILE.replace("'data:/data'", "'data:/data', 'more:/more'");
        node.write(&format!("{file}\n  more: {{}}"))?;
        release(node, 2)?;
        save(node, "second")?;
        node.ok("c backup --to offsite")?;

        let keys = node.ok("cat keys")?;
        node.0.replace_disk()?;
        node.0.reboot()?;
        create(node)?;
        let restore = format!(
            "echo '{keys}' >keys; c restore --keys-file keys --passphrase-file pass --from {}",
            server.location("shop")
        );
        node.fails(&format!("{restore} --at 2h"), "no stack ran at")?;
        node.ok(&format!("{restore} --at {first}"))?;
        check(node, "1 1 first .")
    }));
}

/// Replaces the only machine, and restores the cluster with these options.
fn burn_and_restore(node: Shell<'_>, server: &S3Server, options: &str) -> Result<String> {
    let keys = node.ok("cat keys")?;
    node.0.replace_disk()?;
    node.0.reboot()?;
    create(node)?;
    node.ok(&format!("echo '{keys}' >keys; c restore --keys-file keys --passphrase-file pass --from {} {options}", server.location("shop")))
}

#[test]
#[ignore = "long: make test-long"]
fn a_fire_after_a_restore_or_during_one_keeps_the_chosen_data() {
    let lab = Lab::builder().nodes(1).own_disks().up().expect("a lab");
    let node = Shell(lab.node(1));
    lab.passes(S3Server::start(&lab).and_then(|server| {
        create_offsite(node, &server)?;
        node.ok(&format!(
            "c image load -i '{}'; c backup schedule --every 6h --to offsite",
            paths::image("busybox")?.display()
        ))?;
        node.ok(r"mkdir app; printf 'FROM busybox:1\nCOPY code /\n' >app/Dockerfile")?;
        node.write(FILE)?;
        release(node, 1)?;
        let good = save(node, "good")?;
        release(node, 2)?;
        let bad = save(node, "bad")?;
        node.ok("c backup --to offsite")?;

        let since = super::next_second(node)?;
        let count = "c volume snapshots --format json s_data | jq length";
        let before = node.ok(count)?;
        node.ok(&format!("c volume restore --at {good} s_data"))?;
        node.prints_soon(&format!("{count} | jq '. > {before}'"), "true")?;
        node.prints_soon(
            &format!("c backup ls --format json | jq '.[0].made_at > \"{since}\"'"),
            "true",
        )?;
        burn_and_restore(node, &server, "")?;
        check(node, "2 2 good .")?;

        burn_and_restore(node, &server, &format!("--at {bad} --no-data"))?;
        node.ok("c backup --to offsite")?;
        burn_and_restore(node, &server, "")?;
        check(node, "2 2 bad .")
    }));
}
