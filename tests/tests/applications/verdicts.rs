//! The judge's rules with real probes, proxies and containers. `scheduler/src/judge/tests.rs` has the table of their times.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

/// Prints the status of the home page after its redirects, and the version that has served it.
const VISIT: &str = "curl -sL -m 10 -w ' %{http_code}' --noproxy '*' --resolve shop.test:80:127.0.0.1 http://shop.test/";

/// Returns the settings of a site whose `/` redirects to `/login`. That page answers with `status`, which may include headers.
fn site(status: &str) -> String {
    format!(
        r#"x-web: &web
  <<: *idle
  command: nc -ll -p 80 -e /serve
  environment: [V]
  configs: [{{source: serve, target: /serve, mode: 0555}}]
  x-routes: ['http://shop.test -> 80']
  deploy: {{update_config: {{monitor: 1s}}, rollback_config: {{monitor: 100ms}}}}
configs:
  serve:
    content: |
      #!/bin/sh
      read -r _ path _
      while read -r line && [ $${{#line}} -gt 1 ]; do :; done
      [ $$path = / ] && status='302 Found\r\nLocation: /login' || status='{status}'
      [ $$V = broken -o -e /outage ] && status='500 Error'
      printf "HTTP/1.0 $$status\r\nContent-Length: $${{#V}}\r\n\r\n$$V"
"#
    )
}

fn write_site(node: Shell<'_>, status: &str, other_services: &str) -> Result<()> {
    let site = site(status);
    node.write(&format!("{site}services:\n  web: *web\n{other_services}"))
}

fn failed(node: Shell<'_>, script: &str) -> Result<String> {
    let output = node.run(script)?;
    ensure!(!output.success(), "{output:?}");
    Ok(output.stdout)
}

#[test]
fn a_first_release_warns_about_an_answer_that_fails_a_later_one() {
    in_lab(1, |[node]| {
        write_site(node, "400 Bad Request", "")?;
        contains(
            &node.ok("V=1 c deploy s")?,
            &["answered 400 (at /login", "ALLOWED_HOSTS"],
        )?;

        write_site(node, "200 OK", "")?;
        node.ok("V=2 c deploy s")?;

        write_site(node, r"302 Found\r\nLocation: /", "")?;
        contains(
            &failed(node, "V=3 c deploy s")?,
            &[
                "still waiting: ",
                "redirected in a loop",
                "SECURE_PROXY_SSL_HEADER",
                "start_period",
            ],
        )?;
        node.prints(VISIT, "2 200")
    });
}

#[test]
fn an_outage_fails_no_release_unless_a_version_without_a_verdict_has_caused_it() {
    in_lab(1, |[node]| {
        write_site(node, "200 OK", "")?;
        node.ok("V=1 c deploy s")?;

        node.ok("V=broken c deploy --detach s")?;
        // The judge has seen the wrong answer, so the next deploy closes this release as failed.
        node.prints_soon("c status", "answered 500 after it")?;
        write_site(node, "500 Error", "")?;
        contains(
            &failed(node, "V=3 c deploy s")?,
            &["answered 200 in an earlier version", "back on release 1"],
        )?;

        node.prints(VISIT, "1 200")?;

        node.ok("c exec s_web touch /outage")?;
        node.prints(
            "V=4 c deploy s",
            "answered 500 (at /login, after a redirect), and failed before",
        )
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_server_error_is_no_success_where_nothing_is_rolled_back() {
    in_lab(1, |[node]| {
        write_site(node, "200 OK", "")?;
        let output = failed(node, "V=broken c deploy s")?;
        contains(&output, &["release 1 has failed", "answered 500"])?;
        node.prints(VISIT, "broken 500")?;
        node.ok("V=2 c deploy s")?;

        let update = "c service update --update-failure-action continue --env-add V=broken s_web";
        contains(&failed(node, update)?, &["has failed", "500"])?;
        node.prints(VISIT, "broken 500")
    });
}

#[test]
fn a_wrong_answer_costs_only_the_first_replica() {
    in_lab(1, |[node]| {
        write_site(node, "200 OK", "")?;
        node.ok(
            "sed -i 's/deploy: {update/deploy: {replicas: 3, update/' compose.yml; V=1 c deploy s",
        )?;
        failed(node, "V=broken c deploy s")?;
        let broken =
            "c service ps --format json s_web | jq '[.[] | select(.release == 2)] | length'";
        ensure!(
            node.ok(broken)? == "1",
            "{}",
            node.ok("c service ps s_web")?
        );
        Ok(())
    });
}

fn worker_after_migration(command: &str) -> String {
    format!(
        "  migrate: {{<<: *idle, command: 'true', environment: [V]}}
  worker:
    <<: *idle
    command: {command}
    environment: [V]
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    deploy: {{update_config: {{monitor: 1s}}, rollback_config: {{monitor: 100ms}}}}"
    )
}

#[test]
fn after_a_migration_only_a_failed_worker_is_rolled_back() {
    in_lab(1, |[node]| {
        write_site(node, "200 OK", &worker_after_migration("sleep 9999"))?;
        node.ok("V=1 c deploy s")?;

        write_site(node, "200 OK", &worker_after_migration("sleep --typo"))?;
        contains(
            &failed(node, "V=2 c deploy s")?,
            &[
                "service s_worker is back on its earlier version",
                "the migration s_migrate has run",
                "`clusterctl stack rollback s`",
            ],
        )?;
        node.prints(VISIT, "2 200")?;
        node.prints("c exec s_worker env", "V=1")?;

        // The next failure returns to that mixture.
        write_site(node, "200 OK", &worker_after_migration("sleep 9999"))?;
        node.ok("sed -i 's/command: nc .*/command: sleep --typo/' compose.yml")?;
        contains(
            &failed(node, "V=3 c deploy s")?,
            &["back on release 2, and http://shop.test answered 200"],
        )?;
        node.prints(VISIT, "2 200")?;
        node.prints("c exec s_worker env", "V=1")?;

        contains(
            &node.ok("c stack rollback --to 1 s")?,
            &["the migration s_migrate has run since release 1"],
        )?;
        node.prints(VISIT, "1 200")
    });
}

#[test]
fn a_site_that_exits_with_0_returns_to_a_release_whose_worker_never_worked() {
    in_lab(1, |[node]| {
        let mailer = "  mailer: {<<: *idle, command: 'false', restart: 'no'}";
        write_site(node, "200 OK", mailer)?;
        failed(node, "V=1 c deploy s")?;
        node.prints_soon(VISIT, "1 200")?;

        node.ok("sed -i 's/command: nc .*/command: httpd\\n  restart: on-failure/' compose.yml")?;
        contains(
            &failed(node, "V=2 c deploy s")?,
            &["exit code 0", "back on release 1"],
        )?;
        node.prints(VISIT, "1 200")
    });
}

#[test]
fn service_update_has_the_same_judge() {
    in_lab(1, |[node]| {
        write_site(node, "200 OK", "")?;
        node.ok("V=1 c deploy s")?;

        contains(
            &failed(node, "c service update --env-add V=broken s_web")?,
            &["answered 200 before the update, and answered 500 after it"],
        )?;
        node.prints_soon(VISIT, "1 200")?;
        node.ok("c service update --env-add V=2 s_web")?;
        node.prints(VISIT, "2 200")
    });
}

#[test]
fn the_first_deploy_of_a_site_that_could_stay_names_the_setting() {
    in_lab(1, |[node]| {
        let file = site("200 OK");
        node.write(&format!(
            "{file}services: {{web: {{<<: *web, volumes: ['data:/data']}}}}\nvolumes: {{data: {{}}}}"
        ))?;
        node.prints("V=1 c deploy s", "set failure_action: rollback")?;
        let second = node.ok("V=2 c deploy s")?;
        ensure!(!second.contains("failure_action"), "{second}");
        Ok(())
    });
}
