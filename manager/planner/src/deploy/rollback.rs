//! Plans the return of a stack to one of its releases, as one transaction. Pure.
//!
//! Volumes keep their policies, and their data unless the request says otherwise. Jobs get their earlier configuration without running.
//! Routes and ports keep their tighter access rules.

use super::switch::as_file;
use super::{Author, Plan, changes, keep_proven_tasks, kept_access, ports, vips, warnings};
use crate::refusal::{OLD_MANAGER, Refusal};
use crate::staying::at_risk;
use crate::{lookup, volumes};
use api::model::{
    DependencyCondition, Feature, LEVEL_0_7, Message, PayloadId, PayloadKey, Reason, Release,
    ReleaseData, ReleaseResult, RestoreSource, Route, Service, ServiceId, ServiceSpec, StackSpec,
    Timestamp, UpdateState, UpdateStatus, is_folder, short_snapshot,
};
use api::proto::{DeployStackReply, SettingChange, StackChange, stack_change::Action};
use api::state::{Op, State};
use api::{message, warning};
use scheduler::releases::{reaching_data, restore_point};
use std::collections::BTreeSet;

/// Request for a rollback.
#[derive(Debug, Default)]
pub struct Rollback<'a> {
    /// Name of the stack.
    pub stack: &'a str,
    /// Number of the release; absent for the last one that worked.
    pub to: Option<u32>,
    /// The changes of the reply contain the values that come from variables.
    pub show_values: bool,
    /// The volumes return to the restore point after that release.
    pub with_data: bool,
    /// The data of a named time, in place of that restore point.
    pub data: Option<Vec<ReleaseData>>,
    /// The services of a named time, in place of `to`.
    pub ran: Option<Release>,
    /// The cluster is being restored, so nothing runs and no data can be saved first.
    pub is_offline: bool,
}

impl Rollback<'_> {
    /// Returns the release whose services the stack gets.
    ///
    /// # Errors
    /// If it is not kept.
    pub fn target(&self, state: &State) -> Result<Release, Refusal> {
        if let Some(ran) = &self.ran {
            return Ok(ran.clone());
        }
        let release = lookup::rollback_target(state, self.stack, self.to)?;
        Ok(state.as_served(release))
    }
}

