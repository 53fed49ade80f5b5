//! Returns the code and the data of an automatic update that has failed behind its gate.
//!
//! The return is an ordinary rollback with data, and so a release of its own. If that fails, the gate stays closed, and another one
//! begins: the failed version must not serve, and the restore point still has every write.

use crate::admit::{Caller, admit};
use crate::deploy::{self, Author, Rollback};
use crate::lookup;
use crate::refusal::Refusal;
use crate::site::Measurement;
use api::model::{NodeState, PageReport, Release, ReleaseData, ServiceSpec, Timestamp};
use api::state::{Op, State};
use scheduler::access_rules;
use scheduler::releases::steps::is_failed_return;
use scheduler::releases::{Event, gate, record};
use scheduler::volumes::backups::current_copies;
use scheduler::volumes::observe;

/// Pause after a rollback that has failed.
const RETRY_MS: u64 = 30_000;

/// Returns true if the next step of a release is a rollback with data. It is the failed update, or such a rollback that has failed.
#[must_use]
pub fn is_due(release: &Release) -> bool {
    is_failed_return(release)
        || release
            .closed_gate()
            .is_some_and(|gate| gate.obstacle.is_empty())
}

/// Returns the transaction that begins the rollback, or the one that stores why only the code can return. It is empty if it is too early.
pub(super) fn begin(
    state: &State,
    release: &Release,
    now: Timestamp,
    ids: impl FnMut() -> u128,
) -> Vec<Op> {
    let Some(update) = gate::closed(state, &release.stack) else {
        return Vec::new();
    };
    if !are_nodes_ready(state, update) {
        return Vec::new();
    }
    if is_failed_return(release) {
        return repeat(state, update, release, now, ids);
    }

    let to = update.rollback.as_ref().map_or(0, |rollback| rollback.to);
    let planned = match gate::obstacle(state, update) {
        Some(obstacle) => Err(obstacle),
        None => plan(state, update, to, now, ids).map_err(|refusal| refusal.text.cause().into()),
    };
    match planned {
        Ok(rollback) => [record(state, update, Event::DataReturnBegun, now), rollback].concat(),
        Err(obstacle) => record(state, update, Event::DataReturnRefused(obstacle), now),
    }
}

fn repeat(
    state: &State,
    update: &Release,
    failed: &Release,
    now: Timestamp,
    ids: impl FnMut() -> u128,
) -> Vec<Op> {
    let stored = state.record::<Release>(&failed.record_name());
    let failed_at = stored
        .map(|stored| stored.meta.updated_at)
        .unwrap_or_default();
    if now.since_ms(failed_at.or_long_ago(now)) < RETRY_MS {
        return Vec::new();
    }
    // The finding about the failed rollback has the cause of a refusal too.
    plan(state, update, failed.restores.unwrap_or_default(), now, ids).unwrap_or_default()
}

/// Returns false while a node with the data reboots. The restore would move that data to another node.
fn are_nodes_ready(state: &State, update: &Release) -> bool {
    let observed = observe(state);
    update
        .restore_point()
        .filter_map(|data| observed.volumes.get(&data.volume))
        .flat_map(|volume| current_copies(&observed, volume))
        .filter_map(|(_, copy)| state.nodes().get(&copy.node))
        .all(|node| node.status.state == NodeState::Ready)
}

fn plan(
    state: &State,
    update: &Release,
    to: u32,
    now: Timestamp,
    ids: impl FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    let mut target = state.as_served(lookup::release(state, &update.stack, to)?);
    let present: Vec<&ServiceSpec> = update.services.iter().collect();
    access_rules::keep(&mut target.services, &present);
    let data: Vec<ReleaseData> = update.restore_point().cloned().collect();
    let request = Rollback {
        stack: &update.stack,
        with_data: true,
        data: Some(data),
        ran: Some(target),
        ..Rollback::default()
    };
    let author = Author {
        message: format!("with the data from before release {}", update.number),
        site: Some(baseline(update)),
        is_automatic: true,
        ..Author::default()
    };
    let (mut ops, _) = deploy::rollback(state, &request, &author, now, ids)?;
    admit(state, &mut ops, Caller::UNASKED, now)?;
    Ok(ops)
}

/// Returns the answers before an update. Its rollback has to bring them back, and holds requests until it has.
fn baseline(update: &Release) -> Measurement {
    let pages = update.watch.checks.iter().map(|check| PageReport {
        service: check.service.clone(),
        url: check.url.clone(),
        port: check.port,
        answer: check.before,
        ..PageReport::default()
    });
    Measurement {
        pages: pages.collect(),
        ports: update.watch.listened.clone(),
        ..Measurement::default()
    }
}
