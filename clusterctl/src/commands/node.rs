//! `clusterctl node`

mod address;
pub mod drain;

use super::filter::Filters;
use super::rows::{NodeRow, convert_rows};
use super::{Errors, role, tasks};
use crate::client::Client;
use crate::consent;
use crate::output::{self, Format, FormatArg, JsonArg, short_id};
use crate::time::clock_offset;
use crate::{names, screen};
use anyhow::{Result, bail};
use api::model::{Availability, FAR_MS, Feature, Node, NodeSpec, NodeState, Role};
use api::proto::{
    self, GetInfoRequest, ListNodesRequest, ListTasksRequest, RemoveNodeRequest, UpdateNodeRequest,
};
use std::collections::BTreeMap;

/// Manage nodes
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List nodes
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl node ls
  clusterctl node ls --filter role=manager --format json"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
        /// Only display ids
        #[arg(short, long)]
        quiet: bool,
        /// Only display nodes that match; keys: id, name, role, availability, state, node.label, engine.label
        #[arg(short, long, value_name = "KEY=VALUE")]
        filter: Vec<String>,
    },
    /// Display detailed information on nodes, as JSON
    #[command(after_help = "\
Examples:
  clusterctl node inspect self
  clusterctl node inspect node1 node2")]
    Inspect {
        #[command(flatten)]
        json: JsonArg,
        /// Hostnames, ids or id prefixes; `self` is this node
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
    },
    /// List the tasks of nodes, by default of this node
    #[command(after_help = "\
Examples:
  clusterctl node ps
  clusterctl node ps -f desired-state=running node1 node2")]
    Ps {
        /// Hostnames, ids or id prefixes; `self` is this node
        #[arg(value_name = "NODE", default_value = "self")]
        nodes: Vec<String>,
        #[command(flatten)]
        listing: tasks::ListArgs,
    },
    /// Update a node's availability, labels or address
    #[command(after_help = "\
The cluster follows a node whose address changes. Use --addr only if the node has several addresses, and --manager \
only if it finds no manager. The node's containers keep running.

Examples:
  clusterctl node update --label-add disk=ssd node2
  clusterctl node update --availability drain node2
  clusterctl node update --witness node3
  clusterctl node update --addr 192.168.205.12 node2
  clusterctl node update --manager 192.168.205.10 self")]
    Update(Update),
    Drain(drain::Args),
    /// Promote workers to managers
    #[command(after_help = "\
Waits until the new managers vote. The nodes' containers keep running.

Examples:
  clusterctl node promote node2 node3")]
    Promote(role::Args),
    /// Demote managers to workers
    #[command(after_help = "\
Refused if the remaining managers would have no majority. The nodes' containers keep running.

Examples:
  clusterctl node demote node3")]
    Demote(role::Args),
    /// Remove nodes that have left the cluster or are down
    #[command(after_help = "\
