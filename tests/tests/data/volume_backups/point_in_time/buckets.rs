//! The archive in a bucket that charges for reads, or that someone empties.

use super::{Database, file};
use crate::data::volume_backups::{create, create_offsite};
use anyhow::ensure;
use cluster_tests::s3::{ACCESS_KEY, S3Server, SECRET_KEY, tool};
use cluster_tests::shell::{Shell, in_lab};
use cluster_tests::{Lab, paths, wait_for};
use std::time::Duration;

#[test]
#[ignore = "long: make test-long"]
fn a_fold_reads_no_piece_and_an_emptied_bucket_is_a_fault() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    let node = Shell(lab.node(1));
    lab.passes(lab.host_address().and_then(|address| {
        let server = S3Server::listen(address, &["-vv"])?;
        create_offsite(node, &server)?;
        let db = Database::deploy(node, &file("point_in_time: 1d"))?;
        for row in 1..=3 {
            db.insert_archived(row)?;
        }
        node.ok("c volume backup s_db")?;
        let log = std::fs::read_to_string(server.folder("").join("../../log"))?;
        let reads: Vec<&str> = log.lines().filter(|line| line.contains("GET OBJECT")).collect();
        ensure!(reads.iter().any(|line| line.contains("/config")), "the log has no reads");
        ensure!(reads.iter().all(|line| !line.contains("/wal/")), "{reads:#?}");

        let location = server.location("");
        let endpoint = location.trim_start_matches("s3:").trim_end_matches("/backups/");
        node.ok(&format!(
            "env -i '{}' delete --config= --s3-provider=Rclone --s3-endpoint={endpoint} --s3-access-key-id={ACCESS_KEY} --s3-secret-access-key={SECRET_KEY} :s3:backups",
            tool("rclone")?.display()
        ))?;
        wait_for("the fault", Duration::from_mins(5), || Ok(node.run("sleep 3; c status")?.stdout.contains("repository offsite has lost its files")))
    }));
}

#[test]
#[ignore = "long: make test-long"]
fn archive_every_delays_the_uploads_but_not_a_restore() {
    in_lab(1, |[node]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        let db = Database::deploy(node, &file("point_in_time: 1d, archive_every: 5m"))?;
        node.ok("c volume backup s_db; touch mark")?;
        db.sql("insert into t values (1)")?;
        db.sql("select pg_sleep(7)")?;
        let time = db.insert(2)?;
        ensure!(
            node.ok("find backups/wal -type f -newer mark")?.is_empty(),
            "a piece was uploaded"
        );
        node.ok(&format!("c volume restore --at {time} s_db"))?;
        db.has_rows("1 2")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_refused_login_names_its_variables() {
    in_lab(1, |[node]| {
        node.ok(&format!(
            "{} offsite /srv/backups; c image load -i '{}'",
            create(node)?,
            paths::image("postgres")?.display()
        ))?;
        node.deploy(&file(""))?;
        Database(node).prints("select 1", "1")?;
        node.write(&file("point_in_time: 1d").replace("USER: app", "USER: other"))?;
        node.fails("c deploy s", "set POSTGRES_USER and POSTGRES_PASSWORD")
    });
}
