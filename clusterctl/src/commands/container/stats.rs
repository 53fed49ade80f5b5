//! `clusterctl stats`

use super::find::NodeArg;
use super::nodes::{Node, OtherNodes, PARALLEL_MAX};
use super::ps;
use crate::client::Client;
use crate::commands::Errors;
use crate::engine::has_status;
use crate::exit;
use crate::output::{self, Format, FormatArg, bytes};
use anyhow::Result;
use api::text::memory;
use docker_types::ContainerOp;
use docker_types::models::{ContainerCpuStats, ContainerStatsResponse};
use futures_util::{StreamExt, stream};
use http::StatusCode;
use serde::Serialize;
use std::io::{IsTerminal, Write, stdout};
use std::time::Duration;

/// Shortest time between two tables.
const INTERVAL: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Show the resource usage of containers and tasks
#[derive(Debug, clap::Args)]
#[command(after_help = "\
On a terminal, the table is updated until Ctrl-C. 100% CPU is one core.

Examples:
  clusterctl stats
  clusterctl stats --format json web shop_redis.1")]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    /// Print the table once
    #[arg(long)]
    no_stream: bool,
    #[command(flatten)]
    format: FormatArg,
    /// Names, ids or id prefixes [default: all that run; on a worker, those of this node]
    #[arg(value_name = "CONTAINER")]
    pub names: Vec<String>,
}

#[derive(Serialize)]
struct Row {
    id: String,
    name: String,
    node: String,
    cpu_percent: f64,
    memory_bytes: u64,
    memory_bytes_max: u64,
    received_bytes: u64,
    sent_bytes: u64,
    read_bytes: u64,
    written_bytes: u64,
    processes: u64,
}

impl Row {
    fn new(node: &str, id: &str, sample: ContainerStatsResponse) -> Self {
        let (cpu, earlier) = (
            sample.cpu_stats.unwrap_or_default(),
            sample.precpu_stats.unwrap_or_default(),
        );
        let increase = |time: fn(&ContainerCpuStats) -> Option<u64>| {
            time(&cpu)
                .unwrap_or(0)
                .saturating_sub(time(&earlier).unwrap_or(0)) as f64
        };
        let share = increase(|cpu| cpu.cpu_usage.as_ref()?.total_usage)
            / increase(|cpu| cpu.system_cpu_usage).max(1.0);
        let memory = sample.memory_stats.unwrap_or_default();
        let details = memory.stats.unwrap_or_default();
        // Cache that the kernel can drop doesn't count, as in `docker stats`. The first name is that of cgroup v1.
        let cache = details
            .get("total_inactive_file")
            .or(details.get("inactive_file"));
        let links = sample.networks.unwrap_or_default();
        let disks = sample
            .blkio_stats
            .and_then(|disks| disks.io_service_bytes_recursive);
        let disk = |op: &str| {
            let entries = disks
                .iter()
                .flatten()
                .filter(|entry| entry.op.as_deref() == Some(op));
            entries.filter_map(|entry| entry.value).sum()
        };
        let (name, id) = ps::name_and_id(sample.name.as_deref().unwrap_or(id), id);
        Self {
            id,
            name,
            node: node.to_owned(),
            cpu_percent: share * f64::from(cpu.online_cpus.unwrap_or(0)) * 100.0,
            memory_bytes: memory
                .usage
                .unwrap_or(0)
                .saturating_sub(cache.copied().unwrap_or(0)),
            memory_bytes_max: memory.limit.unwrap_or(0),
            received_bytes: links.values().filter_map(|link| link.rx_bytes).sum(),
            sent_bytes: links.values().filter_map(|link| link.tx_bytes).sum(),
            read_bytes: disk("read"),
            written_bytes: disk("write"),
            processes: sample.pids_stats.and_then(|pids| pids.current).unwrap_or(0),
        }
    }

    fn cells(&self) -> Vec<String> {
        let pair = |a, b| format!("{} / {}", bytes(a), bytes(b));
        vec![
            self.name.clone(),
            self.node.clone(),
            format!("{:.1}%", self.cpu_percent),
            format!(
                "{} / {}",
                memory(self.memory_bytes),
                memory(self.memory_bytes_max)
            ),
            pair(self.received_bytes, self.sent_bytes),
            pair(self.read_bytes, self.written_bytes),
            self.processes.to_string(),
        ]
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let repeats = !args.no_stream && args.format.format == Format::Table && stdout().is_terminal();
    let mut named = Vec::new();
    for name in &args.names {
        let container = args.node.find(client, name).await?;
        named.push((container.node, container.id));
    }
    loop {
        let (pause, mut errors) = (tokio::time::sleep(INTERVAL), Errors::default());
        let targets = match named.is_empty() {
            true => running(client, args.node.node.as_deref(), &mut errors).await?,
            false => named.clone(),
        };
        let mut samples = stream::iter(&targets)
            .map(|(node, id)| measure(node, id))
            .buffered(PARALLEL_MAX);
        let mut rows: Vec<Row> = Vec::new();
        while let Some(row) = samples.next().await {
            errors.add(row.map(|row| rows.extend(row)));
        }
        if repeats {
            write!(stdout(), "{CLEAR_SCREEN}")?;
        }
        let header = [
            "NAME",
            "NODE",
            "CPU",
            "MEMORY / LIMIT",
            "NET IN / OUT",
            "DISK READ / WRITTEN",
            "PIDS",
        ];
        output::list(args.format.format, &rows, &header, Row::cells)?;
        match errors.into_result() {
            result if !repeats => return result,
            Err(error) => output::note(exit::one_line(&error)),
            Ok(()) => {}
        }
        pause.await;
    }
}

/// Returns the node and id of each running container.
async fn running(
    client: &Client,
    only_on: Option<&str>,
    errors: &mut Errors,
) -> Result<Vec<(Node, String)>> {
    let mut nodes = vec![Node::get(client, only_on).await?];
    if only_on.is_none() {
        nodes.extend(OtherNodes::get(client).await?.up);
    }
    let list = |node| async move { (node, ps::list(node, false, &ps::Filters::new()).await) };
    let (mut lists, mut found) = (
        stream::iter(&nodes).map(list).buffered(PARALLEL_MAX),
        Vec::new(),
    );
    while let Some((node, rows)) = lists.next().await {
        errors
            .add(rows.map(|rows| found.extend(rows.into_iter().map(|row| (node.clone(), row.id)))));
    }
    Ok(found)
}

/// Returns `None` if the container was removed meanwhile.
async fn measure(node: &Node, id: &str) -> Result<Option<Row>> {
    let sample = match node
        .engine
        .request_for(ContainerOp::Stats, id)
        .query("stream", false)
        .send()
        .await
    {
        Err(error) if has_status(&error, StatusCode::NOT_FOUND) => None,
        response => Some(response?.json().await?),
    };
    Ok(sample.map(|sample| Row::new(&node.hostname, id, sample)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_counts_per_core_and_memory_without_cache() {
        let sample = serde_json::json!({
            "precpu_stats": { "cpu_usage": { "total_usage": 100 }, "system_cpu_usage": 1000 },
            "cpu_stats": { "cpu_usage": { "total_usage": 250 }, "system_cpu_usage": 1400, "online_cpus": 4 },
            "memory_stats": { "usage": 900, "limit": 2000, "stats": { "inactive_file": 200 } },
        });
        assert_eq!(
            Row::new("node1", "a", crate::engine::typed(&sample).unwrap()).cells()[2..4],
            ["150.0%", "700 B / 1.9 KiB"]
        );
    }
}
