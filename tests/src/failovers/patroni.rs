//! Runs `vagrant/examples/patroni` under pgbench, and checks that no fault or update loses a confirmed commit.
//!
//! The members run on three managers, so that some losses include the leader. The clients run on a worker, which no fault
//! affects. One of them inserts random ids, and records each id with the time at which the server confirmed its commit.
//! The nodes share a page cache, so a loss of power keeps writes that weren't synced.

use std::{
    collections::BTreeSet,
    fs, thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{MANAGERS, SUMS, volume, volume::LIMIT};
use crate::blackbox::rng::Rng;
use crate::{Lab, Node, lab::links::Cut, paths, run, wait_for};

pub(super) const EXAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../vagrant/examples/patroni/compose.yml"
);
const IMAGE: &str = "patroni:17";
const PASSWORD: &str = "password-of-the-lab";
const MEMBERS: [&str; 3] = ["db-1", "db-2", "db-3"];
/// Options with which libpq finds the primary, and leaves a server that no longer answers.
const CONNECTION: &str = "target_session_attrs=read-write&connect_timeout=2\
    &tcp_user_timeout=5000&keepalives_idle=2&keepalives_interval=1";
/// A loss comes at most this long after the members are complete: one cycle of Patroni's `loop_wait`.
const DELAY_MS_MAX: u64 = 2_000;
/// A replica's node stays off for longer than Patroni's `ttl`, so that a primary that can't renew its lock would lose it.
const REPLICA_AWAY: Duration = Duration::from_secs(25);
/// Number of throughput measurements for each server. The servers take turns, so that other load affects them alike.
const ROUNDS: usize = 3;

/// Runs the load against the URL in `$0`, and appends `id time-in-µs` to a file. psql prints an id only after its commit.
const CLIENTS: &str = r#"
while :; do pgbench --no-vacuum --client 4 --rate 100 --time 3600 "$0"; sleep 1; done &
while :; do
    printf '%s\n' 'insert into confirmed values (gen_random_uuid()) returning id \watch 0.02' | psql -qAt "$0"
    sleep 0.25
done | while read -r id; do [ -z "$id" ] || echo "$id ${EPOCHREALTIME/./}"; done >/srv/confirmed"#;

/// Runs PostgreSQL without Patroni, for comparison.
const SINGLE_SERVER: &str = "cd /var/lib/postgresql/data
[ -d pgdata ] || { initdb --data-checksums pgdata && echo 'host all all all trust' >>pgdata/pg_hba.conf; }
exec postgres -D pgdata -c listen_addresses='*'";

/// Loses the primary's node `losses` times and a replica's a third as often, reboots each node, redeploys, powers all members
/// off, and measures throughput.
///
/// Passes a line about each step to `print`. `seed` decides the moments of the losses.
pub fn run(losses: usize, seed: u64, print: &dyn Fn(&str)) -> Result<()> {
    let lab = Lab::builder().nodes(MANAGERS + 1).managers(MANAGERS).up()?;
    let soak = Soak { lab: &lab, print };
    soak.run(losses, &mut Rng::new(seed, 0)).with_context(|| {
        let tails: String = lab.nodes().take(MANAGERS).map(log_tails).collect();
        format!("logs end with:\n{tails}seed {seed}")
    })
}

/// Returns the last lines of clusterd and of Patroni on a node.
fn log_tails(node: Node<'_>) -> String {
    let script =
        "docker logs $(docker ps -q -f name=shop_db) 2>&1 | grep -v 'no action' | tail -n 60";
    let members = node.run_ok(["sh", "-c", script]).unwrap_or_default();
    format!("{}:\n{}\n{members}", node.name(), node.log_tail(20))
}

/// A way to lose the primary's node.
#[derive(Clone, Copy)]
enum Loss {
    Power,
    Cut,
    /// Clients still reach the primary, but its replicas don't. Asynchronous replication loses commits here.
    Partition,
}

impl Loss {
    const ALL: [Self; 3] = [Self::Power, Self::Cut, Self::Partition];

    fn describe(self) -> &'static str {
        match self {
            Self::Power => "lost power",
            Self::Cut => "was cut off",
            Self::Partition => "was cut off from the other members",
        }
    }
}