Examples:
  clusterctl node rm node3
  clusterctl node rm --force node3   # if the machine is off for good")]
    Rm {
        /// Remove a node that is up, or that may still run tasks of exclusive services. First make sure that the
        /// machine is off: such tasks would run twice
        #[arg(short, long)]
        force: bool,
        /// Hostnames, ids or id prefixes
        #[arg(required = true, value_name = "NODE")]
        nodes: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct Update {
    /// Availability of the node: active accepts tasks, pause accepts no new tasks, drain also moves its tasks to other
    /// nodes
    #[arg(long, value_enum)]
    availability: Option<AvailabilityArg>,
    /// Make a manager a witness, which only votes, and move its tasks away; with =false, an ordinary manager again
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", conflicts_with = "availability")]
    witness: Option<bool>,
    /// Add or update a node label
    #[arg(long, value_name = "KEY=VALUE")]
    label_add: Vec<String>,
    /// Remove a node label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Address at which other nodes reach the node; one of its own, or the outer one of 1:1 NAT
    #[arg(long, value_name = "IP")]
    addr: Option<String>,
    /// IPv4 and IPv6 address at which the internet reaches the node, for `clusterctl dns`; "none" lets the node find them
    #[arg(long, value_name = "IP", value_delimiter = ',')]
    public_addr: Vec<String>,
    /// Address of a manager, for a node that finds none; works only for this node
    #[arg(long, value_name = "HOST[:PORT]")]
    manager: Option<String>,
    /// Hostname, id or id prefix; `self` is this node
    #[arg(value_name = "NODE")]
    node: String,
}

impl Update {
    /// Returns whether an option changes the node's address or that of its manager.
    fn changes_address(&self) -> bool {
        self.addr.is_some() || self.manager.is_some()
    }

    /// Returns whether an option changes the node's spec.
    fn changes_spec(&self) -> bool {
        self.availability.is_some()
            || self.witness.is_some()
            || !self.label_add.is_empty()
            || !self.label_rm.is_empty()
            || !self.public_addr.is_empty()
    }
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum AvailabilityArg {
    Active,
    Pause,
    Drain,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Ls {
            format,
            quiet,
            filter,
        } => ls(client, format.format, quiet, &filter).await,
        Command::Inspect { nodes, json: _ } => {
            let nodes = named(client, nodes).await?;
            output::json(&fetch(client, nodes).await?)
        }
        Command::Ps { nodes, listing } => {
            let of = |node| ListTasksRequest {
                node: Some(node),
                ..ListTasksRequest::default()
            };
            let nodes = named(client, nodes).await?;
            let requests = nodes.into_iter().map(of).collect();
            listing.show(client, requests).await
        }
        Command::Update(mut update) => {
            update.node = named(client, vec![update.node]).await?.remove(0);
            address::update(client, &update).await?;
            if update.changes_spec() || !update.changes_address() {
                return run_update(client, update).await;
            }
            output::line(update.node)
        }
        Command::Drain(args) => drain::run(client, args).await,
        Command::Promote(mut args) => {
            args.nodes = named(client, args.nodes).await?;
            role::run(client, args, Role::Manager).await
        }
        Command::Demote(mut args) => {
            args.nodes = named(client, args.nodes).await?;
            role::run(client, args, Role::Worker).await
        }
        Command::Rm { force, nodes } => {
            let mut errors = Errors::default();
            for node in named(client, nodes).await? {
                let request = RemoveNodeRequest {
                    node: node.clone(),
                    force,
                };
                let removed =
                    consent::ask(async || client.control().remove_node(request.clone()).await)
                        .await;
                for note in removed.iter().flat_map(|reply| reply.get_ref().remarks()) {
                    screen::remark(note.into_warning());
                }
                errors.add(removed.map_err(Into::into).and_then(|_| output::line(node)));
            }
            errors.into_result()
        }
    }
}

/// Replaces `self` in a list of nodes by this node's id.
///
/// # Errors
/// If this machine belongs to no cluster.
pub async fn named(client: &Client, mut nodes: Vec<String>) -> Result<Vec<String>> {
    if nodes.iter().any(|node| node == "self") {
        let own = match &client.stands_in_for {
            Some(id) if id.is_empty() => {
                bail!("the context's machine doesn't answer, so `self` is unknown; name the node")
            }
            Some(id) => id.clone(),
            None => connected(client).await?,
        };
        for node in nodes.iter_mut().filter(|node| *node == "self") {
            node.clone_from(&own);
        }
    }
    Ok(nodes)
}

/// Returns the id of the node to which the client is connected.
pub async fn connected(client: &Client) -> Result<String> {
    let info = client
        .daemon()
        .get_info(GetInfoRequest {})
        .await?
        .into_inner();
    if info.node_id.is_empty() {
        bail!("this machine belongs to no cluster, so `self` is not a node");
    }
    Ok(api::convert::node_id(&info.node_id)?.to_string())
}

async fn fetch(client: &Client, nodes: Vec<String>) -> Result<Vec<NodeRow>> {
    convert_rows(
        client
            .control()
            .list_nodes(ListNodesRequest { nodes })
            .await?
            .into_inner()
            .nodes,
    )
}

const LS_FILTERS: [&str; 8] = [
    "id",
    "name",
    "role",
    "availability",
    "state",
    "node.label",
    "label",
    "engine.label",
];

async fn ls(client: &Client, format: Format, quiet: bool, filter: &[String]) -> Result<()> {
    let filters = Filters::read(filter, &LS_FILTERS)?;
    let mut rows = fetch(client, vec![]).await?;
    let leader = rows
        .iter()
        .find(|row| row.leader)
        .map(|row| row.node.clone());
    rows.retain(|row| filters.matches_node(row));
    rows.sort_by(|a, b| {
        (&a.node.description.hostname, a.node.id).cmp(&(&b.node.description.hostname, b.node.id))
    });
    if quiet {
        return rows.iter().try_for_each(|row| output::line(row.node.id));
    }
    let mut header = vec![
        "ID",
        "HOSTNAME",
        "STATUS",
        "AVAILABILITY",
        "MANAGER",
        "ADDRESS",
        "TASKS",
        "VERSION",
    ];
    if rows
        .iter()
        .any(|row| !row.node.description.round_trips.is_empty())
    {
        header.push("TO LEADER");
    }
    output::list(format, &rows, &header, |row| {
        let node = &row.node;
        let mut cells = vec![
            short_id(node.id),
            node.description.hostname.clone(),
            state(row),
            availability(&node.spec).into(),
            manager(row).into(),
            node.addr.to_string(),
            row.tasks.to_string(),
            node.description.version.clone(),
            round_trip(node, leader.as_ref()),
        ];
        cells.truncate(header.len());
        cells
    })
}

/// Returns the TO LEADER column, which a cluster has only if some of its nodes are far apart.
fn round_trip(node: &Node, leader: Option<&Node>) -> String {
    match leader
        .filter(|leader| leader.id != node.id)
        .map(|leader| node.round_trip_ms(leader))
    {
        None => String::new(),
        Some(0) => format!("<{FAR_MS} ms"),
        Some(ms) => format!("{ms} ms"),
    }
}

/// Returns the MANAGER column: the node's state as a manager, or its progress in becoming one or a worker.
fn manager(row: &NodeRow) -> &'static str {
    match (row.node.spec.role, row.node.cert.role) {
        (Role::Worker, Role::Worker) => "",
        (Role::Worker, Role::Manager) => "demoting",
        (Role::Manager, _) if row.leader && row.reachable => "leader",
        (Role::Manager, Role::Worker) => "promoting",
        (Role::Manager, Role::Manager) => match (row.voter, row.reachable) {
            (true, true) => "reachable",
            (true, false) => "unreachable",
            (false, _) => "catching up",
        },
    }
}

