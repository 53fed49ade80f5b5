//! `clusterctl join-token`

use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::Result;
use api::proto::GetJoinTokensRequest;
use serde::Serialize;

/// Display the command that joins a machine to the cluster
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl join-token worker
  clusterctl join-token -q manager
  clusterctl join-token --rotate worker   # invalidates the earlier token
  clusterctl join-token worker --format json | jq -r .command")]
pub struct Args {
    /// Role of the new node
    #[arg(value_enum)]
    role: RoleArg,
    /// Only display the token
    #[arg(short, long, conflicts_with = "format")]
    quiet: bool,
    /// Replace the token; the earlier one becomes invalid
    #[arg(long)]
    rotate: bool,
    #[command(flatten)]
    format: FormatArg,
}

/// The join command and its parts as `--format json` prints them.
#[derive(Serialize)]
struct JoinCommand<'a> {
    role: &'a str,
    token: &'a str,
    /// Address of a manager.
    addr: &'a str,
    command: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum RoleArg {
    Worker,
    Manager,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = GetJoinTokensRequest {
        rotate_worker: args.rotate && args.role == RoleArg::Worker,
        rotate_manager: args.rotate && args.role == RoleArg::Manager,
    };
    let tokens = client
        .control()
        .get_join_tokens(request)
        .await?
        .into_inner();
    let (token, role) = match args.role {
        RoleArg::Worker => (tokens.worker, "worker"),
        RoleArg::Manager => (tokens.manager, "manager"),
    };
    if args.quiet {
        return output::line(token);
    }
    let addr = &tokens.addr;
    let command = api::model::Command::join(&token, addr).line().to_owned();
    if args.format.format == Format::Json {
        let shown = JoinCommand {
            role,
            token: &token,
            addr,
            command,
        };
        return output::json(&shown);
    }
    output::line(format!(
        "To add a {role}, run this command on another machine:\n\n    {command}\n"
    ))
}
