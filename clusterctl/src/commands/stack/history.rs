//! `clusterctl stack history` and `clusterctl stack diff`

use crate::client::Client;
use crate::commands::deploy::plan;
use crate::commands::folder::StackArg;
use crate::output::{self, FormatArg};
use crate::time::ago;
use anyhow::{Result, anyhow};
use api::model::{Command, FailureCause, ReleasePhase, ReleaseResult, Timestamp};
use api::proto::{
    CompareReleasesRequest, ListReleasesReply, ListReleasesRequest, ReleaseImage, ReleaseRow,
};
use serde::Serialize;
use std::collections::BTreeMap;

/// List the releases of a stack, the newest first
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each deploy or rollback that changes a stack is a release. The last ten are kept, and the last one that worked. The table has \
the images that a release has changed, and JSON has all.

Examples:
  clusterctl stack history shop
  clusterctl stack history --format json shop")]
pub struct Args {
    #[command(flatten)]
    format: FormatArg,
    #[command(flatten)]
    stack: StackArg,
}

/// Show what differs between two releases of a stack
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  clusterctl stack diff shop          # what the newest release has changed
  clusterctl stack diff shop 3        # from release 3 to the newest
  clusterctl stack diff shop 3 5")]
pub struct DiffArgs {
    #[command(flatten)]
    format: FormatArg,
    /// Show the values that come from variables and env files
    #[arg(long)]
    show_values: bool,
    #[command(flatten)]
    stack: StackArg,
    /// Number of the first release [default: the one before the newest]
    from: Option<u32>,
    /// Number of the second release [default: the newest]
    to: Option<u32>,
}

/// A release in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    number: u32,
    created_at: Timestamp,
    user: &'a str,
    message: &'a str,
    /// Commit that a source has deployed.
    commit: Option<&'a str>,
    /// Release that a rollback has restored.
    restores: Option<u32>,
    result: ReleaseResult,
    /// Phase in which it is, or has ended.
    phase: Option<ReleasePhase>,
    cause: Option<FailureCause>,
    reason: &'a str,
    /// Release to which the stack has returned after this one failed.
    returned_to: Option<u32>,
    images: BTreeMap<&'a str, Image<'a>>,
    /// Images that the release before it lacks.
    #[serde(skip)]
    changed: Vec<String>,
}

#[derive(Serialize)]
struct Image<'a> {
    name: &'a str,
    id: Option<&'a str>,
}

/// Explains the answer of a manager that has no releases.
pub(super) fn explained(status: tonic::Status) -> anyhow::Error {
    match status.code() {
        tonic::Code::Unimplemented => anyhow!(
            "releases: a manager runs an earlier version; upgrade clusterd on all managers first"
        ),
        _ => status.into(),
    }
}

/// Fetches the releases of a stack.
///
/// # Errors
/// If the request fails.
pub async fn fetch(client: &Client, stack: &str) -> Result<ListReleasesReply> {
    let stack = stack.to_owned();
    let mut control = client.control();
    let reply = control.list_releases(ListReleasesRequest { stack }).await;
    Ok(reply.map_err(explained)?.into_inner())
}

fn row<'a>(release: &'a ReleaseRow, before: Option<&ReleaseRow>) -> Row<'a> {
    let image = |it: &'a ReleaseImage| Image {
        name: &it.image,
        id: Some(it.id.as_str()).filter(|id| !id.is_empty()),
    };
    let images = release.images.iter();
    Row {
        number: release.number,
        created_at: Timestamp(release.at),
        user: &release.user,
        message: &release.message,
        commit: Some(&*release.commit).filter(|id| !id.is_empty()),
        restores: release.restores,
        result: release.outcome(),
        phase: release.known_phase(),
        cause: release.failure(),
        reason: &release.reason,
        returned_to: release.returned_to,
        images: images.map(|it| (it.service.as_str(), image(it))).collect(),
        changed: release.new_images(before),
    }
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let name = &args.stack.name()?;
    let history = fetch(client, name).await?;
    let releases = history.releases.iter().zip(1..);
    let rows = releases.map(|(release, next)| {
        (
            release,
            history.releases[next..]
                .iter()
                .find(|earlier| !earlier.is_undone()),
        )
    });
    let rows: Vec<Row<'_>> = rows.map(|(release, before)| row(release, before)).collect();
    let now = jiff::Timestamp::now();
    let header = ["RELEASE", "DEPLOYED", "USER", "RESULT", "IMAGES", "MESSAGE"];
    output::list(args.format.format, &rows, &header, |row| {
        vec![
            row.number.to_string(),
            ago(row.created_at.0, now),
            row.user.to_owned(),
            row.result.as_str().to_owned(),
            output::few(row.changed.iter().map(String::as_str)),
            api::model::release_description(row.restores, row.message),
        ]
    })?;
    match rows.first() {
        None => eprintln!(
            "Stack {name} has no releases until {} changes it.",
            Command::deploy()
        ),
        Some(newest) if newest.result == ReleaseResult::Failed => {
            let is_applied = newest.phase.is_none_or(|it| it >= ReleasePhase::Switching);
            let back = history
                .rollback_to
                .filter(|_| is_applied && !history.releases[0].is_undone())
                .map(|number| {
                    format!(
                        "; {} returns to release {number}",
                        Command::stack_rollback(name)
                    )
                });
            let (number, reason) = (newest.number, newest.reason);
            let back = back.unwrap_or_default();
            let when = if is_applied {
                ""
            } else {
                " before it changed any service"
            };
            crate::screen::remark(format!("Release {number} has failed{when}: {reason}{back}"));
            history.releases[0]
                .aftermath
                .iter()
                .for_each(crate::screen::remark);
        }
        Some(Row {
            number,
            result: ReleaseResult::Deploying,
            phase: Some(phase),
            ..
        }) if args.format.format != output::Format::Json => {
            eprintln!("Release {number} is {}.", phase.as_str());
        }
        Some(_) => {}
    }
    Ok(())
}

pub async fn diff(client: &Client, args: DiffArgs) -> Result<()> {
    let request = CompareReleasesRequest {
        stack: args.stack.name()?,
        from: args.from,
        to: args.to,
        show_values: args.show_values,
    };
    let reply = client.control().compare_releases(request).await;
    let reply = reply.map_err(explained)?.into_inner();
    let (from, to) = (reply.from, reply.to);
    match reply.changes.is_empty() {
        true => eprintln!("Releases {from} and {to} have the same services."),
        false => eprintln!("From release {from} to release {to}:"),
    }
    plan::show_difference(&reply.changes, args.format.format)
}
