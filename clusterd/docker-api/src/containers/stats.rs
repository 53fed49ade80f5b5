//! `/containers/X/stats` and `/containers/X/top`.

use crate::machine;
use crate::protocol::{ApiError, Request, Response, Result, response, time};
use docker_types::models::{
    ContainerBlkioStatEntry, ContainerBlkioStats, ContainerCpuStats, ContainerCpuUsage,
    ContainerMemoryStats, ContainerNetworkStats, ContainerPidsStats, ContainerStatsResponse,
    ContainerTopResponse,
};
use engine::{Container, Engine, Record, Status};
use runtime::Usage;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn stats(engine: Engine, container: Arc<Container>, request: &Request) -> Response {
    let is_stream = request.param("stream").is_none() || request.flag("stream");
    // Clients compute the use of the processors from two samples.
    let mut skips = !is_stream && !request.flag("one-shot") && container.status().has_process();
    let (body, response) = response::stream(response::JSON);
    support::task::spawn(async move {
        let mut previous = ContainerStatsResponse {
            read: Some(time::NEVER.into()),
            cpu_stats: Some(cpu(&Usage::default(), 0)),
            ..ContainerStatsResponse::default()
        };
        loop {
            let mut current = sample(
                &container.record(),
                engine.runtime().usage(container.runtime_id()).ok(),
            );
            (current.preread, current.precpu_stats) = (previous.read, previous.cpu_stats);
            if !skips
                && (!body.json(&current).await
                    || !is_stream
                    || container.status() == Status::Removed)
            {
                return;
            }
            (previous, skips) = (current, false);
            tokio::time::sleep(INTERVAL).await;
        }
    });
    response
}

fn cpu(usage: &Usage, machine_ns: u64) -> ContainerCpuStats {
    ContainerCpuStats {
        cpu_usage: Some(ContainerCpuUsage {
            total_usage: Some(usage.cpu_ns),
            usage_in_usermode: Some(usage.cpu_user_ns),
            usage_in_kernelmode: Some(usage.cpu_kernel_ns),
            percpu_usage: None,
        }),
        system_cpu_usage: Some(machine_ns),
        online_cpus: machine::cores().try_into().ok(),
        throttling_data: None,
    }
}

fn sample(record: &Record, usage: Option<Usage>) -> ContainerStatsResponse {
    let limit = usage.as_ref().map_or(0, |usage| {
        usage
            .memory_bytes_max
            .unwrap_or(u64::MAX)
            .min(machine::memory_bytes())
    });
    let usage = usage.unwrap_or_default();
    let disk = |op: &str, bytes| ContainerBlkioStatEntry {
        major: Some(0),
        minor: Some(0),
        op: Some(op.into()),
        value: Some(bytes),
    };
    let links = record
        .state
        .sandbox
        .as_ref()
        .map(|_| machine::text(&format!("/proc/{}/net/dev", record.state.pid)));
    ContainerStatsResponse {
        id: Some(record.id.clone()),
        name: Some(format!("/{}", record.name)),
        read: Some(time::format(jiff::Timestamp::now())),
        cpu_stats: Some(cpu(&usage, machine::cpu_ns())),
        blkio_stats: Some(ContainerBlkioStats {
            io_service_bytes_recursive: Some(vec![
                disk("read", usage.read_bytes),
                disk("write", usage.written_bytes),
            ]),
            ..ContainerBlkioStats::default()
        }),
        memory_stats: Some(ContainerMemoryStats {
            usage: Some(usage.memory_bytes),
            limit: Some(limit),
            stats: Some(usage.memory_details.into_iter().collect()),
            ..ContainerMemoryStats::default()
        }),
        pids_stats: Some(ContainerPidsStats {
            current: Some(usage.processes),
            limit: None,
        }),
        networks: Some(networks(&links.unwrap_or_default())),
        ..ContainerStatsResponse::default()
    }
}

/// Parses `/proc/PID/net/dev`.
fn networks(table: &str) -> HashMap<String, ContainerNetworkStats> {
    let links = table
        .lines()
        .filter_map(|line| line.trim().split_once(':'))
        .filter(|(name, _)| *name != "lo");
    let counters = |row: &str| {
        let column = |index| row.split_whitespace().nth(index)?.parse().ok();
        ContainerNetworkStats {
            rx_bytes: column(0),
            rx_packets: column(1),
            rx_errors: column(2),
            rx_dropped: column(3),
            tx_bytes: column(8),
            tx_packets: column(9),
            tx_errors: column(10),
            tx_dropped: column(11),
            ..ContainerNetworkStats::default()
        }
    };
    links
        .map(|(name, row)| (name.to_owned(), counters(row)))
        .collect()
}

/// Runs the node's `ps`, whose options the client chooses, and keeps the rows of the container's processes.
pub(super) async fn top(
    engine: &Engine,
    container: &Container,
    request: Request,
) -> Result<Response> {
    let pids = engine
        .runtime()
        .processes(container.running().map(|_| container.runtime_id())?)
        .map_err(engine::Error::from)?;
    let args = request.param("ps_args").unwrap_or("-ef");
    let output = tokio::process::Command::new("ps")
        .args(args.split_whitespace())
        .output()
        .await;
    let output = output.map_err(|error| {
        ApiError::internal(format!(
            "can't run ps on the node: {error}; install the package procps"
        ))
    })?;
    let text = String::from_utf8_lossy(&output.stdout);
    let mut rows = text.lines().map(|line| {
        line.split_whitespace()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    });
    let titles = rows.next().unwrap_or_default();
    let column = titles.iter().position(|title| title == "PID");
    let column = column.ok_or_else(|| {
        ApiError::invalid(format!(
            "`ps {args}` prints no column PID; use options such as -ef or aux"
        ))
    })?;
    let own = rows.filter_map(|row| {
        let (first, command) = row.split_at_checked(titles.len() - 1)?;
        pids.contains(&row.get(column)?.parse().ok()?)
            .then(|| [first, &[command.join(" ")]].concat())
    });
    Ok(response::json(&ContainerTopResponse {
        processes: Some(own.collect()),
        titles: Some(titles),
    }))
}
