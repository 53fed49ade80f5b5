//! `clusterctl volume restore`

use crate::client::Client;
use crate::commands::repository::reports;
use crate::commands::wait;
use crate::output::{self, Format, FormatArg};
use crate::{follow, time};
use anyhow::{Context, Result, bail};
use api::model::{
    Command, Feature, LATEST, Message, RestoreSource, kept_origin, split_slot, unnamed_slot,
};
use api::proto::{RepositoryReport, RestoreStatus, RestoreStep, RestoreVolumeRequest, VolumePlace};
use api::{message, plan_text};
use serde::Serialize;

/// Restore a volume from a snapshot, a point in time or the bin (the trash), or put back data that was set aside
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Writes the files beside the volume while its services run, stops them, switches, and starts them again. The replaced data is \
kept under another name until you remove it; give that name to put it back. Other volumes that one of its services writes \
are restored too. If the volume's node is down or removed, another node gets the volume. Ctrl-C undoes the restore.

Examples:
  clusterctl volume restore --from offsite blog_mysql-data
  clusterctl volume restore --plan shop_db
  clusterctl volume restore --at 14:31:50 shop_db
  clusterctl volume restore --snapshot 4f1c9a2e --node node3 blog_mysql-data
  clusterctl volume restore --snapshot 4f1c9a2e --as yesterday blog_mysql-data
  clusterctl volume restore blog_mysql-data.aside-20260102-030405
  clusterctl volume restore blog_mysql-data.in-bin-20260102-030405
  clusterctl volume restore --cancel blog_mysql-data")]
pub struct Args {
    /// Backup repository [default: that of x-backup or of the last backup, or the only one]
    #[arg(long, value_name = "NAME")]
    from: Option<String>,
    /// Id of the snapshot, or its beginning [default: the latest, or with point_in_time the newest commit; asks if that may be the wrong one]
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Time for point-in-time recovery: 14:31:50 in this machine's zone, 10m (ago), 2026-01-02T14:31:50Z or latest; without point_in_time, the last snapshot before it
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Node that gets the files [default: the volume's, or else one that suits its services]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Restore into a new volume of this name, and change nothing else
    #[arg(long = "as", value_name = "NEW")]
    new_name: Option<String>,
    /// Leave the snapshot's other volumes as they are
    #[arg(long)]
    only: bool,
    /// Volume to restore, if several nodes had one of this name: the slot or host name that `volume snapshots` shows
    #[arg(long, value_name = "COPY")]
    copy: Option<String>,
    /// Show the data, the node and the services of the restore, without restoring
    #[arg(long, conflicts_with = "detach")]
    plan: bool,
    /// Exit once the restore has started; the same command without this option follows it
    #[arg(short, long)]
    detach: bool,
    /// Undo the volume's restore in progress
    #[arg(long, conflicts_with_all = ["from", "snapshot", "at", "node", "new_name", "only", "copy", "plan", "detach"])]
    cancel: bool,
    #[command(flatten)]
    timeout: wait::TimeoutArg,
    #[command(flatten)]
    format: FormatArg,
    /// Name, or the path of a folder
    #[arg(value_name = "VOLUME", value_parser = crate::names::volume_or_folder)]
    pub volume: String,
}

/// A restore in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    volumes: &'a [String],
    services: &'a [String],
    node: &'a str,
    repository: &'a str,
    snapshot: &'a str,
    /// Milliseconds since the epoch.
    taken_at: i64,
    step: Option<api::model::RestoreStep>,
    notes: &'a [String],
}

