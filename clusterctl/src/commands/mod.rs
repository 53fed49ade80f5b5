//! The commands. Each file holds a command's arguments, help text and code.

pub mod alert;
pub mod backup;
pub mod build;
pub mod builder;
pub mod ca;
pub mod cluster;
pub mod completions;
pub mod config;
pub mod container;
pub mod context;
pub mod dashboard;
pub mod deploy;
pub mod df;
pub mod dial_stdio;
pub mod dns;
pub mod doctor;
pub mod events;
pub mod exec;
pub mod filter;
mod folder;
mod hidden;
pub mod image;
pub mod init;
pub mod join;
pub mod join_token;
pub mod leave;
mod level;
pub mod login;
pub mod logout;
pub mod logs;
pub mod machine;
pub mod man;
pub mod network;
pub mod node;
pub mod payload;
pub mod rebalance;
pub mod reconnect;
pub mod recovery;
pub mod repository;
pub mod restore;
pub mod role;
pub mod route;
pub mod rows;
pub mod secret;
pub mod service;
pub mod stack;
pub mod status;
mod stops;
pub mod tasks;
pub mod unlock;
pub mod unlock_key;
pub mod user;
pub mod volume;
pub mod wait;

use crate::cli::{Cli, Command};
use crate::contexts::{self, Reach};
use crate::exit::{self};
use anyhow::Result;

/// Collects the errors of a command with several arguments, which continues after a failure.
#[derive(Default)]
pub struct Errors(Vec<anyhow::Error>);

impl Errors {
    /// Adds the error, if any.
    pub fn add(&mut self, outcome: Result<()>) {
        self.0.extend(outcome.err());
    }

    /// Returns the result of the whole command.
    ///
    /// # Errors
    /// All collected errors, each on its own line.
    pub fn into_result(mut self) -> Result<()> {
        match self.0.len() {
            0 => Ok(()),
            1 => Err(self.0.remove(0)),
            _ => Err(exit::Several(self.0).into()),
        }
    }
}

fn reach(command: &Command) -> Reach {
    use Command::*;
    match command {
        Init(_) | Join(_) | Leave(_) | Restore(_) | Unlock(_) => Reach::Named,
        Build(_) | Builder(_) | Container(_) | Exec(_) | Image(_) | Images(_) | Load(_)
        | Pull(_) | Push(_) | Rmi(_) | Save(_) | Tag(_) => Reach::NamedFirst,
        _ => Reach::Any,
    }
}

/// Runs the command and returns its exit code.
///
/// # Errors
/// The error to print; see [`crate::exit`].
pub async fn run(cli: Cli) -> Result<u8> {
    let reach = reach(&cli.command);
    let target = || contexts::choose(cli.host.clone(), cli.context_name.as_deref(), reach);
    // These commands need no connection to clusterd.
    let mut command = match cli.command {
        Command::Completions(args) => return completions::run(&args).map(|()| 0),
        Command::Logout(args) => return logout::run(&args).map(|()| 0),
        Command::Context(args) => return context::run(args).map(|()| 0),
        Command::Relay(command) => {
            return dial_stdio::run(cli.host.as_deref(), &command)
                .await
                .map(|()| 0);
        }
        Command::Machine(args) => return machine::run(target, args).await,
        Command::Man(args) => return man::run(&args).map(|()| 0),
        Command::Backup(args) => return backup::run(&target()?, args).await.map(|()| 0),
        Command::Doctor(args) => return doctor::run(&target()?, cli.stale, args).await,
        Command::Deploy(args) if args.is_check() => return args.check(),
        Command::Route(route::Args {
            command: route::Command::Convert(args),
        }) => return route::convert::run(args).map(|()| 0),
        Command::Stack(args) if args.is_check() => return args.check(),
        command => command,
    };
    let target = target()?;
    let client = target.connect(cli.stale).await?;
    folder::expand(&client, &mut command).await?;
    let changes_cluster = reach == Reach::Named && !matches!(command, Command::Unlock(_));
    match command {
        Command::Init(args) => init::run(&client, args).await?,
        Command::Join(args) => join::run(&client, args).await?,
        Command::JoinToken(args) => join_token::run(&client, args).await?,
        Command::Leave(args) => leave::run(&client, args).await?,
        Command::Status(args) => return status::run(&client, args).await,
        Command::Df(args) => df::run(&client, args).await?,
        Command::Cluster(args) => cluster::run(&client, args).await?,
        Command::Ca(args) => ca::run(&client, args).await?,
        Command::Node(args) => node::run(&client, args).await?,
        Command::Network(args) => network::run(&client, args).await?,
        Command::Volume(args) => volume::run(&client, args).await?,
        Command::Repository(args) => repository::run(&client, args).await?,
        Command::Route(args) => route::run(&client, args).await?,
        Command::Dns(args) => dns::run(&client, args).await?,
        Command::Dashboard(args) => dashboard::run(&client, args).await?,
        Command::Alert(args) => alert::run(&client, args).await?,
        Command::User(args) => user::run(&client, args).await?,
        Command::Build(args) => build::run(&client, args).await?,
        Command::Builder(args) => builder::run(&client, args).await?,
        Command::Deploy(args) => deploy::run(&client, args).await?,
        Command::Stack(args) => stack::run(&client, args).await?,
        Command::Service(args) => return service::run(&client, args).await,
        Command::Rebalance(args) => rebalance::run(&client, args).await?,
        Command::Secret(args) => secret::run(&client, args).await?,
        Command::Config(args) => config::run(&client, args).await?,
        Command::Unlock(args) => unlock::run(&client, args).await?,
        Command::UnlockKey(args) => unlock_key::run(&client, args).await?,
        Command::Container(command) => return container::run(&client, command).await,
        Command::Exec(args) => return exec::run(&client, args).await,
        Command::Image(args) => image::run(&client, args).await?,
        Command::Images(args) => image::ls::run(&client, args).await?,
        Command::Tag(args) => image::tag::run(&client, args).await?,
        Command::Pull(args) => image::pull::run(&client, args).await?,
        Command::Push(args) => image::push::run(&client, args).await?,
        Command::Login(args) => login::run(&client, args).await?,
        Command::Rmi(args) => image::rm::run(&client, args).await?,
        Command::Save(args) => image::save::run(&client, args).await?,
        Command::Load(args) => image::load::run(&client, args).await?,
        Command::Events(args) => events::run(&client, args).await?,
        Command::Restore(args) => restore::run(&client, args).await?,
        Command::Backup(_)
        | Command::Completions(_)
        | Command::Context(_)
        | Command::Doctor(_)
        | Command::Logout(_)
        | Command::Machine(_)
        | Command::Man(_)
        | Command::Relay(_) => {}
    }
    if changes_cluster {
        target.forget()?;
    }
    Ok(0)
}
