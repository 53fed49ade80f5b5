//! `clusterctl image`

mod archive;
mod history;
mod import;
mod inspect;
pub mod load;
pub mod ls;
mod node;
mod prune;
pub mod rm;
pub mod save;
pub mod tag;

use crate::client::Client;
use crate::output;
use anyhow::{Context, Result};
use api::proto::PullImageRequest;
use load::follow;
use std::io::Read;

/// Manage a node's images
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Download an image from a registry
    #[command(after_help = "\
Examples:
  clusterctl image pull redis:7
  clusterctl image pull --username me --password-stdin registry.example.com/app:1 < password")]
    Pull(Pull),
    Load(load::Args),
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
    Tag(tag::Args),
    Save(save::Args),
    Import(import::Args),
    Inspect(inspect::Args),
    History(history::Args),
    Prune(prune::Args),
}

#[derive(Debug, clap::Args)]
struct Pull {
    /// User name at the registry
    #[arg(short, long)]
    username: Option<String>,
    /// Read the password or token from standard input
    #[arg(long, requires = "username")]
    password_stdin: bool,
    /// Connect to the registry with HTTP instead of HTTPS
    #[arg(long)]
    plain_http: bool,
    /// Name of the image
    #[arg(value_name = "IMAGE")]
    reference: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Pull(pull) => run_pull(client, pull).await,
        Command::Load(args) => load::run(client, args).await,
        Command::Ls(args) => ls::run(client, args).await,
        Command::Rm(args) => rm::run(client, args).await,
        Command::Tag(args) => tag::run(client, args).await,
        Command::Save(args) => save::run(client, args).await,
        Command::Import(args) => import::run(client, args).await,
        Command::Inspect(args) => inspect::run(client, args).await,
        Command::History(args) => history::run(client, args).await,
        Command::Prune(args) => prune::run(client, args).await,
    }
}

async fn run_pull(client: &Client, pull: Pull) -> Result<()> {
    let mut password = String::new();
    if pull.password_stdin {
        std::io::stdin()
            .lock()
            .take(64 * 1024)
            .read_to_string(&mut password)
            .context("can't read the password")?;
        let end = password.trim_end_matches(['\r', '\n']).len();
        password.truncate(end);
    }
    let request = PullImageRequest {
        reference: pull.reference,
        username: pull.username.unwrap_or_default(),
        password,
        plain_http: pull.plain_http,
    };
    let stream = client.daemon().pull_image(request).await?.into_inner();
    for image in follow(stream).await? {
        output::line(format!(
            "pulled {} ({})",
            output::join(&image.references),
            image.digest
        ))?;
    }
    Ok(())
}
