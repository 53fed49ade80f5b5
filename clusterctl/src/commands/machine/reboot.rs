//! `clusterctl machine reboot`

use super::board::{self, Line};
use super::fleet::{Fleet, FleetArgs, Member, SETTLE_TIME, plan};
use super::report::{Change, Report};
use super::signals::Signals;
use super::{cluster, dns};
use crate::client::Client;
use crate::commands::node::drain;
use crate::commands::rows::NodeRow;
use crate::commands::{tasks, volume};
use crate::consent;
use crate::contexts::Target;
use crate::exit;
use crate::output::{self, Format, FormatArg};
use crate::ssh::quote;
use anyhow::{Context, Result, ensure};
use api::model::{Availability, NodeId};
use api::proto::{self, ListTasksRequest, PlanDrainRequest, UpdateNodeRequest};
use api::warning;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Has the availability of a node from before this command has drained it, so that any later run can put it back.
const LABEL: &str = "clusterd.reboot.availability";
/// Longest time for a shutdown, which may wait five minutes for a volume, and a boot.
const BOOT_TIMEOUT: Duration = Duration::from_secs(900);
/// Time after which a failure of `systemctl reboot` can't be that of a connection which the reboot has ended.
const REFUSAL_TIME: Duration = Duration::from_secs(15);
/// Pause between two logins. `ufw limit ssh` blocks an address from its sixth connection in 30 s, and counts the blocked ones.
const LOGIN_PAUSE: Duration = Duration::from_secs(7);
/// Prints something if the package manager has asked for a reboot, or has installed a kernel since the boot.
const IS_REQUIRED: &str = r#"
ls /run/reboot-required /run/reboot-needed 2>/dev/null || true
find /boot -maxdepth 1 -name 'vmlinuz*' -newerct "@$(sed -n 's/^btime //p' /proc/stat)" 2>/dev/null || true"#;

/// Reboot machines, one after the other
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Switches a machine's volumes to their standbys, moves its other tasks away, reboots it, waits until the cluster is \
healthy, and spreads the tasks again. Tasks that can't move pause until their machine is back. Stops at the first machine that \
isn't healthy. Managers with autolock are unlocked.

Examples:
  clusterctl machine reboot --plan
  clusterctl machine reboot web2
  clusterctl machine reboot --if-required --run 'apt-get update && apt-get -y --with-new-pkgs -o Dpkg::Options::=--force-confold upgrade'")]
pub struct Args {
    /// Reboot only machines that have a new kernel, or whose package manager asks for it; checked after --run
    #[arg(long)]
    if_required: bool,
    /// Shell command that runs as root on each machine before its reboot
    #[arg(long, value_name = "COMMAND")]
    run: Option<String>,
    /// Reboot although tasks that move have anonymous volumes, whose files stay behind
    #[arg(long)]
    force: bool,
    /// Name the services that would pause, and change nothing
    #[arg(long)]
    plan: bool,
    /// Longest time for the cluster to become healthy after a boot
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    timeout: u64,
    #[command(flatten)]
    fleet: FleetArgs,
    #[command(flatten)]
    format: FormatArg,
    /// Hostname, id or id prefix [default: all nodes]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
}

/// What the reboot of one node does to the services.
#[derive(Serialize)]
struct Effects {
    node: String,
    /// Volumes that switch to a standby copy, for which their services pause briefly.
    switches: Vec<volume::Switch>,
    /// Tasks that stop until the node is back, each with the reason.
    pauses: Vec<String>,
    /// Without the node, the managers have no majority, so tasks with a lease stop on all nodes.
    loses_majority: bool,
}

