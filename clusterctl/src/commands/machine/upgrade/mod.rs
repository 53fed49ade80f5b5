//! `clusterctl machine upgrade`

mod archives;
mod backup;
mod dead_after;

use super::facts::Machine;
use super::fleet::{Fleet, FleetArgs, SETTLE_TIME, plan};
use super::install::{self, Upload};
use super::offer::Step;
use super::payload::PackagesArg;
use super::report::{Change, Report};
use super::signals::Signals;
use super::{all_or_errors, board, checks, cluster, grow};
use crate::client::Client;
use crate::commands::Errors;
use crate::commands::rows::{ServiceRow, convert_rows};
use crate::contexts::Target;
use crate::exit;
use crate::output::{self, FormatArg};
use anyhow::{Context, Result, bail};
use api::model::{EXCLUSIVE_LEASE_MS, NodeId, seconds_text};
use api::proto::ListServicesRequest;
use api::warning;
use futures_util::future::join_all;
use std::collections::BTreeSet;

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
    /// Longest time for a node to become healthy
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u64,
    #[command(flatten)]
    fleet: FleetArgs,
    #[command(flatten)]
    format: FormatArg,
}

pub async fn run(target: &Target, args: Args, signals: &Signals) -> Result<()> {
    let mut report = Report::default();
    let mut upgrade = signals
        .cancel(
            1,
            Fleet::connect(target, &args.fleet, args.timeout, "upgraded"),
        )
        .await?;
    let mut upgraded = BTreeSet::new();
    let mut errors = Errors::default();
    let outcome = async {
        let steps = signals
            .cancel(1, upgrade.prepare(&args, &mut report))
            .await?;
        signals
            .finish_node(upgrade.roll(&steps, &mut upgraded, signals))
            .await
    };
    errors.add(outcome.await);
    // Also after a run that changed nothing: an earlier one may have been killed.
    let restored = signals
        .cancel(3, upgrade.on_manager(dead_after::restore))
        .await;
    errors.add(restored.context(
        "the upgrade has given nodes more time before they count as down, and could not undo that. Until you run this command again, the cluster notices a lost node later",
    ));
    errors.into_result()?;

    let nodes = signals
        .cancel(1, upgrade.on_manager(cluster::nodes))
        .await?;
    report.nodes = upgrade.rows(&nodes, &upgraded, Change::Upgraded);
    drop(upgrade);
    report.print(args.format.format)
}

impl Fleet {
    /// Checks the cluster, sends the release to all machines and makes the backup. Returns the step of each member.
    async fn prepare(&mut self, args: &Args, report: &mut Report) -> Result<Vec<Step<Upload>>> {
        let facts: Vec<_> = self
            .members
            .iter()
            .map(|member| &member.machine.facts)
            .collect();
        grow::refuse(facts.iter().flat_map(|facts| checks::machine(facts)))?;
        let steps = install::plan(&args.packages.offer()?, &facts).await?;
        self.begin().await?;
        if steps.iter().all(|step| matches!(step, Step::Keep)) {
            return Ok(steps.iter().map(|_| Step::Keep).collect());
        }
        let backup = args.backup.prepare()?;
        let uploads = self
            .members
            .iter()
            .zip(&steps)
            .map(|(member, step)| install::upload(&member.machine, step));
        let uploads = all_or_errors(join_all(uploads).await)?;
        let manager = &self.members[0].client;
        warn_of_short_leases(manager).await?;
        archives::warn_of_crash_recovery(manager).await?;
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
            .members
            .iter()
            .zip(steps)
            .filter(|(_, step)| !matches!(step, Step::Keep))
            .collect();
        loop {
            let ids: Vec<NodeId> = left.iter().map(|(member, _)| member.id).collect();
            let Some(index) = plan::next(&ids, &self.on_manager(cluster::nodes).await?) else {
                return Ok(());
            };
            signals.check()?;
            self.on_manager(dead_after::raise).await?;
            let (member, step) = left.remove(index);
            let (machine, line) = (&member.machine, &member.machine.session.line);
            let outcome = async {
                self.install(machine, step).await?;
                line.show("waiting until the cluster is healthy");
                self.wait_healthy(SETTLE_TIME).await
            };
            if let Err(error) = outcome.await {
                let others = left
                    .iter()
                    .map(|(member, _)| member.machine.facts.node_name());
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
            upgraded.insert(member.id);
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
                let _ = self.check_health(None).await;
            }
        };
        let outcome = tokio::select! {
            outcome = install::apply(machine, step) => outcome,
            never = unlock => never,
        };
        if outcome.is_err() {
            let _ = self.check_health(None).await;
        }
        outcome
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
            board::print(warning!(
                "service {} has a lease of {}, from stop_after or x-standby: a slower restart of clusterd stops its tasks",
                spec.name,
                seconds_text(lease_ms)
            ));
        }
    }
    Ok(())
}
