//! The command line's definition. Help, man pages and shell completions are generated from it.

use crate::commands::{
    alert, backup, build, builder, ca, cluster, completions, config, container, context, dashboard,
    deploy, df, dial_stdio, dns, doctor, events, exec, image, init, join, join_token, leave, login,
    logout, machine, man, network, node, rebalance, repository, restore, route, secret, service,
    stack, status, unlock, unlock_key, user, volume,
};
use clap::{Parser, Subcommand};

/// Heading of the options that all commands have. Help lists them last.
const GLOBAL: &str = "Global options";

/// Create a cluster of Linux machines and run Compose files on it
#[derive(Debug, Parser)]
#[command(
    name = "clusterctl",
    version = concat!(env!("CARGO_PKG_VERSION"), " (", env!("SOURCE_COMMIT"), ")"),
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "\
Examples:
  clusterctl machine init root@203.0.113.10 root@203.0.113.11 root@203.0.113.12
  clusterctl deploy -c compose.yml shop
  clusterctl status

In the folder of a Compose file, most commands take its stack, and `web` for its service STACK_web.

With --stale, `exec` and commands that only read use the local manager's state, or on a worker that of any manager. \
Other commands ignore the option.

Exit codes: 0 success, 1 refused or failed, 2 wrong usage, 130 interrupted. `exec`, `run` and `attach` return the exit code \
of their command."
)]
pub struct Cli {
    /// clusterd to connect to: unix:///PATH or ssh://[USER@]HOST[:PORT] [default: the current context's, at first
    /// unix:///run/clusterd/clusterd.sock]
    #[arg(
        short = 'H',
        long,
        global = true, help_heading = GLOBAL,
        env = "CLUSTERCTL_HOST",
        value_name = "HOST"
    )]
    pub host: Option<String>,

    /// Context to use instead of the current one
    #[arg(long = "context", global = true, help_heading = GLOBAL, value_name = "NAME")]
    pub context_name: Option<String>,

    /// Read a manager's local state, which may be out of date; works without a leader
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub stale: bool,

    /// Consent to an effect that loses data or admits more clients, by the id in its refusal; may be repeated
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "EFFECT")]
    pub accept: Vec<String>,

    /// Print every object and remark, also on a terminal
    #[arg(long, global = true, help_heading = GLOBAL)]
    pub verbose: bool,

    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    Machine(machine::Args),
    Init(init::Args),
    Join(join::Args),
    JoinToken(join_token::Args),
    Leave(leave::Args),
    Status(status::Args),
    Doctor(doctor::Args),
    Df(df::Args),
    Dashboard(dashboard::Args),
    Alert(alert::Args),
    User(user::Args),
    Cluster(cluster::Args),
    Unlock(unlock::Args),
    UnlockKey(unlock_key::Args),
    Node(node::Args),
    Ca(ca::Args),
    Network(network::Args),
    Route(route::Args),
    Dns(dns::Args),
    Volume(volume::Args),
    Repository(repository::Args),
    Build(build::Args),
    Builder(builder::Args),
    Deploy(deploy::Args),
    Stack(stack::Args),
    Service(service::Args),
    Rebalance(rebalance::Args),
    Secret(secret::Args),
    Config(config::Args),
    #[command(flatten)]
    Container(container::Command),
    Exec(exec::Args),
    Events(events::Args),
    Image(image::Args),
    Images(image::ls::Args),
    Tag(image::tag::Args),
    Pull(image::pull::Args),
    Push(image::push::Args),
    Login(login::Args),
    Logout(logout::Args),
    Rmi(image::rm::Args),
    Save(image::save::Args),
    Load(image::load::Args),
    Backup(backup::Args),
    Restore(restore::Args),
    Context(context::Args),
    #[command(flatten)]
    Relay(dial_stdio::Command),
    Completions(completions::Args),
    Man(man::Args),
}

#[cfg(test)]
mod tests;
