//! A real Prometheus scrapes a lab, and evaluates the rules and the queries of the files in `docs/`.

use super::*;
use anyhow::ensure;
use cluster_tests::shell::LIMIT;
use cluster_tests::wait_for;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::process::{Child, Stdio};

const STACK: &str = r#"services:
  web:
    <<: *idle
    command: sh -c 'echo hello >/tmp/index.html; exec httpd -f -h /tmp'
    x-routes: ['http://web.test -> 80', 'https://safe.test -> 80']
    deploy: {mode: global, resources: {limits: {memory: 32M}}}
  db:
    <<: *idle
    command: sh -c 'head -c 1000000 /dev/urandom >/data/file; exec sleep 100000'
    volumes: ['data:/data', '/srv/a "b" \c:/odd']
    deploy: {placement: {constraints: [node.role==manager]}}
  crash: {<<: *idle, command: 'false', deploy: {restart_policy: {delay: 1s, max_attempts: 2}}}
  nowhere: {<<: *idle, deploy: {placement: {constraints: [node.hostname==none]}}}
volumes:
  data: {x-standby: {every: 5s}}"#;

/// Conditions that hold once the stack has settled.
const FACTS: [&str; 17] = [
    "sum(up) == 3",
    "sum(clusterd_raft_leader) == 1 and sum(clusterd_raft_has_leader) == 2",
    "sum(clusterd_raft_peer_reachable) == 2 and min(clusterd_raft_applied_index) > 5",
    "sum(clusterd_scheduler_pass_duration_seconds_count) > 2",
    "sum(clusterd_scheduler_pending_tasks) == 1",
    "sum(clusterd_cluster_node_ready) == 3",
    "sum(clusterd_service_desired_tasks) == 6 and sum(clusterd_service_ready_tasks) == 4",
    r#"count(clusterd_task_memory_bytes{stack="s", service="s_web"} > 10000 < 30e6) == 3"#,
    "sum(clusterd_task_memory_limit_bytes) == 3 * 32 * 2^20",
    r#"clusterd_task_cpu_seconds_total{task="s_db.1"} > 0"#,
    r#"clusterd_task_restarts_total{stack="s", task="s_crash.1"} == 2"#,
    r#"clusterd_findings{kind="tasks_missing", severity="fault"} == 2"#,
    r#"clusterd_volume_missing_copies{volume="/srv/a \"b\" \\c"} == 0"#,
    r#"clusterd_volume_standby_age_seconds{stack="s", volume="s_data"} < 60"#,
    r#"time() - clusterd_volume_backup_last_success_timestamp_seconds{volume="s_data"} < 600"#,
    r#"clusterd_route_requests_total{route="http://web.test", service="s_web", code="2xx"} == 1"#,
    r#"clusterd_certificate_expiry_timestamp_seconds{host="safe.test"} > time()"#,
];

#[derive(Deserialize)]
struct Dashboard {
    panels: Vec<Panel>,
}

#[derive(Deserialize)]
struct Panel {
    #[serde(default)]
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    expr: String,
}

#[derive(Deserialize)]
struct Answer {
    data: Samples,
}

#[derive(Deserialize)]
struct Samples {
    result: Vec<serde::de::IgnoredAny>,
}

/// Prometheus in a node, on its loopback.
struct Prometheus<'a> {
    node: Shell<'a>,
    process: Child,
}

impl<'a> Prometheus<'a> {
    fn start(lab: &Lab, node: Shell<'a>) -> Result<Self> {
        let targets: Vec<_> = lab
            .nodes()
            .map(|it| format!("{}:{PORT}", it.address()))
            .collect();
        let config = format!(
            "global: {{scrape_interval: 3s, evaluation_interval: 1s}}\nrule_files: [rules.yml]\n\
             scrape_configs: [{{job_name: clusterd, static_configs: [{{targets: {targets:?}}}]}}]"
        );
        for (name, text) in [
            ("rules.yml", doc("prometheus-rules.yml")?),
            ("prometheus.yml", config),
        ] {
            node.ok(&format!("cat >{name} <<'END'\n{text}\nEND"))?;
        }
        node.ok("promtool check rules --lint-fatal rules.yml")?;
        let mut command = node.0.command([
            "prometheus",
            "--config.file=/srv/prometheus.yml",
            "--storage.tsdb.path=/srv/prometheus",
            "--web.listen-address=127.0.0.1:9090",
            "--log.level=warn",
        ])?;
        let process = command.stdin(Stdio::null()).spawn()?;
        Ok(Self { node, process })
    }

    /// Waits until a query has a result.
    fn finds(&self, query: &str) -> Result<()> {
        let (data, url) = (
            format!("query={query}"),
            "http://127.0.0.1:9090/api/v1/query",
        );
        wait_for(query, LIMIT, || {
            let words = [
                "curl",
                "--noproxy",
                "*",
                "-sS",
                "--data-urlencode",
                &data,
                url,
            ];
            let text = self.node.0.run_ok(words)?;
            let answer: Answer = serde_json::from_str(&text).context(text.clone())?;
            Ok(!answer.data.result.is_empty())
        })
    }
}

