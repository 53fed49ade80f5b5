//! The archive through restarts and moves, and after the loss of machines.

use super::{Database, file};
use crate::data::volume_backups::{create_offsite, cure};
use anyhow::{Result, ensure};
use cluster_tests::Lab;
use cluster_tests::s3::{ACCESS_KEY, S3Server, SECRET_KEY};
use cluster_tests::shell::{Shell, contains};

/// Runs a scenario with a bucket, a manager, and the database on a worker.
pub fn with_bucket(
    file: &str,
    scenario: fn(Database<'_>, [Shell<'_>; 2], &S3Server) -> Result<()>,
) {
    let lab = Lab::builder().nodes(2).own_disks().up().expect("a lab");
    let nodes = [1, 2].map(|number| Shell(lab.node(number)));
    lab.passes(S3Server::start(&lab).and_then(|server| {
        create_offsite(nodes[0], &server)?;
        nodes[0].ok("c volume create --node node2 s_db")?;
        scenario(Database::deploy(nodes[0], file)?, nodes, &server)
    }));
}

#[test]
#[ignore = "long: make test-long"]
fn one_window_outlasts_restarts_a_crash_and_a_move() {
    with_bucket(&file("point_in_time: 1d"), |db, [manager, worker], _| {
        db.insert(1)?;
        worker.0.kill()?;
        worker.0.start()?;
        manager.ok("c service restart s_db")?;
        db.has_rows("1")?;
        db.insert(2)?;
        worker.0.power_off()?;
        worker.0.reboot()?;
        db.has_rows("1 2")?;
        db.insert(3)?;
        manager.ok("c volume move s_db node1")?;
        db.has_rows("1 2 3")?;
        let time = db.insert_archived(4)?;
        db.insert(5)?;
        let listed = manager.ok("c volume snapshots s_db")?;
        ensure!(
            listed.lines().count() == 3,
            "more than one base and window: {listed}"
        );
        manager.ok(&format!("c volume restore --at {time} s_db"))?;
        db.has_rows("1 2 3 4")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn the_last_commits_outlive_their_node_and_then_the_cluster() {
    with_bucket(
        &file("point_in_time: 1d"),
        |db, [manager, worker], server| {
            db.insert_archived(1)?;
            worker.0.replace_disk()?;
            manager.prints_soon("c status", "its archive, up to its last upload")?;
            manager.ok(&cure("volume restore"))?;
            db.has_rows("1")?;
            db.wait_for_window()?;
            manager.ok("c node rm --force node2; c backup --to offsite")?;
            db.insert_archived(2)?;
            manager.0.replace_disk()?;
            worker.0.reboot()?;
            crate::data::volume_backups::create(worker)?;
            let (keys, location) = (
                format!("AWS_ACCESS_KEY_ID={ACCESS_KEY} AWS_SECRET_ACCESS_KEY={SECRET_KEY}"),
                server.location("shop"),
            );
            worker.ok(&format!(
                "{keys} clusterctl restore --passphrase-file pass --from {location}"
            ))?;
            Database(worker).has_rows("1 2")
        },
    );
}

#[test]
fn a_failover_replays_the_archive_onto_the_standby() {
    let file = file("point_in_time: 1d").replace("{x-backup", "{x-standby: {every: 1h}, x-backup");
    with_bucket(&file, |db, [manager, worker], _| {
        db.insert(1)?;
        manager.ok("c volume sync s_db")?;
        db.insert(2)?;
        db.sql("select pg_switch_wal(); checkpoint")?;
        db.insert_archived(3)?;
        worker.0.replace_disk()?;
        manager.prints_soon("c node rm --force node2", "")?;
        manager.prints(
            "c volume promote s_db",
            "and all later commits in its WAL archive",
        )?;
        db.has_rows("1 2 3")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_failover_without_its_repository_offers_the_commits_that_the_standby_lacks() {
    let file = file("point_in_time: 1d").replace("{x-backup", "{x-standby: {every: 1h}, x-backup");
    with_bucket(&file, |db, [manager, worker], server| {
        db.insert(1)?;
        manager.ok("c volume sync s_db")?;
        db.insert_archived(2)?;
        worker.0.replace_disk()?;
        manager.prints_soon("c node rm --force node2", "")?;
        server.while_silent(|| manager.ok("c volume promote s_db"))?;
        db.has_rows("1")?;
        db.wait_for_window()?;
        let time = db.insert(3)?;
        contains(
            &manager.ok(&cure("volume restore --from"))?,
            &["Restored s_db-before-"],
        )?;
        manager.ok("c run -d --name old -v $(c volume ls -q | grep before-):/var/lib/postgresql/data postgres:15")?;
        manager.prints_soon(
            "c exec old psql -U app -At postgres -c 'select array_agg(n) from t'",
            "{1,2}",
        )?;
        // Both histories have one timeline and the same positions.
        manager.ok(&format!("c volume restore --at {time} s_db"))?;
        db.has_rows("1 3")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn the_log_of_a_database_that_was_killed_without_its_daemon_is_uploaded() {
    with_bucket(&file("point_in_time: 1d"), |db, [manager, worker], _| {
        db.insert(1)?;
        let data = "/var/lib/clusterd/volumes/s_db/_data";
        let script = "until [ -e $PGDATA/go ]; do sleep 0.2; done; psql -U app postgres -c 'insert into t values (2)'; rm $PGDATA/go; kill -QUIT 1";
        worker.ok(&format!(
            "docker exec -d $(docker ps -q) sh -c \"{}\"",
            script.replace('$', "\\$")
        ))?;
        worker.0.kill()?;
        worker.ok(&format!("touch {data}/go"))?;
        worker.prints_soon(&format!("test ! -e {data}/postmaster.pid"), "")?;
        manager.ok("c service scale -d s_db=0")?;
        worker.0.start()?;
        manager.prints_soon("c doctor", "up to the stop of its database")?;
        manager.prints("c volume restore s_db", "it includes any mistake")?;
        manager.ok("c service scale s_db=1")?;
        db.has_rows("1 2")
    });
}
