//! Black-box test of a cluster under faults. A lab of three managers and two workers is exposed to random partitions,
//! kills, pauses, damaged stores and wrong clocks, while clients read, write and watch.
//!
//! ```text
//! seed ─► plan ─► faults ─┐
//!      └► clients ────────┼─► five daemons ─► history ─► check: linearizable, no write lost
//!      └► user, watcher ──┘                └► final_checks: the cluster recovers after the faults
//! ```
//!
//! The plan is a pure function of the seed, but the daemons' behaviour is not. Therefore a failed run keeps its
//! history and the daemons' logs.
//!
//! The test detects real faults: with managers that answered reads without confirming their leadership, the third of
//! four seeds of 40 s each failed.

pub mod calls;
pub mod check;
mod clients;
mod faults;
mod final_checks;
pub mod history;
pub mod plan;
mod registers;
pub(crate) mod rng;
mod stack;
mod stores;
mod watch;

use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api::model::JoinToken;
use tokio_util::sync::CancellationToken;

use crate::{Lab, paths};
use clients::Shared;
use history::{Entry, History, Operation, Outcome};
use plan::{MANAGERS, NODES, Plan};
use registers::Registers;
use stack::Stack;
use watch::Watcher;

/// Statistics and history of a run.
#[derive(Debug)]
pub struct Report {
    /// Number of calls by operation and outcome.
    pub calls: BTreeMap<String, usize>,
    /// Number of registers.
    pub registers: usize,
    /// Numbers of the watcher's sessions and of messages in them.
    pub watched: (usize, usize),
    /// The calls of all clients.
    pub history: Vec<Entry>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} registers:", self.registers)?;
        for (what, count) in &self.calls {
            writeln!(f, "{count:7} {what}")?;
        }
        let (sessions, messages) = self.watched;
        write!(
            f,
            "{messages:7} messages to the watcher, in {sessions} sessions"
        )
    }
}

/// Parameters of a run.
#[derive(Debug, Clone)]
pub struct Run {
    /// Seed of all random choices.
    pub seed: u64,
    /// Duration of the faults.
    pub length: Duration,
}

impl Run {
    /// Returns the folder for the history and logs of a failed run.
    pub fn folder(&self) -> Result<PathBuf> {
        let target = paths::bin_dir()?
            .parent()
            .map(Path::to_owned)
            .unwrap_or_default();
        Ok(target.join("blackbox").join(format!("seed-{}", self.seed)))
    }

    /// Runs the test, and reports each step to `print`.
    ///
    /// # Errors
    /// Describes the violation, with the seed and the command to run the same plan again.
    pub fn run(&self, print: &(dyn Fn(&str) + Sync)) -> Result<Report> {
        let plan = Plan::new(self.seed, self.length);
        print(&plan.to_string());
        let folder = self.folder()?;
        let _ = fs::remove_dir_all(&folder);
        let lab = Lab::builder()
            .nodes(NODES)
            .managers(MANAGERS)
            .false_clocks()
            .up()?;
        let mut entries = Vec::new();
        let done = disturb(&lab, &plan, &mut entries, print).and_then(|report| {
            check_history(&entries)?;
            Ok(report)
        });
        done.map_err(|error| {
            let saved = match save(&lab, &plan, &entries, &folder) {
                Ok(()) => format!("its history and logs are in {}", folder.display()),
                Err(error) => format!("and its history can't be saved: {error:#}"),
            };
            let (seed, seconds) = (self.seed, self.length.as_secs());
            error.context(format!(
                "seed {seed} failed, and {saved}; to run the same plan again: make blackbox SECONDS={seconds} SEED={seed}"
            ))
        })
    }
}

