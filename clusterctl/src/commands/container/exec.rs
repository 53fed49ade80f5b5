//! `clusterctl exec` through a node's Docker API.

use super::find::Container;
use super::streams::{self, End, Signals, Streams};
use super::values;
use crate::exit::Interrupted;
use anyhow::Result;
use api::proto::ExecStart;
use docker_types::exec::{Create, Details, Start};
use docker_types::{ContainerOp, ContainersOp, models::IdResponse};

/// Runs a command and returns its exit code.
pub async fn run(container: &Container, start: &ExecStart, has_input: bool) -> Result<u8> {
    let streams = Streams {
        has_input,
        has_terminal: start.terminal.is_some(),
        keys: values::detach_keys(values::DETACH_KEYS)?,
    };
    let (engine, mut signals) = (&container.node.engine, Signals::catch()?);
    let command = async {
        let id = create(container, start, has_input).await?;
        let request = |operation| engine.request_for(operation, &id);
        let connection = request(ContainersOp::StartExec)
            .json(&Start::default())
            .upgrade()
            .await?;
        if streams
            .copy(connection, || request(ContainersOp::ResizeExec))
            .await?
            == End::Detached
        {
            return Ok(0);
        }
        let details: Details = request(ContainersOp::InspectExec)
            .send()
            .await?
            .json()
            .await?;
        streams::exit_code(details.exit_code.map(i64::from))
    };
    tokio::select! {
        code = command => code,
        // The Docker API has no signals for these processes.
        _ = signals.next() => Err(Interrupted("the command may keep running; with -it, Ctrl-C reaches it".into()).into()),
    }
}

/// Starts a command in the background.
pub async fn start(container: &Container, start: &ExecStart) -> Result<()> {
    let id = create(container, start, false).await?;
    let request = container
        .node
        .engine
        .request_for(ContainersOp::StartExec, &id);
    let body = Start {
        detach: true,
        ..Start::default()
    };
    request.json(&body).send().await.map(drop)
}

/// Returns the id of the new process.
async fn create(container: &Container, start: &ExecStart, has_input: bool) -> Result<String> {
    let cells = |count| u16::try_from(count).unwrap_or(u16::MAX);
    let body = Create {
        cmd: start.args.clone(),
        env: start.env.clone(),
        user: start.user.clone(),
        working_dir: start.working_dir.clone(),
        tty: start.terminal.is_some(),
        console_size: start
            .terminal
            .map(|size| [size.rows, size.columns].map(cells)),
        attach_stdin: has_input,
        attach_stdout: true,
        attach_stderr: true,
        ..Create::default()
    };
    let request = container.request(ContainerOp::Exec).json(&body);
    let created: IdResponse = request.send().await?.json().await?;
    Ok(created.id)
}
