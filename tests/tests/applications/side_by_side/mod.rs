//! Visitors reach a release only once it has passed.

mod memory;
mod second_day;
mod upgrade;

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

const SITE: &str = "-H Host:shop.test http://127.0.0.1/";
const PORT: &str = "http://127.0.0.1:8080/";

/// A web server whose behaviour depends on `$V`. It answers with that value, and with the status in `/status` if that exists.
const SERVER: &str = r#"#!/bin/sh
read -r _ path _
while read -r line && [ ${#line} -gt 1 ]; do :; done
status=$(cat /status 2>/dev/null || echo 200)
case $V:$path in errors:* | cart:/cart) status=500 ;; esac
printf "HTTP/1.0 $status X\r\nContent-Length: ${#V}\r\n\r\n$V"
"#;

/// Starts the server. A `loading` version listens, and crashes before its first response. A `slow` version answers 502 until `/status` is removed, like a proxy in front of a program that is loading.
const START: &str = r#"#!/bin/sh
case $V in crash) exit 1 ;; loading) exec timeout 3 nc -ll -p 9000 -e sleep 3 ;; slow*) echo 502 >/status ;; esac
exec nc -ll -p 9000 -e /serve
"#;

/// An application behind a web server, and a worker that records each of its starts in a volume.
const SHOP: &str = "x-app: &app {<<: *idle, image: app, build: app, environment: [V]}
services:
  front: {<<: *idle, command: nc -ll -p 80 -e nc app 9000, depends_on: [app], x-routes: ['http://shop.test -> 80']}
  app: {<<: *app, command: /start, deploy: {update_config: {monitor: '${MONITOR:-1s}'}}}
  worker: {<<: *app, command: [sh, -c, 'echo $$V >>/data/starts; exec sleep 9999'], volumes: ['data:/data']}
volumes: {data: {}}";

fn write_project(node: Shell<'_>, compose: &str) -> Result<()> {
    node.ok(&format!(
        "mkdir -p app; cat >app/serve <<'END'\n{SERVER}END\ncat >app/start <<'END'\n{START}END\n\
         chmod +x app/*; printf 'FROM busybox:1\\nCOPY serve start /\\n' >app/Dockerfile"
    ))?;
    node.write(compose)
}

fn visit(address: &str) -> String {
    format!("curl -s -m 60 --noproxy '*' -w ' %{{http_code}}\\n' {address}")
}

/// Starts a visitor who sends one request after the other, until [`answers`] ends that.
fn start_visitor(node: Shell<'_>, address: &str) -> Result<()> {
    let visit = visit(address);
    node.ok(&format!(
        "rm -f stop stopped; : >answers
         (until [ -e stop ]; do {visit} >>answers || true; sleep 0.05; done; touch stopped) >/dev/null 2>&1 &"
    ))?;
    node.prints_soon("cat answers", "200")
}

/// Returns the visitor's answers in their order, without repetitions.
fn answers(node: Shell<'_>) -> Result<Vec<String>> {
    node.prints_soon("touch stop; ls", "stopped")?;
    let lines = node.ok("uniq answers")?;
    Ok(lines.lines().map(str::to_owned).collect())
}

/// Returns the ids of the running tasks of some services that have this traffic.
fn tasks(node: Shell<'_>, services: &str, traffic: &str) -> Result<String> {
    node.ok(&tasks_script(services, traffic))
}

