//! `route stats`, the filters of `route logs`, and the findings about load.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};
use cluster_tests::web::Client;

/// `/cgi-bin/page` takes the seconds in `/tmp/delay`, `/cgi-bin/error` fails, and `/cgi-bin/stream` begins at once and lasts.
const STACK: &str = r#"
services:
  web:
    <<: *idle
    x-routes: ['http://shop.test -> 80', 'http://stream.test -> 80']
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin; cd /www/cgi-bin; echo 0 >/tmp/delay
        printf '#!/bin/sh\nsleep $$(cat /tmp/delay); echo; echo page' >page
        printf '#!/bin/sh\necho Status: 503; echo' >error
        printf '#!/bin/sh\necho; echo first; sleep 4' >stream
        chmod +x *; exec httpd -f -h /www"#;
const PAGE: &str = "http://shop.test/cgi-bin/page";

fn counted(nodes @ [manager, _]: [Shell<'_>; 2]) -> Result<()> {
    manager.deploy(STACK)?;
    let clients = nodes.map(|node| Client::new(node.0.address()));
    for client in &clients {
        client.wait_for("http://stream.test/none", 404)?;
        for _ in 0..10 {
            client.get(PAGE)?.with_status(200)?;
        }
        client
            .get("http://shop.test/cgi-bin/error")?
            .with_status(503)?;
    }
    clients[0].get("http://stream.test/cgi-bin/stream")?;
    manager.ok("c exec s_web sh -c 'echo 4 >/tmp/delay'")?;
    for client in &clients {
        client.get(PAGE)?;
    }
    let figures = "map([.requests, .errors, .median_us < 3e6, .p95_us > 3e6])";
    manager.prints_soon(
        &format!("c route stats --format json | jq -c '{figures}'"),
        "[[24,2,true,true],",
    )?;
    // The long response had begun at once.
    manager.prints(
        "c route stats --format json | jq '.[1].p95_us < 3e6'",
        "true",
    )?;
    manager.prints(
        "c route stats --since 1d --format json shop.test | jq 'map(.requests) | add'",
        "24",
    )?;
    contains(
        &manager.ok("c route stats --since 10m s_web")?,
        &["95TH PERCENTILE", "s 1"],
    )?;
    for (options, lines) in [
        ("--status 5xx", 2),
        ("--status 200 --min-duration 4s", 2),
        ("--since 1h", 24),
        ("--since 2999-01-01", 0),
    ] {
        let found = manager.ok(&format!("c route logs {options} shop.test"))?;
        ensure!(found.lines().count() == lines, "{options}: {found}");
    }
    Ok(())
}

#[test]
fn requests_errors_and_latency_are_added_up_over_the_nodes() {
    in_lab(1, counted);
}

#[test]
#[ignore = "long: waits for a slow minute"]
fn a_slow_site_and_a_service_at_its_limit_are_findings_until_they_are_cured() {
    in_lab(1, |[node]: [Shell<'_>; 1]| {
        let leak = "
  leak:
    <<: *idle
    command: sh -c 'while sleep 10; do dd if=/dev/zero of=/dev/null bs=24M count=1 || true; done'
    deploy: {resources: {limits: {memory: 16M}}}";
        node.deploy(&format!("{STACK}{leak}"))?;
        let client = Client::new(node.0.address());
        let load = cluster_tests::web::Load::start(
            vec![client],
            "GET",
            PAGE,
            std::time::Duration::from_millis(50),
        );
        load.advance(100)?;
        node.prints_soon("c status", "service s_leak has run out of memory")?;
        node.ok("c exec s_web sh -c 'echo 3 >/tmp/delay'")?;
        load.advance(10)?;
        node.prints_soon(
            "c status",
            "http://shop.test is slow: service s_web answers in 3.",
        )?;
        node.ok("c exec s_web sh -c 'echo 0 >/tmp/delay'")?;
        let of_load = r#"c status --format json | jq -r '.findings[] | select(.kind == "at_limit" or .kind == "slow_route")"#;
        node.ok(&node.ok(&format!("{of_load}.cures[0].command'"))?)?;
        node.prints_soon(&format!("{of_load}.kind' | wc -l"), "0")?;
        load.stop().check()
    });
}
