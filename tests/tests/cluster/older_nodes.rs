//! A cluster in the middle of an upgrade from 8d19223, 0.2.0, 0.3.0 or 0.4.0. The first run builds these releases.

use anyhow::Result;
use api::model::{LEVEL, LEVEL_0_2, LEVEL_0_3, LEVEL_0_4};
use cluster_tests::machines::files;
use cluster_tests::shell::{Shell, in_lab_of};
use cluster_tests::{
    Lab,
    lab::{Programs, links::Cut},
};

const WEB: &str = "services:
  web: {<<: *idle, deploy: {mode: global}}";
const GELF: &str = "services:
  logged:
    <<: *idle
    logging: {driver: gelf, options: {gelf-address: 'udp://127.0.0.1:12201'}}
    deploy: {placement: {constraints: [node.hostname==node3]}}";
const WITH_DATA: &str = "services:
  db:
    <<: *idle
    command: [httpd, -f, -h, /data]
    volumes: ['db:/data']
    x-routes: ['http://db.test -> 80']
    deploy: {placement: {constraints: [node.hostname!=node1]}}
volumes: {db: {x-standby: {every: 1h}}}";
const BACKED_UP: &str = "services:
  db: {<<: *idle, volumes: ['db:/data'], environment: [V=$V], deploy: {update_config: {monitor: 1s}}}
volumes: {db: {x-backup: {to: spare, schedule: '0 3 1 1 *', before_release: true}}}";
const SITE: &str = "services:
  site:
    <<: *idle
    command: [sh, -c, 'echo version $V >/tmp/index.html; test $V != bad && exec httpd -f -h /tmp']
    x-routes: ['http://site.test -> 80']
    deploy:
      update_config: {order: start-first, monitor: 2s}
      placement: {constraints: [node.hostname==node3]}";
const TOO_EARLY: &str = "a manager runs an earlier version";

fn upgrade(node: Shell<'_>) -> Result<()> {
    node.0.stop()?;
    node.0.start()
}

