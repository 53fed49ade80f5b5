//! Warns of a fault of 0.5.0, which an upgrade meets once more: if its daemon ends one of its own queries to an archived
//! PostgreSQL, the server takes that for a crash.

use crate::client::Client;
use crate::commands::machine::{board, cluster};
use anyhow::Result;
use api::model::LEVEL_0_5;
use api::proto::{ListVolumesRequest, VolumeRow};
use api::warning;

/// Names the databases whose WAL a node of 0.5.0 archives.
pub(super) async fn warn_of_crash_recovery(manager: &Client) -> Result<()> {
    let nodes = cluster::nodes(manager).await?;
    let old_nodes: Vec<&str> = nodes
        .iter()
        .map(|row| &row.node.description)
        .filter(|description| description.level == LEVEL_0_5)
        .map(|description| description.hostname.as_str())
        .collect();
    if old_nodes.is_empty() {
        return Ok(());
    }

    let request = ListVolumesRequest::default();
    let reply = manager.control().list_volumes(request).await?.into_inner();
    for volume in archived_on(&old_nodes, &reply.volumes) {
        board::print(warning!(
            "clusterd 0.5.0 can send the PostgreSQL of volume {volume} into crash recovery during the upgrade. That ends \
             its sessions and empties its unlogged tables. Other tables lose no commit"
        ));
    }
    Ok(())
}

/// Returns the names of the volumes that have a WAL archive on one of these nodes.
fn archived_on<'a>(nodes: &[&str], rows: &'a [VolumeRow]) -> Vec<&'a str> {
    rows.iter()
        .filter(|row| nodes.contains(&row.node.as_str()))
        .filter(|row| {
            row.backup
                .as_ref()
                .is_some_and(|state| state.archive.is_some())
        })
        .filter_map(|row| row.volume.as_ref())
        .map(|volume| volume.name.as_str())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::proto::{BackupState, LogArchive, Volume};

    fn row(name: &str, node: &str, archive: Option<LogArchive>) -> VolumeRow {
        VolumeRow {
            volume: Some(Volume {
                name: name.into(),
                ..Volume::default()
            }),
            node: node.into(),
            backup: Some(BackupState {
                archive,
                ..BackupState::default()
            }),
            ..VolumeRow::default()
        }
    }

    #[test]
    fn only_archived_volumes_of_old_nodes_are_named() {
        let rows = [
            row("shop_db", "old", Some(LogArchive::default())),
            row("shop_uploads", "old", None),
            row("blog_db", "upgraded", Some(LogArchive::default())),
        ];
        assert_eq!(archived_on(&["old"], &rows), ["shop_db"]);
    }
}
