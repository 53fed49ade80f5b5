//! `clusterctl logs`

use super::find::{Container, NodeArg};
use super::{grep, streams};
use crate::client::Client;
use crate::commands::logs::{self, Selection};
use anyhow::{Result, ensure};
use api::log_filter::Pattern;
use docker_types::ContainerOp;

/// Fetch the logs of a container, or of tasks and services
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  clusterctl logs -f --tail 20 web\n  clusterctl logs shop_web shop_redis\n  clusterctl logs --since 10m --grep ERROR shop_redis.1"
)]
pub struct Args {
    #[command(flatten)]
    node: NodeArg,
    #[command(flatten)]
    selection: Selection,
    /// Names, ids or id prefixes
    #[arg(required = true, value_name = "CONTAINER|TASK|SERVICE")]
    pub targets: Vec<String>,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let [target] = args.targets.as_slice() else {
        ensure!(
            args.node.node.is_none(),
            "--node takes one container; name one, or leave out --node"
        );
        return logs::print(client, &args.targets, &args.selection, false).await;
    };
    let of_tasks = logs::print(client, &args.targets, &args.selection, true);
    let of_container = async |container| {
        tokio::select! {
            printed = print(&container, &args.selection) => printed,
            // Ctrl-C is the normal way to stop following.
            _ = tokio::signal::ctrl_c(), if args.selection.follow => Ok(()),
        }
    };
    args.node
        .dispatch(client, target, of_tasks, of_container)
        .await
}

async fn print(container: &Container, selection: &Selection) -> Result<()> {
    let mut times = Vec::new();
    let [since, until] = selection.period(jiff::Timestamp::now())?;
    for (key, time) in [("since", since), ("until", until)] {
        if let Some(time) = time {
            let ms = time.max(1);
            times.push((key, format!("{}.{:03}000000", ms / 1000, ms % 1000)));
        }
    }
    let request = || {
        let request = container.request(ContainerOp::Logs);
        let request = request.query("stdout", true).query("stderr", true);
        times
            .iter()
            .fold(request, |request, (key, time)| request.query(key, time))
    };
    if let Some(pattern) = Pattern::new(selection.grep.as_deref().unwrap_or_default())? {
        return grep::print(request, pattern, selection, container.has_terminal()).await;
    }
    let request = request()
        .query("follow", selection.follow)
        .query("timestamps", selection.timestamps)
        .query_each("tail", selection.tail);
    streams::print(request.send().await?.reader(), container.has_terminal()).await
}
