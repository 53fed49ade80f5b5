//! Rows `bad-releases` and `many-releases`: requests that fail during bad releases, and what many deploys leave behind.
//!
//! `RELEASES=n` sets the number of deploys.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::checks::{checked_tasks, strict_shell};
use super::{IMAGE, figure::Figure, memory, volumes::Samples};
use cluster_tests::shell::contains;
use cluster_tests::web::{Client, Load};
use cluster_tests::{Lab, paths, run, wait_for};

/// Names of the measurements of releases.
pub const ROWS: [&str; 10] = [
    "edit-plain",
    "edit-backup",
    "edit-archive",
    "edit-docker",
    "edit-examples",
    "bad-releases",
    "many-releases",
    "mistakes",
    "recovery",
    "footprint",
];

const URL: &str = "http://www.bench.test/";
const LIMIT: Duration = Duration::from_secs(300);
/// Pause after each response, which leaves processor time for the changes.
const PAUSE: Duration = Duration::from_millis(2);
/// The machine's nginx, which completes its requests at SIGQUIT.
const SERVE: &str = "ln -s usr/lib usr/lib64 /; mkdir -p /var/lib/nginx; exec /usr/sbin/nginx -e stderr -c /nginx.conf";

#[derive(Clone, Copy)]
struct Release {
    /// Name in the rows.
    name: &'static str,
    image: &'static str,
    command: &'static str,
    migration: &'static str,
    /// Port that the route names.
    port: u16,
    /// Words with which `deploy` names the cause of the failure.
    cause: &'static str,
}

const GOOD: Release = Release {
    name: "good",
    image: IMAGE,
    command: SERVE,
    migration: "true",
    port: 80,
    cause: "",
};
/// The same server on 127.0.0.1 only, where the health check finds it.
const LOOPBACK: &str = "ln -s usr/lib usr/lib64 /; mkdir -p /var/lib/nginx; sed s/80/127.0.0.1:80/ /nginx.conf >/own.conf; exec /usr/sbin/nginx -e stderr -c /own.conf";
/// Replicas and order of the updates.
const SHAPES: [(u32, &str); 3] = [(1, "stop-first"), (2, "stop-first"), (1, "start-first")];
const BAD: [Release; 6] = [
    Release {
        name: "loopback",
        command: LOOPBACK,
        cause: "listen at 0.0.0.0",
        ..GOOD
    },
    Release {
        name: "wrong-port",
        port: 81,
        cause: "listens on port 80",
        ..GOOD
    },
    Release {
        name: "crash",
        command: "echo broken program; exit 1",
        cause: "broken program",
        ..GOOD
    },
    Release {
        name: "image",
        image: "127.0.0.1:1/missing:1",
        cause: "refused",
        ..GOOD
    },
    Release {
        name: "migration",
        migration: "echo broken migration; exit 1",
        cause: "broken migration",
        ..GOOD
    },
    Release {
        name: "unhealthy",
        command: "exec sleep 1000000",
        cause: "health check",
        ..GOOD
    },
];

pub(super) fn up(bin_dir: &Path, nodes: usize) -> Result<Lab> {
    let lab = Lab::builder().nodes(nodes).bin_dir(bin_dir.into()).up()?;
    let image = paths::image("busybox")?.display().to_string();
    shell(&lab, &format!("clusterctl image load -i '{image}'"))?.checked()?;
    Ok(lab)
}

/// Runs a script in the folder `/srv` of the first node.
pub(super) fn shell(lab: &Lab, script: &str) -> Result<cluster_tests::Output> {
    let script = format!("cd /srv; exec 2>&1; {script}");
    run::with_timeout(&mut lab.node(1).command(strict_shell(&script))?, &[], LIMIT)
}

fn deploy(
    lab: &Lab,
    release: Release,
    (replicas, order): (u32, &str),
) -> Result<cluster_tests::Output> {
    let Release {
        name,
        image,
        command,
        migration,
        port,
        ..
    } = release;
    let script = format!(
        "cat >compose.yml <<'END'
services:
  web:
    image: {image}
    command: [sh, -ec, '{command}']
    stop_signal: SIGQUIT
    environment: {{RELEASE: {name}}}
    volumes: ['/usr:/usr:ro']
    configs: [nginx.conf]
    healthcheck: {{test: 'wget -qO /dev/null http://127.0.0.1/', interval: 2s, retries: 3}}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    x-routes: ['{URL} -> {port}']
    deploy: {{replicas: {replicas}, update_config: {{order: {order}}}}}
  migrate: {{image: '{IMAGE}', command: [sh, -ec, '{migration}'], environment: {{RELEASE: {name}}}}}
configs:
  nginx.conf:
    content: 'daemon off; user root; events {{}} http {{ access_log off; server {{ listen 80; return 200 page; }} }}'
END
clusterctl deploy s"
    );
    shell(lab, &script)
}

