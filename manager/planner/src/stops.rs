//! Stops services lastingly, and starts them again.
//!
//! Only a user starts a stopped service: with `start`, `restart` or a deploy. Rollbacks, Git deploys, scaling and updates change
//! its configuration, which takes effect at its start.

use crate::lookup;
use crate::refusal::{OLD_MANAGER, Refusal};
use api::message;
use api::model::{Feature, Message, Service, ServiceStage, ServiceStop, Timestamp};
use api::proto::SelectedServices;
use api::state::{Op, State};
use scheduler::releases::{Event, closed, current, is_switching_data, progress, transition};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the services of a stack, and those with these names or container names.
///
/// # Errors
/// If one doesn't exist.
pub fn select(
    state: &State,
    stack: Option<&str>,
    names: &[String],
) -> Result<Vec<Arc<Service>>, Refusal> {
    let mut services = Vec::new();
    if let Some(stack) = stack {
        lookup::stack(state, stack)?;
        services.extend(state.services_of_stack(stack).cloned());
    }
    for name in names {
        services.push(lookup::named_service(state, name)?);
    }
    services.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    services.dedup_by_key(|service| service.id);
    Ok(services)
}

/// Returns the change that stops services.
///
/// # Errors
/// If a manager runs an earlier version, or a rollback is switching the volumes of their stack.
pub fn stopping(
    state: &State,
    services: &[Arc<Service>],
    stop: &ServiceStop,
    now: Timestamp,
) -> Result<(Vec<Op>, SelectedServices), Refusal> {
    let feature = Feature::STOPPED_SERVICES;
    if feature.is_missing_at(state.level()) {
        return Err(Refusal::first(format!("{feature}: {OLD_MANAGER}")));
    }
    let mut reply = selection(services);
    let mut ops = Vec::new();
    let mut stacks = BTreeSet::new();
    for service in services.iter().filter(|service| !service.is_stopped()) {
        ops.push(Op::SetStop {
            id: service.id,
            stop: Some(stop.clone()),
        });
        reply.changed.push(service.spec.name.clone());
        stacks.extend(service.spec.stack.as_deref());
    }
    ops.extend(ended_releases(state, &stacks, now)?);
    Ok((ops, reply))
}

/// Returns the changes that end the open releases of stacks. A release would take a stopped service for one that works, and
/// its site for one that the release has broken.
fn ended_releases(
    state: &State,
    stacks: &BTreeSet<&str>,
    now: Timestamp,
) -> Result<Vec<Op>, Refusal> {
    let mut ops = Vec::new();
    for release in current(state).filter(|release| stacks.contains(release.stack.as_str())) {
        if is_switching_data(state, release) {
            return Err(Refusal::first(message!(
                "release {} of stack {} is switching its volumes", release.number, release.stack;
                "try again in a moment,";
                "or see {command}" => status()
            )));
        }
        if !release.is_open() {
            continue;
        }
        let mut ended = closed(state, release, now).unwrap_or_else(|| release.clone());
        if ended.is_open() || !ended.is_applied() {
            ended = transition(&ended, Event::GivenUp, now);
        }
        ops.push(state.put_record(&ended.record_name(), ended));
    }
    Ok(ops)
}

/// Returns the change that starts the stopped services, and those that have failed and whose restart policy has given up.
#[must_use]
pub fn starting(
    state: &State,
    services: &[Arc<Service>],
    now: Timestamp,
) -> (Vec<Op>, SelectedServices) {
    let mut reply = selection(services);
    let mut ops = Vec::new();
    for service in services {
        let has_failed = has_given_up(state, service, now);
        if has_failed {
            ops.push(replacement(service));
        }
        ops.extend(start(service));
        if has_failed || service.is_stopped() {
            reply.changed.push(service.spec.name.clone());
        }
    }
    (ops, reply)
}

/// Returns the operation that starts a service, if that is stopped.
#[must_use]
pub fn start(service: &Service) -> Option<Op> {
    service.is_stopped().then_some(Op::SetStop {
        id: service.id,
        stop: None,
    })
}

/// Returns the update that replaces all tasks of a service, and changes no setting.
#[must_use]
pub fn replacement(service: &Service) -> Op {
    let mut spec = service.spec.clone();
    spec.template.force = spec.template.force.wrapping_add(1);
    Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    }
}

/// Returns true if all tasks of a service have ended, and a failed one gets no successor. A failed update needs a deploy instead.
fn has_given_up(state: &State, service: &Service, now: Timestamp) -> bool {
    let started = Service {
        stop: None,
        ..service.clone()
    };
    !service.spec.job
        && service.paused().is_none()
        && state
            .tasks_of_service(service.id)
            .all(|task| task.status.state.is_ended())
        && progress(state, &started, now).stage == ServiceStage::Failed
}

fn selection(services: &[Arc<Service>]) -> SelectedServices {
    let names = services.iter().map(|service| service.spec.name.clone());
    SelectedServices {
        services: names.collect(),
        changed: Vec::new(),
    }
}

/// Returns the remark about the stopped services that a transaction changes without starting them.
pub(crate) fn remark(state: &State, ops: &[Op]) -> Option<Message> {
    let mut names = BTreeSet::new();
    for op in ops {
        if let Op::UpdateService { id, spec, .. } = op
            && let Some(start) = state.services().get(id).and_then(|service| start(service))
            && spec.mode.replicas() != Some(0)
            && !ops.contains(&start)
        {
            names.insert(spec.name.clone());
        }
    }
    if names.is_empty() {
        return None;
    }
    let shown = api::text::few(names.iter().map(String::as_str));
    let verb = api::text::plural(names.len(), "stays", "stay");
    Some(message!(
        "{shown} {verb} stopped.";
        "The change takes effect with {command}" => container_start_all(Vec::from_iter(names))
    ))
}

#[cfg(test)]
mod tests;
