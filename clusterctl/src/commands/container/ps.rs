//! `clusterctl ps`

use super::find::TASK_LABEL;
use super::nodes::{Node, OtherNodes, PARALLEL_MAX};
use crate::client::Client;
use crate::commands::rows::TaskRow;
use crate::commands::{Errors, tasks};
use crate::output::{self, FormatArg, short_id};
use crate::time::ago;
use anyhow::{Context, Result};
use api::model::TaskId;
use api::proto::ListTasksRequest;
use docker_types::ContainersOp;
use docker_types::container::{Port, Summary};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use std::collections::BTreeMap;

/// Values by key.
pub type Filters<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// List the containers and tasks of all nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "\
On a worker, the list has this node's containers, and without a filter the running tasks of the other nodes.

Examples:
  clusterctl ps
  clusterctl ps -a --node node2
  clusterctl ps -q -f status=exited -f is-task=false")]
pub struct Args {
    /// Only display the containers of this node; `self` is the one you are on
    #[arg(long)]
    node: Option<String>,
    /// Also display containers that don't run
    #[arg(short, long)]
    all: bool,
    /// Only display containers that match; keys: id, name, label, status, exited, health, ancestor, network, volume, publish, is-task
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Only display ids
    #[arg(short, long)]
    quiet: bool,
    /// Don't truncate ids
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    format: FormatArg,
}

#[derive(Serialize)]
pub struct Row {
    pub id: String,
    name: String,
    node: String,
    image: String,
    is_task: bool,
    /// Milliseconds since the Unix epoch.
    created_at: i64,
    state: String,
    status: String,
    ports: Vec<String>,
}

impl Row {
    fn of_container(node: &Node, summary: Summary) -> Self {
        let port = |port: &Port| {
            let target = format!("{}/{}", port.private_port, port.protocol);
            match port.public_port {
                Some(published) => format!("{}:{published}->{target}", port.ip),
                None => target,
            }
        };
        let (name, id) = name_and_id(
            summary.names.first().map_or("", String::as_str),
            &summary.id,
        );
        Self {
            name,
            id,
            node: node.hostname.clone(),
            image: summary.image,
            is_task: summary.labels.contains_key(TASK_LABEL),
            created_at: summary.created.saturating_mul(1000),
            state: summary.state,
            status: summary.status,
            ports: summary.ports.iter().map(port).collect(),
        }
    }

    fn of_running_task(row: TaskRow) -> Self {
        Self {
            id: row.task.id.to_string(),
            name: row.name,
            node: row.hostname.unwrap_or_default(),
            image: row.image,
            is_task: true,
            created_at: row.task.meta.created_at.0,
            state: "running".to_owned(),
            status: "Up".to_owned(),
            ports: Vec::new(),
        }
    }
}

/// Returns a container's name and id, and for a task those that it has in the cluster.
pub fn name_and_id(name: &str, id: &str) -> (String, String) {
    let name = name.trim_start_matches('/');
    // Earlier releases use the task's id for its container.
    let is_own = |task: &str| {
        task == id
            || task
                .parse()
                .is_ok_and(|task: TaskId| task.container_id() == id)
    };
    let (name, id) = name
        .rsplit_once('.')
        .filter(|(_, task)| is_own(task))
        .unwrap_or((name, id));
    (name.to_owned(), id.to_owned())
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let mut filters = Filters::new();
    for filter in &args.filter {
        let (key, value) = filter
            .split_once('=')
            .with_context(|| format!("invalid filter {filter:?}: use KEY=VALUE"))?;
        filters.entry(key).or_default().push(value);
    }
    let first = Node::get(client, args.node.as_deref()).await?;
    let mut rows = list(&first, args.all, &filters).await?;
    let others = match args.node {
        Some(_) => OtherNodes::default(),
        None => OtherNodes::get(client).await?,
    };
    let mut errors = Errors::default();
    let mut lists = stream::iter(&others.up)
        .map(|node| list(node, args.all, &filters))
        .buffered(PARALLEL_MAX);
    while let Some(more) = lists.next().await {
        errors.add(more.map(|more| rows.extend(more)));
    }
    if others.is_worker && args.filter.is_empty() {
        errors.add(
            tasks_elsewhere(client, &first)
                .await
                .map(|more| rows.extend(more)),
        );
    }
    rows.sort_by(|a, b| (&a.node, &a.name).cmp(&(&b.node, &b.name)));
    print(&rows, &args)?;
    if others.is_worker && !args.quiet {
        output::note(
            "this node is a worker: for all containers of other nodes, run it on a manager",
        );
    }
    for name in &others.down {
        output::note(format!(
            "node {name} is down: its containers are not listed"
        ));
    }
    errors.into_result()
}

/// Returns the containers of one node.
pub async fn list(node: &Node, all: bool, filters: &Filters<'_>) -> Result<Vec<Row>> {
    let request = node
        .engine
        .request(ContainersOp::List)
        .query("all", all)
        .query_json("filters", filters);
    let summaries: Vec<Summary> = request.send().await?.json().await?;
    Ok(summaries
        .into_iter()
        .map(|summary| Row::of_container(node, summary))
        .collect())
}

async fn tasks_elsewhere(client: &Client, own: &Node) -> Result<Vec<Row>> {
    let request = ListTasksRequest {
        running_only: true,
        ..Default::default()
    };
    let mut rows = tasks::fetch(&client.with_stale_reads(), request).await?;
    rows.retain(|row| row.task.is_running() && row.hostname.as_ref() != Some(&own.hostname));
    Ok(rows.into_iter().map(Row::of_running_task).collect())
}

fn print(rows: &[Row], args: &Args) -> Result<()> {
    let id = |row: &Row| {
        if args.no_trunc {
            row.id.clone()
        } else {
            short_id(&row.id)
        }
    };
    if args.quiet {
        return rows.iter().map(id).try_for_each(output::line);
    }
    let now = jiff::Timestamp::now();
    let header = ["ID", "NAME", "NODE", "IMAGE", "CREATED", "STATUS", "PORTS"];
    output::list_whole_if(args.no_trunc, args.format.format, rows, &header, |row| {
        let image = row.image.split('@').next().unwrap_or_default().to_owned();
        vec![
            id(row),
            row.name.clone(),
            row.node.clone(),
            image,
            ago(row.created_at, now),
            row.status.clone(),
            crate::commands::rows::join_ports(row.ports.clone()),
        ]
    })
}
