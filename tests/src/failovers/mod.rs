//! Loses the node of a PostgreSQL database again and again while pgbench writes, and checks each automatic failover.
//!
//! The database runs on one of three managers, so that some losses include the leader. The clients run on a worker. One of
//! them records how many transactions were committed at which time; all nodes have the same clock.

pub mod patroni;
pub mod replacement;
pub mod volume;

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::blackbox::rng::Rng;
use crate::{Lab, Node, lab::links::Cut, paths, wait_for};
use volume::{LIMIT, OnNode};

const IMAGE: &str = "postgres:15";
const VOLUME: &str = "shop_data";
const MANAGERS: usize = 3;
/// A loss comes at most this long after the standby has an instant with load: two intervals, and a round.
const DELAY_MS_MAX: u64 = 5_000;

/// Runs the load, and appends `count|time in ms` to a file. The count is read before the time.
const CLIENTS: &str = r"
pgbench --no-vacuum --client 4 --rate 300 --time 3600 &
printf '%s\n' 'select count(*), ceil(extract(epoch from clock_timestamp()) * 1000) from pgbench_history \watch 0.02' |
    psql -At >/srv/committed &
wait";

/// Each transaction adds one amount to an account, a teller, a branch and the history.
const SUMS: &str = "select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers), \
    (select sum(bbalance) from pgbench_branches), coalesce(sum(delta), 0), count(*) from pgbench_history";

/// Runs `losses` failovers, and passes a line about each to `print`. `seed` decides their moments and kinds.
pub fn run(losses: usize, seed: u64, print: &dyn Fn(&str)) -> Result<()> {
    let image = paths::image("postgres")?;
    let lab = Lab::builder().nodes(MANAGERS + 1).managers(MANAGERS).up()?;
    let soak = Soak { lab: &lab };
    let mut rng = Rng::new(seed, 0);
    let all = soak.deploy(&image.to_string_lossy()).and_then(|()| {
        (1..=losses).try_for_each(|number| {
            let line = soak.lose_node(&mut rng);
            print(&format!(
                "{number}: {}",
                line.with_context(|| format!("loss {number}"))?
            ));
            Ok(())
        })
    });
    all.with_context(|| {
        let tail = |node: Node<'_>| format!("{}:\n{}\n", node.name(), node.log_tail(30));
        let tails: String = lab.nodes().map(tail).collect();
        format!("logs end with:\n{tails}seed {seed}")
    })
}

struct Soak<'a> {
    lab: &'a Lab,
}