pub async fn run(target: &Target, args: Args, signals: &Signals) -> Result<()> {
    let prepare = async {
        let fleet = Fleet::connect(target, &args.fleet, args.timeout, "rebooted").await?;
        let mut left = Vec::new();
        for name in &args.nodes {
            let id = cluster::find(&fleet.members[0].client, name).await?.node.id;
            ensure!(
                !fleet.skipped.contains(&id),
                "node {name} is both named and skipped"
            );
            left.push(id);
        }
        let all = fleet.members.iter().map(|member| member.id);
        let left = Vec::from_iter(all.filter(|id| left.is_empty() || left.contains(id)));
        Ok((fleet, left))
    };
    let (mut fleet, mut left) = signals.cancel(1, prepare).await?;
    if args.plan {
        return signals.cancel(1, show_plan(&fleet, &left, &args)).await;
    }
    let begin = async {
        // An earlier run may have been killed.
        if fleet.on_manager(end_drains).await? {
            cluster::wait_for_tasks(&fleet.members[0].client, Duration::from_secs(args.timeout))
                .await;
        }
        if !args.force && fleet.members.len() > 1 {
            refuse_unnamed_data(&fleet.members[0].client, &left).await?;
        }
        fleet.begin().await
    };
    signals.cancel(1, begin).await?;
    let mut rebooted = BTreeSet::new();
    loop {
        let nodes = signals.cancel(2, fleet.on_manager(cluster::nodes)).await?;
        let quietest = signals
            .cancel(2, fewest_moves(&fleet.members[0].client, &left, &nodes))
            .await?;
        let next = plan::next(&quietest, &nodes)
            .and_then(|at| left.iter().position(|id| *id == quietest[at]));
        let Some(index) = next else {
            let nodes = fleet.rows(&nodes, &rebooted, Change::Rebooted);
            drop(fleet);
            let report = Report {
                nodes,
                ..Report::default()
            };
            return report.print(args.format.format);
        };
        let row = nodes.iter().find(|row| row.node.id == left[index]);
        let row = row.context("a node was removed meanwhile; run the command again")?;
        let turn = async {
            signals.check()?;
            take_turn(&mut fleet, row, &left, &args, &mut rebooted).await
        };
        let outcome = signals.finish_node(turn).await;
        if outcome.is_ok() || rebooted.contains(&row.node.id) {
            left.remove(index);
        }
        if let Err(error) = outcome {
            let name = &row.node.description.hostname;
            if signals
                .cancel(3, fleet.on_manager(end_drains))
                .await
                .is_err()
            {
                board::print(
                    warning!("node {name} may still be drained"; "{command} ends that" => node_activate(&name)),
                );
            }
            let left = nodes.iter().filter(|row| left.contains(&row.node.id));
            let left = Vec::from_iter(left.map(|row| &*row.node.description.hostname));
            if !left.is_empty() {
                board::print(format_args!(
                    "To continue, give the command these nodes: {}",
                    left.join(" ")
                ));
            }
            return Err(error.context(format!("the reboots have stopped at node {name}")));
        }
    }
}

/// Returns those of the nodes that are `left` from which the fewest volumes would switch to another of them, and so move again.
async fn fewest_moves(client: &Client, left: &[NodeId], nodes: &[NodeRow]) -> Result<Vec<NodeId>> {
    let (volumes, _) = volume::fetch(client, Vec::new()).await?;
    let (all, done) = (targets(nodes, &[]), targets(nodes, left));
    let moves = |id: NodeId| {
        volume::switches(&volumes, id, &all, &done)
            .iter()
            .filter(|it| !done.contains(&&*it.to))
            .count()
    };
    let fewest = left.iter().copied().map(moves).min();
    Ok(left
        .iter()
        .copied()
        .filter(|id| Some(moves(*id)) == fewest)
        .collect())
}

/// Returns the host names of the nodes that accept tasks, without those that are `excluded`.
fn targets<'a>(nodes: &'a [NodeRow], excluded: &[NodeId]) -> Vec<&'a str> {
    let accepts = |it: &&NodeRow| {
        cluster::is_ready(it)
            && it.node.spec.availability == Availability::Active
            && !excluded.contains(&it.node.id)
    };
    nodes
        .iter()
        .filter(accepts)
        .map(|it| &*it.node.description.hostname)
        .collect()
}

/// Fails if a task would start on another node without its files.
async fn refuse_unnamed_data(client: &Client, nodes: &[NodeId]) -> Result<()> {
    let request = ListTasksRequest {
        running_only: true,
        ..ListTasksRequest::default()
    };
    let mut rows = tasks::fetch(client, request).await?;
    rows.retain(|row| {
        !row.task.status.slot_data.is_empty() && row.task.node.is_some_and(|it| nodes.contains(&it))
    });
    let lines = Vec::from_iter(
        rows.iter()
            .map(|row| format!("{}: {}", row.name, row.task.status.slot_data.join(", "))),
    );
    ensure!(
        lines.is_empty(),
        "these tasks write to anonymous volumes, and would start empty on another node:\n  {}\n  give those paths named \
         volumes, or leave their files behind with --force",
        lines.join("\n  ")
    );
    Ok(())
}

