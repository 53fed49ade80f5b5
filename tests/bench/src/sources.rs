//! Row `sources`: the time from a push to its page beside that of `deploy`, and the cost of sources at rest.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::checks::checked_objects;
use super::releases::shell;
use super::{IMAGE, figure::Figure, volumes::Samples};
use cluster_tests::{Lab, git::Repository, paths, wait_for, web::Client};

/// Names of this module's measurements.
pub const ROWS: [&str; 1] = ["sources"];

const LIMIT: Duration = Duration::from_secs(300);
const ROUNDS: u32 = 5;
const STACKS: u32 = 50;
/// The default time between two polls, so that each source has one.
const REST: Duration = Duration::from_secs(180);

/// Returns the script that writes a site with this page.
fn site(name: &str, page: u32) -> String {
    format!(
        "echo {page} >page; printf '%s\\n' 'FROM {IMAGE}' 'COPY page /www/index.html' 'CMD httpd -f -h /www' >Dockerfile
        echo 'services: {{web: {{build: ., stop_signal: SIGKILL, x-routes: [http://{name}.test -> 80]}}}}' >compose.yml"
    )
}

/// Returns the processor time of a process and of its children that have ended.
fn cpu_seconds(pid: i32) -> Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let fields = stat
        .rsplit(')')
        .next()
        .context("no name")?
        .split_whitespace();
    let ticks: Result<f64, _> = fields.skip(11).take(4).map(str::parse::<f64>).sum();
    Ok(ticks? / 100.0)
}

pub fn measure(bin_dir: &Path) -> Result<Vec<Figure>> {
    let lab = Lab::builder().nodes(1).bin_dir(bin_dir.into());
    let lab = lab.clusterd_arg("--metrics-addr=127.0.0.1:9324").up()?;
    let (git, client, mut samples) = (
        Repository::start(&lab)?,
        Client::new(lab.node(1).address()),
        Samples::default(),
    );
    let ok = |script: &str| anyhow::Ok(shell(&lab, script)?.checked()?.stdout.trim().to_owned());
    let image = paths::image("busybox")?.display().to_string();
    ok(&format!("clusterctl image load -i '{image}'"))?;
    git.push("Begin", &site("pushed", 0))?;
    ok(&format!(
        "clusterctl cluster update --dashboard https://dash.test; clusterctl stack link shop {} --allow host:pushed.test --allow image:busybox
        {}; clusterctl deploy by-hand",
        git.url,
        site("deployed", 0)
    ))?;
    let secret = ok("clusterctl stack source shop --format json | jq -r .hook_secret")?;
    let hook = format!(
        "curl -fsk --noproxy '*' --connect-to ::127.0.0.1: -X POST -H 'X-Gitlab-Token: {secret}' https://dash.test/hooks/shop"
    );
    for page in 1..=ROUNDS {
        let commit = git.push("Change", &site("pushed", page))?;
        let deploy = format!("echo {page} >page; clusterctl deploy by-hand");
        for (name, script) in [("pushed", &hook), ("deployed", &deploy)] {
            let start = Instant::now();
            let seconds = std::thread::scope(|scope| {
                let command = scope.spawn(|| ok(script));
                wait_for("the page is new", LIMIT, || {
                    Ok(client.get(&format!("http://{name}.test/"))?.body == format!("{page}\n"))
                })?;
                let seconds = start.elapsed().as_secs_f64();
                command.join().expect("a panic").map(|_| seconds)
            })?;
            samples.add(vec![(format!("page-{name}"), "s", seconds)]);
            ok(&format!("{hook}?commit={commit}"))?;
        }
    }

    git.push(
        "Rest",
        &format!(
            "echo 'services: {{a: {{image: {IMAGE}, deploy: {{replicas: 0}}}}}}' >compose.yml"
        ),
    )?;
    ok(&format!(
        "clusterctl stack rm shop by-hand; for n in $(seq {STACKS}); do clusterctl stack link s$n {} --allow image:busybox; done",
        git.url
    ))?;
    let daemon = lab.node(1).clusterd()?.context("no daemon")?.pid;
    let index = || {
        anyhow::Ok(ok("curl -fsS --noproxy '*' 127.0.0.1:9324/metrics | sed -n 's/^clusterd_raft_applied_index //p'")?.parse::<f64>()?)
    };
    let percent = || {
        let before = cpu_seconds(daemon)?;
        std::thread::sleep(REST);
        anyhow::Ok((cpu_seconds(daemon)? - before) * 100.0 / REST.as_secs_f64())
    };
    let entries = index()?;
    let earlier_polls = git.polls()?;
    let linked = percent()?;
    let polls = (git.polls()? - earlier_polls) as f64;
    // The intervals vary, so some sources poll just outside the period.
    ensure!(
        polls >= 0.8 * f64::from(STACKS),
        "{STACKS} sources made only {polls} polls"
    );
    let writes = index()? - entries;
    // Each Git link has deployed one service.
    let stacks = checked_objects(lab.node(1), "service", usize::try_from(STACKS)?)?;
    ok(&format!(
        "for n in $(seq {STACKS}); do clusterctl stack unlink s$n; done"
    ))?;
    samples.add(vec![
        ("cpu-linked".into(), "%", linked),
        ("cpu-unlinked".into(), "%", percent()?),
        ("sources-writes".into(), "entries", writes),
        ("sources-polls".into(), "requests", polls),
        ("sources-stacks".into(), "stacks", stacks),
    ]);
    Ok(samples.figures())
}