/// Returns the transaction that restores a release, and its description with the details of each change.
///
/// # Errors
/// If the release is not kept, needs something that is gone, or conflicts with other stacks.
pub fn rollback(
    state: &State,
    request: &Rollback<'_>,
    author: &Author,
    at: Timestamp,
    mut new_id: impl FnMut() -> u128,
) -> Result<(Vec<Op>, DeployStackReply), Refusal> {
    let release = &request.target(state)?;
    let mut plan = Plan::new(state, at, false);
    plan.may_prepare = !request.is_offline;
    plan.set_rollback_reason(author.is_automatic);
    plan.watch.built.clone_from(&release.watch.built);
    let stored = lookup::release(state, request.stack, release.number)?;
    for spec in release
        .services
        .iter()
        .filter(|spec| request.ran.is_some() && stored.service(&spec.name) != Some(spec))
    {
        plan.reply.add_remark(format!(
            "service {} returns as it ran then, which differs from release {}",
            spec.name, release.number
        ));
    }
    plan.reply.restores = Some(release.number);
    let (name, point) = (request.stack, restore_point::of_rollback(state, release));
    let data = match request.with_data {
        true if Feature::ROLLBACK_WITH_DATA.is_missing_at(state.level()) => {
            return Err(Refusal::first(format!("--data: {OLD_MANAGER}")));
        }
        true => request
            .data
            .clone()
            .map_or(point, Ok)
            .map_err(Refusal::first)?,
        false => {
            let note = message!(
                "The volumes keep their present data.";
                "If release {} can't read that, return the data too: {command}",
                release.number => stack_rollback_data(release.number.into(), &name)
            );
            plan.reply.add_remarks(point.is_ok().then_some(note));
            let replaced = restore_point::replaced(state, release);
            plan.reply.add_remarks(replaced.map(|it| warning!("{it}")));
            Vec::new()
        }
    };
    if request.with_data {
        plan.reply.data = data.iter().map(Into::into).collect();
        if request.data.is_none() {
            plan.reply
                .add_remarks(restore_point::newer_backups(state, name, &data));
        } else {
            plan.reply
                .add_remarks(snapshots_of_other_releases(state, release, &data));
        }
    }
    if release.result == ReleaseResult::Failed {
        let note = format!("release {} failed: {}", release.number, release.reason);
        plan.reply.add_remark(note);
    }
    if !request.with_data {
        plan.reply.add_remarks(data_warnings(state, release));
        plan.reply.add_remarks(migration_warning(state, release));
    }
    plan.reply
        .add_remarks(missing_volumes(state, release, &data));
    let mut stack = plan.restored(release, request.with_data);
    plan.reply.add_remarks(kept_access::keep(state, &mut stack));
    plan.roll_back(
        state,
        &stack,
        &reaching_data(state, name, &data),
        &mut new_id,
    );
    if request.with_data {
        plan.reply.kept_data = restore_point::kept([state, &plan.state], name, &data);
    }
    plan.warn_about_routes(release);
    plan.describe_rollback(state, &stack);
    if request.to.is_none() && !request.with_data && has_returned_to(state, release) {
        plan.reply.add_remark(message!(
            "stack {name} had already returned to release {} by itself", release.number;
            "to go further back, choose a release with --to: {command}" => stack_history(&name)
        ));
    }
    let notes = volumes::notes::of_deploy(state, &plan.state, &stack, &data);
    plan.reply.add_remarks(notes);
    let mut plan = plan.result()?;
    let author = Author {
        user: author.user.clone(),
        message: author.message.clone(),
        commit: String::new(),
        folder: String::new(),
        inputs: None,
        site: author.site.clone(),
        is_automatic: author.is_automatic,
        notices: (state.releases(request.stack).take(1))
            .flat_map(|last| last.content.notices.iter().copied())
            .collect(),
    };
    plan.record(state, name, &author, data.clone(), &mut new_id)?;
    let warnings = warnings::of(&plan.state, &plan.ops, false);
    plan.reply.add_remarks(warnings);
    let jobs = plan.state.services_of_stack(request.stack).filter(|job| {
        let old = state.services().get(&job.id);
        job.is_skipped() && old.is_none_or(|old| old.spec.template != job.spec.template)
    });
    plan.reply.add_remarks(jobs.map(|job| {
        let name = &job.spec.name;
        message!("job {name} is not run again"; "{command} runs it" => service_restart(&name))
    }));
    let mut changes =
        changes::changes(state, &plan.state, &stack, &plan.reply, request.show_values);
    // The stack's releases keep its networks, secrets and configs.
    changes.retain(|change| change.kind == "service");
    changes.extend(data_changes(&data, &plan.reply.kept_data));
    plan.reply.changes = changes;
    Ok((plan.preparation.unwrap_or(plan.ops), plan.reply))
}

/// Returns true if the stack's last release has failed, and an automatic rollback has restored `target`.
fn has_returned_to(state: &State, target: &Release) -> bool {
    let newest = state.releases(&target.stack).next();
    newest
        .and_then(|stored| stored.content.undone())
        .is_some_and(|rollback| rollback.to == target.number)
}

/// Names each snapshot that was taken under another release than `target`, as when two volumes have different schedules.
pub(super) fn snapshots_of_other_releases(
    state: &State,
    target: &Release,
    data: &[ReleaseData],
) -> Vec<Message> {
    let snapshots = data
        .iter()
        .filter(|entry| entry.kind() != RestoreSource::PointInTime);
    let notes = snapshots.filter_map(|entry| {
        let ran = crate::timeline::ran_at(state, &target.stack, entry.taken_at).ok()?.number;
        (ran != target.number).then(|| {
            message!("the snapshot of {} is from release {ran}. If this volume holds a database, that lacks the later migrations", entry.volume)
        })
    });
    notes.collect()
}

