//! `clusterctl machine upgrade`

mod backup;
mod dead_after;
mod plan;

use super::facts::{self, Machine};
use super::install::{self, Upload};
use super::logins::{Logins, SshArg};
use super::offer::Step;
use super::payload::PackagesArg;
use super::report::{Change, Report, Row};
use super::signals::Signals;
use super::{all_or_errors, board, checks, cluster, grow};
use crate::client::{self, Client};
use crate::commands::Errors;
use crate::commands::rows::{NodeRow, ServiceRow, convert_rows};
use crate::exit;
use crate::output::{self, FormatArg};
use anyhow::{Context, Result, anyhow, bail, ensure};
use api::model::{EXCLUSIVE_LEASE_MS, NodeId, Role, seconds_text};
use api::proto::{
    GetStatusRequest, GetUnlockKeyRequest, InspectClusterRequest, ListServicesRequest,
    UnlockRequest,
};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// Time for which the cluster must stay healthy after a node's restart. Longer than systemd's pause after a crash.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// Upgrade clusterd on all machines, one after the other
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Sends the release to all machines and makes a backup. Then it restarts clusterd on the managers, the leader last, and on \
the workers, and stops at the first node that isn't healthy. Containers keep running, and managers with autolock are \
unlocked. Meanwhile --dead-after of the cluster is at least 30s. If the command fails or is interrupted, run it again.

Examples:
  clusterctl machine upgrade
  clusterctl machine upgrade --packages target/packages --passphrase-file pass --backup before.backup
  clusterctl machine upgrade --ssh web2=admin@203.0.113.11 --skip web5")]
pub struct Args {
    #[command(flatten)]
    packages: PackagesArg,
    #[command(flatten)]
    backup: backup::BackupArgs,
    /// Leave out a worker, for example one that is off
    #[arg(long, value_name = "NODE")]
    skip: Vec<String>,
    /// Longest time for a node to become healthy
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u64,
    #[command(flatten)]
    ssh: SshArg,
    #[command(flatten)]
    format: FormatArg,
}

/// A node that takes part in the upgrade.
struct Target {
    id: NodeId,
    is_manager: bool,
    machine: Machine,
    client: Client,
}

struct Upgrade {
    /// Managers first.
    targets: Vec<Target>,
    skipped: BTreeSet<NodeId>,
    unlock_key: Option<Zeroizing<String>>,
    /// Services that lacked tasks before the upgrade.
    short_before: Option<plan::Short>,
    timeout: Duration,
}

pub async fn run(host: &str, args: Args, signals: &Signals) -> Result<()> {
    let mut report = Report::default();
    let mut upgrade = signals.cancel(1, connect(host, &args)).await?;
    let mut upgraded = BTreeSet::new();
    let mut errors = Errors::default();
    let outcome = async {
        let steps = signals
            .cancel(1, upgrade.prepare(&args, &mut report))
            .await?;
        let notice = async {
            signals.arrived(1).await;
            board::print("stopping after the current node; press Ctrl-C again to stop now");
            std::future::pending().await
        };
        tokio::select! {
            biased;
            outcome = signals.cancel(2, upgrade.roll(&steps, &mut upgraded, signals)) => outcome,
            never = notice => never,
        }
    };
    errors.add(outcome.await);
    // Also after a run that changed nothing: an earlier one may have been killed.
    let restored = signals
        .cancel(3, upgrade.on_manager(dead_after::restore))
        .await;
    errors.add(restored.context(
        "the cluster's --dead-after may still be raised; run this command again to put it back",
    ));
    errors.into_result()?;

    let nodes = signals
        .cancel(1, upgrade.on_manager(cluster::nodes))
        .await?;
    let change = |row: &NodeRow| match (
        upgraded.contains(&row.node.id),
        upgrade.skipped.contains(&row.node.id),
    ) {
        (true, _) => Change::Upgraded,
        (false, true) => Change::Skipped,
        (false, false) => Change::Unchanged,
    };
    report.nodes = nodes.iter().map(|row| Row::new(row, change(row))).collect();
    drop(upgrade);
    report.print(args.format.format)
}

