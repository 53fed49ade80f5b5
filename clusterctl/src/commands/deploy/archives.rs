//! Shows the first report on each volume with `point_in_time`. Only its node can tell whether PostgreSQL runs there.

use crate::client::Client;
use crate::screen;
use anyhow::{Result, bail};
use api::model::{LogArchive, StackSpec};
use api::proto::{BackupState, ListVolumesRequest};
use std::time::{Duration, Instant};

/// Above the time that a node gives a new database.
const WAIT_MAX: Duration = Duration::from_secs(45);
/// Time in which a node notices that a new release has ended a problem.
const RECOVERY: Duration = Duration::from_secs(7);

/// Fails if a volume of the stack has no database that can be archived.
pub(super) async fn wait(client: &Client, stack: &StackSpec) -> Result<()> {
    let archived = stack
        .policies
        .iter()
        .filter(|(_, policy)| policy.is_archived());
    for (name, _) in archived {
        let start = Instant::now();
        let is_open = |state: &BackupState| match &state.archive {
            Some(archive) if archive.is_unsuitable => start.elapsed() < RECOVERY,
            _ => state.is_archive_starting && start.elapsed() < WAIT_MAX,
        };
        let mut states = read(client, name).await;
        if states.iter().any(is_open) {
            screen::print(format_args!("Waiting for PostgreSQL in volume {name}."));
        }
        while states.iter().any(is_open) {
            tokio::time::sleep(Duration::from_millis(250)).await;
            states = read(client, name).await;
        }
        for archive in states
            .into_iter()
            .filter_map(|state| LogArchive::try_from(state.archive?).ok())
        {
            if archive.is_unsuitable {
                bail!(archive.trouble.after(format_args!(
                    "stack {} runs, but point_in_time can't work for volume {name}: ",
                    stack.name
                )));
            } else if !archive.trouble.is_empty() {
                screen::remark(
                    archive
                        .trouble
                        .after(format_args!(
                            "the newest commits of volume {name} are not archived yet: "
                        ))
                        .into_warning(),
                );
            } else if archive.base.is_empty() && !archive.id.is_empty() {
                screen::remark(format!(
                    "Volume {name} can return to any second after its first backup, which starts by itself."
                ));
            }
        }
    }
    Ok(())
}

/// The stack runs. Without an answer, only `status` shows a problem.
async fn read(client: &Client, name: &str) -> Vec<BackupState> {
    let request = ListVolumesRequest {
        names: vec![name.into()],
        ..ListVolumesRequest::default()
    };
    let rows = client
        .control()
        .list_volumes(request)
        .await
        .map(|reply| reply.into_inner().volumes);
    rows.unwrap_or_default()
        .into_iter()
        .filter_map(|row| row.backup)
        .collect()
}
