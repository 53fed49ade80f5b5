//! Tasks keep serving through failed deploys, drains and short outages.

use anyhow::{Result, ensure};
use cluster_tests::lab::links::Cut;
use cluster_tests::requests::{Clients, compose_file, fetch};
use cluster_tests::shell::{LIMIT, Shell, contains, in_lab};
use cluster_tests::wait_for;

/// Returns a field of each running task of a service, one per line.
fn running(node: Shell<'_>, service: &str, field: &str) -> Result<String> {
    let filter = r#".[] | select(.desired == "running" and .status.state == "running")"#;
    node.ok(&format!(
        "c service ps --format json {service} | jq -r '{filter} | {field}' | sort"
    ))
}

fn runs_on_all(node: Shell<'_>, service: &str, hosts: &str) -> Result<()> {
    wait_for(format!("{service} runs on {hosts}"), LIMIT, || {
        Ok(running(node, service, ".hostname")?.replace('\n', " ") == hosts)
    })
}

#[test]
fn a_deploy_that_cannot_work_stops_no_task() {
    in_lab(1, |[node]| {
        let file = |settings: &str| {
            format!(
                "services: {{web: {{<<: *idle, secrets: [key], {settings}}}}}\nsecrets: {{key: {{file: key}}}}"
            )
        };
        node.ok("echo first >key")?;
        node.deploy(&file(""))?;
        let old = running(node, "s_web", ".id")?;
        for (settings, warning, reason) in [
            (
                "image: '127.0.0.1:1/web:2'",
                "until a node has 127.0.0.1:1/web:2",
                "rejected",
            ),
            (
                "deploy: {placement: {constraints: [node.labels.disk==ssd]}}",
                "until a node can run the new ones",
                "pending: no suitable node",
            ),
        ] {
            node.write(&file(settings))?;
            node.prints("c deploy --plan s", warning)?;
            let failed = node.run("c deploy --timeout 4 s")?;
            ensure!(!failed.success(), "{failed:?}");
            contains(
                &failed.stdout,
                &[reason, "the earlier tasks of s_web keep running"],
            )?;
            ensure!(
                running(node, "s_web", ".id")? == old,
                "{settings} has stopped the task"
            );
            node.prints_soon("c status", "the update of service s_web waits")?;
            node.prints("c exec s_web.1 cat /run/secrets/key", "first")?;
        }

        // The successor can't start first, and the secret's first version outlasts the update.
        let limited = "deploy: {update_config: {order: start-first, monitor: 1ms}, placement: {max_replicas_per_node: 1}}";
        node.deploy(&file(limited))?;
        node.ok("echo second >key")?;
        contains(
            &node.deploy(&file(limited))?,
            &["stops each old task first", "max_replicas_per_node"],
        )?;
        node.prints_soon(
            "c service inspect s_web | jq -r '.[0].update.state'",
            "completed",
        )?;
        node.prints("c exec s_web cat /run/secrets/key", "second")?;
        node.ok("c service rollback s_web")?;
        node.prints("c exec s_web cat /run/secrets/key", "first")
    });
}

#[test]
fn a_failed_migration_leaves_the_old_app_and_a_crash_loop_its_first_log() {
    in_lab(1, |[node]| {
        let file = |version: u32, migration: &str| {
            format!(
                "services:
  app:
    <<: *idle
    environment: {{VERSION: {version}}}
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
  migrate: {{<<: *idle, restart: 'no', command: [sh, -c, '{migration}']}}"
            )
        };
        node.deploy(&file(1, "true"))?;
        let old = running(node, "s_app", ".id")?;
        node.write(&file(2, "sleep 3; echo no such column; exit 1"))?;
        node.fails("c deploy s", "no such column")?;
        ensure!(
            running(node, "s_app", ".id")? == old,
            "the app was replaced"
        );
        node.deploy(&file(2, "echo fixed"))?;
        node.prints("c exec s_app env", "VERSION=2")?;

        let script = "test -e /data/broken || echo the cause; touch /data/broken; echo a consequence; exit 1";
        node.ok(&format!(
            "c service create --detach --name loop --restart-delay 50ms --mount source=loop,target=/data busybox:1 sh -c '{script}'"
        ))?;
        // More than the cluster's history, and than the logs that a node keeps.
        node.prints_soon(
            "c service ps --format json loop | jq '.[0].restarts > 25'",
            "true",
        )?;
        node.prints("c service ps loop", " restarts)")?;
        // A starting daemon removes old logs.
        node.0.stop()?;
        node.0.start()?;
        let restarts = "c service ps --format json loop | jq '.[0].restarts'";
        node.prints_soon(&format!("{restarts} >count"), "")?;
        node.prints_soon(
            &format!("echo more $(($({restarts}) > $(cat count) + 1))"),
            "more 1",
        )?;
        node.prints("c service logs loop", "the cause")
    });
}