impl Soak<'_> {
    fn worker(&self) -> Node<'_> {
        self.lab.node(MANAGERS + 1)
    }

    fn deploy(&self, image: &str) -> Result<()> {
        for node in self.lab.nodes() {
            node.run_ok(["docker", "load", "-i", image])?;
        }
        let stack = json!({
            "services": {"db": {
                "image": IMAGE,
                "environment": {"POSTGRES_PASSWORD": "lab"},
                "command": ["-c", "max_wal_size=64MB", "-c", "min_wal_size=32MB"],
                "ports": ["5432:5432"],
                "volumes": ["data:/var/lib/postgresql"],
                "deploy": {
                    "placement": {"constraints": ["node.role==manager"]},
                    "disconnect": {"stop_after": "3s"},
                },
            }},
            "volumes": {"data": {"x-standby": {"every": "2s", "failover": "automatic"}}},
        });
        let file = self.lab.record().dir()?.join("stack.yml");
        fs::write(&file, stack.to_string())?;
        let deploy = [
            "clusterctl",
            "deploy",
            "-c",
            &file.to_string_lossy(),
            "shop",
        ];
        self.lab.node(1).run_ok(deploy)?;
        self.query("select 1")?;
        self.client(&["--rm"], "pgbench --initialize --scale 2")
            .map(drop)
    }

    /// Runs a script in a container on the worker. It reaches the database through the published port.
    fn client(&self, options: &[&str], script: &str) -> Result<String> {
        let fixed = "docker run --network host -v /srv:/srv --entrypoint sh \
            -e PGHOST=127.0.0.1 -e PGUSER=postgres -e PGPASSWORD=lab -e PGCONNECT_TIMEOUT=2";
        let words = fixed.split_whitespace().chain(options.iter().copied());
        self.worker().run_ok(words.chain([IMAGE, "-c", script]))
    }

    /// Waits until the database answers a query, and returns the numbers in its row.
    fn query(&self, sql: &str) -> Result<Vec<i64>> {
        let mut row = String::new();
        wait_for("the database opens", LIMIT, || {
            row = self.client(&["--rm"], &format!("psql -At -c '{sql}'"))?;
            Ok(true)
        })?;
        row.trim()
            .split('|')
            .map(|number| Ok(number.parse()?))
            .collect()
    }

    /// Returns the greatest number of transactions that the client has seen up to a time.
    fn committed(&self, until_ms: i64) -> Result<Option<i64>> {
        let dir = self.lab.record().node_dir(self.worker().name())?;
        Ok(committed_until(
            &fs::read_to_string(dir.join("srv/committed"))?,
            until_ms,
        ))
    }

    fn lose_node(&self, rng: &mut Rng) -> Result<String> {
        let (delay_ms, is_power_loss) = (rng.between(0, DELAY_MS_MAX), rng.percent(70));
        let before = self.check_sums()?;
        self.worker().run_ok(["rm", "-f", "/srv/committed"])?;
        self.client(&["--detach", "--name", "clients"], CLIENTS)?;
        wait_for("pgbench commits", LIMIT, || {
            Ok(self.committed(i64::MAX)? > Some(before))
        })?;
        let home = volume::wait_for_standby(self.lab.node(1), VOLUME)?;
        let lost = Node::find(self.lab.record(), &home)?;
        let manager = self
            .lab
            .nodes()
            .find(|node| node.name() != home)
            .context("no manager")?;
        thread::sleep(Duration::from_millis(delay_ms));
        let (lost_at, lost_at_ms) = (Instant::now(), jiff::Timestamp::now().as_millisecond());
        match is_power_loss {
            true => lost.power_off()?,
            false => lost.cut(Cut::Silent)?,
        }
        // They must not write to the new database before the check.
        self.worker().run_ok(["docker", "rm", "-f", "clients"])?;

        let is_promoted = |copy: &OnNode| copy.promotion.as_ref().is_some_and(|it| it.from == home);
        let promoted =
            volume::wait_for_copy("a standby is promoted", manager, VOLUME, is_promoted)?;
        let instant_ms = promoted.promotion.context("no promotion")?.taken_at_ms;
        let found = self.check_sums()?;
        let outage = lost_at.elapsed();
        let promised = self.committed(instant_ms)?;
        let promised =
            promised.with_context(|| format!("the instant {instant_ms} is older than the load"))?;
        ensure!(
            found >= promised,
            "{promised} transactions were committed before the stated instant, and the database has {found}"
        );
        let seen = self.committed(i64::MAX)?.unwrap_or(0);

        match is_power_loss {
            true => lost.reboot()?,
            false => lost.heal()?,
        }
        self.lab.wait_ready()?;
        remove_old_data(manager, &home)?;
        Ok(format!(
            "{home} {}; {} serves after {:.1} s, from an instant {} ms before the loss; {found} transactions, {promised} \
             promised, {seen} seen",
            if is_power_loss {
                "lost power"
            } else {
                "was cut off"
            },
            promoted.hostname,
            outage.as_secs_f64(),
            lost_at_ms - instant_ms,
        ))
    }

    /// Returns the number of transactions.
    fn check_sums(&self) -> Result<i64> {
        let row = self.query(SUMS)?;
        let (count, sums) = row.split_last().context("no row")?;
        ensure!(
            sums.iter().all(|sum| *sum == sums[0]),
            "the sums differ: {sums:?}"
        );
        Ok(*count)
    }
}

/// Waits until a returning node has set its data aside, and removes that.
fn remove_old_data(manager: Node<'_>, node: &str) -> Result<()> {
    wait_for(format!("{node} has set its data aside"), LIMIT, || {
        let aside = volume::list(manager)?.into_iter().find(|volume| {
            volume.name.starts_with(&format!("{VOLUME}.aside-"))
                && volume.nodes.iter().any(|copy| copy.hostname == node)
        });
        let name = aside.context("no such volume is listed")?.name;
        manager.run_ok(["clusterctl", "volume", "rm", "--node", node, &name])?;
        Ok(true)
    })
}

fn committed_until(lines: &str, until_ms: i64) -> Option<i64> {
    // The last line may be incomplete.
    let whole = lines
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'));
    let counts = whole.filter_map(|line| {
        let (count, at_ms) = line.split_once('|')?;
        count
            .parse()
            .ok()
            .filter(|_| at_ms.parse().is_ok_and(|at_ms: i64| at_ms <= until_ms))
    });
    counts.max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_lines_up_to_the_instant_count() {
        let found = [999, 1000, 1500, 9000].map(|at| committed_until("5|1000\n7|1500\n9|2", at));
        assert_eq!(found, [None, Some(5), Some(7), Some(7)]);
    }
}
