//! The cluster as the operator sees it through `clusterctl`, and the state of a run.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use api::model::Finding;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::checks::warnings::consent_options;
use super::{
    checks::{Check, cures, times::Window},
    clients::Clients,
    stack::Store,
    step::Place,
};
use crate::{
    Lab, Node, Output,
    capture::Capture,
    failovers::volume::{self, OnNode},
    git::Repository,
    s3::S3Server,
    wait_for,
};

/// Limit for the cluster to reach a state.
pub const LIMIT: Duration = Duration::from_secs(90);
const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// Each poll starts a process, which competes with the daemons.
const POLL_PAUSE: Duration = Duration::from_millis(500);

/// A row of `volume snapshots`.
#[derive(Deserialize)]
pub struct Snapshot {
    pub id: String,
    /// Milliseconds since the epoch.
    pub taken_at: i64,
    pub volumes: Vec<Part>,
}

#[derive(Deserialize)]
pub struct Part {
    pub window: Option<Window>,
}

pub struct Cluster<'a> {
    pub lab: &'a Lab,
    /// Location of the repository.
    pub repository: String,
    /// Folder in which the server keeps it.
    pub repository_folder: PathBuf,
    pub source: Repository,
    pub clients: Clients,
    /// Version of PostgreSQL in a run that proves its archive.
    pub postgres: Option<u8>,
    /// Present while the cluster encrypts its traffic.
    pub capture: Option<Capture>,
    /// Name of the node that takes no commands now.
    pub away: Option<&'a str>,
    /// Number of releases so far.
    pub releases: u32,
    /// Instants to which the current step may have set stores back, as the cluster has stated them.
    pub stated_ms: BTreeMap<Store, i64>,
    /// Instant of the snapshot that each store was last restored from, and the end of that restore.
    pub restored: BTreeMap<Store, (i64, i64)>,
    /// True if a failover may lose writes in the current step.
    pub may_fail_over: bool,
    /// True if the current step has taken the database's disk space or files.
    pub may_crash: bool,
    /// Crashes that the database has logged so far.
    pub crashes: BTreeSet<String>,
    /// Instant of the last promotion that a check has seen.
    pub promoted_ms: Option<i64>,
    /// Ids of the snapshots that were restored and opened.
    pub verified: BTreeSet<String>,
    pub print: &'a dyn Fn(&str),
}

impl<'a> Cluster<'a> {
    /// Starts the clients of a new cluster.
    pub fn new(
        lab: &'a Lab,
        storage: &S3Server,
        source: Repository,
        print: &'a dyn Fn(&str),
    ) -> Self {
        let addresses: Vec<_> = lab.nodes().map(|node| node.address()).collect();
        Self {
            lab,
            repository: storage.location("shop"),
            repository_folder: storage.folder("shop"),
            source,
            clients: Clients::start(&addresses),
            capture: None,
            postgres: None,
            away: None,
            releases: 0,
            stated_ms: BTreeMap::new(),
            restored: BTreeMap::new(),
            may_fail_over: false,
            may_crash: false,
            crashes: BTreeSet::new(),
            promoted_ms: None,
            verified: BTreeSet::new(),
            print,
        }
    }

    /// Returns the names of the file and the image of PostgreSQL.
    pub fn image(&self) -> (String, String) {
        match self.postgres {
            None | Some(15) => ("postgres".into(), "postgres:15".into()),
            Some(version) => (
                format!("debian-postgres-{version}"),
                format!("debian-postgres:{version}"),
            ),
        }
    }

    /// Returns [`Store::service`] with that image.
    pub fn service(&self, store: Store, published: u16) -> Value {
        let mut service = store.service(published);
        if store == Store::Db {
            service["image"] = self.image().1.into();
        }
        service
    }

    /// Returns false while the cluster runs a release without `point_in_time`.
    pub fn has_archives(&self) -> Result<bool> {
        Ok(clusterctl(self.entry(), "volume restore --help")?
            .stdout
            .contains("--at "))
    }