/// `left` are the nodes that are still to be rebooted.
async fn effects(client: &Client, row: &NodeRow, left: &[NodeId]) -> Result<Effects> {
    let request = PlanDrainRequest {
        node: row.node.id.to_string(),
        ..PlanDrainRequest::default()
    };
    let nodes = cluster::nodes(client).await?;
    let voters = nodes.iter().filter(|it| it.voter).count();
    let (volumes, _) = volume::fetch(client, Vec::new()).await?;
    let plan = client.control().plan_drain(request).await?.into_inner();
    Ok(Effects {
        node: row.node.description.hostname.clone(),
        switches: volume::switches(
            &volumes,
            row.node.id,
            &targets(&nodes, &[]),
            &targets(&nodes, left),
        ),
        pauses: [plan.waits, plan.stops].concat(),
        loses_majority: row.voter && voters < 3,
    })
}

async fn show_plan(fleet: &Fleet, chosen: &[NodeId], args: &Args) -> Result<()> {
    let (client, mut all) = (&fleet.members[0].client, Vec::new());
    for row in cluster::nodes(client).await? {
        let is_certain = !args.if_required || args.run.is_some();
        if chosen.contains(&row.node.id)
            && (is_certain || is_required(fleet.member(row.node.id)?).await?)
        {
            all.push(effects(client, &row, chosen).await?);
        }
    }
    if args.format.format == Format::Json {
        return output::json(&all);
    }
    if all.is_empty() {
        return output::line("No machine needs a reboot.");
    }
    for effects in all {
        let switches = effects.switches.iter().map(|it| {
            format!(
                "volume {} switches to its standby on {}, so {} will pause briefly",
                it.volume,
                it.to,
                it.users.join(", ")
            )
        });
        let mut lines = Vec::from_iter(switches.chain(effects.pauses));
        lines.extend(effects.loses_majority.then(|| {
            "the managers have no majority meanwhile, so tasks with a lease stop on all nodes"
                .into()
        }));
        if lines.is_empty() {
            lines.push("other nodes run its tasks meanwhile".into());
        }
        output::line(format!("{}:\n  {}", effects.node, lines.join("\n  ")))?;
    }
    Ok(())
}

async fn is_required(member: &Member) -> Result<bool> {
    let script = format!(
        "{IS_REQUIRED}\n{} || true",
        support::kernel::DNF_ASKS_FOR_REBOOT
    );
    Ok(!member.machine.session.run(&script).await?.is_empty())
}

async fn take_turn(
    fleet: &mut Fleet,
    row: &NodeRow,
    left: &[NodeId],
    args: &Args,
    rebooted: &mut BTreeSet<NodeId>,
) -> Result<()> {
    let (id, mut command) = (row.node.id, args.run.as_deref());
    let member = fleet.member(id)?;
    let line = &member.machine.session.line;
    if args.if_required {
        run_command(member, command.take()).await?;
        if !is_required(member).await? {
            line.show("needs no reboot");
            return fleet.wait_healthy(Duration::ZERO).await.map(drop);
        }
    }
    let manager = &fleet.members[0];
    if let Some(problem) = dns::leave(&manager.client, &row.node, "reboot", line).await? {
        super::board::print(problem.into_warning());
    }
    // Several volumes may move as one.
    while let Some(switch) = effects(&manager.client, row, left).await?.switches.first() {
        line.show(&format!(
            "switching volume {} to its standby on {}",
            switch.volume, switch.to
        ));
        let words = format!(
            "volume move --from {id} {} {}{}",
            quote(&switch.volume),
            quote(&switch.to),
            consent::options()
        );
        manager
            .machine
            .session
            .follow_clusterctl(&words, Some(line))
            .await?;
    }
    // Tasks that can't move shall not wait for the command.
    if !effects(&manager.client, row, left).await?.pauses.is_empty() {
        run_command(member, command.take()).await?;
    }
    if fleet.members.len() > 1 && row.node.spec.availability != Availability::Drain {
        line.show("moving its tasks away");
        let steps = PlanDrainRequest {
            node: id.to_string(),
            is_dry_run: true,
            ..PlanDrainRequest::default()
        };
        // The reboot has the same effects as the drain, and they end with it.
        drain::get_consent(&manager.client, &steps, |_| true).await?;
        let usual = serde_json::to_string(&row.node.spec.availability)?;
        cluster::set_label(&manager.client, id, LABEL, Some(usual)).await?;
        manager
            .machine
            .session
            .follow_clusterctl(
                &format!("node drain {id}{}", consent::options()),
                Some(line),
            )
            .await?;
    }
    run_command(member, command).await?;
    restart(fleet, row).await?;
    rebooted.insert(id);

    let line = &fleet.member(id)?.machine.session.line;
    line.show("waiting until the cluster is healthy");
    fleet.wait_connected().await?;
    fleet.on_manager(end_drains).await?;
    fleet.wait_healthy(SETTLE_TIME).await?;
    line.show("spreading the tasks");
    if let Err(error) = fleet.members[0]
        .machine
        .session
        .follow_clusterctl("rebalance", Some(line))
        .await
    {
        board::print(warning!(
            "the tasks were not spread: {}",
            exit::one_line(&error)
        ));
    }
    fleet.wait_healthy(Duration::ZERO).await?;
    line.show("rebooted");
    Ok(())
}