/// Warns about each service that an automatic rollback would leave out, because of its data.
fn data_warnings(state: &State, target: &Release) -> Vec<Message> {
    let Some(running) = state.applied_releases(&target.stack).next() else {
        return Vec::new();
    };
    let warnings = at_risk(state, running, target).into_iter().map(|staying| {
        warning!(
            "service {} goes back too, although release {} may be unable to use the files that it has written at {}",
            staying.service, target.number, staying.path
        )
    });
    warnings.collect()
}

/// Warns if the code of `target` will meet a database that a later release has migrated.
fn migration_warning(state: &State, target: &Release) -> Option<Message> {
    let later = state
        .applied_releases(&target.stack)
        .take_while(|release| release.number > target.number && !release.returns_data());
    let migrations: BTreeSet<&str> = later
        .filter(|release| release.restores.is_none())
        .flat_map(|release| migrations_of(state, release))
        .collect();
    if migrations.is_empty() {
        return None;
    }
    Some(warning!(
        "the migration {} has run since release {}, and is not undone",
        api::text::few(migrations),
        target.number
    ))
}

/// Returns the changed jobs of a deploy that other services wait for, and that have run.
fn migrations_of<'a>(state: &State, release: &'a Release) -> Vec<&'a str> {
    if let Some(rollback) = &release.rollback {
        return rollback.migrations.iter().map(String::as_str).collect();
    }
    let mut names = Vec::new();
    for dependency in release.services.iter().flat_map(|spec| &spec.depends_on) {
        let name = dependency.service.as_str();
        let is_migration = dependency.condition == DependencyCondition::Completed
            && release.watch.changed.contains(name);
        if is_migration
            && (release.result == ReleaseResult::Succeeded || has_started(state, release, name))
        {
            names.push(name);
        }
    }
    names
}

/// Returns true if a task of a service has started with its configuration in a release.
fn has_started(state: &State, release: &Release, name: &str) -> bool {
    let service = state.service_by_name(name).into_iter();
    service
        .flat_map(|service| state.tasks_of_service(service.id))
        .filter(|task| task.has_started())
        .filter_map(|task| state.template(task))
        .any(|template| release.has(name, template))
}

/// Warns about each volume that has gone since its stack last used it, and that the rollback doesn't restore.
fn missing_volumes(state: &State, release: &Release, restored: &[ReleaseData]) -> Vec<Message> {
    let observed = scheduler::volumes::observe(state);
    let missing = restore_point::written_by(release)
        .into_iter()
        .filter(|name| {
            !is_folder(name)
                && !volumes::external::is_mounted_by(state, &release.stack, name)
                && restored.iter().all(|data| data.volume != *name)
                && observed
                    .volumes
                    .get(name)
                    .is_none_or(|volume| volume.copies.is_empty())
        });
    let warn = |name| match state.repositories().is_empty() {
        true => warning!("no node has volume {name}, so it starts empty"),
        false => {
            warning!("no node has volume {name}, so it starts empty"; "{command} lists the backups" => volume_snapshots(None))
        }
    };
    missing.map(warn).collect()
}

/// Returns the volumes of a rollback with data, for its plan.
fn data_changes(restored: &[ReleaseData], kept: &[String]) -> Vec<StackChange> {
    let volume = |name: &str, action: Action, settings| StackChange {
        kind: "volume".into(),
        name: name.into(),
        action: action.into(),
        settings,
        ..StackChange::default()
    };
    let restored = restored.iter().map(|it| {
        let at = jiff::Timestamp::from_millisecond(it.taken_at.0).unwrap_or_default();
        let data = SettingChange {
            setting: "data".into(),
            old: Some("present".into()),
            new: Some(match it.kind() {
                RestoreSource::PointInTime => format!("as of {at:.0}"),
                _ => format!("snapshot {} of {at:.0}", short_snapshot(&it.snapshot)),
            }),
        };
        volume(&it.volume, Action::Changed, vec![data])
    });
    let kept = kept
        .iter()
        .map(|name| volume(name, Action::Unchanged, Vec::new()));
    restored.chain(kept).collect()
}

