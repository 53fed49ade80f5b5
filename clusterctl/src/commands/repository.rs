//! `clusterctl repository`

pub mod keys;
mod prune;
pub mod reports;

use super::{Errors, node};
use crate::client::Client;
use crate::follow;
use crate::output::{self, Format, FormatArg, plural};
use crate::passphrase::{self, PassphraseArgs};
use crate::progress::Progress;
use anyhow::{Context, Result, bail};
use api::advice;
use api::proto::{
    CheckRepositoryRequest, ListRepositoriesRequest, RemoveRepositoryRequest, RepositoryRow,
    RepositorySecrets, RepositorySettings,
};
use keys::BucketArgs;
use serde::Serialize;

/// Manage backup repositories
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Add a backup repository, and initialise it if the location has none
    #[command(after_help = "\
The format is restic's. Keep the location, its keys and the passphrase outside the cluster: without the passphrase, nothing \
can be restored. A folder is on one node, and the other nodes reach it through that one.

Examples:
  clusterctl repository create --keys-file s3.keys offsite s3:https://s3.example.com/backups/shop
  clusterctl repository create --node node3 --generate-key spare /mnt/disk/backups
  clusterctl repository create --shared nas /mnt/nas/backups")]
    Create {
        #[command(flatten)]
        settings: SettingsArgs,
        /// Generate a recovery key instead of using a passphrase. It is printed once
        #[arg(long, conflicts_with = "passphrase_file")]
        generate_key: bool,
        /// s3:https://HOST/BUCKET[/PREFIX], or the absolute path of a folder
        #[arg(value_name = "LOCATION")]
        location: String,
    },
    /// Change the keys or the location of a backup repository
    #[command(after_help = "\
The new settings must open the same repository; otherwise nothing changes. Keys are read from --keys-file or from the \
environment. --passphrase-file gives a passphrase that `restic key add` has added.

Examples:
  clusterctl repository update --keys-file new.keys offsite
  clusterctl repository update --node node4 --location /mnt/backups spare")]
    Update {
        #[command(flatten)]
        settings: SettingsArgs,
        /// New location, to which the repository's files were copied
        #[arg(long, value_name = "LOCATION")]
        location: Option<String>,
    },
    /// List backup repositories
    #[command(
        visible_alias = "list",
        after_help = "\
Examples:
  clusterctl repository ls
  clusterctl repository ls --format json"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
        /// Only display names
        #[arg(short, long)]
        quiet: bool,
    },
    /// Check that all snapshots of a backup repository are complete
    #[command(after_help = "\
Also downloads and verifies a thirtieth of the data, at most 1 GB, and continues there the next time. The leader runs this \
check daily. `clusterctl status` shows a check that has failed.

Examples:
  clusterctl repository check offsite
  clusterctl repository check --read-data offsite")]
    Check {
        /// Download and verify all data
        #[arg(long)]
        read_data: bool,
        #[command(flatten)]
        format: FormatArg,
        /// Name
        #[arg(value_name = "NAME")]
        name: String,
    },
    Prune(prune::Args),
    /// Remove backup repositories from the cluster; their snapshots stay at the location
    #[command(
        visible_alias = "remove",
        after_help = "\
The cluster forgets the passphrase, too. With it, `clusterctl repository create` adds the repository again.

