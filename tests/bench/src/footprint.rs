//! Row `footprint`: the proportional memory of all our processes on one server with a route and an archived PostgreSQL.
//!
//! It is measured at rest, and at the peaks of a backup and a restore, with a small database and with ten times as much.

use super::backups::variables;
use super::figure::{Figure, median};
use super::memory::proportional_mib;
use super::postgres::{SIZE_COMMAND, checked_megabytes};
use super::volumes::{Samples, sh};
use anyhow::{Context, Result, anyhow, ensure};
use cluster_tests::s3::S3Server;
use cluster_tests::{Lab, paths, procfs, web::Client};
use std::path::Path;
use std::time::Duration;
use std::{fs, thread};

const FILE: &str = "services:
  web: {image: 'busybox:1', command: httpd -f -h /etc, x-routes: [http://shop.test -> 80]}
  db:
    image: postgres:15
    environment: [POSTGRES_HOST_AUTH_METHOD=trust]
    volumes: ['db:/var/lib/postgresql/data']
    healthcheck: {test: pg_isready -h 127.0.0.1, start_period: 2m}
volumes:
  db: {x-backup: {to: bench, schedule: '0 0 29 2 *', max_pause: 1m, point_in_time: 1d}}";
/// Waits until a base backup has begun the recovery window.
const AWAIT_WINDOW: &str = "until clusterctl volume ls | grep 'its log'; do sleep 1; done";
/// Names that the processes beside and in a container give themselves.
const SHIM_NAMES: [&str; 4] = ["shim", "init", "exec", "health"];
const REST: Duration = Duration::from_secs(20);
const SAMPLE_PAUSE: Duration = Duration::from_millis(50);
/// The daemon, the proxy, and the shims of two containers.
const PROCESSES_MIN: usize = 4;

pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let mut samples = Samples::default();
    for (name, scale) in [("small", 10), ("large", 100)] {
        let lab = Lab::builder().nodes(1).bin_dir(bin_dir.into()).up()?;
        let server = S3Server::start(&lab)?;
        set_up(&lab, &server, scale)?;

        thread::sleep(REST);
        let at_rest = own_processes_mib()?;
        ensure!(
            at_rest.len() >= PROCESSES_MIN,
            "only {} of our processes were found",
            at_rest.len()
        );
        let rest = samples_mib(&lab, "sleep 30")?;
        let backup = peak_mib(&lab, "clusterctl volume backup shop_db")?;
        let restore = peak_mib(&lab, "clusterctl volume restore --as restored shop_db")?;
        let size = run(&lab, &format!("clusterctl exec shop_db {SIZE_COMMAND}"))?;
        let restored = run(&lab, "du -sb /var/lib/clusterd/volumes/restored | cut -f1")?;
        samples.add(vec![
            (
                format!("footprint-{name}-restored"),
                "MB",
                checked_megabytes(&restored, scale)?,
            ),
            (
                format!("footprint-{name}-processes"),
                "processes",
                at_rest.len() as f64,
            ),
            (
                format!("footprint-{name}-database"),
                "MB",
                checked_megabytes(&size, scale)?,
            ),
            (
                format!("footprint-{name}-rest"),
                "MiB",
                median(&rest).context("no sample")?,
            ),
            (
                format!("footprint-{name}-rest-highest"),
                "MiB",
                rest.into_iter().fold(0.0, f64::max),
            ),
            (format!("footprint-{name}-backup"), "MiB", backup),
            (format!("footprint-{name}-restore"), "MiB", restore),
        ]);
    }
    Ok(samples.figures())
}

fn run(lab: &Lab, script: &str) -> Result<String> {
    sh(lab, lab.node(1), &format!("{}; {script}", variables()))
}

fn set_up(lab: &Lab, server: &S3Server, scale: u64) -> Result<()> {
    for image in ["busybox", "postgres"] {
        run(
            lab,
            &format!(
                "clusterctl image load -i '{}'",
                paths::image(image)?.display()
            ),
        )?;
    }
    fs::write(lab.record().dir()?.join("compose.yml"), FILE)?;
    run(
        lab,
        &format!(
            "clusterctl repository create bench {}; clusterctl deploy shop; {AWAIT_WINDOW}
        clusterctl exec shop_db pgbench -U postgres -qis {scale} postgres",
            server.location("shop")
        ),
    )?;
    Client::new(lab.node(1).address())
        .wait_for("http://shop.test/hostname", 200)
        .map(drop)
}

/// Returns the memory of each of our processes on this machine, which must run no other lab.
fn own_processes_mib() -> Result<Vec<f64>> {
    let own = procfs::processes()?.into_iter().filter(is_ours);
    // A process may have ended meanwhile.
    Ok(own
        .filter_map(|process| proportional_mib(process.id.pid).ok())
        .collect())
}

fn is_ours(process: &procfs::Process) -> bool {
    let name = process.command.as_str();
    name.starts_with("clusterd") || (process.id.pid != 1 && SHIM_NAMES.contains(&name))
}

fn peak_mib(lab: &Lab, script: &str) -> Result<f64> {
    Ok(samples_mib(lab, script)?.into_iter().fold(0.0, f64::max))
}

/// Samples the total memory while a script runs. It varies even at rest, since the daemon returns unused pages every 15 s.
fn samples_mib(lab: &Lab, script: &str) -> Result<Vec<f64>> {
    thread::scope(|scope| {
        let work = scope.spawn(|| run(lab, script));
        let mut samples = Vec::new();
        while !work.is_finished() {
            samples.push(own_processes_mib()?.iter().sum());
            thread::sleep(SAMPLE_PAUSE);
        }
        work.join()
            .map_err(|_| anyhow!("a thread has panicked"))??;
        Ok(samples)
    })
}