/// Lets a service that runs in two versions return to its old tasks. A web server in front differs from them only by its restart.
fn keep_old_side(state: &State, there: &Service, spec: &mut ServiceSpec) {
    if scheduler::traffic::stage(state, there).is_none() {
        return;
    }
    let old = state
        .tasks_of_service(there.id)
        .filter(|task| state.is_ready(task) && !state.is_current(there, task))
        .filter_map(|task| state.template(task))
        .find(|template| template.has_same_settings(&spec.template));
    if let Some(old) = old {
        spec.template.force = old.force;
    }
}

impl Plan {
    /// Chooses the reason that the services get for their rollback.
    pub(super) fn set_rollback_reason(&mut self, is_automatic: bool) {
        // A manager before 0.7.0 knows the reason only by its usual words.
        if is_automatic && self.state.level() >= LEVEL_0_7 {
            self.rollback_reason = Reason::RollbackRequested.worded("its release has failed");
        }
    }

    /// Gives the services the configurations of `stack`. The `stopped` ones start again in order, even if they don't change.
    pub(super) fn roll_back(
        &mut self,
        before: &State,
        stack: &StackSpec,
        stopped: &[String],
        new_id: &mut impl FnMut() -> u128,
    ) {
        // The version that is left must not meet the restored data, so none of its services waits for this release to work.
        self.removals(stack, stopped.is_empty());
        self.restore_services(before, stack, stopped, new_id);
    }

    /// Does the same as [`Self::roll_back`], but leaves the services alone that `stack` lacks.
    pub(super) fn restore_services(
        &mut self,
        before: &State,
        stack: &StackSpec,
        stopped: &[String],
        new_id: &mut impl FnMut() -> u128,
    ) {
        self.find_failing_over(stack);
        self.release_routes(stack);
        for (name, service) in &stack.services {
            self.restore(
                service.spec.clone(),
                ServiceId(new_id()),
                stopped.contains(name),
            );
        }
        self.restart_dependents(before, stack);
        self.finish_routes(before, stack.services.keys());
    }

    /// Warns about each route that a rollback to `target` leaves without tasks.
    fn warn_about_routes(&mut self, target: &Release) {
        for spec in &target.services {
            let (name, now) = (&spec.name, self.state.service_by_name(&spec.name));
            let is_off = now.is_some_and(|it| it.spec.mode.replicas() == Some(0));
            let count = spec.mode.replicas().filter(|it| *it > 0 && is_off);
            for route in spec.served_routes() {
                let url = route.url();
                if let Some(count) = count {
                    self.reply.urls.retain(|it| *it != url);
                    self.reply.add_remark(warning!(
                        "{url} stays down, because {name} was scaled to 0.";
                        "To start it: {command}" => service_scale(&name, count.into())
                    ));
                } else if self.state.is_stopped(name) {
                    self.reply.urls.retain(|other| *other != url);
                    self.reply.add_remark(warning!(
                        "{url} stays down, because {name} is stopped.";
                        "To start it: {command}" => container_start(&name)
                    ));
                }
            }
        }
    }

