//! The history of nodes and services, as the dashboard reads it.

use super::*;
use anyhow::ensure;
use api::proto::{History, HistoryPoint, HistoryRequest};
use cluster_tests::blackbox::calls::control;
use cluster_tests::shell::LIMIT;
use cluster_tests::wait_for;

/// Each task holds 8 MB, and fetches 100 kB from the service again and again.
const STACK: &str = "services:
  web:
    <<: *idle
    command: >
      sh -c 'head -c 8000000 /dev/zero >/dev/shm/held; head -c 100000 /dev/zero >/tmp/file; httpd -h /tmp;
      while true; do wget -qO /dev/null http://web/file; sleep 0.2; done'
    deploy: {mode: global}";

pub fn get(node: Shell<'_>, service: &str, span_s: u32) -> Result<History> {
    let request = HistoryRequest {
        service: service.into(),
        span_s,
        ..HistoryRequest::default()
    };
    let socket = node.0.socket()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let response = runtime.block_on(async { control(socket).get_history(request).await })?;
    Ok(response.into_inner())
}

fn scenario(manager: Shell<'_>, worker: Shell<'_>) -> Result<()> {
    load_busybox(manager)?;
    manager.deploy(STACK)?;
    let has_both = |point: &&HistoryPoint| {
        (16_000_000..40_000_000).contains(&point.memory_bytes)
            && point.milli_cpus > 0
            && point.received_bytes_per_s.min(point.sent_bytes_per_s) > 10_000
    };
    let mut seen = HistoryPoint::default();
    wait_for("a point has both tasks", LIMIT, || {
        let history = get(worker, "s_web", 3_600)?;
        let found = history.series[0].points.iter().find(has_both);
        seen = *found.with_context(|| format!("{history:?}"))?;
        Ok(history.missing.is_empty() && history.step_s == 10)
    })?;
    let nodes = get(manager, "", 7 * 24 * 3_600)?;
    ensure!(
        nodes
            .series
            .iter()
            .map(|it| &it.name)
            .eq(["node1", "node2"]),
        "{nodes:?}"
    );
    let is_used =
        |point: &HistoryPoint| point.memory_bytes > seen.memory_bytes && point.sent_bytes_per_s > 0;
    ensure!(
        nodes.series.iter().all(|it| it.points.iter().any(is_used)),
        "{nodes:?}"
    );
    let error = get(manager, "s_wev", 60)
        .err()
        .context("a wrong name is accepted")?;
    contains(&error.to_string(), &["did you mean"])?;

    worker.0.stop()?;
    let history = get(manager, "s_web", 3_600)?;
    ensure!(history.missing == ["node2"], "{history:?}");
    let part = history.series[0].points.iter().find(|it| it.at == seen.at);
    ensure!(
        part.is_some_and(|it| it.memory_bytes < seen.memory_bytes),
        "{history:?}"
    );

    // The point outlives both daemons and both tasks.
    worker.0.start()?;
    manager.0.stop()?;
    manager.0.start()?;
    manager.prints_soon("c service restart -d s_web", "")?;
    wait_for("the point is back", LIMIT, || {
        Ok(get(manager, "s_web", 3_600)?.series[0]
            .points
            .contains(&seen))
    })
}

#[test]
fn a_service_is_summed_over_the_nodes_and_outlives_tasks_and_daemons() -> Result<()> {
    let lab = Lab::builder().nodes(2).managers(1).up()?;
    lab.passes(scenario(Shell(lab.node(1)), Shell(lab.node(2))));
    Ok(())
}