/// Returns the STATUS column: the node's state, with warnings.
fn state(row: &NodeRow) -> String {
    let state = match (row.node.status.state, row.suspect) {
        (NodeState::Unknown, _) => "Unknown",
        (NodeState::Ready, true) => "Suspect",
        (NodeState::Ready, false) => "Ready",
        (NodeState::Down, _) => "Down",
    };
    let duplicate = row
        .duplicate_addr
        .as_ref()
        .map(|addr| format!("another machine at {addr} uses its identity"));
    let clock = row
        .clock_ahead_ms
        .map(|ahead| format!("its clock is {}", clock_offset(ahead)));
    let warnings: Vec<String> = duplicate.into_iter().chain(clock).collect();
    if warnings.is_empty() {
        return state.into();
    }
    format!("{state} ({})", warnings.join(", "))
}

fn availability(spec: &NodeSpec) -> &'static str {
    match spec.availability {
        _ if spec.witness => "Witness",
        Availability::Active => "Active",
        Availability::Pause => "Pause",
        Availability::Drain => "Drain",
    }
}

async fn run_update(client: &Client, update: Update) -> Result<()> {
    let labels_set: BTreeMap<_, _> = update
        .label_add
        .iter()
        .map(|text| names::parse_label(text))
        .collect::<Result<_>>()?;
    if !update.changes_spec() {
        bail!(
            "nothing to change: give --availability, --label-add, --label-rm, --public-addr or --addr"
        );
    }
    let availability = update.availability.map(|a| match a {
        AvailabilityArg::Active => proto::Availability::Active,
        AvailabilityArg::Pause => proto::Availability::Pause,
        AvailabilityArg::Drain => proto::Availability::Drain,
    });
    if update.witness.is_some() {
        super::level::require(client, Feature::WITNESS).await?;
    }
    if availability == Some(proto::Availability::Drain) || update.witness == Some(true) {
        drain::announce(client, &update.node).await;
    }
    let public = Some(update.public_addr).filter(|given| !given.is_empty());
    if public.is_some() {
        super::level::require(client, Feature::PUBLIC_ADDRESS).await?;
    }
    let request = UpdateNodeRequest {
        node: update.node.clone(),
        public_addresses: public.map(|given| proto::StringList {
            values: given.into_iter().filter(|it| it != "none").collect(),
        }),
        availability: availability.map(i32::from),
        labels_set,
        labels_removed: update.label_rm,
        name: None,
        witness: update.witness,
    };
    consent::ask(async || client.control().update_node(request.clone()).await).await?;
    output::line(update.node)
}
