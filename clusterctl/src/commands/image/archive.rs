//! Opens and uploads the archive of a load or import.

use crate::engine::Request;
use crate::output;
use crate::progress::Progress;
use anyhow::{Context, Result, bail};
use docker_types::progress::Message;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::path::Path;
use tokio_util::io::InspectReader;

/// Opens a file, or standard input for `None` and `-`. Returns its name for messages too.
pub fn open(path: Option<&Path>) -> Result<(String, File)> {
    let Some(path) = path.filter(|path| path.as_os_str() != "-") else {
        if io::stdin().is_terminal() {
            bail!("standard input is a terminal; name the archive's file, or pipe it in");
        }
        return Ok((
            "standard input".into(),
            io::stdin().as_fd().try_clone_to_owned()?.into(),
        ));
    };
    let name = path.display().to_string();
    let file = File::open(path).with_context(|| format!("can't read {name}"))?;
    if file.metadata()?.is_dir() {
        bail!("{name} is a folder: pack it with `tar -C {name} -c .` first");
    }
    Ok((name, file))
}

/// Sends an archive as the request's body, and returns the node's messages.
pub async fn upload(request: Request, path: Option<&Path>) -> Result<Vec<Message>> {
    let (name, file) = open(path)?;
    let (mut progress, mut sent) = (Progress::start(), 0);
    let counted = InspectReader::new(tokio::fs::File::from_std(file), move |piece| {
        sent += piece.len() as u64;
        progress.show_on_terminal(&format!("sent {}", output::bytes(sent)));
    });
    let mut messages = request.tar(counted).send().await.context(name)?.messages();
    let mut all = Vec::new();
    while let Some(message) = messages.next().await? {
        all.push(message);
    }
    Ok(all)
}
