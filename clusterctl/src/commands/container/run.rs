//! `clusterctl run`

use super::attach;
use super::find::Container;
use super::nodes::Node;
use super::settings::Settings;
use super::streams::{KeysArg, Signals, Streams};
use crate::client::Client;
use crate::commands::image::transfer::with_tag;
use crate::engine::has_status;
use crate::exit::WithCode;
use crate::{credentials, output, terminal};
use anyhow::{Context, Result};
use docker_types::container::{Config, Words};
use docker_types::{ContainerOp, ContainersOp, ImageOp, models::ContainerCreateResponse};
use http::StatusCode;

/// Create and start a container, on any node
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The container belongs to its node: the cluster doesn't move or replace it. The exit code is the container's, or 125 if it \
can't be started, 126 if its command can't be executed, 127 if that doesn't exist.

Examples:
  clusterctl run --rm -it busybox sh
  clusterctl run -d --name redis --network demo --node node2 redis:7
  clusterctl run -d -p 8080:80 -v site:/usr/share/nginx/html:ro --restart always nginx")]
pub struct Args {
    /// Node to run the container on [default: this node]
    #[arg(long)]
    node: Option<String>,
    /// Name of the container
    #[arg(long)]
    name: Option<String>,
    /// Run in the background and print the container's id
    #[arg(short, long)]
    detach: bool,
    /// Pass standard input to the container
    #[arg(short, long)]
    interactive: bool,
    /// Give the container a terminal
    #[arg(short, long)]
    tty: bool,
    /// When to pull the image
    #[arg(long, value_enum, default_value = "missing", value_name = "WHEN")]
    pull: Pull,
    /// Don't show the progress of a pull
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    keys: KeysArg,
    #[command(flatten)]
    settings: Settings,
    /// Image, and optionally a command with its arguments
    // One argument, so that options after the image belong to the command.
    #[arg(required = true, num_args = 1.., trailing_var_arg = true, value_names = ["IMAGE", "COMMAND"])]
    pub words: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Pull {
    Always,
    Missing,
    Never,
}

pub async fn run(client: &Client, args: Args) -> Result<u8> {
    create_and_start(client, args).await.map_err(|error| {
        // The API has no field for the cause: docker, too, derives it from the text.
        let code = match error.to_string().split(':').next() {
            Some("executable file not found") => 127,
            Some("permission denied") => 126,
            _ => 125,
        };
        error.context(WithCode(code))
    })
}

async fn create_and_start(client: &Client, args: Args) -> Result<u8> {
    let streams = Streams {
        has_input: args.interactive && !args.detach,
        has_terminal: args.tty,
        keys: args.keys.detach_keys.clone(),
    };
    streams.check("leave out -t to pass it to the container")?;
    let (image, command) = args.words.split_first().context("the image is missing")?;
    let mut body = args.settings.to_request()?;
    body.config = Config {
        image: image.clone(),
        cmd: (!command.is_empty()).then(|| Words(command.to_vec())),
        tty: args.tty,
        open_stdin: args.interactive,
        stdin_once: streams.has_input,
        attach_stdin: streams.has_input,
        attach_stdout: !args.detach,
        attach_stderr: !args.detach,
        ..body.config
    };
    let size = terminal::size();
    body.host_config.console_size =
        [size.rows, size.columns].map(|count| count.try_into().unwrap_or(u16::MAX));

    let node = Node::get(client, args.node.as_deref()).await?;
    if needs_pull(&node, image, args.pull).await? {
        node.engine
            .request(ImageOp::Create)
            .query("fromImage", with_tag(image))
            .header(
                "x-registry-auth",
                &credentials::header(credentials::for_image(image)),
            )
            .send()
            .await?
            .print_progress(args.quiet)
            .await?;
    }
    let create = node
        .engine
        .request(ContainersOp::Create)
        .query_each("name", &args.name);
    let created: ContainerCreateResponse = create.json(&body).send().await?.json().await?;
    created.warnings.iter().for_each(output::note);
    let container = Container::on_node(node, &created.id).await?;
    let container = container.context("the container was removed before its start")?;
    if !args.detach {
        return attach::start(&container, &streams, Signals::catch()?).await;
    }
    container.request(ContainerOp::Start).send().await?;
    output::line(&container.id).map(|()| 0)
}

async fn needs_pull(node: &Node, image: &str, policy: Pull) -> Result<bool> {
    if policy != Pull::Missing {
        return Ok(policy == Pull::Always);
    }
    match node
        .engine
        .request_for(ImageOp::Inspect, image)
        .send()
        .await
    {
        Err(error) if has_status(&error, StatusCode::NOT_FOUND) => Ok(true),
        found => found.map(|_| false),
    }
}
