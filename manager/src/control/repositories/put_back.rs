//! Plans the restore that puts a copy back which was set aside. Pure.

use super::check_release;
use super::restore_plan::{self, Planner};
use crate::control::volumes;
use crate::refusal::Refusal;
use api::model::{aside_origin, aside_time};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::{Op, State};
use scheduler::volumes::observe;
use std::collections::BTreeMap;

/// Copies that one switch has set aside differ by at most this time in their names.
const SAME_SWITCH_MS: u64 = 10_000;

/// Returns the volume that a request fills, if it names a copy that was set aside and no snapshot.
pub(super) fn origin(request: &RestoreVolumeRequest) -> Option<&str> {
    let options = [&request.repository, &request.snapshot, &request.new_name];
    aside_origin(&request.name).filter(|_| options.iter().all(|it| it.is_empty()))
}

/// Returns the transaction that starts the restore, and remarks.
pub(super) fn begin(
    state: &State,
    (request, origin): (&RestoreVolumeRequest, &str),
    ids: &mut dyn FnMut() -> u128,
) -> Result<(Vec<Op>, Vec<String>), Refusal> {
    let (observed, aside) = (observe(state), &request.name);
    let node = volumes::choose(volumes::find(&observed, aside)?, &request.node, "--node")?.node;
    check_release(state, node)?;
    let of_origin = RestoreVolumeRequest {
        name: origin.to_owned(),
        node: node.to_string(),
        ..request.clone()
    };
    let planner = Planner::new(state, &observed, &of_origin)?;
    let at = aside_time(aside).unwrap_or_default();
    let group = scheduler::volumes::moves::group;
    let (_, from) = planner.replaced(None)?;
    // On another node, the services need all their volumes.
    let elsewhere = from.filter(|from| *from != node);
    let needed = elsewhere.map(|from| group(state, &observed, origin, from).volumes);
    let needed = needed.unwrap_or_default();
    let mut others = Vec::from_iter(observed.volumes.values().filter_map(|other| {
        let (name, distance) = (
            aside_origin(&other.name)?,
            aside_time(&other.name)?.0.abs_diff(at.0),
        );
        let belongs = needed.contains(name) || planner.are_tied(origin, name);
        (belongs && !request.only && distance <= SAME_SWITCH_MS && other.copy_on(node).is_some())
            .then(|| (distance, name.to_owned(), other.name.clone()))
    }));
    others.sort();
    let mut sources = BTreeMap::from([(origin.to_owned(), aside.clone())]);
    for (_, name, source) in others {
        sources.entry(name).or_insert(source);
    }
    let instant = VolumeSnapshot {
        at: at.0,
        ..VolumeSnapshot::default()
    };
    restore_plan::start(&planner, (&instant, from), &sources, Vec::new(), ids)
}