fn tasks_script(services: &str, traffic: &str) -> String {
    format!(
        r#"for name in {services}; do c service ps --format json $name | jq -r '.[]
             | select(.desired == "running" and .status.state == "running" and (.traffic // "admitted") == "{traffic}") | .id'; done"#
    )
}

/// Waits for a task of a service with this traffic, and returns its id.
fn await_task(node: Shell<'_>, service: &str, traffic: &str) -> Result<String> {
    let script = tasks_script(service, traffic);
    node.prints_soon(&format!("[ -n \"$({script})\" ] && echo found"), "found")?;
    tasks(node, service, traffic)
}

fn await_release(node: Shell<'_>, result: &str) -> Result<()> {
    node.prints_soon(
        "c stack history --format json s | jq -r '.[0].result'",
        result,
    )
}

#[test]
fn no_visitor_and_no_worker_meets_a_bad_release() {
    in_lab(1, |[node]| {
        write_project(node, SHOP)?;
        node.ok("V=1 c deploy s")?;
        let old = tasks(node, "s_front s_app s_worker", "admitted")?;
        start_visitor(node, SITE)?;

        node.fails(
            "V=crash c deploy s",
            "no visitor has reached the new version",
        )?;
        node.fails("V=errors c deploy s", "answered 500 after it")?;
        ensure!(tasks(node, "s_front s_app s_worker", "admitted")? == old);
        node.prints(
            "c stack rollback --plan s",
            "had already returned to release 1 by itself",
        )?;

        contains(
            &node.ok("V=2 c deploy s")?,
            &[
                "s_app starts beside its old version, and is tested first",
                "s_front starts beside its old version, to test the new s_app",
                "s_worker stops first, once s_app has passed",
            ],
        )?;
        let answers = answers(node)?;
        ensure!(answers == ["1 200", "2 200"], "{answers:?}");
        let starts = node.ok("c exec s_worker cat /data/starts")?;
        ensure!(starts == "1\n2", "{starts}");
        let retired = tasks_script("s_front s_app", "retired");
        node.prints_soon(&format!("echo \"retired: [$({retired})]\""), "retired: []")
    });
}

#[test]
fn the_old_tasks_serve_again_after_a_late_failure_or_a_rollback() {
    in_lab(1, |[node]| {
        write_project(node, SHOP)?;
        node.ok("V=1 c deploy s")?;
        let old = tasks(node, "s_front s_app", "admitted")?;

        // Only visitors ask for this page.
        start_visitor(node, &format!("{SITE}cart"))?;
        node.fails(
            "V=cart MONITOR=1m c deploy s",
            "requests that worked before",
        )?;
        ensure!(tasks(node, "s_front s_app", "admitted")? == old);
        let seen = answers(node)?;
        ensure!(seen == ["1 200", "cart 500", "1 200"], "{seen:?}");

        start_visitor(node, SITE)?;
        node.ok("V=2 MONITOR=5m c deploy --detach s")?;
        node.prints_soon("cat answers", "2 200")?;
        node.prints("c service ps s_app", "(retired)")?;
        node.ok("c stack rollback s")?;
        ensure!(tasks(node, "s_front s_app", "admitted")? == old);
        node.prints("c exec s_worker env", "V=1")?;
        let seen = answers(node)?;
        ensure!(seen == ["1 200", "2 200", "1 200"], "{seen:?}");
        Ok(())
    });
}

#[test]
fn a_trial_outlasts_a_second_deploy_and_the_loss_of_the_leader() {
    in_lab(3, |[first, second, _]| {
        write_project(first, SHOP)?;
        first.ok("V=1 c deploy s")?;
        start_visitor(second, SITE)?;

        first.ok("V=slow1 c deploy --detach s")?;
        let replaced = await_task(first, "s_app", "candidate")?;
        first.prints("c exec s_app env", "V=1")?;
        first.ok("V=slow2 c deploy --detach s")?;
        let candidates = tasks_script("s_app", "candidate");
        first.prints_soon(&format!("({candidates}) | grep -vc {replaced}"), "1")?;
        let candidate = tasks(first, "s_app", "candidate")?;

        first.0.kill()?;
        first.0.start()?;
        second.prints_soon(&format!("c exec {candidate} rm /status; echo done"), "done")?;
        await_release(second, "succeeded")?;

        let answers = answers(second)?;
        ensure!(answers == ["1 200", "slow2 200"], "{answers:?}");
        let starts = second.ok("c exec s_worker cat /data/starts")?;
        ensure!(starts == "1\nslow2", "{starts}");
        Ok(())
    });
}

#[test]
fn all_replicas_have_to_pass() {
    in_lab(1, |[node]| {
        let stateless = WITH_DATA.replace("volumes: ['data:/data']", "scale: 2");
        write_project(node, &stateless)?;
        node.ok("V=1 c deploy s")?;
        start_visitor(node, SITE)?;

        node.ok("V=slow c deploy --detach s")?;
        let candidates = tasks_script("s_app", "candidate");
        node.prints_soon(&format!("({candidates}) | wc -l"), "2")?;
        node.prints_soon("c status", "answered 502")?;
        node.ok(&format!("c exec $( ({candidates}) | head -n 1) rm /status"))?;
        // A change of the other answer shows that the judge has probed both tasks since.
        let second = node.ok(&format!("({candidates}) | tail -n 1"))?;
        node.ok(&format!("c exec {second} sh -c 'echo 504 >/status'"))?;
        node.prints_soon("c status", "answered 504")?;
        node.ok(&format!("c exec {second} rm /status"))?;
        await_release(node, "succeeded")?;

        let answers = answers(node)?;
        ensure!(answers == ["1 200", "slow 200"], "{answers:?}");
        Ok(())
    });
}

#[test]
fn a_published_port_loses_no_connection() {
    in_lab(1, |[node]| {
        write_project(
            node,
            "services:
  app: {<<: *idle, image: app, build: app, environment: [V], command: /start, ports: ['8080:9000'], deploy: {update_config: {monitor: 1s}}}",
        )?;
        node.ok("V=1 c deploy s")?;
        start_visitor(node, PORT)?;
        node.fails("V=crash c deploy s", "back on release 1")?;
        node.fails("V=loading c deploy s", "no visitor has reached")?;
        node.ok("V=2 c deploy s")?;
        let answers = answers(node)?;
        ensure!(answers == ["1 200", "2 200"], "{answers:?}");
        Ok(())
    });
}

/// A routed application with a volume, which has to stop first.
const WITH_DATA: &str = "services:
  app:
    <<: *idle
    image: app
    build: app
    command: /start
    environment: [V]
    volumes: ['data:/data']
    x-routes: ['http://shop.test -> 9000']
    deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 100ms}}
