//! Rule 2 for databases: which services are databases, and for how long one is starting.
//!
//! Many programs crash or answer with errors while their database restarts, and recover afterwards. That must not revert a good
//! release.

use super::{Baseline, Observations, Role, ServiceObservation, SlotState};
use api::model::{ServiceSpec, SiteReport, Timestamp, WARM_UP_MS};

/// The end of a start that has no limit yet.
const NOT_YET: Timestamp = Timestamp(i64::MAX / 2);

/// Returns true for a ready-made server that stores data, such as PostgreSQL, Redis or RabbitMQ.
///
/// It writes to a volume, has no route, and is not the stack's own application. A service that is known not to listen is none.
pub(super) fn is_database(spec: &ServiceSpec, baseline: &Baseline, is_built: bool) -> bool {
    let container = &spec.template.container;
    let image_volumes = container
        .pinned_image
        .as_ref()
        .and_then(|image| image.volumes.as_ref());
    // An image that extends a database's image inherits its `VOLUME`.
    let has_image_volume = image_volumes.is_some_and(|volumes| !volumes.is_empty());
    let has_data_mount = container
        .mounts
        .iter()
        .any(|mount| mount.is_writable_data());
    let may_listen = baseline.ports_of(&spec.name).is_none() || baseline.has_listened(&spec.name);

    !spec.job
        && spec.routes.is_empty()
        && may_listen
        && (has_image_volume || (has_data_mount && !is_built))
}

/// Returns the time until which a service is a changed database that is starting. `None` for any other service.
///
/// A database is starting until it is ready and listens, and for 15 s more: it may listen before it serves, and its clients may
/// still have dead connections. One that crashes, or is not seen listening, is starting until its own deadline.
pub(super) fn starting_until(
    service: &ServiceObservation,
    site: Option<&SiteReport>,
) -> Option<Timestamp> {
    let is_held_up =
        service.awaits_dependency || service.slots.iter().any(|slot| slot.obstacle.is_some());
    if service.role != Role::Database || !service.is_changed || is_held_up {
        return None;
    }
    let deadline = service
        .started_at()
        .map(|started_at| started_at.plus_ms(service.start_time_ms()));
    if service.slots.iter().any(|slot| slot.crash.is_some()) {
        return deadline;
    }
    let is_replacing = service
        .slots
        .iter()
        .any(|slot| matches!(slot.state, SlotState::Waiting | SlotState::Starting));
    if is_replacing {
        return Some(NOT_YET);
    }

    let ready_at = service.last_ready_at()?;
    let listens_since = site.and_then(|site| site.ports_of(&service.name)?.listens_since);
    match listens_since {
        Some(since) => Some(since.max(ready_at).plus_ms(WARM_UP_MS)),
        None => deadline.max(Some(ready_at.plus_ms(WARM_UP_MS))),
    }
}

/// Returns the time until which a database other than the named service is starting; the epoch if none is.
pub(super) fn others_starting_until(observations: &Observations, name: &str) -> Timestamp {
    observations
        .services
        .iter()
        .filter(|other| other.role == Role::Database && other.name != name)
        .filter_map(|other| starting_until(other, observations.site.as_ref()))
        .fold(observations.other_databases_until, Timestamp::max)
}

/// Returns the time from which a service's deadlines count. `None` if no new process has started.
pub(super) fn clock_start(
    observations: &Observations,
    service: &ServiceObservation,
) -> Option<Timestamp> {
    let started_at = service.started_at()?;
    if service.role == Role::Database {
        return Some(started_at);
    }
    Some(started_at.max(others_starting_until(observations, &service.name)))
}