    /// Returns the node on which commands run.
    pub fn entry(&self) -> Node<'a> {
        let is_away = self.away == Some(self.lab.node(1).name());
        self.lab.node(if is_away { 2 } else { 1 })
    }

    /// Prints a command that has ended, with the last line of its output.
    pub fn log(&self, line: &str, output: &Output) {
        let text = match output.success() && !output.stdout.is_empty() {
            true => &output.stdout,
            false => &output.stderr,
        };
        let (code, last) = (output.code(), text.lines().last().unwrap_or_default());
        (self.print)(&format!("   $ clusterctl {line}\n     [{code}] {last}"));
    }

    /// Runs and prints a command that may fail.
    pub fn attempt(&self, line: &str) -> Result<Output> {
        self.attempt_on(self.entry(), line)
    }

    /// Runs and prints a command. If the copy that it would take is in doubt, the operator takes the first choice.
    fn attempt_on(&self, node: Node<'_>, line: &str) -> Result<Output> {
        let output = clusterctl(node, line)?;
        self.log(line, &output);
        let Some((_, choices)) = output.stderr.split_once("nothing was changed; to use ") else {
            return Ok(output);
        };
        let first = choices.split('`').nth(1).context("no command is offered")?;
        self.attempt_on(node, first.trim_start_matches("clusterctl "))
    }

    /// Does the same as [`Self::attempt`] on another node than the entry.
    pub fn attempt_elsewhere(&self, line: &str) -> Result<Output> {
        let is_other =
            |node: &Node<'_>| node.name() != self.entry().name() && self.away != Some(node.name());
        let other = (2..=3).map(|number| self.lab.node(number)).find(is_other);
        self.attempt_on(other.unwrap_or(self.entry()), line)
    }

    /// Runs and prints a command that must succeed.
    pub fn ok(&self, line: &str) -> Result<String> {
        Ok(self.attempt(line)?.checked()?.stdout)
    }

    /// Repeats a command until it succeeds, and follows the cures in its errors.
    pub fn insist(&mut self, line: &str) -> Result<Output> {
        let may_end_failover = line.starts_with("node drain ") || line.starts_with("node rm ");
        if !may_end_failover {
            return self.repeat(line, Output::success);
        }
        let output = self.repeat(line, |output| {
            output.success() || consent_options(output).is_some()
        })?;
        match consent_options(&output) {
            Some(options) => self.repeat(&format!("{line}{options}"), Output::success),
            None => Ok(output),
        }
    }

    /// Repeats a command until its output `is_final`, and follows the cures in its errors.
    pub fn repeat(&mut self, line: &str, is_final: impl Fn(&Output) -> bool) -> Result<Output> {
        let end = Instant::now() + LIMIT;
        loop {
            let output = self.attempt(line)?;
            if is_final(&output) {
                return Ok(output);
            }
            let error = output.stderr.trim();
            if Instant::now() > end {
                return Check::Cures.fail(format!("`clusterctl {line}` keeps failing: {error}"));
            }
            cures::follow(self, error.lines().last().unwrap_or_default())?;
            thread::sleep(RETRY_PAUSE);
        }
    }

    /// Repeats a command that only reads until it prints JSON. Its exit code doesn't count.
    pub fn json<T: DeserializeOwned>(&self, line: &str) -> Result<T> {
        poll(&format!("`clusterctl {line}` prints JSON"), || {
            let output = clusterctl(self.entry(), &format!("{line} --format json"))?;
            serde_json::from_str(&output.stdout).context(output.stderr)
        })
    }

    /// Returns the findings that make `status --check` fail.
    pub fn findings(&self) -> Result<Vec<Finding>> {
        #[derive(Deserialize)]
        struct Status {
            findings: Vec<Finding>,
        }
        let Status { mut findings } = self.json("status")?;
        findings.retain(Finding::needs_attention);
        Ok(findings)
    }

    /// Returns the snapshots of a store, the oldest first.
    pub fn snapshots(&self, store: Store) -> Result<Vec<Snapshot>> {
        self.json(&format!("volume snapshots {}", store.name()))
    }

    /// Returns the copy of a store's volume that its service uses.
    pub fn copy(&self, store: Store) -> Result<OnNode> {
        let is_current = |copy: &OnNode| copy.condition.is_none();
        volume::wait_for_copy("it has a copy", self.entry(), &store.name(), is_current)
    }

    /// Returns the node that has a role now.
    pub fn node(&self, place: Place) -> Result<Node<'a>> {
        let name = poll(&format!("there is a {place}"), || match place {
            Place::Home(store) => Ok(self.copy(store)?.hostname),
            Place::Standby => {
                let mut standbys = self.copy(Store::Db)?.standbys.into_iter();
                let ready = standbys.find(|standby| standby.state == "ready");
                Ok(ready.context("no standby is ready")?.node)
            }
            Place::Leader => {
                let nodes: Vec<Value> = self.json("node ls")?;
                let leader = nodes.iter().find(|node| node["leader"] == true);
                let name = leader.and_then(|node| node["description"]["hostname"].as_str());
                Ok(name.context("no node leads")?.to_owned())
            }
        })?;
        Node::find(self.lab.record(), &name)
    }

    /// Notes that a store may lose the writes after an instant.
    pub fn allow_loss(&mut self, store: Store, after_ms: i64) {
        let stated_ms = self.stated_ms.entry(store).or_insert(after_ms);
        *stated_ms = after_ms.min(*stated_ms);
    }

    /// Prints the state of the cluster and the ends of the daemons' logs, as far as they are available.
    pub fn print_state(&self) {
        for line in ["status", "service ls", "volume ls", "events --since 3m"] {
            if let Ok(Output { stdout, stderr, .. }) = clusterctl(self.entry(), line) {
                (self.print)(&format!("--- clusterctl {line}\n{stdout}{stderr}"));
            }
        }
        for node in self.lab.nodes() {
            (self.print)(&format!("--- {}\n{}", node.name(), node.log_tail(15)));
        }
    }
}

/// Runs `clusterctl` with the words of `line`.
pub fn clusterctl(node: Node<'_>, line: &str) -> Result<Output> {
    node.run(["clusterctl"].into_iter().chain(line.split(' ')))
}

/// Repeats `attempt` until it succeeds, for at most [`LIMIT`].
pub fn poll<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut found = None;
    wait_for(what, LIMIT, || {
        found = Some(attempt().inspect_err(|_| thread::sleep(POLL_PAUSE))?);
        Ok(true)
    })?;
    found.context("no result")
}