#[test]
fn health_checks_reach_their_own_service_and_peers_that_are_starting() {
    in_lab(1, |[node]| {
        let server = |name: &str, peer: &str, page: &str, more: &str| {
            format!(
                "  {name}:
    <<: *idle
    command: sh -c 'mkdir /www; echo {page} >/www/index.html; exec httpd -f -h /www'
    healthcheck: {{test: 'timeout 2 wget -qO- http://{peer}/ | grep good', interval: 500ms, retries: 1000}}
    deploy: {{update_config: {{order: start-first}}, {more}}}\n"
            )
        };
        let file = |page: &str| {
            let web = server("web", "web", page, "");
            let (a, b) = (
                server("a", "b", "good", ""),
                server("b", "a", "good", "endpoint_mode: dnsrr"),
            );
            format!("services:\n{web}{a}{b}")
        };
        node.deploy(&file("good"))?;
        let old = running(node, "s_web", ".id")?;
        // The old task must not answer the check of the new one.
        node.write(&file("bad"))?;
        node.ok("c deploy --detach s")?;
        node.waits("s_web", "its health check fails")?;
        node.fails(
            "c deploy --timeout 3 s",
            "the earlier tasks of s_web keep running",
        )?;
        ensure!(
            running(node, "s_web", ".id")? == old,
            "a broken version was accepted"
        );
        node.ok("for n in 1 2 3 4 5 6; do c exec s_a wget -qO- http://web/ | grep good; done")
            .map(drop)
    });
}

#[test]
fn an_app_starts_after_its_database_also_after_a_reboot() {
    in_lab(1, |[node]| {
        // Like MySQL, the database first runs a temporary server, which an early check would find.
        node.deploy(
            "services:
  db:
    <<: *idle
    command: sh -c 'touch /up; sleep 1; rm /up; sleep 2; mkdir /www; echo ok >/www/index.html; httpd -h /www; touch /up; sleep 100000'
    healthcheck: {test: ls /up, interval: 2s, retries: 30}
  app:
    <<: *idle
    command: sh -c 'timeout 5 wget -qO- http://db/ >/seen; sleep 100000'
    restart: 'no'
    depends_on: {db: {condition: service_healthy}}",
        )?;
        node.prints_soon("c exec s_app cat /seen", "ok")?;
        node.0.reboot()?;
        node.waits("s_app", "the machine was restarted")?;
        node.prints_soon("c exec s_app cat /seen", "ok")
    });
}

#[test]
fn a_short_cut_moves_no_task_and_a_rebalance_undoes_a_long_one() {
    in_lab(1, |[one, two]| {
        one.ok("c cluster update --replace-after 10m")?;
        one.deploy(&compose_file("one", 2))?;
        runs_on_all(one, "s_web", "node1 node2")?;
        let before = running(one, "s_web", ".id")?;
        let is_down =
            || one.prints_soon("c node inspect node2 | jq -r '.[0].status.state'", "down");
        two.0.cut(Cut::Silent)?;
        is_down()?;
        // The absent task leaves names and ports.
        let addresses = "c exec s_web.$(c service ps --format json -f node=node1 s_web | jq '.[0].slot') \
                         nslookup -type=a tasks.web | grep -c '^Address: .*[0-9]$' | sed 's/^/count /'";
        let alone = wait_for("one address is left", LIMIT, || {
            Ok(one.ok(addresses)? == "count 1")
        });
        alone.or_else(|error| {
            one.ok(addresses)
                .and_then(|found| Err(error.context(found)))
        })?;
        for _ in 0..12 {
            fetch(one.0.address())?;
        }
        two.0.heal()?;
        one.prints_soon("c service ls", "2/2")?;
        ensure!(
            running(one, "s_web", ".id")? == before,
            "a short cut has replaced a task"
        );

        one.ok("c cluster update --replace-after 5s")?;
        two.0.cut(Cut::Silent)?;
        runs_on_all(one, "s_web", "node1 node1")?;
        two.0.heal()?;
        one.prints_soon(
            "c service ps --format json -f node=node2 s_web | jq -r '.[0].status.state'",
            "shutdown",
        )?;
        wait_for("node2 answers", LIMIT, || {
            fetch(two.0.address()).map(|_| true)
        })?;

        let clients = Clients::start([one.0.address(), two.0.address()]);
        contains(
            &one.ok("c rebalance --plan")?,
            &["node1", "node2", "1 task would move"],
        )?;
        one.prints("c rebalance", "Moved 1 task.")?;
        runs_on_all(one, "s_web", "node1 node2")?;
        one.prints("c rebalance", "No move")?;

        // The drain of a single replica's node.
        one.ok("c service scale s_web=1")?;
        let host = running(one, "s_web", ".hostname")?;
        one.ok(&format!("c node drain {host}"))?;
        runs_on_all(
            one,
            "s_web",
            if host == "node1" { "node2" } else { "node1" },
        )?;
        let (sent, failures) = (clients.sent(), clients.stop()?);
        ensure!(
            sent > 20 && failures.is_empty(),
            "of {sent} requests failed: {failures:?}"
        );
        Ok(())
    });
}
