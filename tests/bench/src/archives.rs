//! Rows `archives-*`: PostgreSQL 17 under pgbench alone, with `point_in_time` and with pgBackRest, and the requests of an idle one.
//!
//! Both archives are encrypted, compressed with zstd, and in folders of the database's node. `VOLUMES_DIVISOR` shortens the
//! times too.

use std::{
    fs,
    io::{self, Read, Write},
    net::{Shutdown, TcpListener, TcpStream},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::json;

use super::backups::variables;
use super::docker::seconds;
use super::figure::Figure;
use super::memory::anonymous_mib;
use super::postgres::{SIZE_COMMAND, checked_megabytes, checked_transactions};
use super::volumes::{Samples, divisor, sh};
use cluster_tests::{Lab, paths, s3::S3Server};

/// Names of this module's measurements.
pub const ROWS: [&str; 2] = ["archives-load", "archives-idle"];

/// Scale at which pgbench's tables have 1 GB.
const SCALE: u64 = 64;
const ROUNDS: usize = 7;
const ROUND_SECONDS: u64 = 12;
const LONG_SECONDS: u64 = 600;
const COUNT: &str = "psql -Atc 'select count(*) from pgbench_history'";
const SETTINGS: [&str; 13] = [
    "POSTGRES_PASSWORD=lab",
    "PGBACKREST_STANZA=db",
    "PGBACKREST_PG1_PATH=/var/lib/postgresql/data",
    "PGBACKREST_REPO1_PATH=/peer/repository",
    "PGBACKREST_REPO1_CIPHER_TYPE=aes-256-cbc",
    "PGBACKREST_REPO1_CIPHER_PASS=lab",
    "PGBACKREST_REPO1_BUNDLE=y",
    "PGBACKREST_COMPRESS_TYPE=zst",
    "PGBACKREST_PROCESS_MAX=2",
    "PGBACKREST_ARCHIVE_ASYNC=y",
    "PGBACKREST_SPOOL_PATH=/peer/spool",
    "PGBACKREST_LOG_LEVEL_FILE=off",
    "PGBACKREST_START_FAST=y",
];

pub fn measure(bin_dir: &Path, row: &str) -> Result<Vec<Figure>> {
    let lab = Lab::builder().nodes(1).bin_dir(bin_dir.to_owned()).up()?;
    let (run, mut samples) = (
        Run {
            lab: &lab,
            stack: "shop",
            divisor: divisor()?,
        },
        Samples::default(),
    );
    run.sh(&format!(
        "clusterctl image load -i {}; install -d -o 999 /srv/shop /srv/alone /srv/peer",
        paths::image("debian-postgres-17")?.display()
    ))?;
    let add =
        &mut |name: &str, unit, value| samples.add(vec![(format!("{row}-{name}"), unit, value)]);
    if row == "archives-idle" {
        add("hour", "requests", run.idle_requests()?);
    } else {
        run.transactions(add)?;
        run.long_load(add)?;
        run.restores(add)?;
    }
    Ok(samples.figures())
}

/// Takes the name, the unit and the value of a sample.
type Add<'a> = &'a mut dyn FnMut(&str, &'static str, f64);

/// Result of one run of pgbench.
struct Transactions {
    per_second: f64,
    committed: f64,
}

struct Run<'a> {
    lab: &'a Lab,
    stack: &'a str,
    divisor: u64,
}

impl Run<'_> {
    fn sh(&self, script: &str) -> Result<String> {
        Ok(sh(self.lab, self.lab.node(1), script)?.trim().into())
    }

    /// Runs a script in the database's container.
    fn inside(&self, script: &str) -> Result<String> {
        self.sh(&format!(
            "clusterctl exec {}_db gosu postgres sh -ec '{}'",
            self.stack,
            script.replace('\'', r"'\''")
        ))
    }

    /// Turns each archive on or off, and waits for our first backup.
    fn archive(&self, is_ours: bool, is_peer: bool) -> Result<()> {
        let backup = json!({"x-backup": {"to": "bench", "schedule": "0 0 29 2 *", "max_pause": "1m", "point_in_time": "1d"}});
        let stack = json!({
            "services": {"db": {
                "image": "debian-postgres:17",
                "command": ["-c", "archive_mode=on"],
                "environment": SETTINGS,
                "volumes": ["data:/var/lib/postgresql/data", format!("/srv/{}:/peer", self.stack)],
            }},
            "volumes": {"data": if is_ours { backup } else { json!({}) }},
        });
        fs::write(
            self.lab.record().dir()?.join("stack.yml"),
            stack.to_string(),
        )?;
        self.sh(&format!("clusterctl deploy -c stack.yml {}", self.stack))?;
        let command = if is_peer {
            "pgbackrest archive-push %p"
        } else {
            "true"
        };
        self.inside(&format!("until pg_isready -h 127.0.0.1; do sleep 0.2; done; psql -v ON_ERROR_STOP=1 -c \"alter system set archive_command = '{command}'\" -c 'select pg_reload_conf()'"))?;
        if is_ours {
            self.sh("until clusterctl volume ls | grep 'its log'; do sleep 1; done")?;
        }
        self.inside("psql -c checkpoint; sync").map(drop)
    }

    fn pgbench(&self, seconds: u64) -> Result<Transactions> {
        let output = self.inside(&format!(
            "pgbench --no-vacuum --client 4 --time {}",
            seconds.div_ceil(self.divisor)
        ))?;
        let rate = output
            .lines()
            .find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
        Ok(Transactions {
            committed: checked_transactions(&output)?,
            per_second: rate.context(output)?,
        })
    }

    /// Loads three databases in turn. With one, each of our rounds would follow a first backup, and measure that backup's writes.
    fn transactions(&self, add: Add<'_>) -> Result<()> {
        self.sh(&format!(
            "{}; clusterctl repository create bench /srv/ours",
            variables()
        ))?;
        let runs = [("-alone", "alone"), ("", "shop"), ("-pgbackrest", "peer")]
            .map(|(name, stack)| (name, Run { stack, ..*self }));
        for (_, run) in &runs {
            run.archive(false, false)?;
            run.inside(&format!(
                "pgbench -q --initialize --init-steps dtGpv --scale {}; pgbackrest stanza-create",
                SCALE.div_ceil(self.divisor)
            ))?;
            add(
                "database",
                "MB",
                checked_megabytes(&run.inside(SIZE_COMMAND)?, SCALE.div_ceil(self.divisor))?,
            );
            run.archive(run.stack == "shop", run.stack == "peer")?;
        }
        for _ in 0..ROUNDS {
            for (name, run) in &runs {
                let load = run.pgbench(ROUND_SECONDS)?;
                add(&format!("transactions{name}"), "/s", load.per_second);
                add(&format!("committed{name}"), "requests", load.committed);
                // The last upload must not slow down the next database.
                run.inside("psql -c checkpoint; sleep 3; sync")?;
            }
        }
        self.sh(
            "clusterctl stack rm alone peer; clusterctl volume rm --permanent alone_data peer_data",
        )
        .map(drop)
    }

    /// Lets both archive the same load, after a backup by each.
    fn long_load(&self, add: Add<'_>) -> Result<()> {
        self.archive(true, true)?;
        self.sh("clusterctl volume backup shop_data")?;
        self.inside("pgbackrest backup --type=full; sync")?;
        let daemon = self.lab.node(1).clusterd()?.context("no daemon")?.pid;
        let position = || {
            Ok::<f64, anyhow::Error>(
                self.inside("psql -Atc \"select pg_current_wal_lsn() - '0/0'\"")?
                    .parse()?,
            )
        };
        let (start, mut ages) = (position()?, [Vec::new(), Vec::new()]);
        add("memory-before", "MiB", anonymous_mib(daemon)?);
        let transactions = thread::scope(|scope| {
            let load = scope.spawn(|| self.pgbench(LONG_SECONDS));
            loop {
                thread::sleep(Duration::from_millis(4_700));
                if load.is_finished() {
                    break load.join().map_err(|_| anyhow!("a thread panicked"))?;
                }
                // The name of a piece has its time.
                let age_ms = "newest=$(ls /srv/ours/wal/* | cut -c81-96 | sort | tail -1)
                    echo $(($(date +%s%3N) - 0x${newest:?}))";
                ages[0].push(self.sh(age_ms)?.parse::<f64>()? / 1_000.0);
                ages[1].push(self.inside("psql -Atc 'select extract(epoch from now() - last_archived_time) from pg_stat_archiver'")?.parse()?);
            }
        })?;
        add("long-committed", "requests", transactions.committed);
        add("memory-after", "MiB", anonymous_mib(daemon)?);
        add("log", "MiB", (position()? - start) / f64::from(1 << 20));
        for (name, mut ages) in ["", "-pgbackrest"].into_iter().zip(ages) {
            ages.sort_by(f64::total_cmp);
            add(
                &format!("age-max{name}"),
                "s",
                *ages.last().context("the load was too short")?,
            );
            add(&format!("age{name}"), "s", ages[ages.len() / 2]);
        }
        Ok(())
    }

    /// Measures from the command until a new server accepts writes.
    fn restores(&self, add: Add<'_>) -> Result<()> {
        let (rows, time) = (self.inside(COUNT)?, self.sh("date -u '+%F %T.%3N+00'")?);
        self.inside("psql -v ON_ERROR_STOP=1 -c 'drop table pgbench_history' -c checkpoint; pgbackrest check; sync")?;
        let ours = format!(
            "clusterctl volume restore --at '{time}' --as copy shop_data >&2
            clusterctl run -d --name copy -e PGUSER=postgres -v copy:/var/lib/postgresql/data debian-postgres:17 >&2
            until clusterctl exec copy {COUNT}; do sleep 0.1; done"
        );
        let peer = format!(
            "export PGBACKREST_PG1_PATH=/peer/copy PGPORT=5433
            pgbackrest restore --type=time --target='{time}' --target-action=promote --archive-mode=off >&2
            pg_ctl -s -W -D /peer/copy -l /peer/log -o '-c hot_standby=off' start
            until {COUNT} 2>/dev/null; do sleep 0.1; done"
        );
        let check = |found: String| {
            ensure!(found == rows, "{found} rows in place of {rows}");
            Ok(())
        };
        add("restore", "s", seconds(|| check(self.sh(&ours)?))?);
        self.sh("clusterctl rm -f copy; sync")?;
        add(
            "restore-pgbackrest",
            "s",
            seconds(|| check(self.inside(&peer)?))?,
        );
        Ok(())
    }

    /// Counts the requests of twenty minutes, and returns those of an hour.
    fn idle_requests(&self) -> Result<f64> {
        let (server, listener) = (
            S3Server::start(self.lab)?,
            TcpListener::bind((self.lab.host_address()?, 0))?,
        );
        let location = server.location("ours");
        let address = location.split('/').nth(2).context("no address")?;
        let counted = location.replace(address, &listener.local_addr()?.to_string());
        let count = count_requests(listener, address.into());
        self.sh(&format!(
            "{}; clusterctl repository create bench {counted}",
            variables()
        ))?;
        self.archive(true, false)?;
        let (before, seconds) = (
            count.load(Ordering::Relaxed),
            2 * LONG_SECONDS / self.divisor,
        );
        ensure!(before > 0, "the requests of the backup were not counted");
        thread::sleep(Duration::from_secs(seconds));
        Ok(f64::from(count.load(Ordering::Relaxed) - before) * 3_600.0 / seconds as f64)
    }
}

/// Passes connections on to a server until the program ends, and counts their requests.
fn count_requests(listener: TcpListener, server: String) -> Arc<AtomicU32> {
    let total = Arc::<AtomicU32>::default();
    let count = total.clone();
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (mut client, mut server, count) = (
                listener.accept()?.0,
                TcpStream::connect(&server)?,
                count.clone(),
            );
            let (mut replies, mut back) = (server.try_clone()?, client.try_clone()?);
            thread::spawn(move || io::copy(&mut replies, &mut back));
            thread::spawn(move || {
                let mut buffer = vec![0; 1 << 16];
                while let length @ 1.. = client.read(&mut buffer)? {
                    let is_request = buffer[..length.min(1_000)]
                        .windows(11)
                        .any(|text| text == b" HTTP/1.1\r\n");
                    count.fetch_add(is_request.into(), Ordering::Relaxed);
                    server.write_all(&buffer[..length])?;
                }
                server.shutdown(Shutdown::Write)
            });
        }
    });
    total
}
