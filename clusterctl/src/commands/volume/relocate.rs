//! `clusterctl volume move`

use crate::client::Client;
use crate::commands::{node, wait};
use crate::consent;
use crate::follow;
use crate::output::{self, Format, FormatArg, plural};
use anyhow::{Context, Result, bail};
use api::model::Command;
use api::proto::{MoveStatus, MoveStep, VolumePlace};
use serde::Serialize;
use std::time::Instant;
use tonic::Code;

/// Move a volume to another node, with the services that use it
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Copies the files while the services run, stops them, copies the last changes, and starts them on the other node. The old \
node's files are deleted last. The services' other volumes move too. A move to the node of a standby sends only the changes \
since the last sync, and the old node's files become the standby. A move that fails is undone, and so is one that Ctrl-C interrupts.

Examples:
  clusterctl volume move blog_mysql-data node1
  clusterctl volume move --detach --from node2 shop_data node3
  clusterctl volume move --cancel shop_data")]
pub struct Args {
    /// Node of the volume, if several nodes use a volume of this name
    #[arg(long, value_name = "NODE")]
    from: Option<String>,
    /// Exit once the move has started; the same command without this option follows it
    #[arg(short, long)]
    detach: bool,
    /// Undo the volume's move in progress
    #[arg(long, conflicts_with_all = ["from", "detach", "node"])]
    cancel: bool,
    #[command(flatten)]
    timeout: wait::TimeoutArg,
    #[command(flatten)]
    format: FormatArg,
    /// Name
    #[arg(value_name = "VOLUME")]
    pub volume: String,
    /// Hostname, id or id prefix; `self` is this node
    #[arg(value_name = "NODE", required_unless_present = "cancel")]
    node: Option<String>,
}

/// A move in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    volumes: &'a [String],
    services: &'a [String],
    from: &'a str,
    to: &'a str,
    step: Option<api::model::MoveStep>,
    bytes: u64,
    first_copy_ms: u64,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let mut place = super::place(client, args.volume, args.node).await?;
    place.from = node::named(client, Vec::from_iter(args.from))
        .await?
        .concat();
    let answer = match args.cancel {
        true => client.control().cancel_move(place.clone()).await,
        false => consent::ask(async || client.control().move_volume(place.clone()).await).await,
    };
    let status = match answer {
        Err(status) if status.code() == Code::AlreadyExists => MoveStatus {
            volumes: vec![place.name],
            from: place.node.clone(),
            to: place.node,
            ..MoveStatus::default()
        },
        answer if args.cancel || args.detach => answer?.into_inner(),
        answer => follow(client, &place, answer?.into_inner(), args.timeout).await?,
    };
    match args.format.format {
        Format::Table => output::line(outcome(&status)),
        Format::Json => output::json(&Row {
            volumes: &status.volumes,
            services: &status.services,
            from: &status.from,
            to: &status.to,
            step: step(&status).try_into().ok(),
            bytes: status.bytes,
            first_copy_ms: status.first_copy_ms,
        }),
    }
}

fn step(status: &MoveStatus) -> MoveStep {
    status
        .state
        .as_ref()
        .map_or(MoveStep::Done, |state| state.step())
}

/// Returns the properties of a move that is a promotion.
pub fn promotion(status: &MoveStatus) -> Option<api::model::Promotion> {
    status.state.as_ref()?.promotion.clone()?.try_into().ok()
}

/// Returns a sentence that says where the volumes are.
pub fn outcome(status: &MoveStatus) -> String {
    let count = status.volumes.len();
    let subject = format!(
        "{} {} {}",
        plural(count, "Volume", "Volumes"),
        output::join(&status.volumes),
        plural(count, "is", "are")
    );
    match step(status) {
        MoveStep::Done => format!("{subject} on node {}.", status.to),
        MoveStep::Undone => format!("{subject} still on node {}.", status.from),
        _ => format!("{subject} moving to node {}.", status.to),
    }
}

/// Shows a move until its services run on the target. Ctrl-C undoes it.
///
/// # Errors
/// If the move is undone, or its services don't start.
pub async fn follow(
    client: &Client,
    place: &VolumePlace,
    first: MoveStatus,
    timeout: wait::TimeoutArg,
) -> Result<MoveStatus> {
    first.notes.iter().for_each(output::note);
    let cancel = async {
        let mut answer = client.control().cancel_move(place.clone()).await;
        if answer.is_err() {
            answer = client.control().get_move(place.clone()).await;
        }
        Ok(outcome(answer?.get_ref()))
    };
    let status = follow::or_undo(until_ended(client, place, first).await, cancel).await?;
    if let Some(state) = status
        .state
        .as_ref()
        .filter(|state| state.step() == MoveStep::Undone)
    {
        let kind = promotion(&status).map_or("move", |_| "promotion");
        bail!(
            "the {kind} was undone: {}. {}",
            state.message,
            outcome(&status)
        );
    }
    let undo = match promotion(&status) {
        Some(promotion) => format!("the volume has the copy from {}", promotion.instant()),
        None => format!(
            "{} moves back",
            Command::volume_move(None, &place.name, &status.from)
        ),
    };
    let running = wait::users_running(client, &status.services, timeout, &undo).await;
    running.with_context(|| format!("the data has moved to node {}", status.to))?;
    Ok(status)
}

async fn until_ended(
    client: &Client,
    place: &VolumePlace,
    first: MoveStatus,
) -> Result<MoveStatus> {
    let (mut first, mut ended) = (Some(first), None);
    follow::until("the move", async |progress| {
        let status = match first.take() {
            Some(status) => status,
            None => (client.control().get_move(place.clone()).await)
                .context("can't follow the move; run the same command again")?
                .into_inner(),
        };
        let has_ended = matches!(step(&status), MoveStep::Done | MoveStep::Undone);
        // The deletion of the copy that is left may wait for its node.
        if has_ended
            && (!status.has_obsolete
                || ended.get_or_insert_with(Instant::now).elapsed() > follow::PATIENCE)
        {
            return Ok(Some(status));
        }
        let count = format!("{} in {} files", output::bytes(status.bytes), status.files);
        match has_ended || promotion(&status).is_some() {
            true => progress.show(&activity(&status)),
            false => progress.count(&activity(&status), &count),
        }
        Ok(None)
    })
    .await
}

fn activity(status: &MoveStatus) -> String {
    let MoveStatus { from, to, .. } = status;
    let uses_standby = status.state.as_ref().is_some_and(|own| own.uses_standby);
    match step(status) {
        MoveStep::Done if uses_standby => {
            format!("switched to {to}; the copy on {from} becomes a standby once the tasks run")
        }
        MoveStep::Done => {
            format!("switched to {to}; deleting the copy on {from} once the tasks run")
        }
        MoveStep::Undone if uses_standby => format!("keeping the standby copy on {to}"),
        MoveStep::Undone => format!("deleting the incomplete copy on {to}"),
        _ if !status.trouble.is_empty() => {
            format!("trying again after an error ({})", status.trouble)
        }
        MoveStep::Stopping if promotion(status).is_some() => {
            format!("waiting until the tasks on {from} have surely stopped")
        }
        _ if promotion(status).is_some() => format!("switching to the standby copy on {to}"),
        MoveStep::Stopping if !status.services.is_empty() => {
            format!("stopping {}", output::join(&status.services))
        }
        MoveStep::Stopping | MoveStep::Finishing => "copying the last changes".into(),
        _ => format!(
            "copying {} from {from} to {to}",
            output::join(&status.volumes)
        ),
    }
}
