//! Measures planning, health checks, and requests to a service that changes.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use super::checks::{checked_count, checked_tasks};
use super::{IMAGE, docker::repeat_ms, figure::Figure, scale::cpu_seconds};
use cluster_tests::{
    Lab, Node, paths, procfs,
    requests::{Clients, compose_file},
    run, wait_for,
};

/// Measurements of this project only, in this order.
pub const ROWS: [&str; 3] = ["plan-100", "health-100", "requests"];

const LIMIT: Duration = Duration::from_secs(120);
/// Duration of the measurement of processor time.
const CPU_PERIOD: Duration = Duration::from_secs(20);
/// Number of requests that are sent while the service changes.
const REQUESTS: u64 = 100_000;

fn lab(bin_dir: &Path, nodes: usize) -> Result<Lab> {
    let lab = Lab::builder()
        .nodes(nodes)
        .bin_dir(bin_dir.to_owned())
        .up()?;
    let image = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &image])?;
    }
    Ok(lab)
}

fn deploy(node: &Node<'_>, file: &str) -> Result<()> {
    let script = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    node.run_ok(["sh", "-c", script, "sh", file]).map(drop)
}

/// Measures `deploy --plan` for a file with 100 services.
///
/// # Errors
/// If the file is refused.
pub fn plan(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = lab(bin_dir, 1)?;
    let services = (8000..8100).map(|port| format!(
            "  s{port}: {{image: '{IMAGE}', command: httpd -f, ports: ['{port}:80'], environment: {{A: a, B: b}}, \
             deploy: {{replicas: 2, resources: {{limits: {{memory: 64M}}}}}}}}\n"));
    let file = format!("services:\n{}", services.collect::<String>());
    let times = repeat_ms(15, || {
        let mut command =
            lab.node(1)
                .command(["clusterctl", "deploy", "--plan", "-c", "-", "s"])?;
        run::with_timeout(&mut command, file.as_bytes(), LIMIT)?.checked()
    })?;
    let planned = checked_count("planned services", planned_services(&lab, &file)?, 100)?;
    let figures = [
        Figure::of("plan-100", "ours", "ms", &times),
        Figure::of("plan-100-services", "ours", "services", &[planned]),
    ];
    Ok(figures.into_iter().flatten().collect())
}

/// Returns the number of services in the plan for a Compose file.
fn planned_services(lab: &Lab, file: &str) -> Result<usize> {
    let words = "clusterctl deploy --plan --format json -c - s".split(' ');
    let mut command = lab.node(1).command(words)?;
    let output = run::with_timeout(&mut command, file.as_bytes(), LIMIT)?.checked()?;
    let rows: Vec<serde_json::Value> = serde_json::from_str(&output.stdout)?;
    Ok(rows.iter().filter(|row| row["kind"] == "service").count())
}

/// Measures the processor time of clusterd and its shims for 100 containers with a check every second. The time of the
/// checks' own commands doesn't count.
///
/// # Errors
/// If the containers don't become healthy.
pub fn health(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = lab(bin_dir, 1)?;
    let file = |check: &str| {
        format!(
            "services: {{t: {{image: '{IMAGE}', init: true, command: sleep 1000000, deploy: {{replicas: 100}}, \
             healthcheck: {check}}}}}"
        )
    };
    let program = fs::metadata(bin_dir.join("clusterd"))?;
    let measure = |check: &str| -> Result<f64> {
        deploy(&lab.node(1), &file(check))?;
        // Starts and stops of containers are not part of the measurement.
        wait_for("the update has ended", LIMIT, || {
            let services =
                lab.node(1)
                    .run_json(["clusterctl", "service", "ls", "--format", "json"])?;
            let state = services.pointer("/0/update/state");
            Ok(state.is_none_or(|state| state == "completed"))
        })?;
        let (start, before) = (Instant::now(), cpu_of(&program)?);
        thread::sleep(CPU_PERIOD);
        Ok((cpu_of(&program)? - before) / start.elapsed().as_secs_f64() * 100.0)
    };
    let checked = measure("{test: [CMD, 'true'], interval: 1s}")?;
    let listed = lab
        .node(1)
        .run_ok(["docker", "ps", "-q", "-f", "health=healthy"])?;
    let healthy = checked_count("healthy containers", listed.lines().count(), 100)?;
    lab.node(1).run_ok(["clusterctl", "stack", "rm", "s"])?;
    let idle = measure("{disable: true}")?;
    checked_tasks(lab.node(1), "s", 100)?;
    let figures = [
        Figure::of("health-100", "ours", "%", &[checked]),
        Figure::of("health-100-without", "ours", "%", &[idle]),
        Figure::of("health-100-healthy", "ours", "tasks", &[healthy]),
    ];
    figures
        .into_iter()
        .collect::<Option<_>>()
        .context("no figure")
}

/// Returns the processor time of all processes that run a program, in seconds.
fn cpu_of(program: &fs::Metadata) -> Result<f64> {
    let is_program = |pid: i32| {
        let of = fs::metadata(format!("/proc/{pid}/exe"));
        of.is_ok_and(|of| (of.dev(), of.ino()) == (program.dev(), program.ino()))
    };
    let processes = procfs::processes()?
        .into_iter()
        .map(|process| process.id.pid);
    let processes = processes.filter(|pid| is_program(*pid));
    // A check's process may end meanwhile.
    let times: Vec<f64> = processes.filter_map(|pid| cpu_seconds(pid).ok()).collect();
    ensure!(
        times.len() > 100,
        "found {} processes, expected the daemon and 100 shims",
        times.len()
    );
    Ok(times.iter().sum())
}

/// Counts the requests that fail while a service is updated and scaled, and a node is drained, again and again.
///
/// # Errors
/// If a change fails.
pub fn requests(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = lab(bin_dir, 3)?;
    let node = lab.node(1);
    deploy(&node, &compose_file("0", 3))?;
    let clients = Clients::start(lab.nodes().map(|node| node.address()));
    let mut version = 0;
    while clients.sent() < REQUESTS {
        version += 1;
        deploy(&node, &compose_file(&version.to_string(), 3))?;
        node.run_ok(["clusterctl", "service", "scale", "s_web=1"])?;
        node.run_ok(["clusterctl", "service", "scale", "s_web=4"])?;
        for availability in ["drain", "active"] {
            let words = [
                "clusterctl",
                "node",
                "update",
                "--availability",
                availability,
                "node2",
            ];
            node.run_ok(words)?;
            node.run_ok(["clusterctl", "service", "scale", "s_web=3"])?;
        }
    }
    let sent = clients.sent();
    let failures = clients.stop()?;
    for failure in failures.iter().take(5) {
        eprintln!("{failure}");
    }
    let (failed, sent) = (u32::try_from(failures.len())?, u32::try_from(sent)?);
    let figures = [("requests-sent", sent), ("requests-failed", failed)];
    let figures = figures.map(|(row, n)| Figure::of(row, "ours", "requests", &[f64::from(n)]));
    figures
        .into_iter()
        .collect::<Option<_>>()
        .context("no figure")
}
