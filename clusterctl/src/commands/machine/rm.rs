//! `clusterctl machine rm`

use super::facts::Machine;
use super::logins::{Logins, SshArg};
use super::report::{Change, Report, Row};
use super::version::Version;
use super::{board, cluster, dns, install, roles};
use crate::client::Client;
use crate::commands::node::drain;
use crate::commands::rows::NodeRow;
use crate::consent;
use crate::contexts::{Contexts, Target};
use crate::output::FormatArg;
use anyhow::{Context, Result, ensure};
use api::model::{Command, EffectKind, NodeState, Role};
use api::proto::{LeaveRequest, PlanDrainRequest, RemoveNodeRequest};
use api::{message, warning};

/// First release that moves volumes.
const MOVES_VOLUMES: &str = "0.2.0";

/// Move a node's tasks and volumes to other nodes, and take its machine out of the cluster
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A worker is promoted in place of the only manager, or of one of three. Contexts that lead to the machine are pointed to \
another manager. clusterd stays installed, with its images and the volumes that no service uses. For a machine that is lost, \
use `clusterctl machine replace` or `clusterctl node rm --force`.

Examples:
  clusterctl machine rm web3
  clusterctl machine rm --to web1 --ssh web3=root@203.0.113.12 web3")]
pub struct Args {
    /// Node for the volumes [default: the suitable one with the fewest tasks]
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    /// Remove the node although it has data that can't move: folders, and anonymous volumes
    #[arg(long)]
    force: bool,
    /// Longest time to wait for tasks [default: 300]
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
    #[command(flatten)]
    ssh: SshArg,
    #[command(flatten)]
    format: FormatArg,
    /// Hostname, id or id prefix of the node, or the SSH destination with which it was added
    #[arg(value_name = "NODE")]
    node: String,
}

pub async fn run(target: &Target, args: Args) -> Result<()> {
    let client = target.connect(false).await?;
    let nodes = cluster::nodes(&client).await?;
    let row = cluster::find_machine(&client, &nodes, &args.node).await?;
    ensure!(
        nodes.len() > 1,
        message!(
            "node {} is the only one, and the cluster ends without it", row.node.description.hostname;
            "to end the cluster, run {command} on it" => leave_force()
        )
    );
    check_removal(&client, &row, args.force, Successor::None).await?;
    let mut options = String::new();
    if let Some(to) = &args.to {
        let to = cluster::find(&client, to).await?.node.id;
        ensure!(
            to != row.node.id,
            "--to names the node that is removed; name another one"
        );
        options += &format!(" --to {to}");
    }
    options.extend(args.timeout.map(|seconds| format!(" --timeout {seconds}")));
    let (manager, nodes) = remove(&client, &row, &args.ssh, &options).await?;
    drop(manager);
    let report = Report {
        nodes,
        ..Report::default()
    };
    report.print(args.format.format)
}

/// Returns the remark that a node's logs end with it.
pub fn logs_notice(name: &str) -> String {
    format!(
        "The logs on {name} don't move: once it is removed, {} lacks their lines.",
        Command::any_logs()
    )
}

/// The machine that takes the place of a removed one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Successor {
    None,
    /// It joins before the removal, so it can take the standby copies.
    Joins,
}

/// Refuses a removal that can't be completed, or without `force` one that leaves data behind. Gets the consent for its other effects.
pub async fn check_removal(
    client: &Client,
    row: &NodeRow,
    force: bool,
    successor: Successor,
) -> Result<()> {
    check(row, &cluster::nodes(client).await?)?;
    let request = PlanDrainRequest {
        node: row.node.id.to_string(),
        is_dry_run: true,
        with_moves: true,
        with_removal: true,
    };
    let plan = client
        .control()
        .plan_drain(request.clone())
        .await?
        .into_inner();
    ensure!(
        force || plan.immovable.is_empty(),
        "node {} has data that can't move:\n  {}\n  move that data first, such as into named volumes, or leave it behind with --force",
        row.node.description.hostname,
        plan.immovable.join("\n  ")
    );
    let is_stated = |id: &str| {
        (force && EffectKind::LeaveData.is_kind_of(id))
            || (successor == Successor::Joins && EffectKind::NoFailover.is_kind_of(id))
    };
    Ok(drain::get_consent(client, &request, is_stated).await?)
}

