//! The phases in which a rollback returns its volumes: it downloads all, stops what can reach them, and switches them together.

use super::failed;
use crate::orchestrate::shut_down;
use crate::view::is_live;
use crate::volumes::{observe, put, restores};
use api::model::{
    CloneStep, FailureCause, Message, NetworkMode, NodeState, Reason, Release, ReleaseData,
    ReleasePhase, ReleaseResult, RestoreStep, Service, StackClone, Task, VolumeRestore,
};
use api::state::{Op, State};
use std::collections::BTreeSet;

/// Returns the names of a stack's services that can reach some volumes: they mount one, or share a network with a service that
/// can reach one. Any service can reach a published port.
#[must_use]
pub fn reaching_data(state: &State, stack: &str, data: &[ReleaseData]) -> Vec<String> {
    let observed = observe(state);
    let users = data
        .iter()
        .flat_map(|it| observed.demand.services(&it.volume));
    let mut found: Vec<&Service> = users.copied().collect();
    let reaches = |from: &Service, to: &Service| {
        let is_public = to.spec.published().next().is_some() && to.spec.routes.is_empty();
        let networks = |of: &Service| {
            BTreeSet::from_iter(
                of.templates()
                    .flat_map(|it| &it.networks)
                    .map(|it| it.network),
            )
        };
        is_public
            || [from, to].iter().any(|it| {
                matches!(
                    it.spec.template.network_mode,
                    NetworkMode::Host | NetworkMode::Service(_)
                )
            })
            || !networks(from).is_disjoint(&networks(to))
    };
    let mut others = Vec::from_iter(state.services_of_stack(stack).map(AsRef::as_ref));
    let mut names = BTreeSet::new();
    while let Some(to) = found.pop() {
        for from in others.extract_if(.., |it| it.id == to.id || reaches(it, to)) {
            names.insert(from.spec.name.clone());
            found.push(from);
        }
    }
    Vec::from_iter(names)
}

fn newest<'a>(state: &'a State, stack: &str) -> Option<&'a Release> {
    state.releases(stack).next().map(|it| it.content)
}

fn restore_of<'a>(state: &'a State, data: &ReleaseData) -> Option<&'a VolumeRestore> {
    let last = state
        .volumes()
        .get(data.volume.as_str())?
        .last_restore
        .as_ref();
    last.filter(|it| Some(it.id) == data.restore)
}

/// Returns true while a rollback's volumes are between their old and their new data, so that no other release may begin.
#[must_use]
pub fn is_switching_data(state: &State, release: &Release) -> bool {
    let has_begun = |it: &ReleaseData| {
        it.restored.is_some()
            || restore_of(state, it).is_some_and(|it| it.step > RestoreStep::Filling)
    };
    release.phase == ReleasePhase::Restoring
        && release.is_open()
        && release.data.iter().any(has_begun)
}

/// Returns true for a restore whose rollback has failed, was replaced or was removed with its stack.
pub(crate) fn is_abandoned(state: &State, restore: &VolumeRestore) -> bool {
    let needs =
        |it: &Release| it.is_open() && it.data.iter().any(|it| it.restore == Some(restore.id));
    !restore.stack.is_empty() && !newest(state, &restore.stack).is_some_and(needs)
}

/// Returns true while the service belongs to a copy that is still getting its data.
pub(super) fn awaits_copy(state: &State, service: &Service) -> bool {
    let clone = service
        .spec
        .stack
        .as_ref()
        .and_then(|stack| state.record::<StackClone>(stack));
    clone.is_some_and(|stored| stored.content.step == CloneStep::Filling)
}

/// Returns the reason why a service may have no task now. After a failure, that holds only if some data has been replaced.
pub(crate) fn wait_message(state: &State, service: &Service) -> Option<Message> {
    let stack = service.spec.stack.as_deref()?;
    if awaits_copy(state, service) {
        return Some(Reason::AwaitsData.with(" data of the copy"));
    }
    let release = newest(state, stack)?;
    let is_held = release.phase == ReleasePhase::Restoring
        && (release.result == ReleaseResult::Deploying
            || release.data.iter().any(|it| it.restored.is_some()))
        && release.stops.contains(&service.spec.name);
    let volumes = || api::text::few(release.data.iter().map(|it| it.volume.as_str()));
    is_held.then(|| Reason::AwaitsData.with(format!(" restore of {}", volumes())))
}

