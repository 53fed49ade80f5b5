//! Commands for the containers of any node. They use the node's Docker API.

mod attach;
mod cp;
pub mod exec;
pub mod find;
mod grep;
mod inspect;
mod lifecycle;
mod logs;
mod nodes;
mod port_forward;
mod ps;
mod run;
mod settings;
mod stats;
mod streams;
mod top;
mod values;

pub use cp::in_container;

use crate::client::Client;
use anyhow::Result;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Run(Box<run::Args>),
    Ps(ps::Args),
    Start(lifecycle::StartArgs),
    /// Stop containers or services
    ///
    /// A service that you name by its name or its container_name stays stopped until it is started or deployed. A task such as
    /// shop_web.1 follows its restart policy.
    #[command(
        after_help = "Examples:\n  clusterctl stop web\n  clusterctl stop shop_web\n  clusterctl stop -t 60 --node node2 db"
    )]
    Stop(lifecycle::StopArgs),
    /// Stop containers and start them again
    #[command(after_help = "Examples:\n  clusterctl restart web")]
    Restart(lifecycle::StopArgs),
    Kill(lifecycle::KillArgs),
    Rm(lifecycle::RemoveArgs),
    Logs(logs::Args),
    Attach(attach::Args),
    Cp(cp::Args),
    Stats(stats::Args),
    Top(top::Args),
    Inspect(inspect::Args),
    PortForward(port_forward::Args),
}

/// Runs the command and returns its exit code.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Run(args) => return run::run(client, *args).await,
        Command::Start(args) => return lifecycle::start(client, args).await,
        Command::Attach(args) => return attach::run(client, args).await,
        Command::Ps(args) => ps::run(client, args).await?,
        Command::Stop(args) => lifecycle::stop(client, args).await?,
        Command::Restart(args) => lifecycle::restart(client, args).await?,
        Command::Kill(args) => lifecycle::kill(client, args).await?,
        Command::Rm(args) => lifecycle::remove(client, args).await?,
        Command::Logs(args) => logs::run(client, args).await?,
        Command::Cp(args) => cp::run(client, args).await?,
        Command::Stats(args) => stats::run(client, args).await?,
        Command::Top(args) => top::run(client, args).await?,
        Command::Inspect(args) => inspect::run(client, args).await?,
        Command::PortForward(args) => port_forward::run(client, args).await?,
    }
    Ok(0)
}
