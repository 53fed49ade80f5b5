//! Row `release`: the update of a program that needs time to start, to an image with 300 MB of new layers.

use super::checks::{checked_count, strict_shell};
use super::docker::{Docker, seconds};
use super::{IMAGE, NODES, System, figure::Figure};
use anyhow::{Context, Result, ensure};
use cluster_tests::{paths, run, server::Server, wait_for};
use serde_json::json;
use std::time::Duration;

/// Address of the registry, on the lab's neighbour. It has no TLS.
pub const REGISTRY: &str = "neighbour:5000";
const LIMIT: Duration = Duration::from_secs(300);
/// Seconds after which the program is ready.
const READY_S: [u32; 3] = [2, 7, 20];
/// Default of `monitor` in both systems.
const MONITOR_S: f64 = 5.0;
const HEALTH: &str = "test -e /ready";
/// One for each measurement, since a node may still have the layers of an image that was just removed.
const IMAGES: usize = 6;
const DOWNTIMES: usize = 7;
/// Number and minimum size of the layers that `release.sh` adds to each image.
const NEW_LAYERS: usize = 3;
const LAYER_BYTES_MIN: u64 = 100_000_000;
/// Size of the file that is rewritten while the downtimes are measured.
const WRITTEN_BYTES: usize = 500 << 20;

fn script(system: &dyn System, node: cluster_tests::Node<'_>, text: &str) -> Result<String> {
    let mut command = node.command(strict_shell(&format!("cd /srv; {text}")))?;
    let output = run::with_timeout(&mut command, b"", LIMIT)?.checked();
    Ok(output.with_context(|| system.name())?.stdout)
}

/// Measures one system, and passes each figure to `found`.
pub fn measure(
    system: &dyn System,
    mut found: impl FnMut(Option<Figure>) -> Result<()>,
) -> Result<()> {
    let (lab, host) = (system.lab(), system.lab().neighbour()?);
    let layer_sizes = script(
        system,
        host,
        &format!(
            "COUNT={IMAGES} BASE='{}'\n{}",
            paths::image("busybox")?.display(),
            include_str!("release.sh")
        ),
    )?;
    let megabytes = checked_new_megabytes(&layer_sizes)?;
    found(Figure::of(
        "release-new-layers",
        system.name(),
        "MB",
        &[megabytes],
    ))?;
    let serve = host.command([
        "env",
        "OTEL_TRACES_EXPORTER=none",
        "docker-registry",
        "serve",
        "/srv/registry.yml",
    ])?;
    let _registry = Server::start(serve, &lab.record().dir()?.join("registry.log"))?;
    let dockers = (1..=NODES)
        .map(|node| Docker::of(system, node))
        .collect::<Result<Vec<_>>>()?;
    let old = format!("{REGISTRY}/app:old");
    let mut unused = (1..=IMAGES).map(|number| format!("{REGISTRY}/app:new{number}"));
    let mut next_image = || unused.next().context("the registry has too few images");
    for docker in &dockers {
        wait_for("the registry answers", LIMIT, || {
            docker.cli(&["pull", &old]).map(|_| true)
        })?;
    }
    let forget = || {
        for docker in &dockers {
            let listed = docker.cli(&["images", "-aq", "--filter", "label=version=new"])?;
            listed
                .lines()
                .take(1)
                .try_for_each(|id| docker.cli(&["rmi", "-f", id]).map(drop))?;
        }
        script(system, host, "sync")
    };
    let tc = |change: &str| {
        lab.nodes()
            .chain([host])
            .try_for_each(|node| script(system, node, &format!("tc qdisc {change}")).map(drop))
    };
    for (link, times) in [("", &READY_S[..]), ("-1gbit", &READY_S[1..2])] {
        if !link.is_empty() {
            tc("add dev eth0 root tbf rate 1gbit burst 1mb latency 20ms")?;
        }
        let new = next_image()?;
        let fetch = seconds(|| dockers[0].cli(&["pull", &new]))?;
        found(Figure::of(
            &format!("release{link}-fetch"),
            system.name(),
            "s",
            &[fetch],
        ))?;
        for ready_s in times {
            forget()?;
            let program =
                format!("trap 'exit 0' TERM; sleep {ready_s}; touch /ready; sleep 1000000 & wait");
            deploy(system, &old, &program, true)?;
            let new = next_image()?;
            let took = seconds(|| deploy(system, &new, &program, false))?;
            checked_count("running tasks", system.running("app")?, NODES)?;
            let floor = f64::from(ready_s * u32::try_from(NODES)?) + fetch + MONITOR_S;
            found(Figure::of(
                &format!("release{link}-{ready_s}s"),
                system.name(),
                "s",
                &[took],
            ))?;
            found(Figure::of(
                &format!("release{link}-{ready_s}s-floor"),
                system.name(),
                "s",
                &[floor],
            ))?;
            system.remove("app")?;
            wait_for("the tasks are removed", LIMIT, || {
                Ok(system.containers()? == 0)
            })?;
        }
        forget()?;
    }
    tc("del dev eth0 root")?;
    found(Figure::of(
        "release-downtime",
        system.name(),
        "ms",
        &downtimes(system, &dockers[0])?,
    ))
}

