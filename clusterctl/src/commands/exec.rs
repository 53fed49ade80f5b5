//! `clusterctl exec`

use super::container::{self, find::NodeArg};
use crate::client::Client;
use crate::exit::Interrupted;
use crate::terminal::{self, RawMode};
use anyhow::{Result, bail};
use api::Streaming;
use api::proto::exec_input::Input;
use api::proto::exec_output::Output;
use api::proto::{ExecInput, ExecOutput, ExecStart};
use std::io::{IsTerminal, Write};
use tokio::io::AsyncReadExt;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{SetOnce, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

/// Run a command in a running container, on any node
#[derive(Debug, clap::Args)]
#[command(
    trailing_var_arg = true,
    after_help = "\
The exit code is that of the command: 126 if it can't be executed, 127 if it doesn't exist.

Examples:
  clusterctl exec -it shop_web sh
  clusterctl exec shop_redis.1 redis-cli get hits
  echo 'set hits 0' | clusterctl exec -i shop_redis redis-cli"
)]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    /// Run the command in the background
    #[arg(short, long, conflicts_with = "interactive")]
    detach: bool,
    /// Pass standard input to the command
    #[arg(short, long)]
    interactive: bool,
    /// Give the command a terminal
    #[arg(short, long)]
    tty: bool,
    /// Give the command no terminal, as in Compose
    #[arg(short = 'T', conflicts_with = "tty")]
    no_tty: bool,
    /// Set an environment variable
    #[arg(short, long, value_name = "KEY=VALUE")]
    env: Vec<String>,
    /// User in the container: NAME|UID[:GROUP|GID]
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory inside the container
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Name, id or id prefix of a container or task, or of a service with a running task
    #[arg(value_name = "CONTAINER|TASK|SERVICE")]
    pub target: String,
    /// Command and its arguments
    #[arg(required = true, value_name = "COMMAND", allow_hyphen_values = true)]
    command: Vec<String>,
}

impl Args {
    /// Passes on the standard input and the terminal, unless an option decides that.
    pub fn attach_by_default(&mut self) {
        if !(self.detach || self.interactive || self.tty) {
            self.interactive = true;
            self.tty =
                !self.no_tty && std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        }
    }
}

/// Number of signals after which the command is killed, as with `docker run`. The others are passed on.
const SIGNALS_MAX: usize = 3;
/// Messages that may wait to be sent. When the queue is full, reading of standard input pauses.
const QUEUED_MESSAGES: usize = 16;

pub async fn run(client: &Client, args: Args) -> Result<u8> {
    if let Some(wrong) = args
        .env
        .iter()
        .find(|e| !e.contains('=') || e.starts_with('='))
    {
        bail!("invalid variable {wrong:?}: use KEY=VALUE");
    }
    let start = ExecStart {
        target: args.target,
        args: args.command,
        env: args.env,
        working_dir: args.workdir.unwrap_or_default(),
        user: args.user.unwrap_or_default(),
        terminal: args.tty.then(terminal::size),
        attach: false,
    };
    if args.tty && args.interactive && !std::io::stdin().is_terminal() {
        bail!(
            "exec -t: the standard input is not a terminal; leave out -t to pass it to the command"
        );
    }
    if args.detach {
        let found = args.node.find(client, &start.target).await?;
        return container::exec::start(&found, &start).await.map(|()| 0);
    }
    let call = async |input| client.control().exec(input).await;
    let in_task = run_in_task(call, start.clone(), args.interactive);
    let in_container = async |found| container::exec::run(&found, &start, args.interactive).await;
    args.node
        .dispatch(client, &start.target, in_task, in_container)
        .await
}

/// Runs the command through this call of the managers. Reads no input unless they start it.
pub(super) async fn run_in_task(
    call: impl AsyncFnOnce(ReceiverStream<ExecInput>) -> Result<Response<Streaming<ExecOutput>>, Status>,
    start: ExecStart,
    interactive: bool,
) -> Result<u8> {
    let tty = start.terminal.is_some();
    let needs_raw_mode = tty && interactive;
    let (tx, rx) = mpsc::channel(QUEUED_MESSAGES);
    tx.send(ExecInput {
        input: Some(Input::Start(start)),
    })
    .await?;
    let has_started = SetOnce::new();
    let input = pass_input(tx, interactive, tty, &has_started);
    let output = async {
        let mut stream = call(ReceiverStream::new(rx)).await?.into_inner();
        has_started.set(())?;
        let _raw_mode = needs_raw_mode.then(RawMode::start).transpose()?;
        let mut code = None;
        while let Some(message) = stream.message().await? {
            match message.output {
                Some(Output::Stdout(data)) => write_all(std::io::stdout().lock(), &data)?,
                Some(Output::Stderr(data)) => write_all(std::io::stderr().lock(), &data)?,
                Some(Output::ExitCode(exit)) => code = Some(exit),
                None => {}
            }
        }
        anyhow::Ok(code)
    };
    let code = tokio::select! {
        code = output => code?,
        // The node kills the command when the connection ends.
        () = input => return Err(Interrupted("stopped the command".into()).into()),
    };
    match code {
        // Exit codes fit into one byte. Any other value is invalid: report it as 255.
        Some(code) => Ok(u8::try_from(code).unwrap_or(255)),
        None => bail!("the connection to the container's node was lost before the command ended"),
    }
}

fn write_all(mut to: impl Write, data: &[u8]) -> std::io::Result<()> {
    to.write_all(data)?;
    to.flush()
}

/// Forwards standard input, SIGINT and SIGTERM to the command, and the size of its terminal. Returns when the command is to
/// be killed: after several signals, or one before it has started, or when the terminal was closed.
async fn pass_input(
    tx: mpsc::Sender<ExecInput>,
    interactive: bool,
    tty: bool,
    has_started: &SetOnce<()>,
) {
    // Fails if the connection has ended, which the output reports.
    let send = async |input: Input| drop(tx.send(ExecInput { input: Some(input) }).await);
    let signals = || {
        anyhow::Ok((
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
            signal(SignalKind::window_change())?,
        ))
    };
    let Ok((mut int, mut term, mut hangup, mut resized)) = signals() else {
        return std::future::pending().await;
    };
    let mut stdin = tokio::io::stdin();
    let mut buffer = vec![0; 32 * 1024];
    let mut open = interactive;
    if !interactive {
        send(Input::StdinEnd(true)).await;
    }
    let mut signals = 0;
    loop {
        let number = tokio::select! {
            read = async { has_started.wait().await; stdin.read(&mut buffer).await }, if open => {
                match read {
                    Ok(count) if count > 0 => {
                        let data = buffer.get(..count).unwrap_or_default().to_vec();
                        send(Input::Stdin(data.into())).await;
                    }
                    // End of input. A read error ends it, too.
                    _ => {
                        open = false;
                        send(Input::StdinEnd(true)).await;
                    }
                }
                continue;
            }
            _ = resized.recv() => {
                if tty {
                    send(Input::Resize(terminal::size())).await;
                }
                continue;
            }
            _ = hangup.recv() => return,
            _ = int.recv() => nix::libc::SIGINT,
            _ = term.recv() => nix::libc::SIGTERM,
        };
        signals += 1;
        // Shells ignore SIGTERM while they have a terminal.
        let is_ignored = tty && number == nix::libc::SIGTERM;
        if signals == SIGNALS_MAX || is_ignored || !has_started.initialized() {
            return;
        }
        send(Input::Signal(number)).await;
    }
}
