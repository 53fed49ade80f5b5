//! `clusterctl unlock-key`

use crate::client::Client;
use crate::output::{self, Format, FormatArg};
use anyhow::Result;
use api::proto::GetUnlockKeyRequest;
use serde::Serialize;

/// Display the key that unlocks managers after a start
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl unlock-key
  clusterctl unlock-key -q
  clusterctl unlock-key --rotate   # managers that are down now still need the earlier key")]
pub struct Args {
    /// Only display the key
    #[arg(short, long, conflicts_with = "format")]
    quiet: bool,
    /// Replace the key
    #[arg(long)]
    rotate: bool,
    #[command(flatten)]
    format: FormatArg,
}

/// The key as `--format json` prints it.
#[derive(Serialize)]
struct UnlockKey {
    key: String,
    rotated: bool,
}

/// Advice after a rotation, or after autolock was turned off.
pub const KEEP_OLD: &str = "Keep the earlier key until every manager has been up once: a manager that is down now still needs it.";

/// Returns the key with instructions for its use and storage.
pub fn advice(key: &str) -> String {
    format!(
        "Managers are locked when they start. To unlock one, run {} on it and give it this key:\n\n    {key}\n\nKeep the key in a \
         password manager or on paper, not on the managers. Without it, a cluster whose managers have all been restarted is lost.",
        api::model::Command::unlock()
    )
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let request = GetUnlockKeyRequest {
        rotate: args.rotate,
    };
    let reply = client.control().get_unlock_key(request).await?.into_inner();
    if args.quiet {
        return output::line(reply.key);
    }
    if matches!(args.format.format, Format::Json) {
        let (key, rotated) = (reply.key, args.rotate);
        return output::json(&UnlockKey { key, rotated });
    }
    output::line(advice(&reply.key))?;
    if args.rotate {
        output::line(format!("\n{KEEP_OLD}"))?;
    }
    Ok(())
}