    /// Returns the stack as the rollback leaves it.
    pub(super) fn restored(&mut self, release: &Release, with_data: bool) -> StackSpec {
        let state = self.state.clone();
        let current = state.applied_releases(&release.stack).next();
        let mut specs = release.services.clone();
        for spec in &mut specs {
            let there = state.service_by_name(&spec.name);
            let deployed = current.and_then(|it| it.service(&spec.name));
            // Scaling is no release.
            if let Some(there) = there.filter(|_| deployed.is_some_and(|it| it.mode == spec.mode)) {
                spec.mode = there.spec.mode;
            }
            let stored = spec.registry_auth.take();
            spec.registry_auth = crate::images::pins::credentials(&state, spec).or(stored);
            self.find_payloads(spec);
        }
        for service in state.services_of_stack(&release.stack) {
            let name = &service.spec.name;
            if release.service(name).is_some() {
                continue;
            }
            let mut tasks = state.tasks_of_service(service.id);
            if !with_data && state.is_awaited_job(service) && tasks.any(|task| task.is_running()) {
                let note = format!("job {name} is running, and stays until the next deploy");
                self.reply.add_remark(note);
                specs.push(service.spec.clone());
            }
        }
        let release = Release {
            file: None,
            ..release.clone()
        };
        as_file(&state, &release, specs)
    }

    /// Gives a configuration the external secrets and configs that were removed and created again since.
    fn find_payloads(&self, spec: &mut ServiceSpec) {
        let find = |id: &mut PayloadId, key: &PayloadKey| {
            let newest = self.state.payloads_named(key).next_back();
            if let Some(newest) = newest.filter(|_| !self.state.payloads().contains_key(id)) {
                *id = newest.id;
            }
        };
        for file in &mut spec.template.payloads {
            find(&mut file.payload, &file.file.source);
        }
        for secret in spec.routes.iter_mut().flat_map(Route::secrets_mut) {
            let key = secret.key();
            secret.payload.iter_mut().for_each(|id| find(id, &key));
        }
    }

    fn restore(&mut self, mut spec: ServiceSpec, new_id: ServiceId, is_stopped: bool) {
        let name = spec.name.clone();
        if self.failing_over.contains(&name) {
            spec.prepare_failover();
        }
        let is_skipped = spec.job && spec.schedule.is_none();
        let update = UpdateStatus {
            state: match is_skipped {
                true => UpdateState::RolledBack,
                false => UpdateState::RollingBack,
            },
            started_at: self.at,
            ended_at: if is_skipped { self.at } else { Timestamp(0) },
            message: self.rollback_reason.clone(),
            is_final: is_skipped,
            ..UpdateStatus::default()
        };
        let mut networks = spec.template.networks.iter();
        if networks.any(|on| !self.state.networks().contains_key(&on.network)) {
            return self.problems.push(message!(
                "an external network of service {name} was removed since";
                "deploy that release's files instead"
            ));
        }
        let Some(there) = self.state.service_by_name(&name).cloned() else {
            return self.new_service(spec, new_id, is_skipped.then_some(update));
        };
        if there.spec.stack != spec.stack {
            return self.problems.push(message!(
                "service {name} now exists outside the stack: remove it first"
            ));
        }
        spec.template.force = there.spec.template.force;
        keep_proven_tasks(&there, &mut spec);
        keep_old_side(&self.state, &there, &mut spec);
        if is_stopped && !spec.job {
            spec.template.force = there.spec.template.force + 1;
        }
        let chosen = ports::choose(&self.state, &mut spec, Some(&there.spec));
        let vips = chosen
            .and_then(|()| vips(&self.state, &spec, &there.vips).map_err(|it| it.text.to_string()));
        let vips = match vips {
            Ok(vips) => vips,
            Err(problem) => return self.problems.push(problem.into()),
        };
        let is_paused = there.paused().is_some();
        let has_new_tasks = spec.template != there.spec.template || spec.ports != there.spec.ports;
        if spec == there.spec
            && !is_paused
            && !self.released.contains(&there.id)
            && self.state.leaving(&there).is_none()
        {
            return self.reply.unchanged.push(format!("service {name}"));
        }
        let op = Op::UpdateService {
            id: there.id,
            spec: Box::new(spec),
            vips,
            at_revision: there.meta.revision,
            update: (has_new_tasks || is_paused).then_some(update),
        };
        if self.push(op) {
            self.reply.updated.push(format!("service {name}"));
        }
    }
}
