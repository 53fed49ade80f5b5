//! With `failure_action: pause`, bad releases keep no site down, and one command goes back.

use anyhow::{Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, contains, in_lab};
use cluster_tests::wait_for;

/// Returns a stack whose services have the variable `V`. The migration appends it to a file.
fn shop(version: u32, web: &str, migration: &str) -> String {
    format!(
        "x-app: &app {{<<: *idle, environment: {{V: {version}, PASSWORD: '${{PASSWORD}}'}}}}
services:
  db: {{<<: *idle}}
  web:
    <<: *app
    {web}
    secrets: [key]
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
    deploy: {{update_config: {{monitor: 4s, failure_action: pause}}, rollback_config: {{monitor: 100ms}}}}
  migrate: {{<<: *app, command: [sh, -c, 'echo $$V >>/log/runs; {migration}'], volumes: ['/srv/log:/log']}}
  report: {{<<: *app, deploy: {{x-schedule: '@yearly'}}}}
secrets: {{key: {{file: key}}}}"
    )
}

fn write(node: Shell<'_>, version: u32, web: &str, migration: &str) -> Result<()> {
    node.ok(&format!(
        "mkdir -p log; echo key{version} >key; echo PASSWORD=hunter{version} >.env"
    ))?;
    node.write(&shop(version, web, migration))
}

fn runs_version(node: Shell<'_>, version: u32) -> Result<()> {
    let script = "c exec s_web sh -c 'echo $V $(cat /run/secrets/key)'";
    node.prints_soon(script, &format!("{version} key{version}"))
}

fn history(node: Shell<'_>) -> Result<String> {
    node.ok(
        r#"c stack history --format json s | jq -r 'map("\(.number) \(.result)") | join(", ")'"#,
    )
}

#[test]
fn a_stack_outlasts_bad_releases_and_returns_to_the_last_that_worked() {
    in_lab(1, |[node]| {
        write(node, 1, "", "true")?;
        node.prints("c deploy -m 'The first' s", "Release: 1")?;
        ensure!(!node.ok("c deploy s")?.contains("Release:"));
        ensure!(!node.ok("c deploy --plan s")?.contains("task starts"));

        write(
            node,
            2,
            "command: [sh, -c, 'echo no such module; exit 1']",
            "true",
        )?;
        let failed = node.run("c deploy s")?;
        ensure!(!failed.success(), "{failed:?}");
        contains(
            &failed.stdout,
            &["no such module", "`clusterctl stack rollback s`"],
        )?;
        runs_version(node, 1)?;
        node.prints("c service ls | grep s_web", "1 (2 wanted)")?;
        node.fails("c status --check", "    clusterctl stack rollback s")?;

        // A broken fix. The old task ends while it waits, and so does its machine.
        write(node, 3, "image: '127.0.0.1:1/web:3'", "true")?;
        node.fails("c deploy --timeout 3 s", "`clusterctl stack rollback s`")?;
        node.0.reboot()?;
        runs_version(node, 1)?;
        let previous = "c service inspect s_report | jq -c '.[0].previous.template.container.env'";
        node.prints(previous, "V=1")?;

        let diff = node.ok("c stack diff s 1; c stack rollback --plan s")?;
        contains(
            &diff,
            &["+ environment.V: 3", "to release 1", "+ environment.V: 1"],
        )?;
        ensure!(!diff.contains("hunter"), "{diff}");
        node.prints("c stack diff --show-values s 1", "hunter3")?;
        node.prints("c stack rollback --plan --to 2 s", "release 2 failed: ")?;

        let task = node.ok("c exec s_web hostname")?;
        node.ok("c service scale s_db=2")?;
        contains(
            &node.ok("c stack rollback s")?,
            &["Release: 4", "s_migrate is not run again"],
        )?;
        node.prints("c exec s_web hostname", &task)?;
        node.prints("c service ls | grep s_db", "2/2")?;
        node.prints("c service inspect s_report | jq -c '.[0].spec'", "V=1")?;
        node.prints_soon("c stack history s | head -2", "succeeded")?;
        contains(
            &history(node)?,
            &["4 succeeded, 3 ", "2 failed, 1 succeeded"],
        )?;
        node.prints("c events --filter type=release", "rollback to release 1")?;
        node.fails("c stack rollback s", "no earlier release that worked")?;

        // The files of that release repeat no migration either, until the user asks.
        write(node, 1, "", "true")?;
        node.ok("c deploy s")?;
        // Release 3 had no image, so its migration never ran.
        ensure!(node.ok("echo $(cat log/runs)")? == "1 2");
        node.ok("c service restart s_migrate")?;
        node.prints_soon("echo $(cat log/runs)", "1 2 1")
    });
}

#[test]
fn a_slot_with_data_goes_back_only_by_the_command_and_old_releases_are_collected() {
    in_lab(1, |[node]| {
        let file = |command: &str, monitor: &str| {
            format!(
                "name: other
services:
  db:
    <<: *idle
    command: [sh, -c, '{command}']
    volumes: ['data:/data']
    secrets: [key]
    deploy: {{update_config: {{monitor: {monitor}, failure_action: pause}}, rollback_config: {{monitor: 1ms}}}}
volumes: {{data: {{}}}}
secrets: {{key: {{file: key}}}}"
            )
        };
        node.ok("echo good >key")?;
        let good = file("echo old >>/data/log; exec sleep 100000", "1s");
        let first = node.deploy(&good)?;
        contains(&first, &["warning: "])?;
        let second = node.deploy(&good)?;
        contains(&second, &["as in the last deploy"])?;
        ensure!(!second.contains("warning: "), "{second}");

        node.write(&file("echo new >>/data/log; exit 1", "1m"))?;
        node.fails("c deploy --timeout 10 s", "`clusterctl stack rollback s`")?;
        node.prints_soon("c status", "may have changed its data")?;
        node.write(&file("true", "1m").replace("*idle", "*idle\n    image: 127.0.0.1:1/db"))?;
        node.ok("for n in $(seq 12); do echo $n >key; c deploy --detach s; done")?;
        let kept = history(node)?;
        ensure!(
            kept.split(", ").count() == 11 && kept.ends_with(", 1 succeeded"),
            "{kept}"
        );
        wait_for("the secrets of eleven releases are left", LIMIT, || {
            let count = node.ok("c secret ls -q | wc -l")?;
            ensure!(count == "11", "{count}");
            Ok(true)
        })?;

        node.ok("c stack rollback s")?;
        node.prints("c exec s_db cat /run/secrets/key", "good")?;
        let log = node.ok("c exec s_db uniq /data/log")?;
        ensure!(log == "old\nnew\nold", "{log}");
        node.ok("c stack rm s")?;
        node.prints_soon("echo count $(c secret ls -q | wc -l)", "count 0")
    });
}
