//! Plans the export of a volume. Its snapshot is taken as that of a backup, with the settings of its `x-backup`.

use crate::lookup;
use crate::refusal::Refusal;
use crate::volumes::{choose, refuse_plugin};
use api::convert::id_bytes;
use api::model::{BackupOptions, LEVEL_0_8, Node};
use api::proto::{ExportVolumeRequest, VolumePlace};
use api::state::State;
use scheduler::volumes::{backups, observe, policies};
use std::sync::Arc;

/// Returns the node that has the volume, and the request to it.
///
/// # Errors
/// If the copy can't be read, or not consistently.
pub fn plan(
    state: &State,
    place: &VolumePlace,
) -> Result<(Arc<Node>, ExportVolumeRequest), Refusal> {
    let name = &place.name;
    refuse_plugin(state, name)?;
    let observed = observe(state);
    let volume = lookup::volume(&observed, name)?;
    let node = lookup::data_node(state, choose(volume, &place.node, "--node")?.node)?;
    let mut request = ExportVolumeRequest {
        name: name.clone(),
        ..ExportVolumeRequest::default()
    };

    let in_use = backups::current_copies(&observed, volume);
    let mut writers = backups::writers(&observed, name);
    writers.retain(|service| !service.is_off());
    if writers.is_empty() || in_use.iter().all(|(_, copy)| copy.node != node.id) {
        return Ok((node, request));
    }
    if node.description.level < LEVEL_0_8 {
        return Err(Refusal::first(format!(
            "node {} runs an earlier version, which can't export a consistent snapshot; upgrade clusterd there, or stop service {} first",
            lookup::name(&node),
            writers[0].spec.name
        )));
    }

    let policy = policies(state).remove(name);
    let policy = policy.and_then(|policy| policy.backup.as_ref());
    let options = BackupOptions {
        // An export has the files.
        dump: Vec::new(),
        ..policy
            .map(|policy| policy.options.clone())
            .unwrap_or_default()
    };
    let runner =
        backups::command_service(state, &observed, name, &options).map_err(Refusal::first)?;
    let runner = runner.filter(|service| !service.is_off());
    request.options = Some((&options).into());
    request.command_service = runner.map(|service| id_bytes(service.id.0));
    request.writers = writers
        .iter()
        .map(|service| id_bytes(service.id.0))
        .collect();
    Ok((node, request))
}
