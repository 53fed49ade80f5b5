//! The backup before an upgrade, which is written to this computer.

use crate::client::Client;
use crate::commands::machine::board;
use crate::passphrase;
use anyhow::{Context, Result, ensure};
use api::backup::Envelope;
use api::proto::BackupRequest;
use api::proto::backup_output::Output;
use std::io::Write;
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;
use zeroize::Zeroizing;

#[derive(Debug, clap::Args)]
pub struct BackupArgs {
    /// File for the backup; a number is added if it exists [default: cluster-TIME.backup in the current folder]
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// File whose first line is the backup's passphrase [default: $CLUSTERCTL_PASSPHRASE, or a new recovery key, which is
    /// printed once]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// A backup that is yet to be made. Its temporary file is deleted on drop.
pub struct Backup {
    path: PathBuf,
    file: NamedTempFile,
    passphrase: Option<Zeroizing<String>>,
}

impl BackupArgs {
    /// Reads the passphrase, and checks that the file can be written.
    pub fn prepare(&self) -> Result<Backup> {
        let now = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
        let path = self
            .backup
            .clone()
            .unwrap_or_else(|| format!("cluster-{now}.backup").into());
        let wanted = std::path::absolute(path)?;
        ensure!(
            !wanted.is_dir(),
            "{} is a folder; give --backup the name of a file",
            wanted.display()
        );
        // An existing file may be the only backup from before an interrupted run.
        let (mut path, mut number) = (wanted.clone(), 1);
        while path.exists() {
            number += 1;
            path = wanted.with_added_extension(number.to_string());
        }
        let shown = path.display();
        let file = NamedTempFile::new_in(path.parent().unwrap_or(Path::new("/")))
            .with_context(|| format!("can't write {shown}; give --backup another file"))?;
        let passphrase_file = self.passphrase_file.clone();
        let passphrase = passphrase::PassphraseArgs { passphrase_file }.configured()?;
        Ok(Backup {
            path,
            file,
            passphrase,
        })
    }
}

impl Backup {
    /// Makes the backup, and returns its path.
    pub async fn create(mut self, manager: &Client) -> Result<PathBuf> {
        let is_generated = self.passphrase.is_none();
        let passphrase = self.passphrase.unwrap_or_else(passphrase::generate);
        let request = BackupRequest {
            passphrase: passphrase.to_string(),
        };
        let mut stream = manager.control().backup(request).await?.into_inner();
        let mut data = Vec::new();
        while let Some(message) = stream.message().await? {
            if let Some(Output::Data(chunk)) = message.output {
                data.extend_from_slice(&chunk);
            }
        }
        Envelope::read(&data)?;
        let shown = self.path.display();
        let write = || {
            self.file.write_all(&data)?;
            self.file.as_file().sync_all()?;
            self.file.persist_noclobber(&self.path)?;
            std::fs::File::open(self.path.parent().unwrap_or(Path::new("/")))?.sync_all()
        };
        write().with_context(|| format!("can't write {shown}"))?;
        board::print(format_args!("Backup: {shown}"));
        if is_generated {
            board::print(format_args!(
                "Recovery key of the backup, which is stored nowhere: {}",
                *passphrase
            ));
        }
        Ok(self.path)
    }
}