impl Drop for Prometheus<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the names of metrics in a text, without the endings of a histogram's series.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names = words.filter(|word| word.starts_with("clusterd_") || word.starts_with("process_"));
    let family = |name| {
        let mut endings = ["_bucket", "_sum", "_count"].into_iter();
        endings
            .find_map(|end| str::strip_suffix(name, end))
            .unwrap_or(name)
    };
    names.map(family).collect()
}

/// Returns the manual's row for each metric of some scrapes.
fn manual_rows(scrapes: &str) -> Vec<String> {
    let row = |family: &str| {
        let mut lines = family.lines();
        let (name, help) = lines.next()?.split_once(' ')?;
        let kind = if lines.next()?.ends_with("histogram") {
            " A histogram."
        } else {
            ""
        };
        let pairs = lines
            .next()?
            .split_once('{')
            .unwrap_or_default()
            .1
            .split("\",");
        let labels = pairs
            .filter_map(|pair| Some(pair.split_once('=')?.0))
            .filter(|label| *label != "le");
        Some(format!(
            "| `{name}` | {} | {help}{kind} |",
            Vec::from_iter(labels).join(", ")
        ))
    };
    Vec::from_iter(BTreeSet::from_iter(
        scrapes.split("# HELP ").filter_map(row),
    ))
}

fn check_docs(lab: &Lab, prometheus: &Prometheus<'_>) -> Result<()> {
    let all = lab.nodes().map(|node| checked_metrics(Shell(node)));
    let all = all.collect::<Result<Vec<_>>>()?.join("\n");
    let exported = names(&all);
    cluster_tests::manual::check_table(
        "reference/metrics.md",
        "| Metric | Labels | Meaning |",
        &manual_rows(&all),
    );
    let (rules, dashboard) = (doc("prometheus-rules.yml")?, doc("grafana-dashboard.json")?);
    for named in [names(&rules), names(&dashboard)] {
        let unknown: Vec<_> = named.difference(&exported).collect();
        ensure!(
            named.len() > 15 && unknown.is_empty(),
            "not exported: {unknown:?}"
        );
    }
    let panels = serde_json::from_str::<Dashboard>(&dashboard)?.panels;
    for target in panels.iter().flat_map(|panel| &panel.targets) {
        let query = target.expr.replace("$__rate_interval", "1m");
        prometheus.finds(&query.replace("$stack", ".*").replace("$service", ".*"))?;
    }
    Ok(())
}

fn scenario(lab: &Lab) -> Result<()> {
    let [first, second, worker] = [1, 2, 3].map(|number| Shell(lab.node(number)));
    let prometheus = Prometheus::start(lab, worker)?;
    load_busybox(first)?;
    first.write(STACK)?;
    first.ok(r#"mkdir 'a "b" \c'; touch 'a "b" \c/file'; c deploy -d s"#)?;
    first.ok("echo 'correct horse battery' >pass; c repository create --passphrase-file pass near /mnt/backups")?;
    first.prints_soon("c exec s_db wc -c /data/file", "1000000")?;
    first.ok("c volume backup --to near s_data")?;
    first.ok("c backup --passphrase-file pass state.backup")?;
    first.prints_soon("c service ls", "3/3")?;
    let request = format!(
        "curl --noproxy '*' -fsS -H 'Host: web.test' http://{}/",
        worker.0.address()
    );
    first.prints_soon(&request, "hello")?;
    for fact in FACTS {
        prometheus.finds(fact)?;
    }
    check_docs(lab, &prometheus)?;
    prometheus.finds(r#"ALERTS{alertname="ClusterdTasksMissing", object="s_nowhere"}"#)?;
    prometheus.finds(r#"absent(ALERTS{alertname="ClusterdNoLeader"})"#)?;

    first.ok("c service rm s_web")?;
    prometheus.finds(r#"absent({service="s_web", __name__=~"clusterd_.*"})"#)?;

    // Without a quorum, the leader and the follower answer, and leave out the cluster's objects.
    second.0.drop_packets_from(&[first.0.address()])?;
    prometheus.finds("sum(up) == 3 and sum(clusterd_raft_has_leader) == 0")?;
    prometheus.finds(r#"ALERTS{alertname="ClusterdNoLeader"}"#)?;
    let metrics = checked_metrics(first)? + &checked_metrics(second)?;
    contains(
        &metrics,
        &["clusterd_raft_term ", "clusterd_task_memory_bytes{"],
    )?;
    ensure!(!metrics.contains("clusterd_service_"), "{metrics}");
    Ok(())
}

#[test]
fn prometheus_gets_every_documented_metric_and_evaluates_the_rules() -> Result<()> {
    let lab = builder(3).managers(2).up()?;
    lab.passes(scenario(&lab));
    Ok(())
}
