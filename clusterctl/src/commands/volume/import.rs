//! `clusterctl volume import`

use crate::client::Client;
use crate::commands::image::archive;
use crate::output;
use crate::progress::Progress;
use anyhow::{Context, Result};
use api::message;
use flate2::bufread::MultiGzDecoder;
use futures_util::StreamExt;
use rpc::chunks::{self, Chunks};
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

/// Create a volume from a tar archive or a folder
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The volume must be new or empty, and appears only when it is complete. Import before the first deploy: its services then \
run on that node. Keeps owners, modes, times, extended attributes, hard links and holes.

Examples:
  clusterctl volume import shop_data /var/lib/docker/volumes/shop_data/_data
  clusterctl volume import --node node2 shop_data data.tar.gz
  ssh old-host tar -C /srv/data -c . | clusterctl volume import shop_data -")]
pub struct Args {
    /// Node for the volume [default: the one that has it, or else this one]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Name; a stack calls its volumes STACK_NAME
    #[arg(value_name = "VOLUME")]
    pub volume: String,
    /// Folder or tar archive on this machine, plain or with gzip; "-" for standard input
    #[arg(value_name = "SOURCE", default_value = "-")]
    source: PathBuf,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let place = super::place(client, args.volume, args.node).await?;
    let failed = format!("can't import {}", args.source.display());
    // The node only sees that the stream ends early.
    let read_error = Arc::new(OnceLock::new());
    let (mut progress, mut sent, error) = (Progress::start(), 0, read_error.clone());
    let body = read(args.source)?.inspect(move |chunk| match chunk {
        Ok(chunk) if chunk.end => progress.finish(),
        Ok(chunk) => {
            sent += chunk.data.len() as u64;
            progress.show_on_terminal(&format!("sent {}", output::bytes(sent)));
        }
        Err(status) => drop(error.set(status.clone())),
    });
    let imported = client
        .uploads()
        .import_volume(chunks::request(
            chunks::header(&place.name, &place.node),
            body,
        ))
        .await;
    let done = imported
        .map_err(|status| read_error.get().cloned().unwrap_or(status))
        .context(failed)?
        .into_inner();
    let (rows, _) = super::fetch(client, vec![done.name.clone()]).await?;
    if rows
        .iter()
        .flat_map(|row| &row.nodes)
        .any(|on| on.hostname == done.node && on.condition.is_some())
    {
        output::note(message!(
            "tasks keep their copy on another node";
            "to switch, stop them and run {command}" => volume_forget(None, &done.name)
        ));
    }
    output::line(format!("Volume {} is on node {}.", done.name, done.node))
}

/// Returns the source as a plain tar archive.
fn read(source: PathBuf) -> Result<Chunks> {
    if source.is_dir() {
        return Ok(chunks::produce(move |output| {
            #[cfg(target_os = "linux")]
            return output.buffered(|output| volume_data::archive::pack(&source, ".", output));
            #[cfg(not(target_os = "linux"))]
            output.buffered(|output| {
                volume_data::archive::pack_portable(
                    &source,
                    ".",
                    volume_data::archive::Owners::Kept,
                    output,
                )
            })
        }));
    }
    let mut file = BufReader::new(archive::open(Some(&source))?.1);
    Ok(chunks::produce(move |output| {
        output.buffered(|output| match file.fill_buf()?.starts_with(&[0x1f, 0x8b]) {
            true => io::copy(&mut MultiGzDecoder::new(file), output).map(drop),
            false => io::copy(&mut file, output).map(drop),
        })
    }))
}
