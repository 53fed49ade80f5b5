//! `clusterctl df`

use crate::client::Client;
use crate::follow;
use crate::output::{self, Format, FormatArg, bytes};
use crate::screen::remark;
use anyhow::{Result, anyhow, ensure};
use api::model::{DiskUse, DiskUser};
use api::proto::{DiskReport, DiskUsage, MeasureDisksRequest};
use api::{message, warning};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tonic::Code;

/// Seconds after which a node stops measuring for a command that has ended.
const PATIENCE_S: u32 = 10;
/// Number of users that are listed for one node.
const LISTED: usize = 10;

/// Show what fills the disks of the nodes
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each node counts the files on the disk of its state directory, at a low priority.

  VOLUMES      volumes, and folders of the node that services write
  COPIES       standbys, and local copies for backups, moves and restores; backup repositories
  SET ASIDE    data that a restore or a deploy has kept under another name
  IMAGES       images and the build cache
  CONTAINERS   files that containers have written outside their volumes
  LOGS         the output of running and ended containers
  OTHER        the cluster's state, the system, and all other files
  BIN          the trash: removed volumes, kept for two days unless the node needs the space

Examples:
  clusterctl df
  clusterctl df node2")]
pub struct Args {
    #[command(flatten)]
    format: FormatArg,
    /// Node whose largest users are listed: hostname, id or id prefix; `self` is this node
    #[arg(value_name = "NODE")]
    node: Option<String>,
}

/// A node in `--format json`.
#[derive(Serialize)]
struct Row<'a> {
    node: &'a str,
    size_bytes: u64,
    used_bytes: u64,
    free_bytes: u64,
    #[serde(flatten)]
    parts: BTreeMap<&'static str, u64>,
    largest: Vec<DiskUser>,
    #[serde(skip)]
    usage: &'a DiskUsage,
}

/// Measures the disk of a node, or with an empty name those of all nodes.
pub async fn measure(client: &Client, node: String) -> Result<Vec<DiskReport>> {
    let mut request = MeasureDisksRequest {
        node,
        restart: true,
        patience_s: PATIENCE_S,
    };
    let mut progress = crate::progress::Progress::start();
    let polls = async {
        loop {
            let reply = client.control().measure_disks(request.clone()).await;
            let nodes = reply.map_err(|status| match status.code() {
                Code::Unimplemented => anyhow!(message!(
                    "this node or the leader runs an earlier version, which can't measure disks";
                    "upgrade them: {command}" => machine_upgrade()
                )),
                _ => status.into(),
            })?.into_inner().nodes;
            request.restart = false;
            let Some(files) = nodes
                .iter()
                .filter_map(|it| it.files_counted)
                .reduce(u64::saturating_add)
            else {
                return Ok(nodes);
            };
            progress.count("counting files", &files.to_string());
        }
    };
    follow::interruptible("the nodes stop counting", polls).await
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let node = super::node::named(client, Vec::from_iter(args.node))
        .await?
        .pop();
    let reports = measure(client, node.unwrap_or_default()).await?;
    let rows = Vec::from_iter(reports.iter().filter_map(row));
    let parts = DiskUse::PARTS.map(|(_, heading, _)| heading.to_uppercase());
    let header = ["NODE", "DISK", "USED", "FREE"]
        .into_iter()
        .chain(parts.iter().map(String::as_str));
    output::list(args.format.format, &rows, &Vec::from_iter(header), |row| {
        let used = format!("{} %", row.usage.used_percent());
        let first = [
            row.node.to_owned(),
            bytes(row.size_bytes),
            used,
            bytes(row.free_bytes),
        ];
        first
            .into_iter()
            .chain(row.usage.parts().map(bytes))
            .collect()
    })?;
    if args.format.format == Format::Table && !rows.is_empty() {
        print_largest(&rows)?;
    }
    for row in rows.iter().filter(|it| it.usage.inodes_percent >= 90) {
        remark(warning!(
            "the disk of node {} has {} % of the files that it can hold (inodes)", row.node, row.usage.inodes_percent;
            "to find them, log in to it: {command}" => count_files().sudo()
        ));
    }
    for report in reports.iter().filter(|it| it.usage.is_none()) {
        let reason = Some(report.trouble.as_str()).filter(|it| !it.is_empty());
        remark(warning!(
            "node {} was not measured: {}",
            report.node,
            reason.unwrap_or("its disk can't be read")
        ));
    }
    ensure!(
        !rows.is_empty(),
        message!("no disk was measured"; "see {command}" => status())
    );
    Ok(())
}

/// Prints the users that take the largest share of their disk.
fn print_largest(rows: &[Row<'_>]) -> Result<()> {
    let mut users = Vec::from_iter(
        rows.iter()
            .flat_map(|row| row.largest.iter().map(move |user| (row, user))),
    );
    users.sort_by_key(|(row, user)| {
        Reverse(u128::from(user.bytes) * 1_000_000 / u128::from(row.size_bytes.max(1)))
    });
    users.truncate(if rows.len() == 1 { LISTED } else { LISTED / 2 });
    let width = users
        .iter()
        .map(|(row, _)| row.node.len())
        .max()
        .unwrap_or(0);
    output::line("\nLargest:")?;
    users.iter().try_for_each(|(row, user)| {
        output::line(format_args!(
            "  {:width$}  {:>8}  {}",
            row.node,
            bytes(user.bytes),
            user.title()
        ))
    })
}

fn row(report: &DiskReport) -> Option<Row<'_>> {
    let usage = report.usage.as_ref()?;
    let fields = DiskUse::PARTS.map(|(field, ..)| field);
    Some(Row {
        node: &report.node,
        size_bytes: usage.size_bytes,
        used_bytes: usage.used_bytes,
        free_bytes: usage.free_bytes,
        parts: fields.into_iter().zip(usage.parts()).collect(),
        largest: usage.users().collect(),
        usage,
    })
}
