//! `clusterctl volume`

mod acknowledge;
mod backup;
mod bin;
mod create;
mod doubt;
mod dump;
mod export;
mod forget;
mod import;
mod promote;
mod prune;
pub mod relocate;
pub mod restore;
pub mod rows;
mod snapshots;
mod standby_rows;
mod switches;
mod sync;

pub use switches::{Switch, switches};

use super::Errors;
use super::filter::Filters;
use crate::client::Client;
use crate::output::{self, FormatArg, JsonArg};
use crate::screen;
use anyhow::{Result, bail};
use api::model::Feature;
use api::proto::{ListVolumesRequest, RemoveVolumeRequest, SilentNode, VolumePlace};
use api::{message, warning};
use rows::VolumeRow;

/// Manage volumes
#[derive(Debug, clap::Args)]
#[command(subcommand_required = true, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List the named volumes of all nodes
    #[command(
        visible_alias = "list",
        after_help = "\
Anonymous volumes belong to one service. They go to the bin (the trash) with it, and are listed only there.

Filters: name=TEXT, label=KEY or label=KEY=VALUE, node=HOSTNAME, driver=local, dangling=true for volumes that no service \
uses.

Examples:
  clusterctl volume ls
  clusterctl volume ls --size
  clusterctl volume ls --bin
  clusterctl volume ls -f dangling=true
  clusterctl volume ls --format json"
    )]
    Ls {
        #[command(flatten)]
        format: FormatArg,
        #[command(flatten)]
        values: super::hidden::ShowValuesArg,
        /// Only display names
        #[arg(short, long)]
        quiet: bool,
        /// Count the files, and add the column SIZE
        #[arg(short, long, conflicts_with = "quiet")]
        size: bool,
        /// List the trash: removed volumes that can still be restored
        #[arg(long)]
        bin: bool,
        /// Only display volumes that match
        #[arg(short, long, value_name = "KEY=VALUE")]
        filter: Vec<String>,
    },
    /// Display detailed information on volumes, as JSON
    #[command(after_help = "\
Examples:
  clusterctl volume inspect shop_data
  clusterctl volume inspect shop_data | jq -r '.[].nodes[].mountpoint'")]
    Inspect {
        #[command(flatten)]
        json: JsonArg,
        /// Names, or paths of folders
        #[arg(required = true, value_name = "VOLUME", value_parser = crate::names::volume_or_folder)]
        volumes: Vec<String>,
    },
    /// Remove volumes that no service uses
    #[command(
        visible_alias = "remove",
        after_help = "\
A volume that a service has used stays in its node's bin (the trash) for two days, unless the disk is almost full. \
`clusterctl volume ls --bin` lists it, and `clusterctl volume restore` brings it back.

Examples:
  clusterctl volume rm shop_data
  clusterctl volume rm --permanent shop_data
  clusterctl volume rm --node node2 shop_data"
    )]
    Rm {
        /// Node with the volume, if several have one of this name
        #[arg(long, value_name = "NODE")]
        node: Option<String>,
        /// Don't fail if a volume doesn't exist
        #[arg(short, long)]
        force: bool,
        /// Delete the files at once, also those of a volume in the bin
        #[arg(long)]
        permanent: bool,
        /// Names
        #[arg(required = true, value_name = "VOLUME")]
        volumes: Vec<String>,
    },
    Prune(prune::Args),
    Create(create::Args),
    Move(relocate::Args),
    Backup(backup::Args),
    Snapshots(snapshots::Args),
    Restore(restore::Args),
    Dump(dump::Args),
    Promote(promote::Args),
    Sync(sync::Args),
    Export(export::Args),
    Import(import::Args),
    Forget(forget::Args),
    Acknowledge(acknowledge::Args),
}

/// Returns a volume and a node, where `self` is this node. Without a node, the leader chooses.
async fn place(client: &Client, name: String, node: Option<String>) -> Result<VolumePlace> {
    let node = super::node::named(client, Vec::from_iter(node))
        .await?
        .pop()
        .unwrap_or_default();
    Ok(VolumePlace {
        name,
        node,
        from: String::new(),
    })
}

/// Keys of the `--filter` option.
const FILTERS: [&str; 5] = ["name", "label", "node", "driver", "dangling"];