/// The response to `GET /cluster` of Patroni's API.
#[derive(Debug, Deserialize)]
struct Cluster {
    members: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    role: String,
}

/// A row of `clusterctl service ps`.
#[derive(Debug, Deserialize)]
struct Task {
    id: String,
    slot: usize,
    hostname: String,
    desired: String,
    status: TaskStatus,
}

#[derive(Debug, Deserialize)]
struct TaskStatus {
    state: String,
}

/// A commit that the server has confirmed to the client.
#[derive(Debug, PartialEq)]
struct Commit {
    id: String,
    confirmed_at_us: i64,
}

struct Soak<'a> {
    lab: &'a Lab,
    print: &'a dyn Fn(&str),
}

impl Soak<'_> {
    fn run(&self, losses: usize, rng: &mut Rng) -> Result<()> {
        self.start()?;
        let mut pauses_s = Vec::new();
        for (number, loss) in (1..=losses).zip(Loss::ALL.into_iter().cycle()) {
            let node = self.wait_for_members()?;
            thread::sleep(Duration::from_millis(rng.between(0, DELAY_MS_MAX)));
            let name = format!("loss {number}, {} {}", node.name(), loss.describe());
            pauses_s.push(self.step(&name, || self.lose(node, loss))?);
        }
        if let Some((median, max)) = median_and_max(pauses_s) {
            (self.print)(&format!(
                "without a primary in {losses} losses: median {median:.1} s, max {max:.1} s"
            ));
        }
        for number in 1..=losses.div_ceil(3) {
            let primary = self.wait_for_members()?;
            let mut replicas = self.managers().filter(|node| node.name() != primary.name());
            let node = replicas.nth(number % 2).context("no replica")?;
            let name = format!("loss {number} of a replica, {} lost power", node.name());
            self.step(&name, || self.lose_replica(node))?;
        }
        self.step("rolling reboot", || self.reboot_in_turn())?;
        self.step("redeploy", || self.redeploy())?;
        self.step("all members lost power", || self.lose_all())?;
        self.worker().run_ok(["docker", "rm", "-f", "clients"])?;
        self.compare_throughput()
    }

    fn worker(&self) -> Node<'_> {
        self.lab.node(MANAGERS + 1)
    }

    fn managers(&self) -> impl Iterator<Item = Node<'_>> {
        self.lab.nodes().take(MANAGERS)
    }

    /// Runs clusterctl on the first manager, with the variables that the example needs.
    fn clusterctl(&self, words: &[&str]) -> Result<String> {
        let variables = [
            "POSTGRES_PASSWORD",
            "REPLICATION_PASSWORD",
            "PATRONI_PASSWORD",
            "CLUSTERCTL_PASSPHRASE",
        ];
        let mut line = vec!["env".to_owned()];
        line.extend(variables.map(|name| format!("{name}={PASSWORD}")));
        line.push("clusterctl".to_owned());
        line.extend(words.iter().map(|word| (*word).to_owned()));
        // `Node::run` has a shorter limit than `deploy` and `node drain`.
        let output = run::with_timeout(&mut self.lab.node(1).command(line)?, &[], 2 * LIMIT)?;
        Ok(output.checked()?.stdout)
    }

    /// Deploys the example, creates the tables, and starts the load.
    fn start(&self) -> Result<()> {
        let image = paths::image("patroni").context("run tests/images/build-patroni")?;
        for node in self.lab.nodes() {
            node.run_ok(["docker", "load", "-i", &image.to_string_lossy()])?;
        }
        self.clusterctl(&["repository", "create", "offsite", "/srv/backups"])?;
        self.deploy("1")?;
        // The first container serves `Self::client`, and the second one runs the load.
        self.start_container("client", &["sleep", "infinity"])?;
        self.wait_for_members()?;
        self.client(&["pgbench", "--initialize", &url(&MEMBERS)])?;
        self.query("create table confirmed (id uuid)")?;
        self.start_container("clients", &["bash", "-c", CLIENTS, &url(&MEMBERS)])?;
        self.wait_for_commit()
    }

    /// Deploys the example with the members on the managers. Another `release` replaces all tasks.
    fn deploy(&self, release: &str) -> Result<()> {
        let member = json!({
            "environment": {"RELEASE": release},
            "deploy": {"placement": {"constraints": ["node.role==manager"]}},
        });
        let file = self.write_stack(&json!({
            "services": {"etcd": member, "db": member},
            "networks": {"default": {"attachable": true}},
        }))?;
        self.clusterctl(&["deploy", "--no-build", "-c", EXAMPLE, "-c", &file, "shop"])
            .map(drop)
    }

    /// Writes a Compose file, and returns its path.
    fn write_stack(&self, stack: &Value) -> Result<String> {
        let file = self.lab.record().dir()?.join("stack.yml");
        fs::write(&file, stack.to_string())?;
        Ok(file.to_string_lossy().into_owned())
    }

    /// Starts a container on the worker, in the network of applications.
    fn start_container(&self, name: &str, command: &[&str]) -> Result<()> {
        let fixed = format!(
            "docker run --detach --name {name} --network shop_default -u root -v /srv:/srv {IMAGE}"
        );
        let words = fixed.split_whitespace().chain(command.iter().copied());
        self.worker().run_ok(words).map(drop)
    }

    fn client(&self, command: &[&str]) -> Result<String> {
        let words = ["docker", "exec", "client"].iter().chain(command);
        self.worker().run_ok(words)
    }

    /// Runs a statement on the primary, and returns its rows.
    fn query(&self, sql: &str) -> Result<String> {
        self.client(&["psql", "-qAt", "-c", sql, &url(&MEMBERS)])
    }

    /// Returns the tasks of a service that run and have passed their health check.
    fn ready_tasks(&self, service: &str) -> Result<Vec<Task>> {
        let rows = self.clusterctl(&["service", "ps", "--format", "json", service])?;
        let mut tasks: Vec<Task> = serde_json::from_str(&rows)?;
        tasks.retain(|task| task.desired == "running" && task.status.state == "running");
        Ok(tasks)
    }

    /// Waits until all tasks of both services are ready, and returns them.
    fn wait_for_tasks(&self) -> Result<Vec<Task>> {
        let mut tasks = Vec::new();
        poll("all tasks are ready", || {
            tasks = self.ready_tasks("shop_db")?;
            tasks.extend(self.ready_tasks("shop_etcd")?);
            ensure!(tasks.len() == 2 * MEMBERS.len(), "ready are {tasks:?}");
            Ok(())
        })?;
        Ok(tasks)
    }

    /// Waits until both replicas follow the primary, one of them synchronously. Returns the primary's node.
    fn wait_for_members(&self) -> Result<Node<'_>> {
        self.wait_for_tasks()?;
        let mut primary = String::new();
        poll("both replicas follow the primary", || {
            let streaming = "select count(*) from pg_stat_replication where state = 'streaming'";
            let url = url(&MEMBERS);
            let row = self.client(&["psql", "-At", "-c", r"\echo :HOST", "-c", streaming, &url])?;
            let host = row.strip_suffix("\n2\n");
            let host = host.with_context(|| format!("primary and replicas are {row:?}"))?;
            // Only the primary has a current view: a member that was cut off may have a stale one.
            let cluster = self.client(&["curl", "-fs", &format!("{host}:8008/cluster")])?;
            let Cluster { members } = serde_json::from_str(&cluster)?;
            let has_standby = members.iter().any(|member| member.role == "sync_standby");
            ensure!(has_standby, "no replica is synchronous in {cluster}");
            host.clone_into(&mut primary);
            Ok(())
        })?;
        let tasks = self.ready_tasks("shop_db")?;
        let task = tasks
            .iter()
            .find(|task| MEMBERS[task.slot - 1] == primary)
            .with_context(|| format!("{primary} has no ready task"))?;
        Node::find(self.lab.record(), &task.hostname)
    }

    fn commits(&self) -> Result<Vec<Commit>> {
        let dir = self.lab.record().node_dir(self.worker().name())?;
        parse_commits(&fs::read_to_string(dir.join("srv/confirmed"))?)
    }

    /// Waits until the server has confirmed more commits than can be on their way to the file now.
    fn wait_for_commit(&self) -> Result<()> {
        const COMMITS: usize = 25;
        let dir = self.lab.record().node_dir(self.worker().name())?;
        // The size is cheaper to poll than the content. A line has a UUID, 16 digits and two separators.
        let size = || fs::metadata(dir.join("srv/confirmed")).map_or(0, |file| file.len());
        let wanted = size() + (COMMITS * (36 + 16 + 2)) as u64;
        wait_for("the client commits", LIMIT, || Ok(size() >= wanted))
    }

    /// Runs a step under load, and checks the data after it. Returns the longest time without a commit, in seconds.
    fn step(&self, name: &str, action: impl FnOnce() -> Result<()>) -> Result<f64> {
        let first = self.commits()?.len().saturating_sub(1);
        let started = Instant::now();
        let commits = action()
            .and_then(|()| self.check())
            .with_context(|| name.to_owned())?;
        let pause_s = longest_pause_s(&commits[first..]);
        (self.print)(&format!(
            "{name}: no commit for {pause_s:.1} s, complete after {:.0} s; all {} confirmed commits are there",
            started.elapsed().as_secs_f64(),
            commits.len()
        ));
        Ok(pause_s)
    }

    /// Checks that the primary has all confirmed commits and that pgbench's sums agree. Returns those commits.
    fn check(&self) -> Result<Vec<Commit>> {
        self.wait_for_members()?;
        self.wait_for_commit()?;
        let commits = self.commits()?;
        let rows = self.query("select id from confirmed")?;
        let stored: BTreeSet<&str> = rows.lines().collect();
        let is_lost = |commit: &&Commit| !stored.contains(commit.id.as_str());
        let lost: Vec<_> = commits.iter().filter(is_lost).collect();
        ensure!(
            lost.is_empty(),
            "{} confirmed commits are lost, first {:?}",
            lost.len(),
            lost[0]
        );
        let row = self.query(SUMS)?;
        let (sums, _count) = row.rsplit_once('|').context("no row")?;
        let distinct: BTreeSet<&str> = sums.split('|').collect();
        ensure!(distinct.len() == 1, "the sums differ: {sums}");
        Ok(commits)
    }

    /// Loses a node until a primary on another node commits.
    fn lose(&self, node: Node<'_>, loss: Loss) -> Result<()> {
        let others = self.managers().filter(|other| other.name() != node.name());
        let others: Vec<_> = others.map(|other| other.cluster_address()).collect();
        let primary = "select pg_postmaster_start_time()";
        let before = self.query(primary)?;
        match loss {
            Loss::Power => node.power_off()?,
            Loss::Cut => node.cut(Cut::Silent)?,
            Loss::Partition => node.drop_packets_from(&others)?,
        }
        wait_for("another member is the primary", LIMIT, || {
            self.wait_for_commit()?;
            Ok(self.query(primary)? != before)
        })?;
        match loss {
            Loss::Power => node.reboot()?,
            Loss::Cut => node.heal()?,
            Loss::Partition => node.drop_packets_from(&[])?,
        }
        self.lab.wait_ready()
    }

    fn lose_replica(&self, node: Node<'_>) -> Result<()> {
        node.power_off()?;
        thread::sleep(REPLICA_AWAY);
        self.wait_for_commit()?;
        node.reboot()?;
        self.lab.wait_ready()
    }

    /// Drains and reboots each manager. As in `machine reboot`, only the health checks delay the next one.
    fn reboot_in_turn(&self) -> Result<()> {
        for node in self.managers() {
            self.clusterctl(&["node", "drain", node.name()])?;
            node.shutdown()?;
            node.reboot()?;
            self.lab.wait_ready()?;
            self.clusterctl(&["node", "update", "--availability", "active", node.name()])?;
            self.wait_for_tasks()?;
        }
        Ok(())
    }

    fn redeploy(&self) -> Result<()> {
        let before = self.wait_for_tasks()?;
        self.deploy("2")?;
        for task in self.wait_for_tasks()? {
            let is_new = before.iter().all(|old| old.id != task.id);
            ensure!(is_new, "the deploy didn't replace {task:?}");
        }
        Ok(())
    }

    fn lose_all(&self) -> Result<()> {
        self.managers().try_for_each(|node| node.power_off())?;
        self.managers().try_for_each(|node| node.reboot())?;
        self.lab.wait_ready()?;
        // The managers list the former tasks as running until the nodes report.
        self.wait_for_commit()
    }

    /// Prints pgbench's transactions per second with the example, with a single server, and with one that has a standby.
    fn compare_throughput(&self) -> Result<()> {
        self.deploy_single_servers()?;
        let mut servers = [
            ("Patroni", url(&MEMBERS), Vec::new()),
            ("a single server", url(&["plain"]), Vec::new()),
            ("x-standby every 10 s", url(&["copied"]), Vec::new()),
        ];
        for (_, url, _) in &servers {
            self.client(&["pgbench", "--initialize", "--scale", "4", url])?;
        }
        volume::wait_for_standby(self.lab.node(1), "single_copied")?;
        for _ in 0..ROUNDS {
            for (_, url, rates) in &mut servers {
                let report = self.client(&["pgbench", "--client", "4", "--time", "10", url])?;
                rates.push(parse_tps(&report)?);
            }
        }
        for (name, _, rates) in servers {
            let (median, _) = median_and_max(rates.clone()).context("no measurement")?;
            (self.print)(&format!(
                "{name}: {median:.0} transactions per second, the median of {rates:.0?}"
            ));
        }
        Ok(())
    }

    /// Deploys the servers `plain` and `copied` in the example's network.
    fn deploy_single_servers(&self) -> Result<()> {
        let server = |volume: &str| {
            json!({
                "image": IMAGE,
                "command": ["sh", "-c", SINGLE_SERVER],
                "volumes": [format!("{volume}:/var/lib/postgresql/data")],
                "healthcheck": {"test": "pg_isready -h localhost"},
                "deploy": {"placement": {"constraints": ["node.role==manager"]}},
            })
        };
        let file = self.write_stack(&json!({
            "services": {"plain": server("plain"), "copied": server("copied")},
            "networks": {"default": {"name": "shop_default", "external": true}},
            "volumes": {"plain": {}, "copied": {"x-standby": {"every": "10s"}}},
        }))?;
        self.clusterctl(&["deploy", "-c", &file, "single"])
            .map(drop)
    }
}

