//! Rules 2 and 3 for tasks: crashes, jobs, and tasks that can't start.

use super::{
    Crash, Extent, Failure, Observations, Obstacle, Role, ServiceObservation, SlotObservation,
    SlotState, database, reasons,
};
use api::model::{FailureCause, RELEASE_PATIENCE_MS, Timestamp};

/// The times of an update whose tasks are all ready.
#[derive(Default)]
pub(super) struct Readiness {
    /// Time at which the last task became ready.
    pub since: Timestamp,
    /// The longest `monitor` of the services.
    pub monitor_ms: u64,
    /// Earliest end of the update, however short `monitor` is.
    pub stable_at: Timestamp,
}

/// Returns the failure of a service, if more of its slots have failed than it tolerates.
pub(super) fn failure(
    observations: &Observations,
    service: &ServiceObservation,
    now: Timestamp,
) -> Option<Failure> {
    if service.given_up.is_some() {
        return service.given_up.clone();
    }
    let failed: Vec<&SlotObservation> = service
        .slots
        .iter()
        .filter(|slot| has_failed(observations, service, slot, now))
        .collect();
    if failed.len() <= service.tolerated_slots {
        return None;
    }
    let slot = failed.first()?;
    let crash = slot.crash.as_ref()?;
    let mut reason = crash.reason.clone();
    // A node ends a task that doesn't serve its route in time. The reason of a health check has its own advice.
    let is_by_deadline = crash.cause == FailureCause::Route
        || (service.may_restart && service.role != Role::Job && slot.state != SlotState::Ended);
    if is_by_deadline && reason.advice().is_empty() {
        reason = reasons::after_deadline(reason);
    }
    Some(Failure {
        service: service.name.clone(),
        cause: crash.cause,
        reason,
        slots: failed.iter().map(|slot| slot.number).collect(),
        extent: Extent::All,
    })
}

/// Returns true if a slot has a crash that nothing excuses.
fn has_failed(
    observations: &Observations,
    service: &ServiceObservation,
    slot: &SlotObservation,
    now: Timestamp,
) -> bool {
    let Some(crash) = &slot.crash else {
        return false;
    };
    if slot.state == SlotState::Ended {
        return true;
    }
    if has_met_starting_database(observations, service, crash) {
        return false;
    }
    if !service.may_restart {
        return true;
    }
    // A successor that has started before the deadline gets its chance.
    deadline(observations, service).is_some_and(|deadline| {
        crash.at >= deadline || (now >= deadline && slot.state == SlotState::Waiting)
    })
}

/// Returns true if a task has started while a database was starting. It may end some seconds later, when the database is up.
fn has_met_starting_database(
    observations: &Observations,
    service: &ServiceObservation,
    crash: &Crash,
) -> bool {
    crash.started_at < database::others_starting_until(observations, &service.name)
}

fn deadline(observations: &Observations, service: &ServiceObservation) -> Option<Timestamp> {
    let start = database::clock_start(observations, service)?;
    Some(start.plus_ms(service.start_time_ms()))
}

/// Returns the failure of an update in which a task has lacked a node or an image for 30 s.
pub(super) fn lasting_obstacle(observations: &Observations, now: Timestamp) -> Option<Failure> {
    if now < end_of_patience(observations) {
        return None;
    }
    let mut obstacles: Vec<(&ServiceObservation, &Obstacle)> = Vec::new();
    for service in &observations.services {
        // A further attempt may be a long download that succeeds.
        let waiting = service
            .slots
            .iter()
            .filter(|slot| slot.state != SlotState::Starting);
        for obstacle in waiting.filter_map(|slot| slot.obstacle.as_ref()) {
            obstacles.push((service, obstacle));
        }
    }
    // The service that the others wait for has the reason.
    let (service, obstacle) = obstacles
        .into_iter()
        .min_by_key(|(_, obstacle)| obstacle.cause == FailureCause::Dependency)?;
    Some(Failure {
        service: service.name.clone(),
        cause: obstacle.cause,
        reason: obstacle.reason.clone(),
        slots: Vec::new(),
        extent: Extent::KeepsTrying,
    })
}

fn end_of_patience(observations: &Observations) -> Timestamp {
    observations.troubled_since.plus_ms(RELEASE_PATIENCE_MS)
}

/// Returns true if a task has crashed, or can't start.
pub(super) fn is_troubled(observations: &Observations) -> bool {
    observations
        .services
        .iter()
        .any(ServiceObservation::is_troubled)
}

/// Returns the times of an update once each slot is ready, has finished, or is a tolerated failure.
pub(super) fn readiness(observations: &Observations, now: Timestamp) -> Option<Readiness> {
    let mut readiness = Readiness::default();
    for service in &observations.services {
        for slot in &service.slots {
            if has_failed(observations, service, slot, now) {
                continue;
            }
            match slot.state {
                SlotState::Ready { since, stable_at } => {
                    let excused_until = end_of_excuse(observations, service, slot);
                    readiness.since = readiness.since.max(since).max(excused_until);
                    readiness.monitor_ms = readiness.monitor_ms.max(service.monitor_ms);
                    readiness.stable_at = readiness.stable_at.max(stable_at?);
                }
                SlotState::Finished { .. } => {}
                SlotState::Waiting | SlotState::Starting | SlotState::Ended => return None,
            }
        }
    }
    Some(readiness)
}

/// Returns the time until which a starting database excuses the crashes of a slot that has had one; the epoch for other slots.
///
/// `monitor` must not end before that, or a version that keeps crashing would pass between two excused crashes.
fn end_of_excuse(
    observations: &Observations,
    service: &ServiceObservation,
    slot: &SlotObservation,
) -> Timestamp {
    if slot.crash.is_none() || service.may_restart {
        return Timestamp::default();
    }
    database::others_starting_until(observations, &service.name)
}

/// Returns the times at which the trouble of a slot may become a failure, or a task has been watched for long enough.
pub(super) fn deadlines(observations: &Observations) -> Vec<Timestamp> {
    let mut times = Vec::new();
    for service in &observations.services {
        for slot in &service.slots {
            if slot.obstacle.is_some() {
                times.push(end_of_patience(observations));
            }
            if slot.crash.is_some() {
                times.extend(deadline(observations, service));
            }
            if let SlotState::Ready { since, stable_at } = slot.state {
                times.push(since.plus_ms(service.monitor_ms));
                times.extend(stable_at);
            }
        }
    }
    times
}