async fn run_command(member: &Member, command: Option<&str>) -> Result<()> {
    let (Some(command), session) = (command, &member.machine.session) else {
        return Ok(());
    };
    session.line.show("running the command");
    let script = format!("DEBIAN_FRONTEND=noninteractive sh -c {}", quote(command));
    session
        .follow(&script, |line| crate::screen::print(line))
        .await
        .context("--run has failed")
}

/// Reboots a machine, and connects to it again.
async fn restart(fleet: &mut Fleet, row: &NodeRow) -> Result<()> {
    let index = fleet
        .members
        .iter()
        .position(|it| it.id == row.node.id)
        .context("no such node")?;
    let machine = fleet.members.remove(index).machine;
    let (line, boot) = (
        Line::new(machine.facts.name.clone()),
        machine.facts.boot_id.clone(),
    );
    line.show("rebooting");
    let mut asked = machine
        .session
        .run("systemctl --no-block reboot")
        .await
        .map(drop);
    drop(machine);
    let begin = Instant::now();
    let machine = loop {
        tokio::time::sleep(LOGIN_PAUSE).await;
        let reason = match fleet.logins.open(&[row]).await.map(|mut all| all.remove(0)) {
            Ok(machine) if machine.facts.boot_id != boot => break machine,
            Ok(_) if begin.elapsed() > REFUSAL_TIME => {
                std::mem::replace(&mut asked, Ok(())).context("the machine doesn't reboot")?;
                "it has not shut down".to_owned()
            }
            Ok(_) => continue,
            Err(error) => exit::one_line(&error),
        };
        let minutes = BOOT_TIMEOUT.as_secs() / 60;
        ensure!(
            begin.elapsed() < BOOT_TIMEOUT,
            "the machine isn't back after {minutes} minutes: {reason}"
        );
    };
    fleet.members.insert(index, Member::of(machine, row).await?);
    Ok(())
}

/// Ends the drains that this command has begun, and returns true if there was one. It can be repeated.
async fn end_drains(client: &Client) -> Result<bool> {
    let mut has_ended = false;
    for NodeRow { node, .. } in cluster::nodes(client).await? {
        dns::come_back(client, &node, "reboot").await?;
        let Some(label) = node.spec.labels.get(LABEL) else {
            continue;
        };
        let usual = serde_json::from_str(label).unwrap_or(Availability::Active);
        // A value that the user has set meanwhile stays.
        let usual = (node.spec.availability == Availability::Drain).then_some(usual);
        let request = UpdateNodeRequest {
            node: node.id.to_string(),
            availability: usual.map(|it| proto::Availability::from(it).into()),
            labels_removed: vec![LABEL.into()],
            ..UpdateNodeRequest::default()
        };
        client.control().update_node(request).await?;
        has_ended = true;
    }
    Ok(has_ended)
}
