//! A release that prepares first: its first transaction changes no service, and its switch is planned again later. Pure.

use super::Plan;
use super::release::put;
use crate::refusal::Refusal;
use crate::restore;
use crate::staying::has_other_image;
use api::model::{
    LEVEL_0_6, LEVEL_0_7, RecordContent, Release, ReleasePhase, ReleaseResult, RestoreOwner,
    Service, ServiceId, ServiceSpec, StackService, StackSpec, Timestamp,
};
use api::state::{Op, State, Transaction};
use scheduler::releases::restore_point::{self, Occasion};
use scheduler::releases::steps::{routes_to_try, running_jobs};
use scheduler::releases::{Event, gate, reaching_data, transition};
use scheduler::volumes::{self, observe, restores};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the transaction that gives the services the configurations of a release that has prepared.
///
/// # Errors
/// If another change has taken something that they need.
pub fn switch(
    state: &State,
    release: &Release,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    let mut plan = Plan::new(state, at, false);
    (plan.resumes, plan.reply.restores) = (true, release.restores);
    let stack = as_file(state, release, release.services.clone());
    if release.restores.is_some() {
        plan.set_rollback_reason(release.is_automatic);
        plan.roll_back(state, &stack, &release.stops, &mut new_id);
    } else {
        plan.stack(&stack);
        plan.removals(&stack, true);
        plan.find_failing_over(&stack);
        plan.release_routes(&stack);
        // A service with a chosen address comes first, so that no other one gets it.
        let mut specs = release.services.clone();
        specs.sort_by_key(|spec| spec.addresses.is_empty());
        for mut spec in specs {
            // An automatic update keeps a number of replicas that a user has set while it prepared.
            if let Some(old) = state
                .service_by_name(&spec.name)
                .filter(|_| release.is_automatic)
            {
                spec.mode = old.spec.mode;
            }
            if release.stops.contains(&spec.name) {
                start_in_order(state, &mut spec);
            }
            plan.put_service(spec, ServiceId(new_id()));
        }
        plan.finish_routes(state, stack.services.keys());
        for name in &release.starts {
            plan.start(name);
        }
    }
    let mut plan = plan.result()?;
    plan.apply(state, release.clone());
    plan.result().map(|plan| plan.ops)
}

/// Gives a service that an automatic update has stopped a new revision. It then waits for its dependencies, and is judged as changed.
fn start_in_order(state: &State, spec: &mut ServiceSpec) {
    let old = state.service_by_name(&spec.name);
    if let Some(old) = old.filter(|_| !spec.job) {
        spec.template.force = old.spec.template.force + 1;
    }
}

/// Returns the state after a transaction and the switch that it postpones, if it begins a release that prepares. The checks of a
/// change apply to that switch while its user is there.
///
/// # Errors
/// If the state refuses either.
pub fn postponed(
    state: &State,
    ops: &[Op],
    at: Timestamp,
) -> Result<Option<(State, Vec<Op>)>, Refusal> {
    let mut releases = ops.iter().filter_map(|op| match op {
        Op::PutRecord(record) => Release::of(&record.body),
        _ => None,
    });
    let Some(release) = releases.find(|it| !it.is_applied() && it.is_open()) else {
        return Ok(None);
    };
    let (mut after, ops) = (state.clone(), ops.to_vec());
    after.apply(state.revision() + 1, Transaction { at, ops })?;
    // These services are never created, so any unused ids do.
    let mut ids = u128::MAX / 2..;
    let later = switch(&after, release, at, || ids.next().unwrap_or_default())?;
    Ok(Some((after, later)))
}

