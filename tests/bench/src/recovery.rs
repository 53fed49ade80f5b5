//! Row `recovery`: from `restore --from` on a fresh server until the Django example answers, with a database of 1 GB.
//!
//! The floor is restic's restore of the same snapshots, and the start of the programs, in which PostgreSQL replays its WAL.

use super::backups::{restic, variables};
use super::figure::Figure;
use super::postgres::{SIZE_COMMAND, checked_megabytes};
use super::volumes::{Samples, sh};
use anyhow::{Result, ensure};
use cluster_tests::s3::S3Server;
use cluster_tests::{Lab, paths, web::Client};
use std::path::Path;
use std::time::Instant;

const URL: &str = "http://notes.test/";
const PSQL: &str = "clusterctl exec notes_db psql -U postgres -Atc";
/// Filter that puts the time before each line.
const WITH_TIMES: &str = r#"while read -r line; do echo "$(date +%T.%1N) $line"; done"#;
const TRANSACTIONS: u32 = 20_000;

pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = Lab::builder()
        .nodes(1)
        .own_disks()
        .bin_dir(bin_dir.into())
        .up()?;
    let server = S3Server::start(&lab)?;
    let client = Client::new(lab.node(1).address());
    let megabytes = set_up(&lab, &server)?;

    // After a power loss, PostgreSQL replays the same WAL.
    lab.node(1).power_off()?;
    let began = Instant::now();
    lab.node(1).reboot()?;
    client.wait_for(URL, 200)?;
    let start_s = began.elapsed().as_secs_f64();

    lab.node(1).replace_disk()?;
    lab.node(1).reboot()?;
    let restic = restic(&server)?;
    let began = Instant::now();
    run(
        &lab,
        &format!(
            "{restic} restore latest --path /volumes/notes_db --target /srv/floor
        layers=$({restic} snapshots --path /cluster/layers --json | jq -r '.[].id')
        for id in ${{layers:?}}; do {restic} restore $id --target /srv/floor; done
        sync -f /srv/floor"
        ),
    )?;
    let restic_s = began.elapsed().as_secs_f64();
    let floor_bytes = run(&lab, "du -sb /srv/floor/volumes/notes_db | cut -f1")?;
    let floor_megabytes = checked_megabytes(&floor_bytes, 64)?;
    run(&lab, "rm -r /srv/floor; sync")?;

    let began = Instant::now();
    let steps = run(
        &lab,
        &format!(
            "clusterctl restore --from {} 2>&1 | {WITH_TIMES}",
            server.location("restic")
        ),
    )?;
    client.wait_for(URL, 200)?;
    let ours_s = began.elapsed().as_secs_f64();
    eprintln!("{steps}");
    let rows = run(
        &lab,
        &format!("{PSQL} 'select count(*) from pgbench_history'"),
    )?;
    ensure!(
        rows == TRANSACTIONS.to_string(),
        "{rows} transactions have returned"
    );

    let mut samples = Samples::default();
    samples.add(vec![
        ("recovery".into(), "s", ours_s),
        ("recovery-floor-restic".into(), "s", restic_s),
        ("recovery-floor-start".into(), "s", start_s),
        (
            "recovery-of-floor".into(),
            "times",
            ours_s / (restic_s + start_s),
        ),
        ("recovery-database".into(), "MB", megabytes),
        ("recovery-floor-database".into(), "MB", floor_megabytes),
        (
            "recovery-committed".into(),
            "requests",
            rows.parse::<f64>()?,
        ),
    ]);
    Ok(samples.figures())
}

fn run(lab: &Lab, script: &str) -> Result<String> {
    Ok(sh(lab, lab.node(1), &format!("{}; {script}", variables()))?
        .trim()
        .to_owned())
}

/// Deploys the site, saves it, and adds transactions that only the WAL archive has. Returns the megabytes of the database.
fn set_up(lab: &Lab, server: &S3Server) -> Result<f64> {
    for image in ["python", "postgres", "redis"] {
        run(
            lab,
            &format!(
                "clusterctl image load -i '{}'",
                paths::image(image)?.display()
            ),
        )?;
    }
    run(
        lab,
        &format!(
            r#"clusterctl repository create bench {}
        cp -r '{}/../../docs/examples/django' notes; cd notes; cp .env.example .env; sed -i s,https://,http://, compose.yaml
        clusterctl deploy
        clusterctl exec notes_db pgbench -U postgres -qis 64 postgres
        backup='to: bench, schedule: "0 0 29 2 *", max_pause: 1m'
        echo "volumes: {{db: {{x-backup: {{$backup, point_in_time: 1d}}}}, uploads: {{x-backup: {{$backup}}}}}}" >compose.override.yaml
        clusterctl deploy
        until clusterctl volume ls | grep 'its log'; do sleep 1; done
        clusterctl volume backup notes_uploads
        clusterctl backup --to bench
        clusterctl exec notes_db pgbench -U postgres --no-vacuum --transactions {TRANSACTIONS} postgres
        clusterctl volume snapshots notes_db"#,
            server.location("restic"),
            env!("CARGO_MANIFEST_DIR")
        ),
    )?;
    checked_megabytes(
        &run(lab, &format!("clusterctl exec notes_db {SIZE_COMMAND}"))?,
        64,
    )
}
