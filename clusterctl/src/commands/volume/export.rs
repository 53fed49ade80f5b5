//! `clusterctl volume export`

use crate::client::Client;
use crate::commands::image::save;
use crate::exit::Interrupted;
use crate::progress::Progress;
use anyhow::{Context, Result, bail};
use api::Streaming;
use api::proto::DataChunk;
use futures_util::stream;
use rpc::chunks::{self, ChunkReader};
use std::fs;
use std::io::{self, IsTerminal};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use tokio::io::AsyncBufRead;
use tokio_util::io::StreamReader;

/// Write a volume's files to a tar archive or a folder
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Keeps owners, modes, times, extended attributes, hard links and holes. If containers write to the volume, the node first copies \
it as for a backup, and freezes them for the last changes. The settings of the volume's x-backup apply, except dump.

Examples:
  clusterctl volume export -o data.tar shop_data
  clusterctl volume export -o data/ shop_data
  clusterctl volume export shop_data | gzip > data.tar.gz")]
pub struct Args {
    /// Write to a file instead of standard output; to an empty or new folder if the path is one or ends with /
    #[arg(short, long, value_name = "PATH")]
    output: Option<PathBuf>,
    /// Node of the volume [default: the one on which it is in use]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Name
    #[arg(value_name = "VOLUME")]
    pub volume: String,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let path = args.output.filter(|path| path.as_os_str() != "-");
    if path.is_none() && io::stdout().is_terminal() {
        bail!("standard output is a terminal; pass -o FILE, or redirect it");
    }
    let place = super::place(client, args.volume, args.node).await?;
    let archive = client.control().export_volume(place).await?.into_inner();
    let Some(path) = path else {
        return save::copy(reader(archive), io::stdout()).await;
    };
    let written = match path.is_dir() || path.as_os_str().as_bytes().ends_with(b"/") {
        true => write_folder(archive, &path).await,
        false => save::write_file(reader(archive), &path).await,
    };
    written.with_context(|| format!("can't export to {}", path.display()))
}

pub(super) fn reader(archive: Streaming<DataChunk>) -> impl AsyncBufRead + Unpin {
    StreamReader::new(Box::pin(stream::try_unfold(
        archive,
        async |mut archive| {
            let chunk = archive
                .message()
                .await
                .map_err(|status| io::Error::other(status.message()))?;
            let chunk = chunk.ok_or(io::ErrorKind::UnexpectedEof)?;
            io::Result::Ok((!chunk.end).then_some((chunk.data, archive)))
        },
    )))
}

/// Creates the folder only when all files have arrived.
async fn write_folder(archive: Streaming<DataChunk>, path: &Path) -> Result<()> {
    if fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some()) {
        bail!("the folder is not empty; name a new one");
    }
    if cfg!(not(target_os = "linux")) {
        bail!("only Linux can hold all files of a volume; export a tar archive");
    }
    if !nix::unistd::geteuid().is_root() {
        bail!("only root can give the files their owners; use sudo, or export a tar archive");
    }
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let staged = tempfile::tempdir_in(path.parent().unwrap_or(&path))?;
    #[cfg(target_os = "linux")]
    let dir = staged.path().to_owned();
    let mut archive = ChunkReader::new(archive);
    let cancel = archive.canceller();
    let mut progress = Progress::start();
    progress.show_on_terminal("exporting");
    let mut unpacking = support::task::spawn_blocking(move || {
        #[cfg(target_os = "linux")]
        volume_data::archive::unpack(&mut archive, &dir)?;
        io::copy(&mut archive, &mut io::sink())
    });
    tokio::select! {
        unpacked = &mut unpacking => unpacked?.map_err(|error| chunks::status_of(&error))?,
        _ = tokio::signal::ctrl_c() => {
            cancel.cancel();
            // The thread ends before its folder is removed.
            let _ = unpacking.await;
            return Err(Interrupted("interrupted".into()).into());
        }
    };
    Ok(support::atomic_file::rename(staged.path(), &path)?)
}