/// Returns a release before its switch after its next transition, if one is due, and the changes that go with it.
pub(super) fn advance(state: &State, release: &Release) -> (Option<Release>, Vec<Op>) {
    let none = (None, Vec::new());
    if !release.returns_data() {
        return none;
    }
    let open = release.data.iter().filter(|it| it.restored.is_none());
    let open = Vec::from_iter(open.map(|it| (it.volume.as_str(), restore_of(state, it))));
    let is_at = |steps: &[RestoreStep]| {
        (open.iter()).any(|(_, it)| it.is_some_and(|it| steps.contains(&it.step)))
    };
    if is_at(&[RestoreStep::Done]) {
        let mut next = release.clone();
        for data in &mut next.data {
            let done = restore_of(state, data).filter(|it| it.step == RestoreStep::Done);
            data.restored = done
                .map(|it| it.message.to_string())
                .or(data.restored.take());
        }
        return (Some(next), Vec::new());
    }
    // A failure counts only once it is known which volumes have their old data.
    if open.is_empty() || is_at(&[RestoreStep::Stopping, RestoreStep::Switching]) {
        return none;
    }
    let is_stopping = release.phase == ReleasePhase::Restoring;
    let failure = open.iter().find_map(|(name, restore)| {
        let why = match restore {
            None => "another restore has taken its place".into(),
            Some(it) if it.step == RestoreStep::Undone => it.message.clone(),
            Some(it) if it.is_filled && is_down(state, it.to) => "its node is down".into(),
            Some(_) => return None,
        };
        Some((
            name,
            Message::after(why, format_args!("{name} can't be restored: ")),
        ))
    });
    if let Some((name, reason)) = failure {
        let failed = failed(release, FailureCause::Restore, name, reason);
        return (
            Some(Release {
                is_final: true,
                ..failed
            }),
            Vec::new(),
        );
    }
    let restores = Vec::from_iter(open.iter().filter_map(|(_, it)| *it));
    if is_stopping {
        return (None, stop(state, release, &restores));
    }
    let is_prepared =
        super::steps::next(release).is_none() && restores.iter().all(|it| it.is_filled);
    let next = is_prepared.then(|| Release {
        phase: ReleasePhase::Restoring,
        ..release.clone()
    });
    (next, Vec::new())
}

fn is_down(state: &State, node: api::model::NodeId) -> bool {
    (state.nodes().get(&node)).is_none_or(|it| it.status.state == NodeState::Down)
}

/// Returns the changes that end the tasks which can reach the data, or after their end those that switch all volumes.
fn stop(state: &State, release: &Release, restores: &[&VolumeRestore]) -> Vec<Op> {
    let services = release
        .stops
        .iter()
        .filter_map(|it| state.service_by_name(it));
    let tasks = services
        .flat_map(|it| state.tasks_of_service(it.id))
        .map(AsRef::as_ref);
    let tasks: Vec<&Task> = tasks
        .filter(|it| it.node.is_some() && !it.is_prefetch())
        .collect();
    let stops = Vec::from_iter(
        tasks
            .iter()
            .filter(|it| is_live(it))
            .map(|it| shut_down(it.id)),
    );
    let may_run = |task: &&Task| {
        !task.status.state.is_ended()
            && (task.node.is_some_and(|it| !is_down(state, it)) || state.may_still_run(task))
    };
    if !stops.is_empty() || tasks.iter().any(may_run) {
        return stops;
    }
    let observed = observe(state);
    let ids = BTreeSet::from_iter(restores.iter().map(|it| it.id));
    let entered = ids
        .into_iter()
        .flat_map(|id| restores::enter(&observed, id, RestoreStep::Stopping, ""));
    entered.map(put).collect()
}
