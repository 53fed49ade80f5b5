//! `clusterctl image history`

use super::node::NodeArg;
use crate::client::Client;
use crate::output::{self, FormatArg};
use crate::time::ago;
use anyhow::Result;
use docker_types::{ImageOp, image};
use serde::Serialize;

/// Show the steps that made an image, newest first
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image history --no-trunc app:1")]
pub struct Args {
    /// Name or id
    image: String,
    /// Show whole commands
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    format: FormatArg,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = args
        .node
        .engine(client)
        .request_for(ImageOp::History, &args.image);
    let steps: Vec<image::Step> = request.send().await?.json().await?;
    let steps = steps.into_iter().map(|step| Step {
        id: step.id,
        created_at: step.created.saturating_mul(1000),
        created_by: step.created_by,
        size: step.size,
        comment: step.comment,
    });
    let steps: Vec<Step> = steps.collect();
    let now = jiff::Timestamp::now();
    let header = ["ID", "CREATED", "CREATED BY", "SIZE", "COMMENT"];
    output::list_whole_if(args.no_trunc, args.format.format, &steps, &header, |step| {
        let mut command = step.created_by.replace(char::is_control, " ");
        if !args.no_trunc
            && let Some((end, _)) = command.char_indices().nth(COMMAND_CHARS)
        {
            command.replace_range(end.., "…");
        }
        vec![
            output::short_id(step.id.trim_start_matches("sha256:")),
            match step.created_at {
                0 => "-".into(),
                at => ago(at, now),
            },
            command,
            output::bytes(step.size),
            step.comment.replace(char::is_control, " "),
        ]
    })
}

/// Length at which a command is cut.
const COMMAND_CHARS: usize = 60;

/// A step as `--format json` prints it.
#[derive(Serialize)]
struct Step {
    id: String,
    /// Milliseconds since 1970.
    created_at: i64,
    created_by: String,
    size: u64,
    comment: String,
}
