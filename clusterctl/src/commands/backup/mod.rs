//! `clusterctl backup` and its subcommands.

mod create;
mod inspect;
pub mod ls;
mod schedule;
mod to_repository;

use crate::contexts::Target;
use anyhow::Result;
use clap::Subcommand;

/// Back up the cluster's state to an encrypted file, or to a repository
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    arg_required_else_help = true,
    after_help = "\
The file contains everything to restore the cluster: its id, its CA with the private key, and all nodes, networks, \
services, tasks, secrets, configs, users, alerts and certificates, and the credentials of registries and \
repositories. It contains no images and no volumes. It is encrypted with a passphrase \
(XChaCha20-Poly1305, key derived with Argon2id): anyone with the file and the passphrase controls the cluster, and \
without the passphrase the file is useless. The command verifies each backup by restoring it into a temporary store.

The passphrase comes from --passphrase-file, from $CLUSTERCTL_PASSPHRASE or from a prompt. With --generate-key, the \
command generates a recovery key instead and prints it once.

With --to, the backup goes to a repository under that repository's passphrase, together with the project files and the \
images that no registry has. With the backups of volumes, `clusterctl restore --from` then rebuilds the cluster on new machines.

Examples:
  clusterctl backup /root/cluster.backup
  clusterctl backup --passphrase-file /root/pass /mnt/usb/cluster.backup
  clusterctl backup --to offsite
  clusterctl backup inspect /root/cluster.backup
  clusterctl backup schedule --every 6h --keep 14
  clusterctl restore /root/cluster.backup"
)]
pub struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    create: create::CreateArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    Inspect(inspect::Args),
    Schedule(schedule::Args),
    Ls(ls::Args),
}

pub async fn run(target: &Target, args: Args) -> Result<()> {
    match args.command {
        // Reads only the file: works without clusterd.
        Some(Command::Inspect(args)) => inspect::run(&args),
        Some(Command::Schedule(args)) => schedule::run(&target.connect(false).await?, args).await,
        Some(Command::Ls(args)) => schedule::list(&target.connect(false).await?, args.format).await,
        None => create::run(&target.connect(false).await?, args.create).await,
    }
}
