//! `clusterctl exec` through a node's Docker API.

use super::find::Container;
use super::streams::{self, End, Signals, Streams};
use super::values;
use crate::exit::Interrupted;
use anyhow::{Context, Result};
use api::proto::ExecStart;
use serde_json::{Value, json};

/// Runs a command and returns its exit code.
pub async fn run(container: &Container, start: &ExecStart, has_input: bool) -> Result<u8> {
    let streams = Streams {
        has_input,
        has_terminal: start.terminal.is_some(),
        keys: values::detach_keys(values::DETACH_KEYS)?,
    };
    let (engine, mut signals) = (&container.node.engine, Signals::catch()?);
    let command = async {
        let path = create(container, start, has_input).await?;
        let connection = engine
            .post(&format!("{path}/start"))
            .json(&json!({}))
            .upgrade()
            .await?;
        if streams
            .copy(connection, || engine.post(&format!("{path}/resize")))
            .await?
            == End::Detached
        {
            return Ok(0);
        }
        let state: Value = engine
            .get(&format!("{path}/json"))
            .send()
            .await?
            .json()
            .await?;
        streams::exit_code(&state["ExitCode"])
    };
    tokio::select! {
        code = command => code,
        // The Docker API has no signals for these processes.
        _ = signals.next() => Err(Interrupted("the command may keep running; with -it, Ctrl-C reaches it".into()).into()),
    }
}

/// Starts a command in the background.
pub async fn start(container: &Container, start: &ExecStart) -> Result<()> {
    let path = create(container, start, false).await?;
    let request = container.node.engine.post(&format!("{path}/start"));
    request
        .json(&json!({ "Detach": true }))
        .send()
        .await
        .map(drop)
}

/// Returns the path of the new process in the API.
async fn create(container: &Container, start: &ExecStart, has_input: bool) -> Result<String> {
    let body = json!({
        "Cmd": start.args,
        "Env": start.env,
        "User": start.user,
        "WorkingDir": start.working_dir,
        "Tty": start.terminal.is_some(),
        "ConsoleSize": start.terminal.map(|size| [size.rows, size.columns]),
        "AttachStdin": has_input,
        "AttachStdout": true,
        "AttachStderr": true,
    });
    let created: Value = container
        .post("exec")
        .json(&body)
        .send()
        .await?
        .json()
        .await?;
    Ok(format!(
        "/exec/{}",
        created["Id"].as_str().context("the node sent no id")?
    ))
}