/// Drains a node with further `options` of `node drain`, and lets it leave. Returns a manager that stays, and the report's rows.
pub async fn remove(
    client: &Client,
    row: &NodeRow,
    ssh: &SshArg,
    options: &str,
) -> Result<(Machine, Vec<Row>)> {
    let (id, name) = (row.node.id, &row.node.description.hostname);
    let nodes = cluster::nodes(client).await?;
    let logins = Logins::new(ssh, client, &nodes).await?;
    let successor = roles::successor(&nodes, id);
    // The command continues on a manager that stays, if possible that of the context.
    let stays = nodes
        .iter()
        .filter(|other| other.node.id != id && other.node.spec.role == Role::Manager && cluster::is_ready(other))
        .min_by_key(|other| Some(other.node.id) != logins.context_node())
        .or(successor)
        .with_context(|| message!("no other node is ready to manage the cluster without {name}"; "see {command}" => node_ls()))?;
    let mut machines = logins.open(&[row, stays]).await?;
    let (machine, manager) = (&machines[0], &machines[1]);
    logins.store(client, &machines).await?;

    // A promotion of an interrupted run may be incomplete.
    if let Some(row) = successor.or((!stays.voter).then_some(stays)) {
        cluster::promote(client, row).await?;
    }
    board::print(logs_notice(name));
    machine.session.line.show("moving its volumes and tasks");
    let drain = format!(
        "node drain --move-volumes {id}{options}{}",
        consent::options()
    );
    let drained = manager.session.follow_clusterctl(&drain, None).await;
    drained.with_context(|| {
        let promoted = successor.map_or_else(String::new, |row| {
            let other = &row.node.description.hostname;
            format!(
                " ({other} is now a manager too; {} undoes that)",
                Command::node_demote(other)
            )
        });
        format!("node {name} stays in the cluster{promoted}, because it can't be drained")
    })?;

    if let Some(problem) = dns::leave(client, &row.node, "removal", &machine.session.line).await? {
        anyhow::bail!(
            "node {name} is drained and stays in the cluster: {problem}, correct that, and run this command again"
        );
    }
    let mut hosts = vec![machine.session.destination.url()];
    hosts.extend((logins.context_node() == Some(id)).then(|| client.host.clone()));
    move_contexts(&hosts, manager, &client.host).await?;
    let client = manager.session.client().await?;
    leave(machine, &client, row).await?;

    let left = cluster::retry(cluster::CHANGE_TIMEOUT, async || {
        cluster::nodes(&client).await
    })
    .await?;
    let change = |other: &NodeRow| match successor {
        Some(successor) if successor.node.id == other.node.id => Change::Promoted,
        _ => Change::Unchanged,
    };
    let mut rows = vec![Row::new(row, Change::Removed)];
    rows.extend(left.iter().map(|other| Row::new(other, change(other))));
    Ok((machines.remove(1), rows))
}

fn check(row: &NodeRow, nodes: &[NodeRow]) -> Result<()> {
    let name = &row.node.description.hostname;

    ensure!(
        row.node.status.state != NodeState::Down,
        message!(
            "node {name} is down, so its volumes can't move";
            "start it,";
            "or give it up with {command} or {command}" => machine_replace(&name, "NEW"), node_rm_force(&name)
        )
    );
    for other in nodes
        .iter()
        .filter(|other| other.manager || other.node.id == row.node.id)
    {
        let node = &other.node.description;
        ensure!(
            Version::parse(&node.version) >= Version::parse(MOVES_VOLUMES),
            message!(
                "node {} has clusterd {}, which can't move volumes", node.hostname, node.version;
                "run {command} first" => machine_upgrade()
            )
        );
    }
    Ok(())
}

/// Points the contexts of `hosts` to a manager. `used` is the host of this command.
async fn move_contexts(hosts: &[String], manager: &Machine, used: &str) -> Result<()> {
    let (to, mut names) = (manager.session.destination.url(), Vec::new());
    if Contexts::load()?
        .hosts
        .values()
        .any(|host| hosts.contains(host))
    {
        install::admit_user(&manager.session).await?;
        Contexts::change(|contexts| {
            names = contexts.repoint(hosts, &to);
            Ok(())
        })?;
    }
    for name in &names {
        board::print(format_args!("the context {name} now leads to {to}"));
    }
    if names.is_empty() && hosts.iter().any(|host| host == used) {
        board::print(format_args!("from now on, reach the cluster at {to}"));
    }
    Ok(())
}

async fn leave(machine: &Machine, manager: &Client, row: &NodeRow) -> Result<()> {
    let (id, name) = (row.node.id, &row.node.description.hostname);
    machine.session.line.show("leaving the cluster");
    let left = machine
        .session
        .client()
        .await?
        .daemon()
        .leave(LeaveRequest::default())
        .await;
    let left = left
        .with_context(|| format!("node {name} is drained, but can't leave"))?
        .into_inner();
    for problem in &left.problems {
        board::print(warning!("on {name}: {problem}"));
    }
    if !left.advice.is_empty() {
        board::print(&left.advice);
    }
    let removed = cluster::retry(cluster::CHANGE_TIMEOUT, async || {
        if cluster::nodes(manager)
            .await?
            .iter()
            .any(|other| other.node.id == id)
        {
            // The machine has deleted its identity and stopped its tasks.
            let request = RemoveNodeRequest {
                node: id.to_string(),
                force: true,
            };
            let remove = async || manager.control().remove_node(request.clone()).await;
            consent::ask_unless(|_| true, remove).await?;
        }
        Ok(())
    });
    removed.await.with_context(|| {
        message!("{name} has left, but is still listed"; "run {command}" => node_rm_force(&name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_that_would_lose_data_is_refused() {
        let refusal = |nodes: &[NodeRow]| {
            check(&nodes[nodes.len() - 1], nodes).map_err(|error| error.to_string())
        };
        let mut nodes = cluster::sample_nodes("Lw");
        assert_eq!(refusal(&nodes), Ok(()));
        nodes[0].node.description.version = "0.1.0".into();
        assert!(refusal(&nodes).unwrap_err().contains("machine upgrade"));

        assert!(
            refusal(&cluster::sample_nodes("Ld"))
                .unwrap_err()
                .contains("is down")
        );
    }
}
