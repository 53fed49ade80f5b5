//! `clusterctl stack`

pub mod clone;
pub mod history;
mod labelled;
mod lifecycle;
mod link;
mod ls;
mod rollback;
pub mod source;

use super::folder::StackArg;
use super::hidden::ShowValuesArg;
use super::rows::{StackRow, convert_rows};
use super::{Errors, deploy, logs, service, tasks, wait};
use crate::client::Client;
use crate::consent;
use crate::output::{self, FormatArg};
use crate::screen;
use anyhow::{Result, bail};
use api::message;
use api::proto::{ListServicesRequest, ListStacksRequest, ListTasksRequest, RemoveStackRequest};

/// Manage stacks
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Deploy(deploy::Args),
    /// List stacks with their states and URLs
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl stack ls
  clusterctl stack ls --format json"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
        #[command(flatten)]
        values: ShowValuesArg,
        /// Only display names
        #[arg(short, long)]
        quiet: bool,
    },
    /// List the tasks in a stack
    #[command(after_help = "\
Examples:
  clusterctl stack ps shop
  clusterctl stack ps -f node=node1 shop")]
    Ps {
        #[command(flatten)]
        listing: tasks::ListArgs,
        #[command(flatten)]
        stack: StackArg,
    },
    Logs(logs::StackArgs),
    Stop(lifecycle::StopArgs),
    Start(lifecycle::StartArgs),
    History(history::Args),
    Diff(history::DiffArgs),
    Rollback(rollback::Args),
    Clone(clone::Args),
    Link(link::Args),
    #[command(flatten)]
    Source(source::Command),
    /// List the services in a stack
    #[command(after_help = "\
Examples:
  clusterctl stack services shop")]
    Services {
        #[command(flatten)]
        format: FormatArg,
        #[command(flatten)]
        values: ShowValuesArg,
        #[command(flatten)]
        stack: StackArg,
    },
    /// Remove stacks with their services, networks, secrets and configs; named volumes are kept, except those of a clone
    ///
    /// For two days, `clusterctl stack rollback STACK` brings a stack back.
    #[command(
        visible_aliases = ["remove", "down"],
        after_help = "\
Examples:
  clusterctl stack rm shop"
    )]
    Rm {
        /// Exit immediately instead of waiting until everything is removed
        #[arg(short, long)]
        detach: bool,
        /// Names of the stacks
        #[arg(required = true, value_name = "STACK")]
        stacks: Vec<String>,
    },
}

impl Args {
    /// Returns true for `stack deploy --check`, which needs no clusterd.
    pub fn is_check(&self) -> bool {
        matches!(&self.command, Command::Deploy(args) if args.is_check())
    }

    /// Runs `stack deploy --check` and returns the exit code.
    ///
    /// # Errors
    /// The errors of the files.
    pub fn check(self) -> Result<u8> {
        match self.command {
            Command::Deploy(args) => args.check(),
            _ => Ok(0),
        }
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Deploy(args) => deploy::run(client, args).await,
        Command::Ls {
            format,
            values,
            quiet,
        } => ls::run(client, format.format, values, quiet).await,
        Command::Stop(args) => lifecycle::stop(client, args).await,
        Command::Start(args) => lifecycle::start(client, args).await,
        Command::Ps { listing, stack } => {
            let stack = stack.name()?;
            check_exists(client, &stack).await?;
            let request = ListTasksRequest {
                stack: Some(stack),
                ..ListTasksRequest::default()
            };
            listing.show(client, vec![request]).await
        }
        Command::Logs(args) => logs::run_stack(client, args).await,
        Command::History(args) => history::run(client, args).await,
        Command::Diff(args) => history::diff(client, args).await,
        Command::Rollback(args) => rollback::run(client, args).await,
        Command::Clone(args) => clone::run(client, args).await,
        Command::Link(args) => link::run(client, args).await,
        Command::Source(command) => source::run(client, command).await,
        Command::Services {
            format,
            values,
            stack,
        } => {
            let stack = stack.name()?;
            check_exists(client, &stack).await?;
            let filter = ListServicesRequest {
                stack: Some(stack),
                with_leaving: true,
                ..ListServicesRequest::default()
            };
            service::ls(client, filter, format.format, values, false).await
        }
        Command::Rm { detach, stacks } => {
            let (mut errors, mut removed, mut tasks) = (Errors::default(), Vec::new(), Vec::new());
            // Remove all before waiting, so that their tasks stop at the same time.
            for stack in stacks {
                let request = RemoveStackRequest {
                    stack: stack.clone(),
                    is_unused_copy: false,
                };
                match consent::ask(async || client.control().remove_stack(request.clone()).await)
                    .await
                {
                    Ok(reply) => {
                        let reply = reply.into_inner();
                        let names = reply.removed.iter().map(String::as_str);
                        match screen::is_brief() {
                            true => screen::print(format_args!("Removing {}", output::few(names))),
                            false => names
                                .for_each(|name| screen::print(format_args!("removing {name}"))),
                        }
                        tasks.extend(reply.tasks);
                        removed.push(stack);
                    }
                    Err(refused) => errors.add(Err(refused.into())),
                }
            }
            let waited = match detach {
                true => Ok(()),
                false => wait::tasks_removed(client, tasks, &removed).await,
            };
            if !detach && waited.is_ok() {
                errors.add(labelled::remove(client, &removed).await);
                for stack in &removed {
                    errors.add(clone::until_removed(client, stack).await);
                }
            }
            errors.add(waited.and_then(|()| output::lines(&removed)));
            errors.into_result()
        }
    }
}

/// Fetches all stacks.
pub(super) async fn fetch(client: &Client) -> Result<Vec<StackRow>> {
    let reply = client
        .control()
        .list_stacks(ListStacksRequest {})
        .await?
        .into_inner();
    let mut rows: Vec<StackRow> = convert_rows(reply.stacks)?;
    for clone in reply.clones {
        if let Some(row) = rows.iter_mut().find(|row| row.stack.name == clone.name) {
            row.copy = clone.content.map(TryInto::try_into).transpose()?;
        }
    }
    Ok(rows)
}

/// Checks that a stack exists: otherwise its lists would be empty without an explanation.
async fn check_exists(client: &Client, stack: &str) -> Result<()> {
    let rows = fetch(client).await?;
    let names = Vec::from_iter(rows.iter().map(|row| row.stack.name.as_str()));
    match names.contains(&stack) {
        true => Ok(()),
        false if names.is_empty() => {
            bail!(
                message!("stack {stack:?} not found: the cluster has no stacks"; "deploy one with {command}" => deploy())
            )
        }
        false => bail!(
            "stack {stack:?} not found; existing stacks: {}",
            output::few(names)
        ),
    }
}
