//! `clusterctl machine replace`

mod sources;

use super::address::AdvertiseArg;
use super::facts::{self, Machine};
use super::grow::{self, Growth};
use super::logins::{self, Logins, SshArg};
use super::payload::PackagesArg;
use super::report::{Change, Report, Row};
use super::roles::Wanted;
use super::{accounts, board, cluster, init, parse_host, rm};
use crate::client::Client;
use crate::commands::rows::NodeRow;
use crate::commands::{Errors, volume};
use crate::consent;
use crate::contexts::Target;
use crate::output::{Format, FormatArg};
use crate::ssh::Destination;
use crate::terminal;
use anyhow::{Context, Result, bail, ensure};
use api::message;
use api::model::{Command, Labels, NodeId, NodeState, Role};
use api::proto::{
    ListRepositoriesRequest, MoveStep, PlanDrainRequest, RemoveNodeRequest, UpdateNodeRequest,
    VolumePlace,
};
use serde::{Deserialize, Serialize};
use sources::Source;

/// Beginning of a manager's label that has a [`Former`] from its removal until its volumes continue.
const LABEL: &str = "clusterd.replace.";
/// Beginning of the labels that describe one machine.
const OWN_LABELS: &str = "clusterd.";

/// Put a new machine in the place of a node, whether that works or is lost
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The new machine gets the node's role and labels. If the node works, its volumes move there and it leaves the cluster. If it is \
down, the command shows what each volume continues from, and asks. It ends with `clusterctl doctor`, whose faults give the exit \
code 1. If it fails or is interrupted, run it again.

Examples:
  clusterctl machine replace web1 root@203.0.113.14
  clusterctl machine replace --yes --packages target/packages web1 admin@web4")]
pub struct Args {
    /// Don't ask: the node that is down is off for good, and its volumes without a standby or a backup start empty
    #[arg(short, long)]
    yes: bool,
    /// Replace a node that works although it has data that can't move: folders, and anonymous volumes
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    advertise: AdvertiseArg,
    #[command(flatten)]
    packages: PackagesArg,
    #[command(flatten)]
    ssh: SshArg,
    #[command(flatten)]
    format: FormatArg,
    /// Hostname, id or id prefix of the node, or the SSH destination with which it was added
    #[arg(value_name = "OLD")]
    old: String,
    /// SSH destination of the new machine: [USER@]HOST[:PORT]
    #[arg(value_name = "NEW", value_parser = parse_host)]
    new: Destination,
}

/// What is needed of the node that is replaced.
#[derive(Serialize, Deserialize)]
struct Former {
    id: String,
    hostname: String,
    /// OLD and NEW as the user has written them.
    arguments: [String; 2],
    is_manager: bool,
    #[serde(default)]
    is_witness: bool,
    labels: Labels,
    /// Repositories that are folders of it.
    repositories: Vec<String>,
}

impl Former {
    fn label(&self) -> String {
        format!("{LABEL}{}", self.id)
    }

    /// Returns the role of its successor.
    fn wanted(&self) -> Wanted {
        if self.is_witness {
            Wanted::Witness
        } else if self.is_manager {
            Wanted::Role(Role::Manager)
        } else {
            Wanted::Role(Role::Worker)
        }
    }

    /// Returns the node of an interrupted run. With another NEW, a name that a node has by now means that node.
    fn stored(nodes: &[NodeRow], args: &Args) -> Option<Self> {
        let labels = nodes.iter().flat_map(|row| &row.node.spec.labels);
        let labels = labels.filter(|(key, _)| key.starts_with(LABEL));
        let mut all = labels.filter_map(|(_, text)| serde_json::from_str::<Self>(text).ok());
        let is_taken = nodes.iter().any(|row| {
            row.node.description.hostname == args.old
                || row.node.spec.labels.get(logins::LABEL) == Some(&args.old)
        });
        all.find(|it| {
            let [old, new] = &it.arguments;
            [&it.id, &it.hostname, old].contains(&&args.old)
                && (!is_taken || *new == args.new.to_string())
        })
    }

    async fn of(client: &Client, row: &NodeRow, args: &Args) -> Result<Self> {
        let (node, request) = (&row.node, ListRepositoriesRequest {});
        let mut repositories = client
            .control()
            .list_repositories(request)
            .await?
            .into_inner()
            .repositories;
        repositories.retain(|it| it.node == node.description.hostname);
        let mut labels = node.spec.labels.clone();
        labels.retain(|key, _| !key.starts_with(OWN_LABELS));
        Ok(Self {
            id: node.id.to_string(),
            hostname: node.description.hostname.clone(),
            arguments: [args.old.clone(), args.new.to_string()],
            is_manager: node.spec.role == Role::Manager,
            is_witness: node.spec.witness,
            labels,
            repositories: repositories.into_iter().map(|it| it.name).collect(),
        })
    }