pub async fn run(client: &Client, args: Args) -> Result<()> {
    match args.command {
        Command::Ls {
            format,
            values,
            quiet,
            size,
            bin,
            filter,
        } => {
            let filters = Filters::read(&filter, &FILTERS)?;
            if size {
                // Then the nodes also know the volumes that have too many files for a quick count.
                super::df::measure(client, String::new()).await?;
            }
            if bin {
                super::level::require(client, Feature::BIN).await?;
            }
            let (mut rows, silent) = list(
                client,
                ListVolumesRequest {
                    names: Vec::new(),
                    in_bin: bin,
                    // Scripts pass the names to `volume rm`, which removes no folder.
                    with_folders: !bin && !quiet,
                },
            )
            .await?;
            rows.retain(|row| row.matches(&filters));
            warn(&silent);
            if !values.show_values {
                // The options of a share may have its password.
                let copies = rows.iter_mut().flat_map(|row| &mut row.nodes);
                for value in copies.flat_map(|copy| copy.options.values_mut()) {
                    api::model::HIDDEN.clone_into(value);
                }
            }
            if quiet {
                return rows.iter().try_for_each(|row| output::line(&row.name));
            }
            if bin {
                return bin::list(format.format, &rows);
            }
            let mut header = vec!["DRIVER", "VOLUME NAME", "NODES", "BACKUP", "STANDBY"];
            header.extend(size.then_some("SIZE"));
            output::list(format.format, &rows, &header, |row| {
                let sizes = row
                    .nodes
                    .iter()
                    .map(|on| on.size.map_or("-".into(), output::bytes));
                let mut cells = vec![
                    row.driver.clone(),
                    row.name.clone(),
                    row.nodes_text(),
                    backup::column(&row.nodes),
                    row.standbys_text(),
                ];
                cells.extend(size.then(|| output::join(sizes)));
                cells
            })
        }
        Command::Inspect { volumes, json: _ } => {
            let (rows, silent) = fetch_with_folders(client, volumes.clone()).await?;
            warn(&silent);
            let is_known = |name: &String| rows.iter().any(|row| row.name == *name);
            let missing: Vec<&String> = volumes.iter().filter(|name| !is_known(name)).collect();
            if !rows.is_empty() || missing.is_empty() {
                output::json(&rows)?;
            }
            match missing.is_empty() {
                true => Ok(()),
                false => bail!(
                    message!("no volume {}", output::join(missing); "see {command}" => volume_ls())
                ),
            }
        }
        Command::Rm {
            node,
            force,
            permanent,
            volumes,
        } => {
            let mut errors = Errors::default();
            for name in volumes {
                let node = node.clone().unwrap_or_default();
                let request = RemoveVolumeRequest {
                    name,
                    node,
                    is_permanent: permanent,
                };
                errors.add(remove(client, request, force).await);
            }
            errors.into_result()
        }
        Command::Create(args) => create::run(client, args).await,
        Command::Move(args) => relocate::run(client, args).await,
        Command::Backup(args) => backup::run(client, args).await,
        Command::Snapshots(args) => snapshots::run(client, args).await,
        Command::Restore(args) => restore::run(client, args).await,
        Command::Dump(args) => dump::run(client, args).await,
        Command::Promote(args) => promote::run(client, args).await,
        Command::Sync(args) => sync::run(client, args).await,
        Command::Export(args) => export::run(client, args).await,
        Command::Import(args) => import::run(client, args).await,
        Command::Acknowledge(args) => acknowledge::run(client, args).await,
        Command::Forget(args) => forget::run(client, args).await,
        Command::Prune(args) => prune::run(client, args).await,
    }
}

async fn remove(client: &Client, request: RemoveVolumeRequest, force: bool) -> Result<()> {
    let name = request.name.clone();
    // The node waits until the last containers have released the volume, and then deletes its files.
    let mut progress = crate::progress::Progress::start();
    progress.show_on_terminal(&format!("removing volume {name}"));
    let removed = client.uploads().remove_volume(request).await;
    progress.finish();
    match removed {
        Ok(reply) => output::line(&name).map(|()| bin::explain(&name, reply.get_ref())),
        Err(status) if status.code() == tonic::Code::NotFound && name.contains('/') => {
            bail!(message!(
                "{name} is a path, and this command removes only volumes";
                "delete a folder on its node, once no service mounts it"
            ))
        }
        Err(status) if force && status.code() == tonic::Code::NotFound => Ok(()),
        Err(status) => Err(status.into()),
    }
}

/// Returns the volumes with these names, or all if there are none, and the nodes that did not answer.
pub async fn fetch(
    client: &Client,
    names: Vec<String>,
) -> Result<(Vec<VolumeRow>, Vec<SilentNode>)> {
    list(
        client,
        ListVolumesRequest {
            names,
            ..ListVolumesRequest::default()
        },
    )
    .await
}

/// Does the same as [`fetch`] for volumes and data folders.
pub async fn fetch_with_folders(
    client: &Client,
    names: Vec<String>,
) -> Result<(Vec<VolumeRow>, Vec<SilentNode>)> {
    let request = ListVolumesRequest {
        names,
        in_bin: false,
        with_folders: true,
    };
    list(client, request).await
}

async fn list(
    client: &Client,
    request: ListVolumesRequest,
) -> Result<(Vec<VolumeRow>, Vec<SilentNode>)> {
    let reply = client.control().list_volumes(request).await?.into_inner();
    Ok((rows::group(reply.volumes)?, reply.silent))
}

/// Prints the nodes that did not answer.
fn warn(silent: &[SilentNode]) {
    for node in silent {
        screen::remark(warning!(
            "the volumes of node {} are shown as last reported: {}",
            node.hostname,
            node.trouble
        ));
    }
}