/// Connects to all nodes that aren't skipped.
async fn connect(host: &str, args: &Args) -> Result<Upgrade> {
    let client = client::connect(host, false).await?;
    // Only a manager gets the unlock key, and is sure to get all nodes.
    let role = facts::daemon_info(&client).await?.role;
    ensure!(
        role != "worker",
        "{host} is a worker; use the context of a manager"
    );
    let nodes = cluster::nodes(&client).await?;
    let mut skipped = BTreeSet::new();
    for name in &args.skip {
        let node = cluster::find(&client, name).await?.node;
        ensure!(
            node.spec.role == Role::Worker,
            "node {name} is a manager, and workers must not be newer than managers; to skip it, demote it first"
        );
        skipped.insert(node.id);
    }
    let mut rows: Vec<&NodeRow> = nodes
        .iter()
        .filter(|row| !skipped.contains(&row.node.id))
        .collect();
    rows.sort_by_key(|row| !row.manager);
    let logins = Logins::new(&args.ssh, host, &client, &nodes).await?;
    let machines = logins.open(&rows).await.map_err(|error| {
        let text = exit::one_line(&error);
        anyhow!("{text}\n  no node was upgraded; --skip leaves out a worker that can't take part")
    })?;
    logins.store(&client, &machines).await?;
    let targets = machines.into_iter().zip(rows).map(async |(machine, row)| {
        Ok(Target {
            id: row.node.id,
            is_manager: row.manager,
            client: machine.session.client().await?,
            machine,
        })
    });
    let mut unlock_key = None;
    if client
        .control()
        .inspect_cluster(InspectClusterRequest {})
        .await?
        .get_ref()
        .autolock
    {
        let reply = client
            .control()
            .get_unlock_key(GetUnlockKeyRequest::default())
            .await?;
        unlock_key = Some(Zeroizing::new(reply.into_inner().key));
    }
    Ok(Upgrade {
        targets: all_or_errors(join_all(targets).await)?,
        skipped,
        unlock_key,
        short_before: None,
        timeout: Duration::from_secs(args.timeout),
    })
}

impl Upgrade {
    /// Checks the cluster, sends the release to all machines and makes the backup. Returns the step of each target.
    async fn prepare(&mut self, args: &Args, report: &mut Report) -> Result<Vec<Step<Upload>>> {
        let facts: Vec<_> = self
            .targets
            .iter()
            .map(|target| &target.machine.facts)
            .collect();
        grow::refuse(facts.iter().flat_map(|facts| checks::machine(facts)))?;
        let steps = install::plan(&args.packages.offer()?, &facts).await?;
        let healthy = self.wait_healthy(Duration::ZERO).await;
        let short = healthy.context("no node was upgraded")?;
        for (name, running) in &short {
            board::print(format_args!(
                "Warning: service {name} already lacks tasks, with {running} running; the upgrade stops only if it loses more"
            ));
        }
        self.short_before = Some(short);
        if steps.iter().all(|step| matches!(step, Step::Keep)) {
            return Ok(steps.iter().map(|_| Step::Keep).collect());
        }
        let backup = args.backup.prepare()?;
        let uploads = self
            .targets
            .iter()
            .zip(&steps)
            .map(|(target, step)| install::upload(&target.machine, step));
        let uploads = all_or_errors(join_all(uploads).await)?;
        let manager = &self.targets[0].client;
        warn_of_short_leases(manager).await?;
        report.backup = Some(
            backup
                .create(manager)
                .await
                .context("can't make the backup; no node was upgraded")?,
        );
        Ok(uploads)
    }

    /// Upgrades one node after the other, and adds each to `upgraded`. A signal stops it between two nodes.
    async fn roll(
        &self,
        steps: &[Step<Upload>],
        upgraded: &mut BTreeSet<NodeId>,
        signals: &Signals,
    ) -> Result<()> {
        let mut left: Vec<_> = self
            .targets
            .iter()
            .zip(steps)
            .filter(|(_, step)| !matches!(step, Step::Keep))
            .collect();
        loop {
            let ids: Vec<NodeId> = left.iter().map(|(target, _)| target.id).collect();
            let Some(index) = plan::next(&ids, &self.on_manager(cluster::nodes).await?) else {
                return Ok(());
            };
            signals.check()?;
            self.on_manager(dead_after::raise).await?;
            let (target, step) = left.remove(index);
            let (machine, line) = (&target.machine, &target.machine.session.line);
            let outcome = async {
                self.install(machine, step).await?;
                line.show("waiting until the cluster is healthy");
                self.wait_healthy(SETTLE_TIME).await
            };
            if let Err(error) = outcome.await {
                let others = left
                    .iter()
                    .map(|(target, _)| target.machine.facts.node_name());
                let others = match output::few(others) {
                    names if names.is_empty() => names,
                    names => format!("\n  not upgraded: {names}"),
                };
                bail!(
                    "the upgrade has stopped at node {}: {}{others}\n  correct the fault, then run the command again",
                    machine.facts.node_name(),
                    exit::one_line(&error)
                );
            }
            line.show("upgraded");
            upgraded.insert(target.id);
        }
    }