volumes: {data: {}}";

#[test]
fn requests_wait_until_a_task_that_stops_first_has_passed() {
    in_lab(1, |[node]| {
        write_project(node, WITH_DATA)?;
        node.ok("V=1 c deploy s")?;
        start_visitor(node, SITE)?;

        contains(
            &node.ok("V=slow c deploy --detach s")?,
            &[
                "s_app stops first: it writes to volume s_data",
                "set order: start-first",
            ],
        )?;
        await_task(node, "s_app", "held")?;
        node.prints_soon("c status", "answered 502")?;
        node.ok("c exec s_app rm /status")?;
        await_release(node, "succeeded")?;
        let seen = answers(node)?;
        ensure!(seen == ["1 200", "slow 200"], "{seen:?}");

        node.ok("V=2 c deploy s")?;
        start_visitor(node, SITE)?;
        node.fails("V=errors c deploy s", "back on release 3")?;
        let seen = answers(node)?;
        ensure!(seen == ["2 200"], "{seen:?}");
        Ok(())
    });
}

#[test]
fn a_web_server_holds_requests_for_an_application_that_stops_first() {
    in_lab(1, |[node]| {
        write_project(
            node,
            &SHOP.replace("{monitor:", "{order: stop-first, monitor:"),
        )?;
        node.ok("V=1 c deploy s")?;

        node.ok("V=errors c deploy --detach s")?;
        node.prints_soon("c status", "answered 500")?;
        node.prints(&visit(SITE), "1 200")?;
        await_release(node, "failed")?;

        node.ok("V=slow c deploy --detach s")?;
        node.prints_soon("c status", "answered 502")?;
        // The status 000 means that no response has come in time.
        node.fails(&format!("{} -m 1", visit(SITE)), "000")?;
        node.ok("c exec s_app rm /status")?;
        node.prints(&visit(SITE), "slow 200")
    });
}

#[test]
fn the_cluster_setting_decides_unless_the_file_has_an_order() {
    in_lab(1, |[node]| {
        write_project(node, SHOP)?;
        node.ok("V=1 c deploy s; c cluster update --side-by-side=false")?;
        let fix = "clusterctl cluster update --side-by-side=true";
        contains(
            &node.ok("V=2 c deploy --plan s")?,
            &["stops first: the cluster has --side-by-side=false", fix],
        )?;

        write_project(
            node,
            &SHOP.replace("{monitor:", "{order: start-first, monitor:"),
        )?;
        node.prints("V=2 c deploy --plan s", "to test the new s_app")?;

        write_project(node, SHOP)?;
        node.ok(fix)?;
        node.prints(
            "V=1 c deploy --plan s",
            "with new code, s_app starts beside",
        )?;
        node.prints("V=2 c deploy --plan s", "to test the new s_app")?;

        write_project(
            node,
            &SHOP.replace("{monitor:", "{order: stop-first, monitor:"),
        )?;
        node.prints(
            "V=2 c deploy --plan s",
            "stops first: the file sets order: stop-first",
        )
    });
}
