//! Checks the output of commands in a terminal, after successes and failures, and the lines that scripts get in a pipe.

use anyhow::{Context, Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, contains};
use cluster_tests::webhook::Webhook;
use cluster_tests::{Lab, paths, wait_for};

const STACK: &str = "
services:
  web:
    image: busybox:${TAG:-1}
    command: [sh, -c, '${COMMAND:-exec httpd -f -p 80}']
    stop_signal: SIGKILL
    x-routes: ['http://blog.test -> 80']
    volumes: ['files:/files']
    deploy: {placement: {constraints: [node.hostname==node2]}}
  db: {<<: *idle, volumes: ['db:/db'], deploy: {placement: {constraints: [node.labels.db==yes]}}}
  agent: {<<: *idle, deploy: {mode: global}}
volumes:
  files:
  db: {x-backup: {to: offsite, schedule: '@daily'}}";

/// Returns the lines that stay on a terminal of this width. Only a command may be wider.
fn screen(node: Shell<'_>, columns: usize, command: &str) -> Result<Vec<String>> {
    let script = format!(
        "NO_COLOR=1 TERM=xterm script -qec \"stty cols {columns} rows 24; {command}\" /dev/null </dev/null || true"
    );
    // Progress is erased before anything else is printed.
    let stays = |line: &str| {
        line.rsplit("\x1b[2K")
            .next()
            .unwrap_or(line)
            .trim_matches('\r')
            .trim_end()
            .to_owned()
    };
    let lines = Vec::from_iter(
        node.ok(&script)?
            .lines()
            .map(stays)
            .filter(|it| !it.contains('\x1b')),
    );
    let is_whole = |it: &String| it.starts_with("    ");
    ensure!(
        lines
            .iter()
            .all(|it| it.chars().count() <= columns || is_whole(it)),
        "{lines:#?}"
    );
    Ok(lines)
}

fn commands(lines: &[String]) -> Vec<&str> {
    let all = lines.iter().filter(|it| it.starts_with("    clusterctl "));
    all.map(|it| it.trim()).collect()
}

/// The global options come last, and no example is broken into two lines.
fn help(node: Shell<'_>) -> Result<()> {
    let help = node
        .ok("NO_COLOR=1 script -qec 'stty cols 60; clusterctl deploy -h' /dev/null </dev/null")?;
    let at = |part: &str| {
        help.find(part)
            .with_context(|| format!("no {part} in {help}"))
    };
    ensure!(
        at("--timeout <")? < at("Global options:")? && at("Global options:")? < at("--context <")?
    );
    at("--env-file production.env shop").map(drop)
}

fn releases(one: Shell<'_>) -> Result<()> {
    for (columns, tag) in [(80, 2), (120, 1)] {
        let lines = screen(one, columns, &format!("TAG={tag} clusterctl deploy s"))?;
        ensure!(lines.len() <= 6, "{lines:#?}");
        contains(
            &lines.join("\n"),
            &[&format!("-> busybox:{tag}"), "is live at http://blog.test"],
        )?;
        let lines = screen(one, columns, "clusterctl status")?;
        ensure!(
            lines.len() <= 6 && lines[0].starts_with("Cluster prod: "),
            "{lines:#?}"
        );
    }
    let piped = one.ok("TAG=2 c deploy s; c status")?;
    contains(
        &piped,
        &[
            "updated service s_web",
            "Stack s is deployed",
            "Quorum:",
            "Name:       prod",
        ],
    )?;
    ensure!(
        piped.matches("watching the new tasks").count() <= 1,
        "{piped}"
    );

    let lines = screen(
        one,
        80,
        "COMMAND='touch /files/new; echo no class Shop; exit 1' clusterctl deploy s",
    )?;
    contains(
        &lines.join("\n"),
        &[
            "    | no class Shop",
            "error: release 5 has failed: task s_web.1 failed",
            "Stack s is back on release 4, and http://blog.test answered",
        ],
    )?;
    let last = lines.last().context("no output")?.trim();
    ensure!(
        commands(&lines) == [last] && last == "clusterctl service logs s_web",
        "{lines:#?}"
    );
    one.prints_soon(
        "c service ls --format json | jq -c 'map(.health)'",
        r#"["healthy","healthy","healthy"]"#,
    )?;
    for listing in [
        "service ls",
        "stack ps s",
        "stack history s",
        "node ls",
        "route ls",
        "ps -a",
    ] {
        screen(one, 80, &format!("clusterctl {listing}"))?;
    }
    one.prints(last, "no class Shop")?;
    one.prints("c stack rollback s", "is back at release 4")
}

#[test]
fn each_screen_has_the_answer_first_and_a_command_that_works() {
    let lab = Lab::builder().nodes(3).managers(3).up().expect("a lab");
    let [one, two, three] = [1, 2, 3].map(|number| Shell(lab.node(number)));
    let scenario = || {
        let hook = Webhook::start(&lab)?;
        one.ok(&format!(
            "c image load -i '{}'",
            paths::image("busybox")?.display()
        ))?;
        one.ok(&format!(
            "c cluster update --name prod; c tag busybox:1 busybox:2; c node update --label-add db=yes node3
             c repository create --node node1 --generate-key offsite /srv/repository
             c alert add --name chat --type json --after 1s {}",
            hook.url("chat")
        ))?;
        one.fails("c cluster update --name 'a b'", "invalid name")?;
        contains(&one.deploy(STACK)?, &["created service s_web"])?;
        help(one)?;
        releases(one)?;

        one.ok("c exec s_db sh -c 'echo order >/db/file'; c volume backup s_db; c node update --label-add db=yes node1")?;
        three.0.power_off()?;
        one.prints_soon("c status", "Fault: node node3")?;
        let lines = screen(one, 80, "clusterctl status")?;
        let expected = [
            "clusterctl machine replace node3 root@NEW",
            "clusterctl volume restore s_db",
        ];
        ensure!(
            lines.len() <= 24 && commands(&lines)[..2] == expected,
            "{lines:#?}"
        );
        contains(
            &lines[0],
            &[
                "Cluster prod: 1 fault",
                "2 of 3 nodes and 2 of 3 services are up",
            ],
        )?;
        let messages = || String::from_iter(hook.requests("chat").into_iter().map(|it| it.body));
        let parts = [
            "Cluster prod: ",
            expected[0],
            "s_db continues with its backup",
        ];
        wait_for("the alert", LIMIT, || {
            contains(&messages(), &parts).map(|()| true)
        })?;
        ensure!(!messages().contains("forget"), "{}", messages());
        // A command for a cluster that isn't the current one keeps its option.
        let other = format!(
            "export XDG_CONFIG_HOME=/srv; c context create other unix://{}; unset CLUSTERCTL_HOST",
            one.0.socket()?.display()
        );
        one.prints(
            &format!("{other}; c --context other status"),
            "clusterctl --context other volume restore s_db",
        )?;
        two.ok(expected[1])?;
        one.prints("c exec s_db cat /db/file", "order")?;

        let lines = screen(one, 80, "clusterctl stack rm s")?;
        contains(
            &lines.join(" "),
            &["error: the removal waits for", "on node3, which is down"],
        )
    };
    lab.passes(scenario());
}