/// Sends POSTs, which the proxy may not repeat, to three nodes during each bad release and its rollback.
pub fn bad(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = up(bin_dir, 3)?;
    let clients: Vec<_> = lab.nodes().map(|it| Client::new(it.address())).collect();
    let mut samples = Samples::default();
    for shape @ (replicas, order) in SHAPES {
        deploy(&lab, GOOD, shape)?.checked()?;
        for client in &clients {
            client.wait_for(URL, 200)?;
        }
        for release in BAD {
            let load = Load::start(clients.clone(), "POST", URL, PAUSE);
            load.advance(100)?;
            let began = Instant::now();
            let deployed = deploy(&lab, release, shape)?;
            let seconds = began.elapsed().as_secs_f64();
            ensure!(!deployed.success(), "{}", deployed.stdout);
            contains(&deployed.stdout, &[release.cause])?;
            load.advance(100)?;
            shell(&lab, "clusterctl stack rollback s")?.checked()?;
            load.advance(100)?;
            let outcome = load.stop();
            outcome
                .failures
                .iter()
                .take(5)
                .for_each(|it| eprintln!("{it}"));
            let row = |name: &str| format!("release-{}-{replicas}-{order}-{name}", release.name);
            samples.add(vec![
                (row("sent"), "requests", outcome.sent as f64),
                (row("failed"), "requests", outcome.failures.len() as f64),
                (row("deploy"), "s", seconds),
            ]);
        }
    }
    Ok(samples.figures())
}

/// Deploys a stack in which each release has its own image, secret and project file.
fn deploy_built(lab: &Lab, number: u32, services: u32, options: &str) -> Result<()> {
    let service = |n| {
        format!(
            "  s{n}: {{build: ., stop_signal: SIGKILL, secrets: [key], volumes: ['./page:/page:ro'], \
             deploy: {{update_config: {{monitor: 1ms}}}}}}\n"
        )
    };
    let services: String = (0..services).map(service).collect();
    let script = format!(
        "mkdir -p built; cd built; echo {number} >key; echo {number} >page; head -c 100000 /dev/urandom >code
printf 'FROM {IMAGE}\\nCOPY code /\\nCMD sleep 1000000\\n' >Dockerfile
cat >compose.yml <<'END'
services:
{services}secrets: {{key: {{file: key}}}}
END
clusterctl deploy {options} s"
    );
    shell(lab, &script)?.checked().map(drop)
}

fn number(lab: &Lab, script: &str) -> Result<f64> {
    let text = shell(lab, script)?.checked()?.stdout;
    text.trim()
        .parse()
        .with_context(|| format!("{script}: {text}"))
}

/// Returns the disk usage of folders of the daemon. Retries, because `du` fails if a file is removed while it runs.
fn disk_kib(lab: &Lab, folders: &str) -> Result<f64> {
    let script = format!("cd /var/lib/clusterd; du -sxck {folders} | tail -1 | cut -f1");
    let mut kib = 0.0;
    wait_for("du succeeds", LIMIT, || {
        kib = number(lab, &script)?;
        Ok(true)
    })?;
    Ok(kib)
}

/// Measures a rollback of ten services, and the node after twenty deploys, a thousand, and two thousand.
pub fn many(bin_dir: &Path) -> Result<Vec<Figure>> {
    const IMAGES: &str = "clusterctl images -aq | sort -u";
    let last = std::env::var("RELEASES").map_or(Ok(2_000), |text| text.parse::<u32>());
    let last = last.context("invalid RELEASES")?;
    let lab = up(bin_dir, 1)?;
    let mut samples = Samples::default();
    (1..=2).try_for_each(|release| deploy_built(&lab, release, 10, ""))?;
    // Without its sources and a registry, the rollback can neither build nor pull.
    shell(&lab, &format!("rm -r built; {IMAGES} >images"))?.checked()?;
    let began = Instant::now();
    shell(&lab, "clusterctl stack rollback s")?.checked()?;
    let seconds = began.elapsed().as_secs_f64();
    let tasks = checked_tasks(lab.node(1), "s", 10)?;
    let added = number(&lab, &format!("{IMAGES} | comm -13 images - | wc -l"))?;
    samples.add(vec![
        ("rollback-10".into(), "s", seconds),
        ("rollback-10-tasks".into(), "tasks", tasks),
        ("rollback-10-new-images".into(), "images", added),
    ]);
    for release in 4..=last {
        deploy_built(&lab, release, 1, "--detach")?;
        wait_for("the release succeeds", LIMIT, || {
            let newest = "clusterctl stack history --format json s | jq -r '.[0].result'";
            Ok(shell(&lab, newest)?.stdout.trim() == "succeeded")
        })?;
        if ![20, last / 2, last].contains(&release) {
            continue;
        }
        // Project files wait an hour for their deploy.
        let files = "/var/lib/clusterd/project-files";
        shell(&lab, &format!("touch -d '2 hours ago' {files}/*"))?.checked()?;
        let is_collected = || {
            let images = number(&lab, "clusterctl images -q | sort -u | wc -l")?;
            // Beside ten builds: the base image, and the named build of the removed services, which stays for an hour.
            Ok(images <= 12.0 && number(&lab, &format!("ls {files} | wc -l"))? <= 10.0)
        };
        wait_for("ten builds and project files are left", LIMIT, is_collected)?;
        let daemon = lab.node(1).clusterd()?.context("clusterd has ended")?;
        let state = "clusterctl backup --generate-key --force state >/dev/null 2>&1; wc -c <state";
        let row = |name: &str| format!("releases-{release}-{name}");
        samples.add(vec![
            (row("state"), "KiB", number(&lab, state)? / 1024.0),
            (
                row("images-and-files"),
                "KiB",
                disk_kib(&lab, "images project-files")?,
            ),
            (row("logs"), "KiB", disk_kib(&lab, "containers")?),
            (row("events"), "KiB", disk_kib(&lab, "raft/events")?),
            (row("raft"), "KiB", disk_kib(&lab, "raft")?),
            (row("disk"), "KiB", disk_kib(&lab, ".")?),
            (row("memory"), "MiB", memory::anonymous_mib(daemon.pid)?),
        ]);
    }
    Ok(samples.figures())
}