/// Waits until `check` passes. Its commands are costly, so it runs less often than a condition of [`wait_for`].
pub(super) fn poll(what: &str, mut check: impl FnMut() -> Result<()>) -> Result<()> {
    wait_for(what, LIMIT, || {
        check().inspect_err(|_| thread::sleep(Duration::from_secs(1)))?;
        Ok(true)
    })
}

/// Returns the URL of the primary among `hosts`.
fn url(hosts: &[&str]) -> String {
    let hosts = hosts.join(",");
    format!("postgresql://postgres:{PASSWORD}@{hosts}/postgres?{CONNECTION}")
}

fn parse_commits(lines: &str) -> Result<Vec<Commit>> {
    // The last line may be incomplete.
    let whole = lines
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'));
    let parse = |line: &str| {
        let (id, at_us) = line.split_once(' ')?;
        Some(Commit {
            id: id.to_owned(),
            confirmed_at_us: at_us.parse().ok()?,
        })
    };
    whole
        .map(|line| parse(line).with_context(|| format!("the client recorded {line:?}")))
        .collect()
}

fn longest_pause_s(commits: &[Commit]) -> f64 {
    let pauses_us = commits
        .windows(2)
        .map(|pair| pair[1].confirmed_at_us - pair[0].confirmed_at_us);
    pauses_us.max().unwrap_or(0) as f64 / 1e6
}

/// Returns the transactions per second in pgbench's report.
fn parse_tps(report: &str) -> Result<f64> {
    let rest = report.lines().find_map(|line| line.strip_prefix("tps = "));
    let number = rest.and_then(|rest| rest.split(' ').next()?.parse().ok());
    number.with_context(|| format!("pgbench reported no rate: {report}"))
}

/// Returns `None` without values. Of two middle values, the median is the greater one.
fn median_and_max(mut values: Vec<f64>) -> Option<(f64, f64)> {
    values.sort_by(f64::total_cmp);
    Some((*values.get(values.len() / 2)?, *values.last()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_pause_lies_between_two_whole_lines() {
        let commits = parse_commits("a 1000000\nb 3500000\nc 4000000\nd 9").unwrap();
        assert_eq!((commits.len(), longest_pause_s(&commits)), (3, 2.5));
    }

    #[test]
    fn a_line_without_a_time_is_an_error() {
        assert!(parse_commits("a\n").is_err());
    }
}