/// Runs a scenario on two managers and a worker of a release, each of which is upgraded at its next start. Tasks keep running
/// throughout.
fn from(commit: &str, scenario: fn([Shell<'_>; 3]) -> Result<()>) -> Result<()> {
    let programs = Programs::of(&files::release(commit)?)?;
    let builder = Lab::builder().bin_dir(programs.dir().to_owned());
    in_lab_of(builder.managers(2), |nodes @ [manager, new, old]| {
        manager.deploy(WEB)?;
        let tasks = "c service ps --format json s_web | jq -r '.[].id' | sort";
        let before = manager.ok(tasks)?;
        programs.upgrade()?;
        upgrade(new)?;
        new.prints_soon("docker service ls", "3/3")?;
        new.write(GELF)?;
        scenario(nodes)?;

        manager.prints(tasks, &before)?;
        for node in nodes {
            let id = node.ok("docker ps -q -f name=s_web")?;
            node.prints(&format!("docker exec {id} echo reached"), "reached")?;
        }
        for id in before.lines() {
            manager.prints(&format!("c exec {id} echo reached"), "reached")?;
        }
        manager.prints("c ps --node node3", "s_web")?;

        upgrade(old)?;
        manager.runs_on("logs_logged", "node3")?;
        manager.prints(tasks, &before)
    });
    Ok(())
}

fn new_settings_wait([manager, new, _]: [Shell<'_>; 3]) -> Result<()> {
    // The leader, which is the first manager, would drop these settings without an error.
    new.fails("c deploy logs", TOO_EARLY)?;
    let job = "docker service create -d --no-resolve-image --mode replicated-job --replicas 4 --max-concurrent 2 busybox:1 true";
    new.fails(job, TOO_EARLY)?;
    new.fails("docker swarm update --cert-expiry 48h", TOO_EARLY)?;
    new.ok("docker swarm update --task-history-limit 7")?;

    // A leader of an earlier release sends no findings.
    new.ok("c service create -d --name nowhere --constraint node.labels.disk==ssd busybox:1 true")?;
    new.fails(
        "c status --check",
        "Fault: service nowhere runs 0 of 1 task",
    )?;
    new.ok("c service rm nowhere")?;

    upgrade(manager)?;
    new.prints_soon("c deploy -d logs", "logs_logged")?;
    new.waits("logs_logged", "fluentd and gelf")
}

/// The worker of level 4 gets settings, routes and standbys of that level, before and after the cluster's level rises.
fn settings_of_level_4_work([manager, new, old]: [Shell<'_>; 3]) -> Result<()> {
    let level = "c status --format json | jq .level";
    new.ok("c deploy logs")?;
    new.prints(level, &LEVEL_0_2.to_string())?;

    upgrade(manager)?;
    new.prints_soon(level, &LEVEL.to_string())?;
    new.write(WITH_DATA)?;
    new.ok("c volume create --node node2 data_db; c deploy data; c exec data_db touch /data/kept")?;
    new.prints_soon("c route ls --format json | jq '.[0].nodes'", "node3")?;
    new.prints_soon("c volume sync data_db", "node3")?;
    new.ok("c volume move data_db node3; c service restart logs_logged")?;
    new.prints_soon("c exec data_db ls /data", "kept")?;
    old.prints("c service ls", "data_db")?;
    new.fails("c node promote node3", "upgrade")
}

/// Managers of 0.3.0 have another version of the Raft library. Each version leads the other, and an old worker keeps its data.
fn managers_of_level_5_lead_and_follow([manager, new, old]: [Shell<'_>; 3]) -> Result<()> {
    let level = "c status --format json | jq .level";
    new.ok("c deploy logs; c node promote node3")?;
    new.prints_soon("c --stale service ls", "logs_logged")?;
    old.prints_soon("c --stale service ls", "logs_logged")?;

    upgrade(manager)?;
    old.0.cut(Cut::Silent)?;
    new.prints_soon(
        "c config inspect missed || c config create missed /etc/hosts; c config ls",
        "missed",
    )?;
    old.0.heal()?;
    old.prints_soon("c --stale config ls", "missed")?;
    new.prints(level, &LEVEL_0_3.to_string())?;
    new.write(BACKED_UP)?;
    new.ok("CLUSTERCTL_PASSPHRASE='of a repository' c repository create spare /srv/backups")?;
    new.fails("V=1 c deploy data", TOO_EARLY)?;

    new.ok("c node demote node3")?;
    new.prints_soon(level, &LEVEL.to_string())?;
    new.ok(
        "c volume create --node node3 data_db; V=1 c deploy data; c exec data_db touch /data/kept",
    )?;
    new.ok("V=2 c deploy data; c exec data_db rm /data/kept; c stack rollback --data --yes data")?;
    new.runs_on("data_db", "node3")?;
    new.prints_soon("c exec data_db ls /data", "kept")
}

/// A leader of 0.4.0 stores no phases and sends no typed cures, and a worker of 0.4.0 tries no port.
fn releases_work_under_each_leader([manager, new, old]: [Shell<'_>; 3]) -> Result<()> {
    let level = "c status --format json | jq .level";
    let page = "curl -sS -H 'Host: site.test' 127.0.0.1";
    let fails_and_returns = |node: Shell<'_>, version: u32| {
        node.write(SITE)?;
        node.ok(&format!("V={version} c deploy shop"))?;
        node.fails("V=bad c deploy shop", "clusterctl stack rollback shop")?;
        old.prints(page, &format!("version {version}"))?;
        new.prints("c status --format json || true", "clusterctl service logs")?;
        node.ok("c stack rollback shop")?;
        new.prints(page, &format!("version {version}"))
    };
    new.ok("c deploy logs")?;
    new.prints(level, &LEVEL_0_4.to_string())?;
    fails_and_returns(new, 1)?;
    fails_and_returns(manager, 2)?;
    new.fails("c stack rollback --data --yes shop", TOO_EARLY)?;
    new.fails("c volume restore --at 1m shop_db", TOO_EARLY)?;

    upgrade(manager)?;
    new.prints_soon(level, &LEVEL.to_string())?;
    new.fails(
        "c cluster update --encrypt=true",
        "node node3 runs an earlier version",
    )?;

    // With all managers upgraded, the stack rolls back without a command.
    manager.ok("V=3 c deploy shop")?;
    manager.fails("V=bad c deploy shop", "stack shop is back on release 7")?;
    new.prints("c status --format json || true", "release 8")?;
    old.prints(page, "version 3")?;
    new.prints(page, "version 3")
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: make test-long"]
    fn new_settings_wait_for_the_upgrade_and_tasks_stay() -> Result<()> {
        from("8d19223", new_settings_wait)
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn nodes_of_0_2_0_keep_their_features_and_tasks() -> Result<()> {
        from("c822373f", settings_of_level_4_work)
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn nodes_of_0_3_0_keep_their_quorum_and_data() -> Result<()> {
        from("9e654cf8", managers_of_level_5_lead_and_follow)
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn nodes_of_0_4_0_keep_their_site_through_failed_releases() -> Result<()> {
        from("c795114e", releases_work_under_each_leader)
    }
}
