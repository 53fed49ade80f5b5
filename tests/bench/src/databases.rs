//! Rows `databases-*`: PostgreSQL under pgbench with and without a standby, and its dump beside `restic backup --stdin`.
//!
//! The database runs on node2 and its standby on node3. `VOLUMES_DIVISOR` applies.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::backups::{mount_xfs, restic, variables};
use super::docker::seconds;
use super::figure::Figure;
use super::postgres::{SCALE_BYTES, SIZE_COMMAND, checked_megabytes, checked_transactions};
use super::volumes::{Sample, Samples, divisor, sh};
use cluster_tests::{Lab, paths, s3::S3Server};

/// Names of this module's measurements.
pub const ROWS: [&str; 4] = [
    "databases-ext4-1gb",
    "databases-xfs-1gb",
    "databases-ext4-10gb",
    "databases-xfs-10gb",
];

/// Time of each load without rounds. One comes before those with rounds, and one after them.
const LOAD_TIME: Duration = Duration::from_secs(30);
/// Rest between frequent rounds.
const ROUND_REST: Duration = Duration::from_secs(10);
/// Interval of the rounds in the production guide.
const ROUND_INTERVAL: Duration = Duration::from_secs(60);
const DUMP: &str = "pg_dumpall -h 127.0.0.1 -U postgres";

/// Runs pgbench while a file exists. Prints its reports, and the times at which the server has answered a query
/// that needs no disk. Fails if that query has stopped repeating, which would hide later pauses.
const LOAD: &str = r"
printf '%s\n' 'select extract(epoch from clock_timestamp()) \watch 0.02' | psql -At >/tmp/ticks &
while [ -e /srv/load ]; do pgbench --no-vacuum --client 4 --time 5; done
kill -0 $!
cat /tmp/ticks";

/// Measures one size on one file system.
pub fn measure(bin_dir: &Path, row: &str) -> Result<Vec<Figure>> {
    let gigabytes: u64 = if row.ends_with("-10gb") { 10 } else { 1 };
    let bytes = gigabytes * 1_000_000_000 / divisor()?;
    let lab = Lab::builder().nodes(3).bin_dir(bin_dir.to_owned()).up()?;
    let run = Run { lab: &lab, row };
    let (image, is_xfs) = (paths::image("postgres")?, row.contains("-xfs-"));
    for node in lab.nodes() {
        sh(
            &lab,
            node,
            &format!("clusterctl image load -i {}", image.display()),
        )?;
    }
    if is_xfs {
        // The write-ahead log grows to 1 GB.
        sh(&lab, lab.node(2), &mount_xfs(2 * bytes + 3_000_000_000))?;
    }
    run.clusterctl("node update --availability pause node3")?;
    run.deploy(json!({}))?;
    run.clusterctl("node update --availability active node3")?;
    run.client(&format!(
        "until pg_isready; do sleep 0.2; done; pgbench -q --initialize --init-steps dtGpv --scale {}; psql -c checkpoint",
        bytes.div_ceil(SCALE_BYTES)
    ))?;
    let mut samples = Samples::default();
    let megabytes = checked_megabytes(&run.client(SIZE_COMMAND)?, bytes.div_ceil(SCALE_BYTES))?;
    samples.add(vec![run.sample("-database", "MB", megabytes)]);
    if !is_xfs {
        samples.add(run.dumps(bytes)?);
    }
    run.deploy(json!({"x-standby": {"every": "1h"}}))?;
    run.client("until pg_isready; do sleep 0.2; done")?;
    samples.add(vec![run.sample("-standby-first-copy", "s", run.round()?)]);
    samples.add(run.load("", || thread::sleep(LOAD_TIME))?);
    samples
        .add(run.load_with_rounds("-standby-1m", 2, |took| ROUND_INTERVAL.saturating_sub(took))?);
    run.round()?;
    samples.add(run.load_with_rounds("-standby-10s", 3, |_| ROUND_REST)?);
    samples.add(run.load("", || thread::sleep(LOAD_TIME))?);
    Ok(samples.figures())
}

struct Run<'a> {
    lab: &'a Lab,
    row: &'a str,
}

