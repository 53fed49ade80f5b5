//! Tells whether the effect of an earlier change still lasts.

use super::{Protection, Side, has_slot_files};
use crate::volumes::unnamed;
use api::model::{DataChange, DataChangeKind as Kind, Failover, TaskState, unnamed_name};
use std::collections::BTreeSet;

/// Returns true while the effect of a change lasts.
#[must_use]
pub fn lasts(change: &DataChange, now: Side<'_, '_>) -> bool {
    let (state, data) = (now.state, now.data.get(&change.data));
    let mut copies = now
        .observed
        .volumes
        .get(&change.data)
        .into_iter()
        .flat_map(|it| &it.copies);
    let exists = copies.any(|copy| copy.state.holds_data());
    let written = data.filter(|it| it.is_written());
    let service = state.services().get(&change.service);
    let tasks = || {
        state
            .tasks_of_service(change.service)
            .filter(|it| it.desired <= TaskState::Running)
    };
    let is_changing = || {
        tasks().any(|it| {
            !it.is_running() || service.is_some_and(|service| !state.is_current(service, it))
        })
    };
    let mounts_at = |data: &Protection<'_>, is_at_path: bool| {
        let mut uses = data
            .uses
            .iter()
            .filter(|it| it.service.id == change.service);
        uses.any(|it| (it.path == change.path) == is_at_path)
    };
    let has_stack = || {
        change
            .stack
            .as_deref()
            .is_some_and(|it| state.stacks().contains_key(it))
    };
    match change.kind {
        Kind::Replaced | Kind::Unmounted if service.is_none() && !has_stack() => false,
        // The service has the data at another path. That matters if it has other data at this one, as only its next task tells.
        Kind::Replaced if data.is_some_and(|it| mounts_at(it, false) && !mounts_at(it, true)) => {
            is_changing() || now.data.values().any(|it| mounts_at(it, true))
        }
        Kind::Replaced if change.data == unnamed_name(&change.service_name, &change.path) => {
            let mut nodes = unnamed::of_service(state, change.service).map(|it| it.node);
            nodes.any(|node| tasks().all(|it| it.node != Some(node.id))) || is_changing()
        }
        Kind::Replaced => {
            exists
                && !data.is_some_and(|it| mounts_at(it, true))
                && (service.is_some() || data.is_none())
        }
        Kind::Unmounted => exists && data.is_none(),
        // Once the nodes have set the files aside, those volumes have their own findings.
        Kind::SetAside => match service {
            Some(service) => state.leaving(service).is_some(),
            None => {
                has_slot_files(state, change.service)
                    || state.tasks_of_service(change.service).next().is_some()
            }
        },
        Kind::Deleted | Kind::LessRetention => false,
        Kind::Split => data.into_iter().flat_map(|data| &data.uses).any(|used| {
            let nodes = BTreeSet::from_iter(tasks().filter_map(|task| task.node));
            used.service.id == change.service && (used.without_copy > 0 || nodes.len() > 1)
        }),
        Kind::Bypassed => service.is_some_and(|service| {
            unnamed::declared(&service.spec.template.container).contains(change.path.as_str())
        }),
        Kind::Opened => {
            service.is_some_and(|service| crate::exposure::is_open(state, &service.spec, change))
        }
        Kind::NoBackup => written.is_some_and(|it| it.backup.is_none() && !it.is_waived),
        Kind::NoArchive => written.is_some_and(|data| !data.is_archived && !data.is_waived),
        Kind::NoStandby => written.is_some_and(|it| it.standby.is_none()),
        Kind::NoFailover => written.is_some_and(|it| {
            it.standby.is_some_and(|policy| {
                policy.failover == Failover::Manual || !it.failover_problems.is_empty()
            })
        }),
    }
}
