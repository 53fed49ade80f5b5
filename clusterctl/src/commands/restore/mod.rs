//! `clusterctl restore`

mod data;
mod from;

use super::recovery;
use super::repository::keys::BucketArgs;
use crate::client::Client;
use crate::passphrase::PassphraseArgs;
use anyhow::{Context, Result};
use api::backup::Envelope;
use api::proto::restore_input::Input;
use api::proto::{GetInfoRequest, RestoreInput, RestoreStart};
use std::path::PathBuf;

/// Restore a cluster from a backup, with this machine as its only manager
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run this command on a machine that belongs to no cluster. The cluster keeps its id and CA, so workers reconnect with \
their certificates and their containers keep running. Changes after the backup are lost, and the former managers are \
removed.

If a manager is left, run `clusterctl init --force-new-cluster` there instead: it loses less. Locked managers don't \
respond: unlock them before you consider them lost.

Give this machine the address of a former manager: workers reconnect to these addresses.

With --from, the backup comes from a repository, and new machines can replace all former ones: workers that don't answer \
are removed, and project files, images and volumes are restored too. No service starts before its data is back. If data \
needs a further machine, join it and run `clusterctl restore --resume`.

Examples:
  clusterctl restore --from s3:https://s3.example.com/backups/shop --keys-file s3.keys
  clusterctl restore --from s3:https://s3.example.com/backups/shop --keys-file s3.keys --rehearse
  clusterctl restore --from s3:https://s3.example.com/backups/shop --keys-file s3.keys --at 14:31:50
  clusterctl restore --resume
  clusterctl restore /root/cluster.backup
  clusterctl restore --advertise-addr 192.168.205.10 /root/cluster.backup")]
pub struct Args {
    /// Backup file
    #[arg(
        value_name = "FILE",
        required_unless_present_any = ["from", "resume"],
        conflicts_with_all = ["from", "resume", "at", "snapshot", "no_data", "rehearse", "start_empty", "keys_file", "region", "ca_file"]
    )]
    file: Option<PathBuf>,
    /// Restore from the repository at this location: s3:https://HOST/BUCKET[/PREFIX], or the absolute path of a folder
    #[arg(long, value_name = "LOCATION")]
    from: Option<String>,
    /// Id of the state's snapshot, or its beginning [default: the latest]
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Bring back the releases and the data of this time, such as 14:31:50 or 10m (ago) [default: the newest]
    #[arg(
        long,
        value_name = "TIME",
        requires = "from",
        conflicts_with = "resume"
    )]
    at: Option<String>,
    /// Leave the volumes for --resume, so that other machines can join first
    #[arg(long)]
    no_data: bool,
    /// Run a restore test on a spare machine, without disturbing the cluster that still runs
    #[arg(long, requires = "from", conflicts_with = "force")]
    rehearse: bool,
    /// Restore the volumes that are still missing after --from
    #[arg(long, conflicts_with_all = ["from", "snapshot", "no_data", "advertise_addr", "cluster", "force"])]
    resume: bool,
    /// With --resume: give up the lost data of this volume or folder, so that its services start
    #[arg(long, value_name = "VOLUME", conflicts_with = "from")]
    start_empty: Vec<String>,
    #[command(flatten)]
    bucket: BucketArgs,
    /// Address at which other nodes reach this machine; required if it has several
    #[arg(long, value_name = "IP")]
    advertise_addr: Option<String>,
    /// Refuse a backup of any other cluster
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Restore even if managers of the cluster respond; they are removed from it
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    passphrase: PassphraseArgs,
}

/// Size of a message with a part of the file, in bytes.
const CHUNK: usize = 256 * 1024;

pub async fn run(client: &Client, mut args: Args) -> Result<()> {
    if let Some(location) = args.from.take() {
        return from::run(client, location, args).await;
    }
    let Some(path) = args.file else {
        return data::restore(client, args.start_empty).await;
    };
    let file = std::fs::read(&path);
    if file.is_err()
        && let Some(volume) = super::folder::volume_like(client, &path).await
    {
        anyhow::bail!(api::message!(
            "this command restores the cluster's state from a file, not the volume {volume}";
            "restore the volume with {command}" => volume_restore(None, &volume)
        ));
    }
    let path = path.display();
    let file = file.with_context(|| format!("can't read {path}"))?;
    // Check the file before prompting for a passphrase.
    Envelope::read(&file).with_context(|| format!("can't restore {path}"))?;
    let info = client.daemon().get_info(GetInfoRequest {}).await?;
    // If this machine belongs to a cluster, clusterd refuses the restore: no prompt is needed.
    let passphrase = match info.into_inner().cluster_id.is_empty() {
        true => Some(args.passphrase.read(false)?),
        false => args.passphrase.configured()?,
    };
    let start = RestoreStart {
        passphrase: passphrase.map(|text| text.to_string()).unwrap_or_default(),
        advertise_addr: args.advertise_addr.unwrap_or_default(),
        cluster: args.cluster.unwrap_or_default(),
        force: args.force,
        source: None,
    };
    let file = bytes::Bytes::from(file);
    let chunks = (0..file.len())
        .step_by(CHUNK)
        .map(move |at| Input::Data(file.slice(at..file.len().min(at + CHUNK))));
    let input = std::iter::once(Input::Start(start))
        .chain(chunks)
        .map(|input| RestoreInput { input: Some(input) });
    let stream = client
        .daemon()
        .restore(tokio_stream::iter(input))
        .await
        .with_context(|| format!("can't restore {path}"))?
        .into_inner();
    let done = recovery::follow(stream)
        .await
        .with_context(|| format!("can't restore {path}"))?;
    recovery::print_next_steps(&done)
}
