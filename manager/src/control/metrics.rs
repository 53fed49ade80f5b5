//! Collects the metrics of a manager. Asks no node, except for the leader's confirmation by a quorum.

use super::Control;
use crate::leader::findings;
use crate::metrics::{BackupMetrics, ClusterMetrics, Metrics, VolumeMetrics};
use api::model::{ClusterVolume, CopyState, StandbyState, Timestamp};
use api::state::State;
use openraft::async_runtime::watch::WatchReceiver;
use planner::{lookup, shortage};
use scheduler::volumes::{backups, observe};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// Time after which a leader counts as one without a quorum. Well below the usual timeout of a scrape.
const QUORUM_BOUND: Duration = Duration::from_secs(2);

pub(crate) async fn collect(control: &Control) -> Metrics {
    let handle = &control.local.handle;
    let leadership = handle.leadership().borrow().clone();
    let cluster = match leadership.own {
        true => cluster(control).await,
        false => None,
    };
    let last_index = handle.raft().metrics().borrow_watched().last_log_index;
    Metrics {
        term: leadership.term,
        is_follower: leadership.leader.is_some() && !leadership.own,
        last_index: last_index.unwrap_or(0),
        health: handle.health(),
        managers: handle.managers(),
        passes: control.passes.snapshot(),
        cluster,
    }
}

/// Returns `None` without a quorum.
async fn cluster(control: &Control) -> Option<ClusterMetrics> {
    let findings = timeout(QUORUM_BOUND, findings::current(control)).await;
    let findings = findings.ok()?.ok()?;
    let (state, now) = (control.local.handle.read(State::clone), rpc::now());
    Some(rpc::blocking(|| {
        let completed = lookup::services(&state)
            .map(|service| (service.id, shortage::completed(&state, service, now)));
        let certificates = state.https_hosts().into_iter().map(|(host, own)| {
            let not_after = planner::certificates::report::row(&state, host, own, now).not_after;
            (
                host.to_owned(),
                (not_after != 0).then_some(Timestamp(not_after)),
            )
        });
        ClusterMetrics {
            findings,
            completed: completed.collect(),
            volumes: volumes(control, &state, now),
            certificates: certificates.collect(),
            state: state.clone(),
        }
    }))
}

fn volumes(control: &Control, state: &State, now: Timestamp) -> Vec<VolumeMetrics> {
    let observed = observe(state);
    let mut volumes = BTreeMap::new();
    for volume in observed.volumes.values() {
        let mut users = observed.demand.services(&volume.name).iter();
        let stack = users.find_map(|service| service.spec.stack.clone());
        let metrics = VolumeMetrics {
            stack: stack.unwrap_or_default(),
            ..of_volume(control, volume, now)
        };
        volumes.insert(volume.name.as_str(), metrics);
    }
    for scheduled in backups::scheduled(state, &observed, now) {
        if let Some(volume) = volumes.get_mut(scheduled.volume.name.as_str()) {
            let backup = volume.backups.entry(scheduled.copy.clone()).or_default();
            backup.failures = scheduled.failure().map_or(0, |failure| failure.attempts);
            backup.is_overdue = scheduled.is_overdue(now);
        }
    }
    volumes.into_values().collect()
}

fn of_volume(control: &Control, volume: &ClusterVolume, now: Timestamp) -> VolumeMetrics {
    let backups = volume.backups.iter().map(|record| {
        let backup = BackupMetrics {
            last_at: record.last.as_ref().map(|last| last.at),
            ..BackupMetrics::default()
        };
        (record.copy.clone(), backup)
    });
    let standbys = volume.standbys.iter();
    let ages = standbys
        .filter(|it| it.state == StandbyState::Active)
        .map(|standby| {
            let taken_at = control.standbys.taken_at(&volume.name, standby);
            (
                standby.hostname.clone(),
                taken_at.map(|at| now.since_ms(at)),
            )
        });
    let missing = volume.copies.iter();
    let missing = missing.filter(|it| it.state == CopyState::Missing && !volume.is_stale(it.node));
    VolumeMetrics {
        name: volume.name.clone(),
        stack: String::new(),
        missing_copies: missing.count(),
        backups: backups.collect(),
        standby_ages_ms: ages.collect(),
    }
}
