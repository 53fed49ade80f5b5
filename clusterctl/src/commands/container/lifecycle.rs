//! `clusterctl start`, `stop`, `restart`, `kill` and `rm`

use super::attach;
use super::find::{Container, NodeArg};
use super::nodes::PARALLEL_MAX;
use super::streams::{KeysArg, Signals};
use crate::client::Client;
use crate::commands::Errors;
use crate::engine::Request;
use crate::output;
use anyhow::{Result, bail};
use docker_types::ContainerOp;
use futures_util::{StreamExt, stream};

#[derive(Debug, clap::Args)]
pub struct Targets {
    #[command(flatten)]
    node: NodeArg,
    /// Names, ids or id prefixes
    #[arg(required = true, value_name = "CONTAINER")]
    pub names: Vec<String>,
}

impl Targets {
    /// Sends a request for each container, and prints the names for which it succeeded.
    async fn send(
        &self,
        client: &Client,
        parallel: usize,
        request: impl Fn(&Container) -> Request,
    ) -> Result<()> {
        let send = async |name: &String| {
            request(&self.node.find(client, name).await?).send().await?;
            anyhow::Ok(name.clone())
        };
        let mut results = stream::iter(&self.names).map(&send).buffered(parallel);
        let mut errors = Errors::default();
        while let Some(result) = results.next().await {
            errors.add(result.and_then(output::line));
        }
        errors.into_result()
    }
}

/// Start stopped containers
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  clusterctl start db web\n  clusterctl start -ai shell")]
pub struct StartArgs {
    /// Show the container's output, and return its exit code
    #[arg(short, long)]
    attach: bool,
    /// Attach, and pass standard input to the container
    #[arg(short, long)]
    interactive: bool,
    #[command(flatten)]
    keys: KeysArg,
    #[command(flatten)]
    pub targets: Targets,
}

pub async fn start(client: &Client, args: StartArgs) -> Result<u8> {
    if !args.attach && !args.interactive {
        // In order, since a container may depend on an earlier one.
        args.targets
            .send(client, 1, |container| container.request(ContainerOp::Start))
            .await?;
        return Ok(0);
    }
    let [name] = args.targets.names.as_slice() else {
        bail!("can't attach to several containers; name one, or leave out -a and -i");
    };
    let container = args.targets.node.find(client, name).await?;
    let streams = attach::streams_of(&container, args.interactive, args.keys);
    streams.check("leave out -i")?;
    attach::start(&container, &streams, Signals::catch()?).await
}

#[derive(Debug, clap::Args)]
pub struct StopArgs {
    /// Time until the container is killed; -1 waits without limit [default: the container's, or 10]
    #[arg(
        short,
        long,
        alias = "time",
        value_name = "SECONDS",
        allow_negative_numbers = true
    )]
    timeout: Option<i32>,
    /// Signal that stops the container [default: the container's, or TERM]
    #[arg(short, long)]
    signal: Option<String>,
    #[command(flatten)]
    pub targets: Targets,
}

impl StopArgs {
    /// Returns true unless a name is that of a task, or an option concerns single containers.
    pub fn is_for_whole_services(&self) -> bool {
        let Targets { node, names } = &self.targets;
        let has_option = self.timeout.is_some() || self.signal.is_some() || node.node.is_some();
        !has_option && !names.iter().any(|name| name.contains('.'))
    }
}

/// Stops or restarts containers.
pub async fn stop(client: &Client, args: StopArgs, operation: ContainerOp) -> Result<()> {
    let request = |container: &Container| {
        container
            .request(operation)
            .query_each("t", args.timeout)
            .query_each("signal", &args.signal)
    };
    args.targets.send(client, PARALLEL_MAX, request).await
}

/// Send a signal to containers or tasks
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  clusterctl kill web\n  clusterctl kill -s HUP shop_proxy.1")]
pub struct KillArgs {
    /// Name or number of the signal
    #[arg(short, long, default_value = "KILL")]
    signal: String,
    #[command(flatten)]
    pub targets: Targets,
}

pub async fn kill(client: &Client, args: KillArgs) -> Result<()> {
    let request = |container: &Container| {
        container
            .request(ContainerOp::Kill)
            .query("signal", &args.signal)
    };
    args.targets.send(client, PARALLEL_MAX, request).await
}

/// Remove containers with their files and logs
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  clusterctl rm web\n  clusterctl rm -fv --node node2 db")]
pub struct RemoveArgs {
    /// Kill a running container first
    #[arg(short, long)]
    force: bool,
    /// Also remove the container's anonymous volumes
    #[arg(short, long)]
    volumes: bool,
    #[command(flatten)]
    pub targets: Targets,
}

pub async fn remove(client: &Client, args: RemoveArgs) -> Result<()> {
    let request = |container: &Container| {
        let request = container.request(ContainerOp::Remove);
        request.query("force", args.force).query("v", args.volumes)
    };
    args.targets.send(client, PARALLEL_MAX, request).await
}
