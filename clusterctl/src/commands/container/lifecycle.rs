//! `clusterctl start`, `stop`, `restart`, `kill` and `rm`

use super::attach;
use super::find::{self, Container, NodeArg};
use super::nodes::PARALLEL_MAX;
use super::ps::name_and_id;
use super::streams::{KeysArg, Signals};
use crate::client::Client;
use crate::commands::rows::ServiceRow;
use crate::commands::stops::{self, Selection};
use crate::commands::wait::TimeoutArg;
use crate::commands::{Errors, service};
use crate::engine::Request;
use crate::{output, screen};
use anyhow::{Result, bail};
use api::message;
use api::model::ServiceStop;
use api::proto::ListServicesRequest;
use docker_types::ContainerOp;
use futures_util::{StreamExt, stream};

/// Signals that a user sends to end a container. Others, such as HUP, usually have another meaning.
const ENDING_SIGNALS: [&str; 4] = ["KILL", "9", "TERM", "15"];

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
        self.send_and(client, parallel, request, |_| ()).await
    }

    /// Does the same as [`Self::send`], and calls `after` for each container whose request has succeeded.
    async fn send_and(
        &self,
        client: &Client,
        parallel: usize,
        request: impl Fn(&Container) -> Request,
        after: impl Fn(&Container),
    ) -> Result<()> {
        let send = async |name: &String| {
            let container = self.node.find(client, name).await?;
            request(&container).send().await?;
            after(&container);
            anyhow::Ok(name.clone())
        };
        let mut results = stream::iter(&self.names).map(&send).buffered(parallel);
        let mut errors = Errors::default();
        while let Some(result) = results.next().await {
            errors.add(result.and_then(output::line));
        }
        errors.into_result()
    }

    /// Removes the names that stand for a service for which `is_wanted` is true, and returns them. A container of this node that
    /// has such a name comes first, and needs no manager.
    async fn take_services(
        &mut self,
        client: &Client,
        is_wanted: impl Fn(&ServiceRow, &str) -> bool,
    ) -> Result<Vec<String>> {
        let mut unknown = Vec::new();
        for name in &self.names {
            if self.node.node.is_none() && !find::is_on_this_node(client, name).await? {
                unknown.push(name.clone());
            }
        }
        if unknown.is_empty() {
            return Ok(unknown);
        }
        // Fails outside of a cluster and on a strict worker, where only containers can be meant.
        let rows = service::fetch(&client.with_stale_reads(), ListServicesRequest::default()).await;
        let rows = rows.unwrap_or_default();
        unknown.retain(|name| {
            rows.iter().any(|row| {
                let spec = &row.service.spec;
                is_wanted(row, name) && (spec.name == *name || spec.has_container_name(name))
            })
        });
        self.names.retain(|name| !unknown.contains(name));
        Ok(unknown)
    }
}

/// Stops services lastingly, and prints their names.
async fn stop_services(client: &Client, names: Vec<String>, stop: &ServiceStop) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let selection = Selection {
        services: names.clone(),
        stack: None,
    };
    stops::stop(client, selection, stop).await?;
    output::lines(&names)
}

/// Starts services, and prints their names.
async fn start_services(client: &Client, names: Vec<String>) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    let selection = Selection {
        services: names.clone(),
        stack: None,
    };
    stops::start(client, selection, TimeoutArg::default()).await?;
    output::lines(&names)
}

/// Prints that the end of a task doesn't stop its service.
fn remark_on_task(container: &Container) {
    if let Some(service) = container.service() {
        let (task, _) = name_and_id(&container.name, &container.id);
        screen::remark(message!(
            "{task} is a task, so its restart policy decides whether it starts again.";
            "To keep the service stopped: {command}" => container_stop(service)
        ));
    }
}

/// Start stopped containers or services
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  clusterctl start db web\n  clusterctl start shop_web\n  clusterctl start -ai shell"
)]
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

pub async fn start(client: &Client, mut args: StartArgs) -> Result<u8> {
    if !args.attach && !args.interactive {
        let services = args.targets.take_services(client, |_, _| true).await?;
        let mut errors = Errors::default();
        errors.add(start_services(client, services).await);
        // In order, since a container may depend on an earlier one.
        errors.add(
            args.targets
                .send(client, 1, |container| container.request(ContainerOp::Start))
                .await,
        );
        return errors.into_result().map(|()| 0);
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

    fn request(&self, container: &Container, operation: ContainerOp) -> Request {
        container
            .request(operation)
            .query_each("t", self.timeout)
            .query_each("signal", &self.signal)
    }
}

pub async fn stop(client: &Client, mut args: StopArgs) -> Result<()> {
    let services = args.targets.take_services(client, |_, _| true).await?;
    let stop = ServiceStop::with_options(args.signal.clone(), args.timeout.map(i64::from));
    let mut errors = Errors::default();
    errors.add(stop_services(client, services, &stop).await);
    let request = |container: &Container| args.request(container, ContainerOp::Stop);
    errors.add(
        args.targets
            .send_and(client, PARALLEL_MAX, request, remark_on_task)
            .await,
    );
    errors.into_result()
}

pub async fn restart(client: &Client, mut args: StopArgs) -> Result<()> {
    let stopped = args
        .targets
        .take_services(client, |row, _| row.service.is_stopped())
        .await?;
    let mut errors = Errors::default();
    errors.add(start_services(client, stopped).await);
    if args.is_for_whole_services() {
        // The command waits for the new container, and also runs one that has ended, because Compose does so.
        let is_whole =
            |row: &ServiceRow, name: &str| row.running == 0 || row.service.spec.name != name;
        for name in args.targets.take_services(client, is_whole).await? {
            errors.add(service::restart_and_wait(client, &name).await);
        }
    }
    let request = |container: &Container| args.request(container, ContainerOp::Restart);
    errors.add(args.targets.send(client, PARALLEL_MAX, request).await);
    errors.into_result()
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
    let signal = args.signal.to_ascii_uppercase();
    if !ENDING_SIGNALS.contains(&signal.trim_start_matches("SIG")) {
        return args.targets.send(client, PARALLEL_MAX, request).await;
    }
    args.targets
        .send_and(client, PARALLEL_MAX, request, remark_on_task)
        .await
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
