//! Decisions about the data of services: which node holds it, which copies are in use, and how it moves.
//!
//! - `mounts` finds the volumes and folders of a slot, and `demand` the services of a volume.
//! - `observe` updates the stored volumes from tasks and from the reports of nodes.
//! - `hidden` finds files of earlier releases that are outside their named volume.
//! - `plugins` decides which volumes of plugins hold a task.
//! - `retained` lists what each node must keep, and `policies` the protection that stacks ask for.
//! - `protection` says what protects each piece of data, and `copies` from which copy it would continue.
//! - `backups` finds the data of one instant, and the backups that are due.
//! - `moves`, `restores` and `forget` change the node of a slot's data. Nothing else does that for a named volume.
//! - `standby` keeps copies on other nodes, and promotes them.

pub mod archives;
pub mod backups;
pub mod copies;
pub mod data_files;
mod demand;
mod forget;
mod hidden;
mod mounts;
pub mod moves;
mod observe;
mod plugins;
mod policies;
pub mod protection;
pub mod rehearsals;
pub mod restores;
mod retained;
mod scope;
pub mod standby;
pub(crate) mod unnamed;

pub use crate::place::Absence;
pub use demand::{Demand, is_giving_up};
pub use forget::{after_recovery, forget, source_of_move};
pub use hidden::hidden_data;
pub use mounts::writes_remotely;
pub use mounts::{Data, SlotRef, replicas_share};
pub(crate) use mounts::{has_data, is_data_on, is_held};
pub use observe::{Observed, changes, observe, observe_within};
pub(crate) use observe::{last_users, note_use};
pub use plugins::{
    is_shared_by_plugin, plugin_of, plugin_refusal, plugin_refusal_on, reported_plugin,
    waits_for_plugin,
};
pub use policies::{data_name, failing_over, of_stack as policies_of_stack, policies};
pub use retained::{image_key, retained, startable_specs, variant_key};
pub use scope::Scope;
pub use unnamed::{may_declare, unnamed_paths};

use api::model::{
    ClusterVolume, Command, CopyKind, CopyState, EffectKind, Message, Node, data_title, is_folder,
};
use api::state::{Op, State};
use api::{advice, message};

/// Returns the advice for data that is awaited after the restore of a whole cluster.
pub(crate) fn resume_cure() -> Message {
    advice!("run {command} to get its backup" => restore_resume())
}

/// Returns the operation that stores a volume.
#[must_use]
pub fn put(volume: ClusterVolume) -> Op {
    Op::PutVolume(Box::new(volume))
}

/// Returns the message of a task whose data is on a node that can't run it. `clause` is the reason, such as `is down`.
#[must_use]
pub fn waits_for(
    state: &State,
    hostname: &str,
    (clause, absence): (&str, Option<Absence>),
    name: &str,
) -> Message {
    let cure = match (absence, is_folder(name)) {
        (Some(Absence::Down | Absence::NotReady), _) => {
            loss_cure(state, name).leading("bring the node back, or if it is lost for good, ")
        }
        (Some(Absence::Drained | Absence::Paused), _) if state.nodes().len() == 1 => {
            advice!("let it run tasks again with {command}" => node_activate(hostname))
        }
        (None, _) if state.nodes().len() == 1 => {
            advice!("change the service or the node, so that they suit each other")
        }
        (Some(Absence::Drained), true) if let Some(cure) = other_files_cure(state, name) => {
            advice!("end the drain with {command}," => node_activate(hostname)).or(cure)
        }
        (_, true) => other_files_cure(state, name).unwrap_or_else(|| {
            let command =
                Command::volume_forget(None, name).accepting([EffectKind::OtherCopy.id(name)]);
            advice!("copy the folder to another node, then run {command}" => command)
        }),
        (_, false) => advice!("move it with {command}" => volume_move(None, name, "NODE")),
    };
    message!(
        "waits for {hostname}, which {clause} and has the data of {}",
        data_title(name)
    )
    .awaiting(name)
    .and(cure)
}

/// Returns the advice for continuing after the loss of a volume.
#[must_use]
pub fn loss_cure(state: &State, name: &str) -> Message {
    let volume = state.volumes().get(name);
    if volume.is_some_and(|volume| volume.awaited_copies().next().is_some()) {
        return resume_cure();
    }
    let best = volume.and_then(|volume| {
        let lost = volume.copies.iter().filter(|copy| copy.state.holds_data());
        let lost =
            lost.max_by_key(|copy| (copies::is_lost(state, copy), !volume.is_stale(copy.node)))?;
        copies::ranked(state, volume, lost, |_| None)
            .copies
            .into_iter()
            .next()
    });
    // Only the findings know which of several copies a command has to name.
    let has_several = volume.is_some_and(|it| {
        it.copies
            .iter()
            .filter(|copy| copy.state.holds_data() && !it.is_stale(copy.node))
            .count()
            > 1
    });
    if has_several && best.is_some() {
        return advice!("run {command} to see the copies that can replace it" => status());
    }
    let Some(copy) = best else {
        return other_files_cure(state, name).unwrap_or_else(|| forget_cure(name));
    };
    let purpose = match copy.kind {
        CopyKind::Standby => "continue with its standby copy",
        CopyKind::Snapshot => "continue with its backup",
        CopyKind::Dump => {
            "save its dump and start empty, then load that file with the database's client"
        }
        CopyKind::Aside => "continue with the copy that was set aside",
    };
    let command = copy.continuation(name, None);
    advice!("run {command} to {purpose}" => command)
}

/// Returns the nodes that have unrelated files at the path of a folder: no task uses them, and none has left them.
#[must_use]
pub fn nodes_with_other_files<'a>(state: &'a State, folder: &ClusterVolume) -> Vec<&'a Node> {
    let nodes = state.nodes().values().map(AsRef::as_ref);
    let others = nodes.filter(|node: &&Node| {
        let kind = node.description.paths.get(&folder.name);
        let copy = folder.copy_on(node.id);
        kind.is_some_and(|kind| kind.has_content())
            && copy.is_none_or(|copy| copy.state != CopyState::Forgotten)
            && folder.homes().all(|(_, home)| home != node.id)
    });
    others.collect()
}

/// Returns the advice for continuing with the files that another node has at the path of a folder.
fn other_files_cure(state: &State, name: &str) -> Option<Message> {
    let folder = state.volumes().get(name)?;
    let other = *nodes_with_other_files(state, folder).first()?;
    let (_, home) = folder.homes().next()?;
    let command = Command::volume_forget(Some(&folder.copy_on(home)?.hostname), name)
        .accepting([EffectKind::OtherCopy.id(name)]);
    Some(advice!(
        "run {command} to continue with the files that {} has there, which may be older", other.description.hostname => command
    ))
}

/// Returns the advice for starting without the data of a volume.
#[must_use]
pub fn forget_cure(name: &str) -> Message {
    advice!("run {command} to start without that data" => volume_forget(None, name))
}