Examples:
  clusterctl repository rm offsite"
    )]
    Rm {
        /// Names
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct SettingsArgs {
    #[command(flatten)]
    passphrase: PassphraseArgs,
    #[command(flatten)]
    bucket: BucketArgs,
    /// Node that has the folder [default for a new one: this node]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// All nodes mount the same folder at that path
    #[arg(long, conflicts_with = "node")]
    shared: bool,
    #[command(flatten)]
    format: FormatArg,
    /// Name
    #[arg(value_name = "NAME")]
    name: String,
}

impl SettingsArgs {
    async fn request(
        &self,
        client: &Client,
        location: String,
        secrets: RepositorySecrets,
    ) -> Result<RepositorySettings> {
        let node = node::named(client, Vec::from_iter(self.node.clone())).await?;
        Ok(RepositorySettings {
            name: self.name.clone(),
            location,
            node: node.concat(),
            is_shared: self.shared,
            region: self.bucket.region(),
            ca: self.bucket.ca()?,
            secrets: Some(secrets),
        })
    }
}

/// A repository in `--format json`.
#[derive(Serialize)]
struct Row {
    name: String,
    location: String,
    /// Host name of the folder's node; `None` if all nodes reach the location.
    node: Option<String>,
    id: String,
    /// Milliseconds since the epoch.
    created_at: i64,
    users: Vec<String>,
    /// End of the last check.
    checked_at: Option<i64>,
    check_failure: Option<String>,
    /// Size of the data that the last check has verified, if it has passed.
    check_bytes_read: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    recovery_key: Option<String>,
}

impl From<RepositoryRow> for Row {
    fn from(row: RepositoryRow) -> Self {
        Self {
            name: row.name,
            location: row.location,
            node: Some(row.node).filter(|node| !node.is_empty()),
            id: row.id,
            created_at: row.created_at,
            users: row.users,
            checked_at: row.checked.as_ref().map(|it| it.at),
            check_bytes_read: row.checked.as_ref().and_then(|check| check.bytes_read),
            check_failure: row.checked.map(|it| it.failure).filter(|it| !it.is_empty()),
            recovery_key: None,
        }
    }
}

impl Row {
    fn place(&self) -> String {
        match &self.node {
            Some(node) => format!("{} on node {node}", self.location),
            None => self.location.clone(),
        }
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Create {
            settings,
            generate_key,
            location,
        } => create(client, settings, location, generate_key).await,
        Command::Update { settings, location } => update(client, settings, location).await,
        Command::Ls { format, quiet } => {
            let request = ListRepositoriesRequest {};
            let reply = client.control().list_repositories(request).await?;
            let rows = reply.into_inner().repositories;
            let rows: Vec<Row> = rows.into_iter().map(Into::into).collect();
            if quiet {
                return rows.iter().try_for_each(|row| output::line(&row.name));
            }
            let header = ["NAME", "LOCATION", "USED BY", "CHECKED"];
            output::list(format.format, &rows, &header, |row| {
                let users = output::few(row.users.iter().map(String::as_str));
                let checked = row
                    .checked_at
                    .map(|at| crate::time::ago(at, jiff::Timestamp::now()));
                let result = match (&row.check_failure, row.check_bytes_read) {
                    (Some(_), _) => " (failed)".to_owned(),
                    (None, Some(bytes)) => format!(" (read {})", output::bytes(bytes)),
                    (None, None) => String::new(),
                };
                vec![
                    row.name.clone(),
                    row.place(),
                    users,
                    checked.unwrap_or_default() + &result,
                ]
            })
        }
        Command::Check {
            read_data,
            format,
            name,
        } => check(client, CheckRepositoryRequest { name, read_data }, format).await,
        Command::Prune(args) => prune::run(client, args).await,
        Command::Rm { names } => {
            let mut errors = Errors::default();
            for name in names {
                let request = RemoveRepositoryRequest { name: name.clone() };
                let removed = client.control().remove_repository(request).await;
                errors.add(removed.map_err(Into::into).and_then(|_| output::line(name)));
            }
            errors.into_result()
        }
    }
}

async fn create(
    client: &Client,
    args: SettingsArgs,
    location: String,
    generate_key: bool,
) -> Result<()> {
    let mut secrets = match location.starts_with("s3:") {
        true => args.bucket.keys()?,
        false => RepositorySecrets::default(),
    };
    let passphrase = match generate_key {
        true => passphrase::generate(),
        false => args.passphrase.read(true)?,
    };
    secrets.passphrase = passphrase.to_string();
    let request = args.request(client, location, secrets).await?;
    let mut progress = Progress::start();
    progress.show_on_terminal("opening the repository");
    let mut control = client.uploads();
    // The cluster must not keep a generated key that the user has never seen.
    let created = async { Ok(control.create_repository(request).await?) };
    let created = follow::interruptible(advice!("see {command}" => repository_ls()), created).await;
    drop(progress);
    if generate_key && created.is_err() {
        let key = passphrase.as_str();
        output::note(format!(
            "if the location has a new repository now, its key is {key}"
        ));
    }
    let created = created?.into_inner();
    let verb = if created.is_new {
        "initialised"
    } else {
        "found"
    };
    let row = Row {
        recovery_key: generate_key.then(|| passphrase.to_string()),
        ..created.into()
    };
    if args.format.format == Format::Json {
        return output::json(&row);
    }
    output::line(format!(
        "Repository {} {verb} at {}.",
        row.name,
        row.place()
    ))?;
    match &row.recovery_key {
        Some(key) => output::line(format!(
            "\nRecovery key: {key}\n\nWrite it down and store it outside the cluster. It is not shown again, and without it \
             nothing can be restored once the managers are lost."
        )),
        None => Ok(()),
    }
}

async fn update(client: &Client, args: SettingsArgs, location: Option<String>) -> Result<()> {
    let mut secrets = args.bucket.configured_keys()?.unwrap_or_default();
    // The variable may hold the passphrase of another repository.
    if args.passphrase.passphrase_file.is_some() {
        secrets.passphrase = args.passphrase.read(false)?.to_string();
    }
    let has_secrets = secrets != RepositorySecrets::default();
    let location = location.unwrap_or_default();
    let request = args.request(client, location, secrets).await?;
    let texts = [
        &request.location,
        &request.node,
        &request.region,
        &request.ca,
    ];
    if !has_secrets && !request.is_shared && texts.iter().all(|text| text.is_empty()) {
        bail!("nothing to change; give an option such as --keys-file");
    }
    let updated = client.uploads().update_repository(request).await?;
    let row = Row::from(updated.into_inner());
    match args.format.format {
        Format::Json => output::json(&row),
        Format::Table => output::line(format!(
            "Repository {} opens with its new settings at {}.",
            row.name,
            row.place()
        )),
    }
}

async fn check(client: &Client, request: CheckRepositoryRequest, format: FormatArg) -> Result<()> {
    #[derive(Serialize)]
    struct Checked {
        name: String,
        snapshots: u64,
        bytes: u64,
        bytes_read: u64,
        read_data: bool,
    }
    let reports = client.control().check_repository(request.clone()).await?;
    let last = reports::follow(reports.into_inner(), "the check").await?;
    let found = last.checked.context("clusterd sent no result")?;
    match format.format {
        Format::Json => output::json(&Checked {
            name: request.name,
            snapshots: found.snapshots,
            bytes: found.bytes,
            bytes_read: found.bytes_read,
            read_data: request.read_data,
        }),
        Format::Table => output::line(format!(
            "The check of repository {} found no errors: {} {} in {}, {}.",
            request.name,
            found.snapshots,
            plural(found.snapshots, "snapshot", "snapshots"),
            output::bytes(found.bytes),
            if request.read_data || found.bytes_read >= found.bytes {
                "all read".to_owned()
            } else {
                format!("of which it read {}", output::bytes(found.bytes_read))
            }
        )),
    }
}