impl Run<'_> {
    fn sample(&self, name: &str, unit: &'static str, value: f64) -> Sample {
        (format!("{}{name}", self.row), unit, value)
    }

    fn sh(&self, node: usize, script: &str) -> Result<String> {
        sh(self.lab, self.lab.node(node), script)
    }

    fn clusterctl(&self, words: &str) -> Result<String> {
        self.sh(1, &format!("clusterctl {words}"))
    }

    /// Deploys the database with the keys of its volume.
    fn deploy(&self, volume: Value) -> Result<()> {
        let stack = json!({
            "services": {"db": {
                "image": "postgres:15",
                "environment": {"POSTGRES_PASSWORD": "lab"},
                "ports": ["5432:5432"],
                "volumes": ["data:/var/lib/postgresql"],
                "stop_grace_period": "2m",
                "deploy": {"placement": {"constraints": ["node.role==worker"]}},
            }},
            "volumes": {"data": volume},
        });
        fs::write(
            self.lab.record().dir()?.join("stack.yml"),
            stack.to_string(),
        )?;
        self.clusterctl("deploy -c stack.yml shop").map(drop)
    }

    /// Runs a script in a container on node1.
    fn client(&self, script: &str) -> Result<String> {
        let run = "clusterctl run --rm --network host -v /srv:/srv --entrypoint sh \
            -e PGHOST=127.0.0.1 -e PGUSER=postgres -e PGPASSWORD=lab";
        let script = script.replace('\'', r"'\''");
        self.sh(1, &format!("{run} postgres:15 -ec '{script}'"))
    }

    /// Measures the load for as long as `meanwhile` runs.
    fn load(&self, variant: &str, meanwhile: impl FnOnce()) -> Result<Vec<Sample>> {
        self.sh(1, "touch /srv/load")?;
        let output = thread::scope(|scope| {
            let load = scope.spawn(|| self.client(LOAD));
            meanwhile();
            self.sh(1, "rm /srv/load")?;
            load.join().map_err(|_| anyhow!("a thread panicked"))?
        })?;
        let (rate, pause_s) =
            read_load(&output).with_context(|| format!("pgbench printed {output}"))?;
        Ok(vec![
            self.sample(&format!("{variant}-transactions"), "/s", rate),
            self.sample(
                &format!("{variant}-committed"),
                "requests",
                checked_transactions(&output)?,
            ),
            self.sample(&format!("{variant}-longest-pause"), "s", pause_s),
        ])
    }

    fn round(&self) -> Result<f64> {
        seconds(|| self.clusterctl("volume sync shop_data"))
    }

    /// Runs rounds during the load. `rest` returns the time before a round from the duration of the previous one.
    fn load_with_rounds(
        &self,
        variant: &str,
        count: usize,
        rest: fn(Duration) -> Duration,
    ) -> Result<Vec<Sample>> {
        let mut rounds = Vec::new();
        let mut samples = self.load(variant, || {
            let mut took = ROUND_REST;
            for _ in 0..count {
                thread::sleep(rest(took));
                let start = Instant::now();
                rounds.push(self.round());
                took = start.elapsed();
            }
        })?;
        for round_s in rounds {
            samples.push(self.sample(&format!("{variant}-round"), "s", round_s?));
        }
        Ok(samples)
    }

    /// Saves the same dump into two new repositories. restic reads it from `docker exec` on the database's node.
    fn dumps(&self, database_bytes: u64) -> Result<Vec<Sample>> {
        let server = S3Server::start(self.lab)?;
        let create = format!(
            "clusterctl repository create bench {}",
            server.location("ours")
        );
        self.sh(1, &format!("{}; {create}", variables()))?;
        self.deploy(json!({"x-backup": {"to": "bench", "schedule": "0 0 1 1 *", "dump": DUMP}}))?;
        let restic = restic(&server)?;
        self.sh(2, &format!("{}; {restic} init", variables()))?;
        let dump = format!("docker exec $(docker ps -q -f name=shop_db) {DUMP}");
        // The first reader also fills the page cache.
        let mut bytes = String::new();
        let alone_s = seconds(|| {
            self.sh(2, &format!("{dump} | wc -c"))
                .map(|text| bytes = text)
        })?;
        let start = Instant::now();
        let saved = self.clusterctl("volume backup --format json shop_data")?;
        let ours_s = start.elapsed().as_secs_f64();
        let saved: Value = serde_json::from_str(&saved)?;
        ensure!(
            saved["volumes"][0]["dump"] == true,
            "the backup is not a dump: {saved}"
        );
        let saved_bytes = saved["bytes"].as_u64().context("the backup has no size")?;
        // A row of pgbench takes about 95 bytes in a dump, and 157 in the database.
        for dump_bytes in [bytes.trim().parse::<u64>()?, saved_bytes] {
            ensure!(
                dump_bytes > database_bytes / 2,
                "a dump has only {dump_bytes} of the database's {database_bytes} bytes"
            );
        }
        let piped = format!("{}; {dump} | {restic} backup --stdin", variables());
        let restic_s = seconds(|| self.sh(2, &piped))?;
        Ok(vec![
            self.sample(
                "-dump-size",
                "MiB",
                bytes.trim().parse::<f64>()? / 1024.0 / 1024.0,
            ),
            self.sample("-dump-alone", "s", alone_s),
            self.sample("-dump", "s", ours_s),
            self.sample("-dump-restic", "s", restic_s),
        ])
    }
}

/// Returns the transactions a second and the longest pause from the output of [`LOAD`].
fn read_load(output: &str) -> Option<(f64, f64)> {
    let rate = |line: &str| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok();
    let rates: Vec<f64> = output.lines().filter_map(rate).collect();
    let rate = rates.iter().sum::<f64>() / rates.len() as f64;
    // The last line may be incomplete, which makes its gap negative.
    let ticks: Vec<f64> = output
        .lines()
        .filter_map(|line| line.parse().ok())
        .collect();
    let gaps = ticks.windows(2).map(|pair| pair[1] - pair[0]);
    Some((rate, gaps.max_by(f64::total_cmp)?))
}
