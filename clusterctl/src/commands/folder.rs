//! The stack of the current folder, and the short names of its services and volumes: `web` for `shop_web`.
//!
//! An object that has the short name as its own always wins. A short prefix of an id doesn't, because `db` is one by chance.

use super::container::{self, find};
use super::deploy::files::stack_of_folder;
use super::{service, stack, volume};
use crate::cli::{Cli, Command};
use crate::client::Client;
use crate::exit::WithCode;
use crate::screen;
use anyhow::{Context, Result, bail};
use api::proto::ListServicesRequest;
use clap::Parser;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// A container, a task or a service.
    Container,
    /// A service or a task.
    Service,
    Volume,
}

/// Treatment of a name that comes from the folder.
#[derive(Clone, Copy, PartialEq)]
enum Guess {
    Silent,
    /// The command changes something, so it prints the stack.
    Announced,
    /// The command only prints the full name. A script that cleans up with `rm web || true` must not reach the stack.
    Never,
}

// The stack of a command, by default that of the folder.
#[derive(Debug, clap::Args)]
pub struct StackArg {
    /// Name of the stack [default: that of the Compose file in this folder]
    #[arg(value_name = "STACK")]
    stack: Option<String>,
}

impl StackArg {
    /// Returns the name, or a usage error outside of a project.
    pub fn name(self) -> Result<String> {
        let missing = api::message!("no stack is named, and no Compose file here names one"; "add a name from {command}" => stack_ls());
        let name = self.stack.or_else(stack_of_folder);
        name.context(missing).context(WithCode(2))
    }

    /// Does the same for a command that changes the stack.
    pub fn announced(self) -> Result<String> {
        match self.stack {
            Some(name) => Ok(name),
            None => self.name().inspect(|name| announce(name)),
        }
    }
}

fn announce(stack: &str) {
    screen::print(format_args!("Stack name: {stack}"));
}

/// Returns the arguments of a command that may be short names.
#[rustfmt::skip]
fn names(command: &mut Command) -> Option<(Kind, Guess, Vec<&mut String>)> {
    use {Guess::*, Kind::*, container::Command as C, service::Command as S, volume::Command as V};
    let all = Vec::from_iter;
    Some(match command {
        Command::Exec(args) => (Container, Silent, vec![&mut args.target]),
        Command::Rebalance(args) => (Service, Announced, all(&mut args.services)),
        Command::Container(command) => match command {
            C::Logs(args) => (Container, Silent, all(&mut args.targets)),
            C::Top(args) => (Container, Silent, vec![&mut args.container]),
            C::Stats(args) => (Container, Silent, all(&mut args.names)),
            C::PortForward(args) => (Container, Announced, vec![&mut args.container]),
            C::Attach(args) => (Container, Announced, vec![&mut args.container]),
            C::Cp(args) => (Container, Silent, [&mut args.source, &mut args.destination].into_iter().filter(|path| container::in_container(path).is_some()).collect()),
            C::Restart(args) => (Container, Announced, all(&mut args.targets.names)),
            C::Stop(args) => (Container, Never, all(&mut args.targets.names)),
            C::Kill(args) => (Container, Never, all(&mut args.targets.names)),
            // Scripts test with it whether their own container exists.
            C::Inspect(args) => (Container, Never, all(&mut args.names)),
            C::Start(args) => (Container, Announced, all(&mut args.targets.names)),
            C::Run(_) | C::Ps(_) | C::Rm(_) => return None,
        },
        Command::Service(args) => match &mut args.command {
            S::Inspect { services, .. } | S::Ps { services, .. } => (Service, Silent, all(services)),
            S::Logs(args) => (Service, Silent, all(&mut args.targets)),
            S::Update(args) => (Service, Announced, vec![&mut args.service]),
            S::Rollback(args) => (Service, Announced, vec![&mut args.service]),
            S::Run(args) => (Service, Announced, vec![&mut args.service]),
            S::Restart(args) => (Service, Announced, all(&mut args.services)),
            S::Scale { services, .. } => (Service, Announced, services.iter_mut().map(|(name, _)| name).collect()),
            S::Rm { services, .. } => (Service, Never, all(services)),
            S::Create(_) | S::Ls { .. } => return None,
        },
        Command::Volume(args) => match &mut args.command {
            V::Inspect { volumes, .. } => (Volume, Silent, all(volumes)),
            V::Export(args) => (Volume, Announced, vec![&mut args.volume]),
            V::Backup(args) => (Volume, Announced, vec![&mut args.volume]),
            V::Move(args) => (Volume, Announced, vec![&mut args.volume]),
            V::Rm { volumes, .. } => (Volume, Never, all(volumes)),
            V::Import(args) => (Volume, Never, vec![&mut args.volume]),
            V::Snapshots(args) => (Volume, Announced, args.volume.iter_mut().collect()),
            // Backups outlive their volumes, so the name may be that of a removed one.
            V::Dump(args) => (Volume, Never, vec![&mut args.volume]),
            V::Restore(args) => (Volume, Never, vec![&mut args.volume]),
            _ => return None,
        },
        _ => return None,
    })
}

