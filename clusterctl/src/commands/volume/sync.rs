//! `clusterctl volume sync`

use super::standby_rows::StandbyRow;
use crate::client::Client;
use crate::follow;
use crate::output::{self, Format, FormatArg};
use anyhow::{Result, bail};
use api::proto::SyncVolumeRequest;
use std::time::{Duration, Instant};

/// Time without progress after which the request is repeated, for a new leader. Each repetition causes another round.
const REPEAT: Duration = Duration::from_secs(10);

/// Bring the standbys of a volume up to date now
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Waits until each standby that receives syncs has a consistent snapshot from after the start of the command. The services' other \
volumes are synced too. Standbys need x-standby in the Compose file.

Examples:
  clusterctl volume sync shop_db
  clusterctl volume sync --overwrite shop_db")]
pub struct Args {
    /// Let a volume that was emptied or replaced overwrite the earlier data in its standbys
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    format: FormatArg,
    /// Name
    #[arg(value_name = "VOLUME")]
    volume: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let mut request = SyncVolumeRequest {
        name: args.volume.clone(),
        start: true,
        overwrite: args.overwrite,
    };
    let (mut since, mut asked, mut sent) = (None, Instant::now(), 0);
    let standbys = follow::until("the copy", async |progress| {
        let reply = client
            .control()
            .sync_volume(request.clone())
            .await?
            .into_inner();
        (request.start, request.overwrite) = (asked.elapsed() > REPEAT, false);
        let bytes = reply.standbys.iter().map(|row| row.bytes).sum();
        if request.start || bytes != sent {
            (asked, sent) = (Instant::now(), bytes);
        }
        let since = *since.get_or_insert(reply.now);
        if reply.standbys.iter().all(|row| row.tried_at >= since) {
            return Ok(Some(reply.standbys));
        }
        let bytes = output::bytes(bytes);
        progress.count(&format!("copying {}", output::join(&reply.volumes)), &bytes);
        Ok(None)
    })
    .await?;
    let rows: Vec<StandbyRow> = standbys.into_iter().map(StandbyRow::from).collect();
    if let Some(trouble) = rows.iter().find_map(|row| row.trouble.as_ref()) {
        bail!("can't copy volume {}: {trouble}", args.volume);
    }
    match args.format.format {
        Format::Json => output::json(&rows),
        Format::Table => rows.iter().try_for_each(|row| {
            output::line(format!(
                "The standby copy on node {} is from {}; {} were sent.",
                row.node,
                row.taken_at.as_deref().unwrap_or_default(),
                output::bytes(row.bytes)
            ))
        }),
    }
}