/// Returns the size of an image's new layers from the output of `release.sh`. Fails if a layer is missing or too small.
fn checked_new_megabytes(layer_sizes: &str) -> Result<f64> {
    checked_count(
        "new layers",
        layer_sizes.lines().count(),
        IMAGES * NEW_LAYERS,
    )?;
    let mut total_bytes: u64 = 0;
    for line in layer_sizes.lines() {
        let bytes: u64 = line.parse()?;
        ensure!(bytes >= LAYER_BYTES_MIN, "a layer has only {bytes} bytes");
        total_bytes += bytes;
    }
    Ok(total_bytes as f64 / 1e6 / IMAGES as f64)
}

/// Creates or updates the service with the command that users of the system run, and returns when that has ended.
fn deploy(system: &dyn System, image: &str, program: &str, is_new: bool) -> Result<String> {
    if system.name() == "ours" {
        let service = json!({"image": image, "command": ["sh", "-ec", program], "healthcheck": {"test": HEALTH, "start_period": "1m"}, "deploy": {"replicas": NODES}});
        let file = json!({"services": {"t": service}});
        return script(
            system,
            system.lab().node(1),
            &format!("clusterctl deploy -c - app <<'END'\n{file}\nEND"),
        );
    }
    let docker = Docker::of(system, 1)?;
    let options = format!(
        "service create -q --name app --replicas {NODES} --network bench --endpoint-mode dnsrr --health-start-period 1m --health-cmd"
    );
    match is_new {
        true => docker.cli(&Vec::from_iter(
            options
                .split(' ')
                .chain([HEALTH, image, "sh", "-ec", program]),
        )),
        false => docker.cli(&["service", "update", "-q", "--image", image, "app"]),
    }
}

/// Returns the milliseconds from the end of a single task to the start of its successor, while another service writes to the disk.
fn downtimes(system: &dyn System, docker: &Docker) -> Result<Vec<f64>> {
    let writer = "trap 'exit 0' TERM; while :; do dd if=/dev/zero of=/data/file bs=1M count=500 conv=notrunc; done";
    let program = "trap 'cat /proc/uptime >>/data/times; exit 0' TERM; cat /proc/uptime >>/data/times; sleep 1000000 & wait";
    for (name, mount, command) in [
        ("writer", "src=written", writer),
        ("single", "type=bind,src=/srv", program),
    ] {
        let options = format!(
            "service create -q --name {name} --constraint node.hostname==node1 --update-monitor 1s --mount {mount},dst=/data {IMAGE} sh -ec"
        );
        docker.cli(&Vec::from_iter(options.split(' ').chain([command])))?;
    }
    for _ in 0..DOWNTIMES {
        docker.cli(&["service", "update", "-q", "--force", "single"])?;
    }
    let text = script(system, system.lab().node(1), "cut -d ' ' -f 1 times")?;
    checked_count("starts and stops", text.lines().count(), 2 * DOWNTIMES + 1)?;
    let container = docker.cli(&["ps", "-q", "-f", "name=writer"])?;
    let written = docker.cli(&["exec", &container, "stat", "-c", "%s", "/data/file"])?;
    checked_count(
        "bytes in the writer's file",
        written.parse()?,
        WRITTEN_BYTES,
    )?;
    docker.cli(&["service", "rm", "writer", "single"])?;
    wait_for("the tasks are removed", LIMIT, || {
        Ok(system.containers()? == 0)
    })?;
    let times = text
        .lines()
        .skip(1)
        .map(str::parse)
        .collect::<Result<Vec<f64>, _>>()?;
    let (pairs, _) = times.as_chunks();
    Ok(pairs
        .iter()
        .map(|[start, end]| (end - start) * 1_000.0)
        .collect())
}
