//! Measures the cost of a node's history for 100 containers, each of a service of its own.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use api::proto::HistoryRequest;

use super::checks::checked_tasks;
use super::{IMAGE, figure::Figure, memory};
use cluster_tests::{Lab, Node, blackbox::calls::control, paths, run};

/// Measurements of this project only.
pub const ROWS: [&str; 1] = ["history"];

const LIMIT: Duration = Duration::from_secs(120);
/// Time that has two writes of the file, and in which the daemon returns its free memory.
const PERIOD: Duration = Duration::from_secs(120);
/// Spans of the charts that are read at the end, in seconds.
const SPANS_S: [u32; 2] = [3_600, 7 * 24 * 3_600];

/// Measures the processor time of the thread that records, and the memory that the daemon needs more than one with
/// `--no-history` beside it. `HISTORY_TRIAL=1` makes the run small and short, to check that it works.
///
/// # Errors
/// If the containers don't start, or a service has no history.
pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let (services, period) = match std::env::var_os("HISTORY_TRIAL") {
        Some(_) => (10, PERIOD / 6),
        None => (100, PERIOD),
    };
    let builder = || Lab::builder().nodes(1).bin_dir(bin_dir.to_owned());
    let labs = [
        builder().up()?,
        builder().clusterd_arg("--no-history").up()?,
    ];
    let mut pids = Vec::new();
    for lab in &labs {
        deploy(&lab.node(1), services)?;
        pids.push(lab.node(1).clusterd()?.context("clusterd has ended")?.pid);
    }

    let (start, before) = (Instant::now(), recording_time(pids[0])?);
    thread::sleep(period);
    let share = (recording_time(pids[0])? - before).div_duration_f64(start.elapsed());
    read_all(&labs[0].node(1), services)?;
    let more_mib = memory::anonymous_mib(pids[0])? - memory::anonymous_mib(pids[1])?;
    let tasks = checked_tasks(labs[0].node(1), "s", services)?;
    checked_tasks(labs[1].node(1), "s", services)?;

    let figures = [
        Figure::of("history-100-cpu", "ours", "%", &[share * 100.0]),
        Figure::of("history-100-memory", "ours", "MiB", &[more_mib]),
        Figure::of("history-100-tasks", "ours", "tasks", &[tasks]),
    ];
    Ok(figures.into_iter().flatten().collect())
}

fn deploy(node: &Node<'_>, services: usize) -> Result<()> {
    let image = paths::image("busybox")?.display().to_string();
    node.run_ok(["clusterctl", "image", "load", "-i", &image])?;
    let service =
        |n| format!("  t{n}: {{image: '{IMAGE}', command: sleep 1000000, stop_signal: SIGKILL}}\n");
    let file = format!(
        "services:\n{}",
        (0..services).map(service).collect::<String>()
    );
    let mut command = node.command(["clusterctl", "deploy", "-c", "-", "s"])?;
    run::with_timeout(&mut command, file.as_bytes(), LIMIT)?
        .checked()
        .map(drop)
}

/// Returns the processor time of a daemon's thread `history`.
fn recording_time(pid: i32) -> Result<Duration> {
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let dir = thread?.path();
        if fs::read_to_string(dir.join("comm")).is_ok_and(|name| name == "history\n") {
            let times = fs::read_to_string(dir.join("schedstat"))?;
            let ns = times.split(' ').next().unwrap_or_default().parse()?;
            return Ok(Duration::from_nanos(ns));
        }
    }
    anyhow::bail!("clusterd has no thread that records the history")
}

/// Reads the charts of all services, and checks that each has a point.
fn read_all(node: &Node<'_>, services: usize) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let _entered = runtime.enter();
    let mut control = control(node.socket()?);
    for (number, span_s) in (0..services).flat_map(|number| SPANS_S.map(|span_s| (number, span_s)))
    {
        let request = HistoryRequest {
            service: format!("s_t{number}"),
            span_s,
            ..HistoryRequest::default()
        };
        let history = runtime.block_on(control.get_history(request))?.into_inner();
        let mut points = history.series.iter().flat_map(|series| &series.points);
        ensure!(
            points.any(|point| point.memory_bytes > 0),
            "service s_t{number} has no history"
        );
    }
    Ok(())
}