/// Replaces the short names in a command with the full ones.
pub async fn expand(client: &Client, command: &mut Command) -> Result<()> {
    let Some((kind, guess, names)) = names(command) else {
        return explain_service(client, command).await;
    };
    let Some(stack) = stack_of_folder() else {
        return Ok(());
    };
    let (count, mut expanded) = (names.len(), Vec::new());
    for text in names {
        // `cp` has a path after the name.
        let name = text.split(':').next().unwrap_or_default();
        match is_short(client, kind, &stack, name).await? {
            false => {}
            true if guess == Guess::Never
                && kind == Kind::Container
                && is_container_name(client, name).await => {}
            true if guess == Guess::Never => {
                // No object has this name, so the command could only reach one whose id begins with it by chance.
                if count == 1 && kind != Kind::Volume {
                    bail!(
                        "this command takes no short names: {name} of stack {stack} is {stack}_{name}"
                    );
                }
                screen::remark(format!(
                    "This command takes no short names: {name} of stack {stack} is {stack}_{name}."
                ));
            }
            true => {
                *text = format!("{stack}_{text}");
                expanded.push(text.clone());
            }
        }
    }
    if guess == Guess::Announced && !expanded.is_empty() {
        announce(&stack);
    }
    // With short names, these two behave as in Compose.
    match command {
        _ if expanded.len() < count => {}
        Command::Exec(args) => args.attach_by_default(),
        Command::Container(container::Command::Restart(args)) if args.is_for_whole_services() => {
            let words = ["clusterctl", "service", "restart"].map(String::from);
            *command = Cli::try_parse_from(words.into_iter().chain(expanded))?.command;
        }
        _ => {}
    }
    Ok(())
}

/// Explains `run` and `build` to a user who gives them a service, as in Compose.
async fn explain_service(client: &Client, command: &Command) -> Result<()> {
    if let Command::Container(container::Command::Run(args)) = command
        && let Some(name) = args.words.first()
        && is_service_here(client, name).await
    {
        screen::remark(api::message!(
            "run takes {name} as the name of an image";
            "for a command with the settings of the service {name}, use {command}" => service_run_command(name)
        ));
    }
    if let Command::Build(args) = command
        && !args.context.exists()
        && let Some(name) = args.context.to_str()
        && is_service_here(client, name).await
    {
        bail!(api::message!(
            "build takes a folder, and {name} is a service";
            "to build and deploy it, run {command}" => deploy_only(name)
        ));
    }
    Ok(())
}

/// Returns the full name of the folder's service that a user has named in place of a stack, as in `docker compose logs web`.
pub async fn service_in_place_of_stack(client: &Client, name: &str) -> Result<Option<String>> {
    if !is_service_here(client, name).await
        || stack::fetch(client)
            .await?
            .iter()
            .any(|row| row.stack.name == name)
    {
        return Ok(None);
    }
    Ok(stack_of_folder().map(|stack| format!("{stack}_{name}")))
}

async fn is_service_here(client: &Client, name: &str) -> bool {
    if name.contains([':', '/']) {
        return false;
    }
    match stack_of_folder() {
        Some(stack) => is_short_service(&client.with_stale_reads(), &stack, name)
            .await
            .unwrap_or(false),
        None => false,
    }
}

/// Returns true if the stack has an object with this short name, and no other object has it as its own.
async fn is_short(client: &Client, kind: Kind, stack: &str, name: &str) -> Result<bool> {
    Ok(match kind {
        _ if name.starts_with(&format!("{stack}_")) => false,
        Kind::Service => is_short_service(client, stack, name).await?,
        // The containers of this node need no manager, and those of the others no leader.
        Kind::Container => {
            !find::is_on_this_node(client, name).await?
                && is_short_service(&client.with_stale_reads(), stack, name)
                    .await
                    .unwrap_or(false)
                && !find::is_on_another_node(client, name).await?
        }
        Kind::Volume => {
            let (stacks, full) = (stack::fetch(client).await?, format!("{stack}_{name}"));
            stacks
                .iter()
                .any(|row| row.stack.name == stack && row.stack.volumes.contains(&full))
                && volume::fetch(client, vec![name.into()]).await?.0.is_empty()
        }
    })
}

/// Returns true if a service has this `container_name`, which is often the same as its short name.
async fn is_container_name(client: &Client, name: &str) -> bool {
    let rows = service::fetch(&client.with_stale_reads(), ListServicesRequest::default()).await;
    rows.is_ok_and(|rows| {
        rows.iter()
            .any(|row| row.service.spec.has_container_name(name))
    })
}

async fn is_short_service(client: &Client, stack: &str, name: &str) -> Result<bool> {
    let rows = service::fetch(client, ListServicesRequest::default()).await?;
    let find = |name: &str| {
        let task = name
            .rsplit_once('.')
            .filter(|(_, slot)| slot.parse::<u32>().is_ok());
        let mut specs = rows.iter().map(|row| &row.service.spec);
        specs
            .find(|spec| spec.name == name || task.is_some_and(|(service, _)| spec.name == service))
    };
    let owner = find(&format!("{stack}_{name}")).and_then(|spec| spec.stack.as_deref());
    Ok(owner == Some(stack) && find(name).is_none())
}

/// Returns the volume that a user may have meant by the name of a file.
pub async fn volume_like(client: &Client, file: &std::path::Path) -> Option<String> {
    let name = file.to_str().filter(|name| !name.contains(['/', '.']))?;
    let full = stack_of_folder().map(|stack| format!("{stack}_{name}"));
    let names = full.into_iter().chain([name.to_owned()]).collect();
    Some(volume::fetch(client, names).await.ok()?.0.pop()?.name)
}
