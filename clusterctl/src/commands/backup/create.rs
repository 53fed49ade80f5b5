//! `clusterctl backup FILE`

use crate::client::Client;
use crate::output;
use crate::passphrase::{self, PassphraseArgs};
use crate::progress::Progress;
use anyhow::{Context, Result, bail};
use api::backup::{Envelope, SUM};
use api::message;
use api::model::Command;
use api::proto::backup_output::Output;
use api::proto::{
    BackupDone, BackupHeader, BackupNote, BackupRequest, GetInfoRequest, NoteBackupRequest,
};
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Arguments of `clusterctl backup` without a subcommand.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// File to write the backup to
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Save the backup in this repository, with project files and images
    #[arg(long, value_name = "REPOSITORY", conflicts_with_all = ["file", "passphrase_file", "generate_key", "force"])]
    to: Option<String>,
    #[command(flatten)]
    passphrase: PassphraseArgs,
    /// Generate a recovery key instead of using a passphrase. It is printed once and stored nowhere
    #[arg(long, conflicts_with = "passphrase_file")]
    generate_key: bool,
    /// Overwrite an existing file
    #[arg(short, long)]
    force: bool,
}

/// A backup file under a temporary name. It gets its final name when it is complete, and is deleted otherwise.
struct PartialFile {
    path: PathBuf,
    file: File,
    is_complete: bool,
}

impl PartialFile {
    fn create(target: &Path) -> Result<Self> {
        let name = target
            .file_name()
            .with_context(|| format!("{} is not a file name", target.display()))?;
        let mut partial = std::ffi::OsString::from(".");
        partial.push(name);
        partial.push(format!(".{}", std::process::id()));
        let path = target.with_file_name(partial);
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .with_context(|| match path.parent() {
                Some(folder) if !folder.as_os_str().is_empty() => {
                    format!("can't write to the folder {}", folder.display())
                }
                _ => "can't write to the current folder".into(),
            })?;
        Ok(Self {
            path,
            file,
            is_complete: false,
        })
    }

    /// Syncs the file, verifies the written copy, and gives it its final name. Returns its size in bytes.
    fn finish(mut self, target: &Path, done: &BackupDone, force: bool) -> Result<u64> {
        let failed = || format!("can't write {}", target.display());
        self.file.sync_all().with_context(failed)?;
        let written = fs::read(&self.path).with_context(failed)?;
        Envelope::read(&written).with_context(failed)?;
        if written.last_chunk::<SUM>().map(|sum| &sum[..]) != Some(&done.sum[..]) {
            bail!(
                "{} differs from the data that was sent: the disk may be faulty; create the backup again",
                self.path.display()
            );
        }
        if force {
            fs::rename(&self.path, target).with_context(failed)?;
        } else {
            // A hard link fails if the target has been created in the meantime. A rename would replace it.
            match fs::hard_link(&self.path, target) {
                Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
                    refuse_existing(target)?;
                }
                // Some file systems have no hard links.
                Err(_) => fs::rename(&self.path, target).with_context(failed)?,
                Ok(()) => fs::remove_file(&self.path).with_context(failed)?,
            }
        }
        self.is_complete = true;
        let parent = match target.parent() {
            Some(above) if !above.as_os_str().is_empty() => above,
            _ => Path::new("."),
        };
        File::open(parent)
            .and_then(|dir| dir.sync_all())
            .with_context(failed)?;
        Ok(written.len() as u64)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if !self.is_complete {
            // If this fails, the file is left with its temporary name.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn refuse_existing(target: &Path) -> Result<()> {
    bail!(
        "{} already exists: use another name, or --force to overwrite it",
        target.display()
    )
}

pub async fn run(client: &Client, args: CreateArgs) -> Result<()> {
    if let Some(repository) = args.to {
        return super::to_repository::run(client, repository).await;
    }
    let Some(target) = args.file else {
        bail!(message!("no file given:"; "use {command}" => backup_to_file()));
    };
    if target.is_dir() {
        bail!("{} is a folder: use the name of a file", target.display());
    }
    if target.exists() && !args.force {
        refuse_existing(&target)?;
    }
    if let Some(volume) = crate::commands::folder::volume_like(client, &target).await {
        let hint = message!(
            "this command saves the cluster's state, not the volume {volume}";
            "for a file of that name, write ./{}", target.display();
            "back up the volume with {command}" => volume_backup(&volume)
        );
        // A script has a passphrase, and keeps its file.
        anyhow::ensure!(args.generate_key || args.passphrase.is_configured(), hint);
        crate::screen::warn(hint);
    }
    let passphrase = match args.generate_key {
        true => passphrase::generate(),
        false => args.passphrase.read(true)?,
    };
    let mut partial = PartialFile::create(&target)?;
    let mut progress = Progress::start();
    progress.show("reading the cluster's state");
    let request = BackupRequest {
        passphrase: passphrase.to_string(),
    };
    let mut stream = client.control().backup(request).await?.into_inner();
    let mut done = None;
    let mut bytes = 0;
    while let Some(message) = stream.message().await? {
        match message.output {
            Some(Output::Progress(text)) => progress.show(&text),
            Some(Output::Data(data)) => {
                bytes += data.len() as u64;
                progress.show_on_terminal(&format!("writing {}", output::bytes(bytes)));
                partial
                    .file
                    .write_all(&data)
                    .with_context(|| format!("can't write {}", target.display()))?;
            }
            Some(Output::Done(end)) => done = Some(end),
            None => {}
        }
    }
    let done =
        done.context("clusterd ended the call before the backup was complete; see its log")?;
    let size = partial.finish(&target, &done, args.force)?;
    progress.finish();
    let header = done.header.unwrap_or_default();
    if let Err(error) = record(client, &target, &header, size).await {
        progress.print(format!(
            "can't record this backup for {}: {}",
            Command::status(),
            crate::exit::one_line(&error)
        ));
    }
    output::line(format!(
        "Backup of cluster {} at revision {} created and verified: {} ({})",
        api::convert::cluster_id(&header.cluster_id)?,
        header.revision,
        target.display(),
        output::bytes(size)
    ))?;
    if args.generate_key {
        output::line(format!(
            "\nRecovery key: {}\n\nWrite it down and store it separately from the file. It is stored nowhere else, and without it the \
             file is useless.",
            *passphrase
        ))?;
    }
    Ok(())
}

/// Records the backup in the cluster's state, for `clusterctl status` and `clusterctl backup ls`.
async fn record(client: &Client, target: &Path, header: &BackupHeader, bytes: u64) -> Result<()> {
    let info = client
        .daemon()
        .get_info(GetInfoRequest {})
        .await?
        .into_inner();
    let path = std::path::absolute(target).unwrap_or_else(|_| target.to_owned());
    let note = BackupNote {
        at: header.created_at,
        node: info.node_id,
        path: path.display().to_string(),
        bytes,
        revision: header.revision,
        ..BackupNote::default()
    };
    let request = NoteBackupRequest { note: Some(note) };
    client.control().note_backup(request).await?;
    Ok(())
}
