//! User-defined local networks on disk, one file each. Calls block.

use super::types::NetworkInfo;
use crate::{Error, Result};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Reads all networks. Logs and skips damaged files.
pub(super) fn load(dir: &Path) -> Result<Vec<NetworkInfo>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(Error::io("read", dir))?,
    };
    let paths = entries.flatten().map(|entry| entry.path());
    let networks = paths.filter(|path| path.extension().is_some_and(|end| end == "json")).filter_map(|path| {
        read(&path).inspect_err(|error| tracing::error!(path = %path.display(), %error, "can't read a network; its file stays as it is")).ok()
    });
    Ok(networks.collect())
}

fn read(path: &Path) -> io::Result<NetworkInfo> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}

/// Writes a network and waits for the disk. Calls must not overlap.
pub(super) fn save(dir: &Path, network: &NetworkInfo) -> Result<()> {
    let path = dir.join(format!("{}.json", network.id));
    let write = || {
        fs::create_dir_all(dir)?;
        support::atomic_file::write(&path, &serde_json::to_vec(network)?)
    };
    write().map_err(Error::io("write", &path))
}

pub(super) fn remove(dir: &Path, network: &NetworkInfo) -> Result<()> {
    let path = dir.join(format!("{}.json", network.id));
    match fs::remove_file(&path).and_then(|()| File::open(dir)?.sync_all()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(Error::io("remove", &path)),
    }
}