/// Returns the end of each release that is still preparing while another command changes its stack. Its switch would undo that
/// change. Scaling and restarts only end one that has failed, because a deploy sets the number of replicas in any case.
#[must_use]
pub fn overtaken(state: &State, ops: &[Op], now: Timestamp) -> Vec<Op> {
    // A new release ends its predecessor itself.
    if ops
        .iter()
        .any(|op| matches!(op, Op::PutRecord(record) if Release::of(&record.body).is_some()))
    {
        return Vec::new();
    }
    let mut by_stack = BTreeMap::new();
    for release in ops.iter().filter_map(|op| overtaken_by(state, op)) {
        by_stack.insert(
            &release.stack,
            put(state, transition(release, Event::GivenUp, now)),
        );
    }
    by_stack.into_values().collect()
}

fn overtaken_by<'a>(state: &'a State, op: &Op) -> Option<&'a Release> {
    let (Op::UpdateService { id, .. } | Op::RemoveService(id)) = op else {
        return None;
    };
    let old = &state.services().get(id)?.spec;
    let release = state.releases(old.stack.as_deref()?).next()?.content;
    if release.phase != ReleasePhase::Preparing
        || !release.is_open()
        || old.template.one_off.is_some()
    {
        return None;
    }
    let is_slight =
        matches!(op, Op::UpdateService { spec, .. } if only_scales_or_restarts(old, spec));
    (release.result == ReleaseResult::Failed || !is_slight).then_some(release)
}

pub(crate) fn only_scales_or_restarts(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let mut rest = new.clone();
    rest.mode = old.mode;
    rest.template.force = old.template.force;
    rest == *old
}

/// Returns some configurations as a stack, with the volumes and policies that a release gives it.
pub(super) fn as_file(state: &State, release: &Release, specs: Vec<ServiceSpec>) -> StackSpec {
    let services = specs.into_iter().map(|spec| {
        let service = StackService {
            spec,
            ..StackService::default()
        };
        (service.spec.name.clone(), service)
    });
    let present = state
        .stacks()
        .get(release.stack.as_str())
        .map(AsRef::as_ref);
    let file = release
        .file
        .as_ref()
        .or(present)
        .cloned()
        .unwrap_or_default();
    StackSpec {
        name: release.stack.clone(),
        services: services.collect(),
        volumes: (file.volumes.into_iter())
            .map(|name| (name, Default::default()))
            .collect(),
        policies: file.policies,
        auto_update: file.auto_update,
        ..StackSpec::default()
    }
}

impl Plan {
    /// Returns the release with the work that comes before its switch, if there is any. The plan has its services.
    pub(super) fn preparing(&self, before: &State, release: &Release) -> Option<Release> {
        let stack = release.stack.as_str();
        let is_rollback = release.restores.is_some();
        let mut next = Release {
            phase: ReleasePhase::Preparing,
            starts: self.starts.clone(),
            ..release.clone()
        };
        if !is_rollback {
            next.file = self.state.stacks().get(stack).map(|file| (**file).clone());
            if before.level() >= LEVEL_0_6 && !self.is_new {
                next.running_jobs = running_jobs(before, stack);
            }
        }

        let mut changed_count = 0;
        for spec in &release.services {
            let Some(old) = before.service_by_name(&spec.name) else {
                changed_count += 1;
                continue;
            };
            if gets_new_tasks(old, spec) {
                changed_count += 1;
                if needs_early_fetch(before, old, spec) {
                    next.unfetched.push(spec.name.clone());
                }
            }
            if routes_to_try(before, old, spec).next().is_some() {
                next.untried.push(spec.name.clone());
            }
        }

        // A rollback from a failed release must not wait: the site may be down, and the last good data has its backup.
        let running = before.applied_releases(stack).next();
        let may_wait = !is_rollback
            || running.is_some_and(|running| running.result == ReleaseResult::Succeeded);
        if release.returns_data() {
            // It takes no restore point, because the nodes set the present data aside.
            next.stops = reaching_data(before, stack, &release.data);
        } else if release.is_automatic {
            next.data = restore_point::needed(before, stack, Occasion::AutomaticUpdate);
            if !next.data.is_empty() {
                next.stops = reaching_data(before, stack, &next.data);
                next.gate = Some(gate::of_update(before, &next));
            }
        } else if changed_count > 0 && may_wait {
            next.data = restore_point::needed(&self.state, stack, occasion(before, release));
            next.saves_data = is_rollback;
        }

        // The update of a single service fetches its image itself, before it stops a task.
        let fetches = changed_count > 1 && !next.unfetched.is_empty();
        (fetches
            || !next.running_jobs.is_empty()
            || !next.untried.is_empty()
            || !next.data.is_empty())
        .then_some(next)
    }

