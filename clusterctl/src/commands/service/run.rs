//! `clusterctl service run`

use super::schedule;
use crate::client::Client;
use crate::commands::{exec, level};
use crate::{output, terminal};
use anyhow::Result;
use api::model::Feature;
use api::proto::ExecStart;
use std::io::{IsTerminal, stdin, stdout};

/// Run a command with the settings of a service, or run a scheduled job now
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A command gets a new container with the service's image, variables, secrets, networks and volumes, but without its ports, routes
and names. The container is removed when the command or clusterctl ends. The command reads the standard input, and has a
terminal if input and output are one. The exit code is that of the command.

Without a command, a scheduled job runs now. The run follows the job's overlap rule and time limit, and changes no due time.

Examples:
  clusterctl service run shop_web -- python manage.py shell
  clusterctl service run shop_db -- psql -h db -U shop < dump.sql
  clusterctl service run shop_report
  clusterctl service run --detach --format json shop_report")]
pub struct Args {
    /// Exit immediately instead of waiting until the run of a scheduled job has ended
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    format: output::FormatArg,
    /// Name, id or id prefix
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Command and its arguments, which replace the service's; the entrypoint stays
    #[arg(last = true, value_name = "COMMAND", conflicts_with_all = ["detach", "format"])]
    command: Vec<String>,
}

pub async fn run(client: &Client, args: Args) -> Result<u8> {
    if args.command.is_empty() {
        let run = schedule::run(client, &args.service, args.detach, args.format.format);
        return run.await.map(|()| 0);
    }
    level::require(client, Feature::ONE_OFF_COMMANDS).await?;
    let start = ExecStart {
        target: args.service,
        args: args.command,
        terminal: (stdin().is_terminal() && stdout().is_terminal()).then(terminal::size),
        ..ExecStart::default()
    };
    let call = async |input| client.control().run_command(input).await;
    exec::run_in_task(call, start, true).await
}
