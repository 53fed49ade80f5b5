//! One-off commands of a service: `service run SERVICE -- COMMAND`.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

const STACK: &str = r#"
services:
  db: {<<: *idle}
  web:
    <<: *idle
    environment: [GREETING=hello]
    secrets: [token]
    ports: ["8080:80"]
    volumes: ["data:/data", "./site.conf:/site.conf:ro"]
    deploy: {placement: {constraints: [node.hostname==node2]}}
volumes: {data: }
secrets: {token: {file: token}}
"#;

/// Starts a command that waits, with its client as `$!`.
const WAITING: &str = "
rm -f out
clusterctl service run s_web -- sh -c 'hostname -i; sleep 1000' >out &
until [ -s out ]; do kill -0 $!; sleep 0.02; done
";

fn has_the_settings(node: Shell<'_>) -> Result<()> {
    let script = "cat - /run/secrets/token /site.conf; echo $GREETING | tee /data/file; \
        ping -c 1 db >/dev/null && exit 7";
    let output = node.run(&format!(
        "echo input | c service run s_web -- sh -c '{script}'"
    ))?;
    ensure!(output.code() == 7, "{output:?}");
    contains(&output.stdout, &["input\nsecret\nconf\nhello\n"])?;
    node.prints("c exec s_web cat /data/file", "hello")?;
    node.prints("c service run s_web -- nothing || echo code $?", "code 127")?;
    // `script` gives clusterctl a terminal.
    let in_terminal = "script -qec 'clusterctl service run s_web -- tty' /dev/null";
    node.prints(in_terminal, "/dev/pts/0")
}

fn ends_with_its_client(node: Shell<'_>, other: Shell<'_>) -> Result<()> {
    node.prints(
        &format!(
            "{WAITING} c exec s_db nslookup tasks.web | grep -cwF $(cut -d ' ' -f 1 out) || true
            kill -INT $!; wait $! || echo code $?; c service ls -q | wc -l"
        ),
        "0\ncode 130\n2",
    )?;
    node.ok(&format!("{WAITING} kill -KILL $!"))?;
    node.prints_soon("echo services $(c service ls -q | wc -l)", "services 2")?;
    for node in [node, other] {
        node.prints_soon("echo left $(docker ps -aqf name=-run- | wc -l)", "left 0")?;
    }
    Ok(())
}

fn follows_the_data(node: Shell<'_>) -> Result<()> {
    node.ok(
        "c service scale s_web=0; c service update --constraint-rm node.hostname==node2 s_web",
    )?;
    node.prints("c service run s_web -- cat /data/file", "hello")?;
    node.prints(
        &format!("{WAITING} c node update --availability drain node2; wait $! || echo code $?"),
        "the command did not end by itself",
    )?;
    node.fails(
        "c service run s_web -- true",
        "waits for node2, which is drained and has the data of volume s_data",
    )
}

#[test]
fn a_command_has_the_settings_and_the_data_of_its_service_and_leaves_nothing() {
    in_lab(1, |[one, two]| {
        one.ok("echo secret >token; echo conf >site.conf")?;
        one.deploy(STACK)?;
        has_the_settings(one)?;
        two.fails("c service run s_web -- true", "run it on a manager")?;
        ends_with_its_client(one, two)?;
        follows_the_data(one)
    });
}
