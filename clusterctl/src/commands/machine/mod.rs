//! `clusterctl machine`: installs, joins, removes, replaces, reboots and upgrades machines through SSH.
//!
//! Each command first reads all machines ([`facts`]), then decides without I/O, and only then changes something. It keeps no
//! record of its progress: a second run finds from the machines what is left to do.

mod accounts;
mod add;
mod address;
mod board;
mod checks;
mod cluster;
mod dns;
mod elf;
mod encryption;
mod facts;
mod fleet;
mod grow;
mod init;
mod install;
mod logins;
mod offer;
mod payload;
mod prepare;
mod reboot;
mod replace;
mod report;
mod rm;
mod roles;
mod session;
mod signals;
mod upgrade;
mod version;

pub use cluster::nodes;
pub use logins::hosts_of_managers;

use crate::contexts::Target;
use crate::ssh::Destination;
use anyhow::Result;
use signals::Signals;

/// Set up, add, remove, replace, reboot and upgrade machines through SSH
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Init(init::Args),
    Add(add::Args),
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
    Replace(replace::Args),
    Reboot(reboot::Args),
    Upgrade(upgrade::Args),
    Install(prepare::Args),
}

/// Runs the command and returns its exit code. `target` returns the cluster, which `init` and `install` don't need.
pub async fn run(target: impl Fn() -> Result<Target>, args: Args) -> Result<u8> {
    let signals = Signals::catch()?;
    match args.command {
        Command::Init(args) => return signals.cancel(1, init::run(args)).await,
        Command::Add(args) => signals.cancel(1, add::run(&target()?, args)).await?,
        Command::Rm(args) => signals.cancel(1, rm::run(&target()?, args)).await?,
        Command::Replace(args) => return signals.cancel(1, replace::run(&target()?, args)).await,
        Command::Reboot(args) => reboot::run(&target()?, args, &signals).await?,
        Command::Upgrade(args) => upgrade::run(&target()?, args, &signals).await?,
        Command::Install(args) => signals.cancel(1, prepare::run(args)).await?,
    }
    Ok(0)
}

/// Parses a machine's SSH destination on the command line.
fn parse_host(text: &str) -> Result<Destination, String> {
    Destination::parse(text.strip_prefix("ssh://").unwrap_or(text))
        .filter(|destination| destination.socket().is_none())
        .ok_or_else(|| "use [USER@]HOST[:PORT]".to_owned())
}

/// Returns all values, or all errors.
fn all_or_errors<T>(outcomes: impl IntoIterator<Item = Result<T>>) -> Result<Vec<T>> {
    let (mut values, mut errors) = (Vec::new(), super::Errors::default());
    for outcome in outcomes {
        errors.add(outcome.map(|value| values.push(value)));
    }
    errors.into_result().map(|()| values)
}