    /// Installs the release on one machine. A manager with autolock is unlocked as soon as it runs: the package manager may
    /// take longer than a lease after the restart, or fail.
    async fn install(&self, machine: &Machine, step: &Step<Upload>) -> Result<()> {
        if self.unlock_key.is_none() {
            return install::apply(machine, step).await;
        }
        // Each check unlocks. Its result counts only after the installation.
        let unlock = async {
            loop {
                tokio::time::sleep(cluster::POLL_INTERVAL).await;
                let _ = self.check_health().await;
            }
        };
        let outcome = tokio::select! {
            outcome = install::apply(machine, step) => outcome,
            never = unlock => never,
        };
        if outcome.is_err() {
            let _ = self.check_health().await;
        }
        outcome
    }

    /// Waits until the cluster has been healthy for `time`. Returns the services that lack tasks.
    async fn wait_healthy(&self, time: Duration) -> Result<plan::Short> {
        let (begin, mut healthy_since) = (Instant::now(), None);
        loop {
            match self.check_health().await {
                Ok(short) if healthy_since.get_or_insert_with(Instant::now).elapsed() >= time => {
                    return Ok(short);
                }
                Ok(_) => {}
                Err(error) if begin.elapsed() >= self.timeout => return Err(error),
                Err(_) => healthy_since = None,
            }
            tokio::time::sleep(cluster::POLL_INTERVAL).await;
        }
    }

    /// Unlocks the managers that are locked, and checks all nodes once.
    async fn check_health(&self) -> Result<plan::Short> {
        // The managers list a node as ready until --dead-after is over, so each node is asked too.
        let own = self.targets.iter().map(async |target| {
            let connected = cluster::attempt(async {
                let info = facts::daemon_info(&target.client).await?;
                if let Some(key) = self
                    .unlock_key
                    .as_ref()
                    .filter(|_| info.locked && target.is_manager)
                {
                    target
                        .client
                        .daemon()
                        .unlock(UnlockRequest {
                            key: key.to_string(),
                        })
                        .await?;
                }
                ensure!(
                    !info.manager.is_empty(),
                    "it has no connection to a manager; see `journalctl -u clusterd` on it"
                );
                Ok(())
            });
            connected
                .await
                .with_context(|| format!("node {} isn't healthy", target.machine.facts.node_name()))
        });
        all_or_errors(join_all(own).await)?;
        let manager = &self.targets[0].client;
        let (nodes, status) = cluster::attempt(async {
            let status = manager.control().get_status(GetStatusRequest {}).await?;
            Ok((cluster::nodes(manager).await?, status.into_inner()))
        })
        .await?;
        match plan::problem(&nodes, &status, &self.skipped, self.short_before.as_ref()) {
            Some(problem) => Err(anyhow!(problem)),
            None => Ok(status
                .services_short
                .into_iter()
                .map(|service| (service.name, service.running))
                .collect()),
        }
    }

    /// Makes a call through the first manager that answers. Waits for a leader.
    async fn on_manager<T>(&self, call: impl AsyncFn(&Client) -> Result<T>) -> Result<T> {
        let managers: Vec<_> = self
            .targets
            .iter()
            .filter(|target| target.is_manager)
            .collect();
        let turn = std::cell::Cell::new(0);
        cluster::retry(cluster::CHANGE_TIMEOUT, async || {
            let index = turn.replace(turn.get() + 1) % managers.len().max(1);
            call(
                &managers
                    .get(index)
                    .context("the cluster lists no manager")?
                    .client,
            )
            .await
        })
        .await
    }
}

/// Names the services whose tasks a node stops if its daemon is away for a few seconds.
async fn warn_of_short_leases(manager: &Client) -> Result<()> {
    let reply = manager
        .control()
        .list_services(ListServicesRequest::default())
        .await?;
    for row in convert_rows::<_, ServiceRow>(reply.into_inner().services)? {
        let spec = row.service.spec;
        if let Some(lease_ms) = spec
            .template
            .disconnect
            .lease_ms()
            .filter(|ms| *ms < EXCLUSIVE_LEASE_MS)
        {
            board::print(format_args!(
                "Warning: service {} has a lease of {}, from stop_after or x-standby: a slower restart of clusterd stops its tasks",
                spec.name,
                seconds_text(lease_ms)
            ));
        }
    }
    Ok(())
}
