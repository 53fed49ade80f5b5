//! `clusterctl image save`

use super::node::NodeArg;
use crate::client::Client;
use crate::exit::Interrupted;
use crate::output;
use crate::progress::Progress;
use anyhow::{Context, Result, bail};
use docker_types::ImageOp;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncBufRead, AsyncBufReadExt};
use tokio::signal::unix::{SignalKind, signal};

/// Write images to a tar archive, which Docker and OCI tools can read
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl image save -o app.tar app:1 redis:7
  clusterctl image save --node node2 app:1 | gzip > app.tar.gz")]
pub struct Args {
    /// Write to a file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Names or ids; a name without a tag stands for all its tags
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
    #[command(flatten)]
    node: NodeArg,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let path = args.output.filter(|path| path.as_os_str() != "-");
    if path.is_none() && io::stdout().is_terminal() {
        bail!("standard output is a terminal; pass -o FILE, or redirect it");
    }
    let request = args
        .node
        .engine(client)
        .request(ImageOp::SaveAll)
        .query_each("names", args.images);
    let archive = request.send().await?.reader();
    match path {
        None => copy(archive, io::stdout()).await,
        Some(path) => write_file(archive, &path)
            .await
            .with_context(|| format!("can't save to {}", path.display())),
    }
}

/// Replaces a regular file only when the archive is complete.
pub async fn write_file(archive: impl AsyncBufRead + Unpin, path: &Path) -> Result<()> {
    if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
        return copy(archive, File::create(path)?).await;
    }
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut partial = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    tokio::select! {
        copied = copy(archive, &mut partial) => copied?,
        _ = interrupt.recv() => return Err(Interrupted("interrupted".into()).into()),
    }
    // The user may delete the original next.
    support::atomic_file::sync(partial.as_file())?;
    partial.persist(&path)?;
    // Fails in a folder that the user may write to, but not read.
    let _ = support::atomic_file::sync_name(&path);
    Ok(())
}

/// Copies an archive, and shows the progress.
pub async fn copy(mut archive: impl AsyncBufRead + Unpin, mut to: impl Write) -> Result<()> {
    let (mut progress, mut saved) = (Progress::start(), 0);
    loop {
        let piece = archive
            .fill_buf()
            .await
            .context("the archive is incomplete; see the node's log")?;
        let length = piece.len();
        if length == 0 {
            return Ok(to.flush()?);
        }
        to.write_all(piece)?;
        archive.consume(length);
        saved += length as u64;
        progress.show_on_terminal(&format!("saved {}", output::bytes(saved)));
    }
}