    async fn sources(&self, client: &Client) -> Result<Vec<(Source, String)>> {
        let (volumes, _) = volume::fetch_with_folders(client, Vec::new()).await?;
        Ok(sources::of(&volumes, &self.id, &self.repositories))
    }
}

pub async fn run(target: &Target, args: Args) -> Result<u8> {
    let offer = args.packages.offer()?;
    let client = target.connect(false).await?;
    let mut nodes = cluster::nodes(&client).await?;
    let former = match Former::stored(&nodes, &args) {
        Some(former) => former,
        None => {
            Former::of(
                &client,
                &cluster::find_machine(&client, &nodes, &args.old).await?,
                &args,
            )
            .await?
        }
    };
    let old = settled(&client, &former).await?;
    let working = old.as_ref().filter(|row| cluster::is_ready(row));
    let mut sources = Vec::new();
    match working {
        Some(row) => rm::check_removal(&client, row, args.force, rm::Successor::Joins).await?,
        None => {
            sources = former.sources(&client).await?;
            confirm(&client, &former, old.as_ref(), &mut sources, args.yes).await?;
            // The new machine may have its name.
            nodes.retain(|row| row.node.id.to_string() != former.id);
        }
    }

    let cluster = api::convert::cluster_id(&facts::daemon_info(&client).await?.cluster_id)?;
    let hosts = std::slice::from_ref(&args.new);
    let machines = grow::connect(hosts).await?;
    let is_old = machines[0]
        .facts
        .member()
        .is_some_and(|it| it.node.to_string() == former.id);
    ensure!(
        !is_old,
        "{} is node {} itself; name another machine",
        args.new,
        former.hostname
    );
    let growth = Growth {
        machines: &machines,
        is_whole_cluster: false,
        addresses: args.advertise.of_each(hosts, &grow::facts_of(&machines))?,
        wanted: former.wanted(),
    };
    growth.install(&offer, Some(cluster), &nodes).await?;
    accounts::align(&client, &args.ssh, &nodes, &machines).await?;
    if old.is_some() && working.is_none() {
        give_up(&client, &former).await?;
    }
    growth.join(&client, cluster).await?;
    let new = grow::node_of(&machines[0].session.client().await?, cluster).await?;
    let new = new.context("the new machine has left the cluster again")?;
    drop(machines);
    inherit(&client, &former, new).await?;
    target.learn(&client).await;

    let manager = match working {
        Some(row) => {
            forget(&client, &former).await?;
            rm::remove(&client, row, &args.ssh, &format!(" --to {new}"))
                .await?
                .0
        }
        None => {
            let nodes = cluster::nodes(&client).await?;
            let logins = Logins::new(&args.ssh, &client, &nodes).await?;
            let managers = nodes
                .iter()
                .filter(|row| row.voter && cluster::is_ready(row));
            let row = managers.min_by_key(|row| Some(row.node.id) != logins.context_node());
            let manager = logins
                .open(&[row.context("no manager is ready")?])
                .await?
                .remove(0);
            continue_volumes(&manager, &client, &former, &sources).await?;
            forget(&client, &former).await?;
            manager
        }
    };
    finish(manager, old.as_ref(), new, args.format.format).await
}

/// Returns the node once it is ready or down, or `None` if it was removed.
async fn settled(client: &Client, former: &Former) -> Result<Option<NodeRow>> {
    cluster::retry(cluster::CHANGE_TIMEOUT, async || {
        let mut nodes = cluster::nodes(client).await?.into_iter();
        let row = nodes.find(|row| row.node.id.to_string() == former.id);
        ensure!(
            row.as_ref().is_none_or(
                |row| cluster::is_ready(row) || row.node.status.state == NodeState::Down
            ),
            message!("node {} is neither ready nor down", former.hostname; "see {command}" => status())
        );
        Ok(row)
    })
    .await
}

/// Shows what is lost, and fails unless the user agrees.
async fn confirm(
    client: &Client,
    former: &Former,
    old: Option<&NodeRow>,
    sources: &mut Vec<(Source, String)>,
    is_given: bool,
) -> Result<()> {
    let (name, mut others) = (&former.hostname, Vec::new());
    if let Some(row) = old {
        sources.retain(|(_, volume)| !row.node.description.shares.contains(volume));
        let request = PlanDrainRequest {
            node: former.id.clone(),
            ..PlanDrainRequest::default()
        };
        others = client
            .control()
            .plan_drain(request)
            .await?
            .into_inner()
            .immovable;
    } else if sources.is_empty() {
        return Ok(());
    }
    others.extend(sources::doubts(
        &volume::fetch_with_folders(client, Vec::new()).await?.0,
        &former.id,
    ));
    board::print(format_args!(
        "Node {name} is down. Make sure that its machine is off: its tasks start elsewhere."
    ));
    let volumes = sources
        .iter()
        .map(|(source, volume)| format!("{} {source}", api::model::data_title(volume)));
    volumes
        .chain(others)
        .for_each(|line| board::print(format_args!("  {line}")));
    board::print(rm::logs_notice(name));
    if !is_given {
        eprint!("Give node {name} up? [y/N] ");
        let is_yes = support::task::spawn_blocking(terminal::read_yes).await??;
        ensure!(
            is_yes,
            "nothing was changed; --yes answers the question in a script"
        );
    }
    Ok(())
}