    /// Makes the transaction that stores a preparing release with its networks, secrets and configs, after the `earlier` records.
    pub(super) fn prepare(
        &mut self,
        before: &State,
        earlier: &[Release],
        mut release: Release,
        ids: &mut dyn FnMut() -> u128,
    ) -> Result<(), Refusal> {
        let mut first = Self::new(before, self.at, self.is_new);
        if self.is_new {
            let empty = StackSpec {
                name: release.stack.clone(),
                ..StackSpec::default()
            };
            first.stack(&empty);
            first.removals(&empty, false);
        }
        let objects = self.ops.iter().filter(|op| {
            matches!(
                op,
                Op::CreateNetwork(_) | Op::CreatePayload(_) | Op::UpdatePayload { .. }
            )
        });
        for op in objects
            .cloned()
            .chain(earlier.iter().map(|it| put(before, it.clone())))
        {
            first.push(op);
        }
        if release.returns_data() {
            first.begin_restores(before, &mut release, ids)?;
        } else if !release.data.is_empty() {
            let names = BTreeSet::from_iter(release.data.iter().map(|it| it.volume.as_str()));
            self.reply.add_remark(format!(
                "a restore point of {} comes first",
                api::text::few(names)
            ));
        }
        first.store(before, release);
        self.preparation = Some(first.result()?.ops);
        Ok(())
    }

    /// Starts the downloads of a rollback, in place of those of an earlier one.
    fn begin_restores(
        &mut self,
        before: &State,
        release: &mut Release,
        ids: &mut dyn FnMut() -> u128,
    ) -> Result<(), Refusal> {
        let (mut cleared, observed) = (Self::new(before, self.at, false), observe(before));
        let running = observed.volumes.values().filter_map(|it| it.restoring());
        let earlier = BTreeSet::from_iter(
            running
                .filter(|restore| restore.owner() == RestoreOwner::Rollback(&release.stack))
                .map(|it| it.id),
        );
        for volume in earlier
            .into_iter()
            .flat_map(|id| restores::cancel(&observed, id))
        {
            cleared.push(volumes::put(volume));
        }
        let started = restore::rollback::begin(&cleared.state, release, ids)?;
        for mut volume in started {
            volume.meta = before
                .volumes()
                .get(volume.name.as_str())
                .map(|it| it.meta)
                .unwrap_or_default();
            self.push(volumes::put(volume));
        }
        Ok(())
    }
}

/// Returns the kind of a release that a user has asked for.
pub(crate) fn occasion(before: &State, release: &Release) -> Occasion {
    let has_new_image = release
        .services
        .iter()
        .filter(|spec| !release.watch.built.contains(&spec.name))
        .any(|spec| {
            let old = before.service_by_name(&spec.name);
            old.is_some_and(|old| has_other_image(before.working_spec(old), spec))
        });
    if has_new_image && release.restores.is_none() && before.level() >= LEVEL_0_7 {
        return Occasion::NewImage;
    }
    Occasion::Change
}

fn gets_new_tasks(old: &Service, new: &ServiceSpec) -> bool {
    old.spec.template != new.template || old.spec.ports != new.ports || old.paused().is_some()
}

/// Returns true if a service that is up gets another image.
fn needs_early_fetch(state: &State, old: &Service, new: &ServiceSpec) -> bool {
    let is_up = state
        .tasks_of_service(old.id)
        .any(|task| state.is_ready(task));
    let running = &state.working_spec(old).template.container;
    let next = &new.template.container;
    is_up && !new.job && (running.image != next.image || running.pinned_image != next.pinned_image)
}