impl<'a> Row<'a> {
    fn of(status: &'a RestoreStatus, state: &'a api::proto::VolumeRestore) -> Self {
        Self {
            volumes: &status.volumes,
            services: &status.services,
            node: &status.node,
            repository: &state.repository,
            snapshot: &state.snapshot,
            taken_at: state.taken_at,
            step: state.step().try_into().ok(),
            notes: &status.notes,
        }
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let at = match args.at.as_deref() {
        Some("latest") => Some(LATEST),
        at => at.map(time::parse_restore_time).transpose()?,
    };
    if at.is_some() {
        crate::commands::level::require(client, Feature::RESTORE_AT_TIME).await?;
    }
    if args.plan {
        crate::commands::level::require(client, plan_text::RESTORE_PLAN).await?;
    }
    let target = args.new_name.clone().unwrap_or_else(|| args.volume.clone());
    let place = super::place(client, target, args.node).await?;
    let request = RestoreVolumeRequest {
        name: args.volume,
        repository: args.from.unwrap_or_default(),
        snapshot: args.snapshot.unwrap_or_default(),
        node: place.node.clone(),
        new_name: args.new_name.unwrap_or_default(),
        only: args.only,
        copy: args.copy.unwrap_or_default(),
        at,
        dry_run: args.plan,
    };
    let mut status = match args.cancel {
        true => client
            .control()
            .cancel_restore(place.clone())
            .await?
            .into_inner(),
        false => {
            super::doubt::choose(request, async |it| {
                client.uploads().restore_volume(it).await
            })
            .await?
        }
    };
    if args.plan {
        return show_plan(&status, args.format.format);
    }
    if !args.cancel && !args.detach {
        let origin = kept_origin(&place.name).filter(|_| !status.volumes.contains(&place.name));
        status = follow(client, origin.unwrap_or(&place.name), status, args.timeout).await?;
    }
    // The restore has made a named volume of these files, which the slot's next task takes.
    if let Some(slot) = status
        .volumes
        .iter()
        .find_map(|name| unnamed_slot(name))
        .filter(|_| !args.cancel)
    {
        let service = split_slot(slot).0;
        let is_restarted = !args.detach
            && crate::commands::service::restart_if_running(client, service, args.timeout).await?;
        status.notes.push(match is_restarted {
            true => format!(
                "Service {service} was restarted for these files. Its former ones are kept."
            ),
            false => format!(
                "Task {slot} gets these files when it next starts on node {}.",
                status.node
            ),
        });
    }
    let state = status.state.clone().unwrap_or_default();
    if at.is_none() && !args.cancel && state.kind() == RestoreSource::PointInTime {
        status.notes.push(
            "That is the newest commit, so it includes any mistake. To undo one, restore again with --at TIME or --snapshot ID."
                .into(),
        );
    }
    match args.format.format {
        Format::Table => output::line(outcome(&status)).and_then(|()| output::lines(&status.notes)),
        Format::Json => output::json(&Row::of(&status, &state)),
    }
}

fn show_plan(planned: &RestoreStatus, format: Format) -> Result<()> {
    if format == Format::Json {
        let state = planned.state.clone().unwrap_or_default();
        return output::json(&Row {
            step: None,
            ..Row::of(planned, &state)
        });
    }
    output::lines(&plan_text::restore(planned, jiff::Timestamp::now()))?;
    output::lines(&planned.notes)?;
    crate::consent::show_planned(planned.question.as_ref());
    output::line("Nothing was restored.")
}

fn step(status: &RestoreStatus) -> RestoreStep {
    let state = status.state.as_ref();
    state.map_or(RestoreStep::Undone, |state| state.step())
}

/// Returns a sentence with the state of a restore.
pub fn outcome(status: &RestoreStatus) -> String {
    let volumes = output::join(&status.volumes);
    let verb = match step(status) {
        RestoreStep::Undone => return format!("The restore of {volumes} is undone."),
        RestoreStep::Done => "Restored",
        _ => "Restoring",
    };
    let data = plan_text::restored_data(status, jiff::Timestamp::now());
    format!("{verb} {data}.")
}

/// Shows the restore of a volume until its services run again. Ctrl-C undoes it.
///
/// # Errors
/// If the restore is undone, or its services don't start.
pub async fn follow(
    client: &Client,
    name: &str,
    first: RestoreStatus,
    timeout: wait::TimeoutArg,
) -> Result<RestoreStatus> {
    let status = until_done(client, name, first).await?;
    let undo = &format!("{} shows the replaced data", Command::volume_ls());
    let running = wait::users_running(client, &status.services, timeout, undo).await;
    running.with_context(|| format!("the data is restored on node {}", status.node))?;
    Ok(status)
}

/// Does the same as [`follow`], without waiting for the services.
pub async fn until_done(
    client: &Client,
    name: &str,
    first: RestoreStatus,
) -> Result<RestoreStatus> {
    if !crate::screen::is_brief() {
        crate::screen::print(outcome(&first));
    }
    first.notes.iter().for_each(crate::screen::note);
    let place = VolumePlace {
        name: name.to_owned(),
        ..VolumePlace::default()
    };
    let cancel = async {
        Ok(match client.control().cancel_restore(place.clone()).await {
            Ok(status) => outcome(status.get_ref()),
            Err(status) => format!("The restore continues: {}", status.message()),
        })
    };
    let status = follow::or_undo(until_ended(client, &place, first).await, cancel).await?;
    if step(&status) == RestoreStep::Undone {
        let reason = status.state.unwrap_or_default().message;
        bail!(Message::from(reason).after("the restore was undone, and no data was replaced: "));
    }
    Ok(status)
}

/// Shows the progress of a restore until it is done or undone.
pub async fn until_ended(
    client: &Client,
    place: &VolumePlace,
    first: RestoreStatus,
) -> Result<RestoreStatus> {
    let id = |status: &RestoreStatus| status.state.as_ref().map(|state| state.id.clone());
    let (own, mut first) = (id(&first), Some(first));
    follow::until("the restore", async |progress| {
        let status = match first.take() {
            Some(status) => status,
            None => (client.control().get_restore(place.clone()).await)
                .context(message!("can't follow the restore"; "see {command}" => volume_ls()))?
                .into_inner(),
        };
        if id(&status) != own {
            bail!(message!("the restore has ended, and another one has begun"; "see {command}" => volume_ls()));
        }
        if matches!(step(&status), RestoreStep::Done | RestoreStep::Undone) {
            return Ok(Some(status));
        }
        reports::show(progress, &activity(&status));
        Ok(None)
    })
    .await
}

fn activity(status: &RestoreStatus) -> RepositoryReport {
    let progress = status.progress.clone().unwrap_or_default();
    let activity = match step(status) {
        _ if !status.trouble.is_empty() => format!("waiting: {}", status.trouble),
        RestoreStep::Filling if !progress.activity.is_empty() => return progress,
        RestoreStep::Filling
            if status
                .state
                .iter()
                .any(|state| state.kind().is_in_repository()) =>
        {
            "opening the repository".into()
        }
        RestoreStep::Stopping if !status.services.is_empty() => {
            format!("stopping {}", output::join(&status.services))
        }
        _ => "switching to the restored files".into(),
    };
    RepositoryReport {
        activity,
        ..RepositoryReport::default()
    }
}
