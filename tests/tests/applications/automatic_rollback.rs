//! A failed release is undone as a whole, unless a service's data forbids that.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};
use cluster_tests::wait_for;

const CURL: &str = "curl -s -m 5 --noproxy '*' -H 'Host: shop.test' http://127.0.0.1";

/// Returns the output of a deploy that must fail.
fn failed_deploy(node: Shell<'_>) -> Result<String> {
    let deploy = node.run("c deploy s")?;
    ensure!(!deploy.success(), "{deploy:?}");
    Ok(deploy.stdout)
}

/// Writes a stack whose route leads through `front` to the pages `/` and `/cart` of `app`, which have these statuses.
fn write_shop(node: Shell<'_>, version: u32, [home, cart]: [u16; 2]) -> Result<()> {
    node.write(&format!(
        r##"services:
  front: {{<<: *idle, command: nc -ll -p 80 -e nc app 9000, x-routes: ['http://shop.test -> 80']}}
  worker: {{<<: *idle, environment: {{V: {version}}}}}
  app:
    <<: *idle
    command: httpd -f -h /www -p 9000
    configs: [{{source: home, target: /www/cgi-bin/index.cgi, mode: 0555}}, {{source: cart, target: /www/cgi-bin/cart, mode: 0555}}]
    deploy: {{update_config: {{monitor: 15s}}}}
configs:
  home: {{content: "#!/bin/sh\necho trace {version} >&2; printf 'HTTP/1.0 {home} X\\r\\nContent-Length: 2\\r\\n\\r\\nv{version}'"}}
  cart: {{content: "#!/bin/sh\nprintf 'HTTP/1.0 {cart} X\\r\\nContent-Length: 0\\r\\n\\r\\n'"}}"##
    ))
}

#[test]
fn errors_behind_a_web_server_return_all_services() {
    in_lab(1, |[node]| {
        write_shop(node, 1, [200, 200])?;
        node.ok("c deploy s")?;
        node.prints_soon(CURL, "v1")?;

        write_shop(node, 2, [500, 200])?;
        // A new host name excuses nothing.
        node.ok("sed -i s/shop.test/new.test/ compose.yml")?;
        let back = "s is back on release 1, and http://shop.test answered 200";
        contains(
            &failed_deploy(node)?,
            &["trace 2", "answered 500 after it", back],
        )?;
        node.prints(CURL, "v1")?;
        node.prints("c exec s_worker env", "V=1")?;
        node.prints("c status", "back on release 1")?;
        let events = node.ok("c events --filter type=service")?;
        contains(&events, &["rollback started"])?;
        ensure!(!events.contains("a user asked"), "{events}");

        // Only visitors ask for this page.
        node.ok(&format!("{CURL}/cgi-bin/cart"))?;
        write_shop(node, 3, [200, 500])?;
        let visited = format!(
            "while sleep 0.3; do {CURL}/cgi-bin/cart || true; done & trap \"kill $!\" EXIT; c deploy s"
        );
        node.fails(&visited, "requests that worked before")?;
        node.prints(CURL, "v1")?;

        // Pipelines run one of these after each failed deploy.
        node.prints("c service rollback s_worker; c exec s_worker env", "V=1")?;
        node.prints("c stack rollback s", "back at release 1")
    });
}

/// Writes a stack in which the built image `web` and the ready-made image `db` each run a script with a volume.
fn write_with_data(node: Shell<'_>, version: u32, web: &str, db: &str) -> Result<()> {
    node.ok(&format!(
        "mkdir -p app; printf 'FROM busybox:1\\nENV V={version}\\n' >app/Dockerfile; c build -q -t db:{version} app"
    ))?;
    node.write(&format!(
        "services:
  web: {{<<: *idle, image: web, build: app, command: [sh, -c, '{web}; exec sleep 9999'], volumes: ['files:/data'], depends_on: [db]}}
  db: {{<<: *idle, image: 'db:{version}', command: [sh, -c, '{db}; exec sleep 9999'], volumes: ['rows:/data']}}
volumes: {{files: {{}}, rows: {{}}}}"
    ))
}

