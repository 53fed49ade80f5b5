//! `/containers/X/stats` and `/containers/X/top`.

use crate::machine;
use crate::protocol::{ApiError, Request, Response, Result, response, time};
use engine::{Container, Engine, Record, Status};
use runtime::Usage;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn stats(engine: Engine, container: Arc<Container>, request: &Request) -> Response {
    let is_stream = request.param("stream").is_none() || request.flag("stream");
    // Clients compute the use of the processors from two samples.
    let mut skips = !is_stream && !request.flag("one-shot") && container.status().has_process();
    let (body, response) = response::stream(response::JSON);
    tokio::spawn(async move {
        let mut previous = json!({ "read": time::NEVER, "cpu_stats": cpu(&Usage::default(), 0) });
        loop {
            let mut current = sample(
                &container.record(),
                engine.runtime().usage(&container.id).ok(),
            );
            current["preread"] = previous["read"].take();
            current["precpu_stats"] = previous["cpu_stats"].take();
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

fn cpu(usage: &Usage, machine_ns: u64) -> Value {
    json!({
        "cpu_usage": { "total_usage": usage.cpu_ns, "usage_in_usermode": usage.cpu_user_ns, "usage_in_kernelmode": usage.cpu_kernel_ns },
        "system_cpu_usage": machine_ns,
        "online_cpus": machine::cores(),
    })
}

fn sample(record: &Record, usage: Option<Usage>) -> Value {
    let limit = usage.as_ref().map_or(0, |usage| {
        usage
            .memory_bytes_max
            .unwrap_or(u64::MAX)
            .min(machine::memory_bytes())
    });
    let usage = usage.unwrap_or_default();
    let disk = |op, bytes| json!({ "major": 0, "minor": 0, "op": op, "value": bytes });
    let links = record
        .state
        .sandbox
        .as_ref()
        .map(|_| machine::text(&format!("/proc/{}/net/dev", record.state.pid)));
    json!({
        "id": record.id,
        "name": format!("/{}", record.name),
        "read": time::format(jiff::Timestamp::now()),
        "cpu_stats": cpu(&usage, machine::cpu_ns()),
        "memory_stats": { "usage": usage.memory_bytes, "limit": limit, "stats": usage.memory_details },
        "blkio_stats": { "io_service_bytes_recursive": [disk("read", usage.read_bytes), disk("write", usage.written_bytes)] },
        "pids_stats": { "current": usage.processes },
        "networks": networks(&links.unwrap_or_default()),
    })
}

/// Parses `/proc/PID/net/dev`.
fn networks(table: &str) -> Value {
    let links = table
        .lines()
        .filter_map(|line| line.trim().split_once(':'))
        .filter(|(name, _)| *name != "lo");
    let counters = |row: &str| -> Value {
        let keys = "rx_bytes rx_packets rx_errors rx_dropped - - - - tx_bytes tx_packets tx_errors tx_dropped".split(' ');
        keys.zip(
            row.split_whitespace()
                .map(|number| number.parse::<u64>().unwrap_or(0)),
        )
        .filter(|(key, _)| *key != "-")
        .collect()
    };
    links.map(|(name, row)| (name, counters(row))).collect()
}

/// Runs the node's `ps`, whose options the client chooses, and keeps the rows of the container's processes.
pub(super) async fn top(
    engine: &Engine,
    container: &Container,
    request: Request,
) -> Result<Response> {
    let pids = engine
        .runtime()
        .processes(&container.running()?.id)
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
    let mut rows = text
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    let titles = rows.next().unwrap_or_default();
    let column = titles.iter().position(|title| *title == "PID");
    let column = column.ok_or_else(|| {
        ApiError::invalid(format!(
            "`ps {args}` prints no column PID; use options such as -ef or aux"
        ))
    })?;
    let own = rows.filter_map(|row| {
        let (first, command) = row.split_at_checked(titles.len() - 1)?;
        pids.contains(&row.get(column)?.parse().ok()?)
            .then(|| Value::from([first, &[&command.join(" ")]].concat()))
    });
    Ok(response::json(
        &json!({ "Titles": titles, "Processes": own.collect::<Value>() }),
    ))
}
