//! `clusterctl stack stop` and `stack start`

use crate::client::Client;
use crate::commands::folder::{self, StackArg};
use crate::commands::stops::{self, Selection};
use crate::commands::wait::TimeoutArg;
use crate::{output, screen};
use anyhow::Result;
use api::model::{Command, ServiceStop};

/// Stop all services of a stack until it is started or deployed
///
/// Clients stop before the services that they depend on. The stack keeps its data, its replica counts and its ports, and stays
/// stopped after a reboot.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl stack stop shop")]
pub struct StopArgs {
    #[command(flatten)]
    stack: StackArg,
}

/// Start the stopped services of a stack
///
/// Services start after those that they depend on. Jobs that have completed don't run again.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl stack start shop")]
pub struct StartArgs {
    #[command(flatten)]
    timeout: TimeoutArg,
    #[command(flatten)]
    stack: StackArg,
}

pub async fn stop(client: &Client, args: StopArgs) -> Result<()> {
    let name = args.stack.announced()?;
    let selection = select(client, &name).await?;
    stops::stop(client, selection, &ServiceStop::default()).await?;
    if screen::is_brief() {
        return output::line(format!(
            "{name} is stopped. To start it: {}",
            Command::stack_start(&name).line()
        ));
    }
    output::line(name)
}

pub async fn start(client: &Client, args: StartArgs) -> Result<()> {
    let name = args.stack.announced()?;
    let selection = select(client, &name).await?;
    stops::start(client, selection, args.timeout).await?;
    output::line(name)
}

/// Selects a stack, or a service of the folder's stack, as in `docker compose stop web`.
async fn select(client: &Client, name: &str) -> Result<Selection> {
    let mut selection = Selection::default();
    match folder::service_in_place_of_stack(client, name).await? {
        Some(service) => selection.services.push(service),
        None => selection.stack = Some(name.to_owned()),
    }
    Ok(selection)
}
