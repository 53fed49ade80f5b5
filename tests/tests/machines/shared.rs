//! Steps and checks that the tests of `clusterctl machine` share.

use anyhow::{Context, Result, ensure};
use cluster_tests::machines::{Client, Machines};
use cluster_tests::{paths, wait_for};
use serde_json::Value;
use std::time::Duration;

pub const LIMIT: Duration = Duration::from_secs(180);

pub fn contains(text: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "no {part:?} in:\n{text}");
    }
    Ok(())
}

/// Runs a script that must fail with these messages, and returns all its messages.
pub fn fails(client: Client<'_>, script: &str, parts: &[&str]) -> Result<String> {
    let output = client.run(script)?;
    ensure!(output.code() == 1, "{output:?}");
    contains(&output.stderr, parts).map(|()| output.stderr)
}

/// Returns one text field of each row, joined by spaces.
pub fn column(rows: &Value, pointer: &str) -> String {
    let rows = rows.as_array().into_iter().flatten();
    let cells: Vec<_> = rows
        .map(|row| row.pointer(pointer).and_then(Value::as_str).unwrap_or("?"))
        .collect();
    cells.join(" ")
}

/// Returns one text field of each node, in the order of their names.
pub fn nodes(client: Client<'_>, pointer: &str) -> Result<String> {
    Ok(column(
        &client.json("clusterctl node ls --format json")?,
        pointer,
    ))
}

pub fn same(found: impl AsRef<str>, expected: &str) -> Result<()> {
    let found = found.as_ref();
    ensure!(found == expected, "expected {expected:?}, found {found:?}");
    Ok(())
}

pub fn load_image(client: Client<'_>, name: &str) -> Result<()> {
    let path = paths::image(name)?;
    client
        .ok(&format!("clusterctl image load -i '{}'", path.display()))
        .map(drop)
}

pub fn write(client: Client<'_>, name: &str, text: &str) -> Result<()> {
    std::fs::write(client.home()?.join(name), text).with_context(|| format!("cannot write {name}"))
}

/// Starts a command on the client, and sends a signal to its process group, as a terminal does, once its messages contain
/// `text`. Returns its exit code and messages.
pub fn interrupt(
    client: Client<'_>,
    command: &str,
    text: &str,
    signal: &str,
) -> Result<(String, String)> {
    let code = client.ok(&format!(
        "rm -f messages; setsid env --default-signal=INT {command} >/dev/null 2>messages &
        until grep -qs '{text}' messages; do kill -0 $! || {{ cat messages >&2; exit 1; }}; sleep 0.05; done
        kill -{signal} -$!; code=0; wait $! || code=$?; echo $code"
    ))?;
    Ok((code, client.ok("cat messages")?))
}

/// Waits until no machine has uploaded files or a process of the command.
pub fn wait_clean(machines: &Machines) -> Result<()> {
    wait_for("the machines are clean", LIMIT, || {
        for machine in machines.all() {
            same(
                machine
                    .ok("ls /var/lib | grep clusterd-upload || true; pgrep -a -x cat || true")?,
                "",
            )?;
        }
        Ok(true)
    })
}