#[test]
fn only_a_ready_made_image_that_has_changed_its_files_stays() {
    in_lab(1, |[node]| {
        let crash = "date >>/data/log; exit 1";
        write_with_data(node, 1, "true", "true")?;
        node.ok("c deploy s")?;

        write_with_data(node, 2, crash, "true")?;
        failed_deploy(node)?;
        node.prints("c exec s_web env", "V=1")?;
        node.prints("c exec s_db env", "V=1")?;

        // The second failure changes no file, but the first has.
        for (version, db) in [(3, "echo new >/data/format"), (4, "true")] {
            write_with_data(node, version, crash, db)?;
            contains(
                &failed_deploy(node)?,
                &["s_db stays on release", "`clusterctl stack rollback s`"],
            )?;
            node.prints("c exec s_web env", "V=1")?;
            node.prints("c exec s_db env", &format!("V={version}"))?;
        }
        node.prints("c stack rollback s", "s_db goes back too, although")?;
        node.prints("c exec s_db env", "V=1")
    });
}

#[test]
fn a_dead_port_returns_with_its_earlier_project_file() {
    in_lab(1, |[node]| {
        node.ok("echo 0.0.0.0:80 >listen")?;
        node.deploy("services: {web: {<<: *idle, command: [sh, -c, 'httpd -f -p $$(cat /listen)'], volumes: ['./listen:/listen:ro'], ports: ['8080:80']}}")?;

        node.ok("echo 127.0.0.1:80 >listen")?;
        contains(
            &failed_deploy(node)?,
            &[
                "Let it listen at 0.0.0.0",
                "back on release 1, and port 8080 accepted connections",
            ],
        )?;

        node.ok("echo 0.0.0.0:80 >listen; c deploy s; echo edited >listen")?;
        node.prints("c exec s_web cat /listen", "edited")
    });
}

fn with_mailer(version: u32, mailer_version: u32) -> String {
    format!(
        "x-quick: &quick {{<<: *idle, deploy: {{update_config: {{monitor: 1s}}}}}}
services:
  web: {{<<: *quick, environment: {{V: {version}}}}}
  mailer:
    <<: *quick
    command: [sh, -c, 'while [ ! -e /outside/down ]; do sleep 1; done; exit {mailer_version}']
    volumes: ['/srv/outside:/outside:ro']"
    )
}

#[test]
fn a_crash_loop_counts_against_its_own_release_only() {
    in_lab(1, |[node]| {
        node.ok("mkdir outside")?;
        node.deploy(&with_mailer(1, 1))?;
        node.deploy(&with_mailer(2, 2))?;
        node.ok("touch outside/down")?;
        node.prints_soon("c status", "s_mailer has kept crashing since")?;

        contains(
            &node.deploy(&with_mailer(3, 2))?,
            &["s_mailer failed before this release"],
        )?;
        node.prints("c stack rollback --plan s", "to release 1")?;
        // Workers often share the new image of the site.
        node.deploy(&with_mailer(4, 4))?;
        node.prints("c exec s_web env", "V=4")
    });
}

/// Writes a stack whose `web` becomes healthy once the file `go{version}` exists. Its worker crashes once for each file `crash`.
fn write_with_slow_web(node: Shell<'_>, version: u32) -> Result<()> {
    node.write(&format!(
        "x-app: &app
  <<: *idle
  environment: {{V: {version}}}
  volumes: ['/srv/outside:/outside']
  deploy: {{update_config: {{monitor: 100ms}}}}
services:
  web:
    <<: *app
    healthcheck: {{test: 'test -e /outside/go{version}', interval: 1s, start_period: 5m}}
  worker:
    <<: *app
    command: [sh, -c, 'until rm /outside/crash 2>/dev/null; do sleep 0.2; done; exit 7']"
    ))
}

