//! `clusterctl attach`, and the foreground of `run` and `start`.

use super::find::{Container, NodeArg};
use super::streams::{self, End, KeysArg, Signals, Streams};
use crate::client::Client;
use crate::exit::Interrupted;
use anyhow::Result;
use api::message;
use docker_types::{ContainerOp, models::ContainerWaitResponse};

/// Number of signals after which the command ends without the container.
const SIGNALS_MAX: usize = 3;

/// Connect to the input and output of a running container
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Ctrl-C goes to the container. The exit code is the container's.

Examples:
  clusterctl attach shell
  clusterctl attach --no-stdin --sig-proxy=false web")]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    /// Don't pass standard input to the container
    #[arg(long)]
    no_stdin: bool,
    /// Pass SIGINT and SIGTERM to the container
    #[arg(long, value_name = "BOOL", default_value_t = true, action = clap::ArgAction::Set)]
    sig_proxy: bool,
    #[command(flatten)]
    keys: KeysArg,
    /// Name, id or id prefix
    pub container: String,
}

pub async fn run(client: &Client, args: Args) -> Result<u8> {
    let container = args.node.find(client, &args.container).await?;
    container.check_running()?;
    let streams = streams_of(&container, !args.no_stdin, args.keys);
    streams.check("add --no-stdin")?;
    let mut signals = Signals::catch()?;
    tokio::select! {
        code = follow(&container, &streams, false) => code,
        error = pass_signals(&container, &mut signals, args.sig_proxy) => Err(error),
    }
}

pub fn streams_of(container: &Container, wants_input: bool, keys: KeysArg) -> Streams {
    Streams {
        has_input: wants_input && container.details.config.open_stdin,
        has_terminal: container.has_terminal(),
        keys: keys.detach_keys,
    }
}

/// Starts a container in the foreground, and returns its exit code.
pub async fn start(container: &Container, streams: &Streams, mut signals: Signals) -> Result<u8> {
    tokio::select! {
        code = follow(container, streams, true) => code,
        error = pass_signals(container, &mut signals, true) => Err(error),
    }
}

async fn follow(container: &Container, streams: &Streams, starts: bool) -> Result<u8> {
    let condition = match starts {
        _ if container.details.host_config.auto_remove => "removed",
        true => "next-exit",
        false => "not-running",
    };
    let attach = container
        .request(ContainerOp::Attach)
        .query("stream", true)
        .query("stdin", streams.has_input)
        .query("stdout", true)
        .query("stderr", true)
        .query("detachKeys", &streams.keys.text);
    // Both come before the start, so that a container that ends at once loses neither output nor exit code.
    let (connection, exit) = tokio::try_join!(
        attach.upgrade(),
        container
            .request(ContainerOp::Wait)
            .query("condition", condition)
            .send()
    )?;
    if starts {
        container.request(ContainerOp::Start).send().await?;
    }
    match streams
        .copy(connection, || container.request(ContainerOp::Resize))
        .await?
    {
        End::Detached => Ok(0),
        End::Exited => {
            let ended: ContainerWaitResponse = exit.json().await?;
            streams::exit_code(Some(ended.status_code))
        }
    }
}

/// Returns when the user gives up waiting for the container.
async fn pass_signals(
    container: &Container,
    signals: &mut Signals,
    is_enabled: bool,
) -> anyhow::Error {
    for count in 1.. {
        let signal = signals.next().await;
        if !is_enabled || count == SIGNALS_MAX {
            break;
        }
        // Fails if the container doesn't run, which the output shows. A slow node must not delay the next signal.
        support::task::spawn(
            container
                .request(ContainerOp::Kill)
                .query("signal", signal)
                .send(),
        );
    }
    Interrupted(message!(
        "container {} keeps running", container.name;
        "stop it with {command}" => container_stop(&container.name)
    ))
    .into()
}