/// Executes the plan with all clients, and waits until the cluster has recovered.
fn disturb(
    lab: &Lab,
    plan: &Plan,
    entries: &mut Vec<Entry>,
    print: &(dyn Fn(&str) + Sync),
) -> Result<Report> {
    stores::prepare(lab, plan)?;
    let sockets: Result<Vec<PathBuf>> = lab.nodes().map(|node| node.socket()).collect();
    let shared = Arc::new(Shared {
        sockets: sockets?,
        registers: Registers::default(),
        history: History::default(),
    });
    let stack = Stack {
        number: std::process::id(),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let token = lab
        .node(1)
        .run_ok(["clusterctl", "join-token", "worker", "-q"])?;
    let token: JoinToken = token.trim().parse().context("the join token")?;
    let managers = (1..=MANAGERS).map(|node| format!("{}:2377", lab.node(node).address()));
    let watcher = runtime.block_on(Watcher::join(
        &token,
        managers.collect(),
        lab.host_address()?,
    ))?;
    let (stop, stop_watching) = (CancellationToken::new(), CancellationToken::new());
    let watching = {
        let (watcher, stop) = (watcher.clone(), stop_watching.clone());
        runtime.spawn(async move { watcher.run(stop).await })
    };
    stack.deploy(lab)?;
    let clients = runtime.spawn(clients::run(shared.clone(), plan.seed, stop.clone()));
    let user = runtime.spawn(stack::run_user(shared.clone(), plan.seed, stop.clone()));
    let faults = faults::run(lab, plan, print);
    print("all faults have ended");
    let recovered = faults
        .and_then(|()| faults::heal(lab))
        .and_then(|()| runtime.block_on(final_checks::writes_succeed(&shared)));
    stop.cancel();
    let joined = runtime.block_on(async { tokio::join!(clients, user) });
    let recovered = recovered.and_then(|()| {
        runtime.block_on(async {
            final_checks::registers(&shared).await?;
            final_checks::cluster(&shared, &stack, &watcher).await
        })
    });
    stop_watching.cancel();
    let watched = runtime.block_on(watching);
    entries.extend(shared.history.entries());
    // A violation in the history explains more than a failed recovery: report it first.
    check_history(entries)?;
    watched??;
    recovered?;
    let (clients, user) = joined;
    clients?;
    user?;
    let view = watcher.view();
    Ok(Report {
        calls: count_calls(entries),
        registers: shared.registers.all().len(),
        watched: (view.sessions, view.messages),
        history: entries.clone(),
    })
}

/// Checks a history.
///
/// # Errors
/// Describes the violation.
pub fn check_history(entries: &[Entry]) -> Result<()> {
    check::linearizable(entries)?;
    check::stale_reads(entries).map_err(anyhow::Error::msg)
}

fn count_calls(entries: &[Entry]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for entry in entries {
        let operation = match entry.operation {
            Operation::Set(_) => "set",
            Operation::Create(_) => "create",
            Operation::Remove => "remove",
            Operation::Read => "read",
            Operation::StaleRead => "stale read",
        };
        let outcome = match &entry.outcome {
            Outcome::Done => "done",
            Outcome::Exists => "exists",
            Outcome::Absent => "absent",
            Outcome::Holds(_) => "answered",
            Outcome::Refused(_) => "refused",
            Outcome::Unknown(_) => "unknown",
        };
        *counts.entry(format!("{operation}: {outcome}")).or_default() += 1;
    }
    counts
}

/// Saves the plan, the history and the daemons' logs.
fn save(lab: &Lab, plan: &Plan, entries: &[Entry], folder: &Path) -> Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
    fs::write(folder.join("plan.txt"), plan.to_string())?;
    history::save(entries, &folder.join("history.jsonl"))?;
    for node in lab.nodes() {
        let log = folder.join(format!("{}.log", node.name()));
        fs::copy(node.log_path()?, log)?;
    }
    Ok(())
}

/// Checks the saved history of an earlier run, and returns its number of calls.
///
/// # Errors
/// If the file can't be read, or the history contains a violation.
pub fn check_file(path: &Path) -> Result<usize> {
    let entries = history::load(path)?;
    ensure!(!entries.is_empty(), "{} is empty", path.display());
    check_history(&entries)?;
    Ok(entries.len())
}