#[test]
fn a_worker_that_crashes_while_the_site_still_starts_fails_the_release() {
    in_lab(1, |[node]| {
        node.ok("mkdir outside; touch outside/go1")?;
        write_with_slow_web(node, 1)?;
        node.ok("c deploy s")?;

        write_with_slow_web(node, 2)?;
        node.ok("c deploy --detach s")?;
        node.prints_soon("c exec s_worker env", "V=2")?;
        node.ok("touch outside/crash")?;
        node.prints_soon("c status", "back on release 1")?;
        node.prints("c exec s_worker env", "V=1")?;
        node.prints("c exec s_web env", "V=1")
    });
}

fn with_cache(version: u32, web_command: &str) -> String {
    format!(
        "services:
  cache: {{<<: *idle, image: 'other:1', environment: {{V: {version}}}}}
  web:
    <<: *idle
    command: [sh, -c, '{web_command}']
    ports: ['8080:80']
    deploy: {{update_config: {{monitor: 100ms}}}}"
    )
}

#[test]
fn a_site_that_keeps_crashing_slowly_returns_although_another_program_was_replaced() {
    in_lab(1, |[node]| {
        node.ok("mkdir other")?;
        node.ok(
            "printf 'FROM busybox:1\\nENV A=1\\n' >other/Dockerfile; c build -q -t other:1 other",
        )?;
        node.deploy(&with_cache(1, "httpd -f -p 80"))?;

        node.write(&with_cache(2, "sleep 8; exit 3"))?;
        node.ok("c deploy --detach s")?;
        wait_for("the automatic rollback", Duration::from_mins(3), || {
            let history = node.ok("c stack history s")?;
            Ok(history.contains("back on release 1, and port 8080 accepted connections"))
        })?;
        node.prints("c exec s_cache env", "V=1")
    });
}

fn with_migration(version: u32) -> String {
    format!(
        "services:
  web: {{<<: *idle, depends_on: {{migrate: {{condition: service_completed_successfully}}}}}}
  migrate:
    <<: *idle
    command: [sh, -c, 'echo begin{version} >>/log/steps; until [ -e /log/go{version} ]; do sleep 0.2; done; echo end >>/log/steps']
    volumes: ['/srv/log:/log']"
    )
}

#[test]
fn a_second_deploy_waits_for_a_running_migration() {
    in_lab(1, |[node]| {
        node.ok("mkdir log; touch log/go3")?;
        node.write(&with_migration(1))?;
        node.ok("c deploy --detach s")?;
        node.runs_on("s_migrate", "node1")?;

        node.write(&with_migration(2))?;
        node.fails(
            "c deploy --timeout 2 s",
            "waiting for the running job s_migrate",
        )?;
        node.ok("touch log/go1")?;
        node.prints_soon("echo $(cat log/steps)", "begin1 end begin2")?;
        node.runs_on("s_migrate", "node1")?;

        node.write(&with_migration(3))?;
        node.fails(
            "c deploy --timeout 2 s",
            "`clusterctl service scale s_migrate=0`",
        )?;
        node.ok("c service scale s_migrate=0")?;
        node.prints_soon("echo $(cat log/steps)", "begin1 end begin2 begin3 end")
    });
}

#[test]
fn a_program_that_ends_while_its_database_restarts_gets_another_attempt() {
    in_lab(1, |[node]| {
        write_with_data(node, 1, "true", "nc -l -p 5432 -e true")?;
        node.ok("sed -i 's/files:.data/&:ro/' compose.yml; c deploy s")?;
        node.prints_soon("c exec s_db netstat -ltn", "5432")?;

        // Only the first attempt ends. It can't write, so its slot could return to the old version.
        write_with_data(
            node,
            2,
            "sleep 1 | nc db 5432 | grep ready || exit 1",
            "nc -l -p 5432 -e true; nc -ll -p 5432 -e echo ready",
        )?;
        node.ok("sed -i 's/files:.data/&:ro/' compose.yml; c deploy s")?;
        node.prints("c service ps s_web", "exit code 1")?;
        node.prints("c exec s_web env", "V=2")
    });
}