/// Removes the node, and keeps in a label what a later run needs of it.
async fn give_up(client: &Client, former: &Former) -> Result<()> {
    let name = &former.hostname;
    if settled(client, former)
        .await?
        .is_some_and(|row| cluster::is_ready(&row))
    {
        bail!("node {name} is back; run the command again to move its volumes");
    }
    let nodes = cluster::nodes(client).await?;
    let leader = nodes
        .iter()
        .find(|row| row.leader)
        .context("the cluster has no leader")?;
    let text = serde_json::to_string(former)?;
    cluster::set_label(client, leader.node.id, &former.label(), Some(text)).await?;
    board::print(format_args!("removing node {name}"));
    let request = RemoveNodeRequest {
        node: former.id.clone(),
        force: true,
    };
    client.control().remove_node(request).await?;
    Ok(())
}

/// Removes the label of [`give_up`].
async fn forget(client: &Client, former: &Former) -> Result<()> {
    for row in cluster::nodes(client).await? {
        if row.node.spec.labels.contains_key(&former.label()) {
            cluster::set_label(client, row.node.id, &former.label(), None).await?;
        }
    }
    Ok(())
}

async fn inherit(client: &Client, former: &Former, new: NodeId) -> Result<()> {
    let request = UpdateNodeRequest {
        node: new.to_string(),
        labels_set: former.labels.clone().into_iter().collect(),
        ..UpdateNodeRequest::default()
    };
    client.control().update_node(request).await?;
    // The machine may have been added as a worker before.
    let row = cluster::find(client, &new.to_string()).await?;
    match former.is_manager && !row.voter {
        true => cluster::promote(client, &row).await,
        false => Ok(()),
    }
}

/// Continues each volume from the source that the user has seen, and from no other.
async fn continue_volumes(
    manager: &Machine,
    client: &Client,
    former: &Former,
    sources: &[(Source, String)],
) -> Result<()> {
    let mut errors = Errors::default();
    for (source, name) in sources {
        let place = VolumePlace {
            name: name.clone(),
            ..VolumePlace::default()
        };
        // An automatic failover may begin at any time.
        let is_lost = async || {
            if let Ok(status) = client.control().get_move(place.clone()).await
                && let Some(state) = &status.get_ref().state
            {
                ensure!(
                    matches!(state.step(), MoveStep::Done | MoveStep::Undone),
                    "volume {name} is still failing over"
                );
            }
            Ok(former
                .sources(client)
                .await?
                .iter()
                .any(|(_, other)| other == name))
        };
        let command = match source {
            Source::Standby { node, .. } => Command::volume_promote(Some(node), name),
            Source::Archive { repository } | Source::Backup { repository, .. } => {
                Command::volume_restore_from(repository, name)
            }
            Source::Nothing => Command::volume_forget(None, name),
            // The diagnosis has the steps for a dump.
            Source::Dump { .. } | Source::Unused => continue,
        };
        if cluster::retry(cluster::CHANGE_TIMEOUT, &is_lost).await? {
            let words =
                command.line().trim_start_matches("clusterctl ").to_owned() + &consent::options();
            let outcome = manager.session.follow_clusterctl(&words, None).await;
            if outcome.is_err() && cluster::retry(cluster::CHANGE_TIMEOUT, &is_lost).await? {
                errors.add(outcome.context(command));
            }
        }
    }
    errors.into_result().context("the machine is replaced, but not all volumes continue; correct that, then run the command again")
}

/// Prints the nodes and the diagnosis, and returns the exit code.
async fn finish(
    manager: Machine,
    old: Option<&NodeRow>,
    new: NodeId,
    format: Format,
) -> Result<u8> {
    let client = manager.session.client().await?;
    manager.session.line.show("waiting for the services");
    // The diagnosis names those that don't start.
    cluster::wait_for_tasks(&client, cluster::CHANGE_TIMEOUT).await;
    let change = |row: &NodeRow| {
        if row.node.id == new {
            Change::Added
        } else {
            Change::Unchanged
        }
    };
    let mut nodes = Vec::from_iter(old.map(|row| Row::new(row, Change::Removed)));
    nodes.extend(
        cluster::nodes(&client)
            .await?
            .iter()
            .map(|row| Row::new(row, change(row))),
    );
    let doctor = Some(init::doctor(&manager).await?);
    drop(manager);
    let report = Report {
        nodes,
        doctor,
        ..Report::default()
    };
    report.print(format)?;
    Ok(u8::from(!report.is_healthy()))
}
