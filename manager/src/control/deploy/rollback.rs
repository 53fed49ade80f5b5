//! Plans the return of a stack to one of its releases, as one transaction. Pure.
//!
//! Volumes keep their data and their policies. Jobs get their earlier configuration without running.

use super::{Author, Plan, changes, keep_proven_tasks, ports, vips, volumes, warnings};
use crate::control::{images, lookup};
use crate::refusal::Refusal;
use api::model::Reason;
use api::model::{
    PayloadId, PayloadKey, Release, ReleaseResult, Route, ServiceId, ServiceSpec, StackService,
    StackSpec, Timestamp, UpdateState, UpdateStatus,
};
use api::proto::DeployStackReply;
use api::state::{Op, State};
use scheduler::volumes::release_data;

/// Request for a rollback.
#[derive(Debug, Default)]
pub struct Rollback<'a> {
    /// Name of the stack.
    pub stack: &'a str,
    /// Number of the release; absent for the last one that worked.
    pub to: Option<u32>,
    /// The changes of the reply contain the values that come from variables.
    pub show_values: bool,
    /// The changed services wait until the backups of the reply are restored.
    pub with_data: bool,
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
    let release = lookup::rollback_target(state, request.stack, request.to)?;
    let mut plan = Plan::new(state, at, false);
    plan.reply.restores = Some(release.number);
    if request.with_data {
        let data = release_data::of_rollback(state, release).map_err(Refusal::first)?;
        plan.reply.data = data.iter().map(Into::into).collect();
        plan.reply
            .notes
            .extend(release_data::newer_backups(state, request.stack, &data));
    } else if release_data::of_rollback(state, release).is_ok() {
        plan.reply.notes.push(format!("The volumes keep their present data. If release {0} can't read that, return the data too: `clusterctl stack rollback --data --to {0} {1}`", release.number, request.stack));
    }
    if release.result == ReleaseResult::Failed {
        let note = format!("release {} failed: {}", release.number, release.reason);
        plan.reply.notes.push(note);
    }
    let stack = plan.restored(release);
    plan.removals(&stack, true);
    plan.find_failing_over(&stack);
    plan.release_routes(&stack);
    for service in stack.services.values() {
        plan.restore(service.spec.clone(), ServiceId(new_id()));
    }
    plan.finish_routes(state, stack.services.keys());
    let notes = volumes::notes::of_deploy(state, &plan.state, &stack);
    plan.reply.notes.extend(notes);
    let mut plan = plan.result()?;
    let author = Author {
        user: author.user.clone(),
        message: author.message.clone(),
        commit: String::new(),
        notices: (state.releases(request.stack).take(1))
            .flat_map(|last| last.content.notices.iter().copied())
            .collect(),
    };
    plan.record(state, request.stack, &author);
    let warnings = warnings::of(&plan.state, &plan.ops, false);
    plan.reply.notes.extend(warnings);
    let jobs = plan.state.services_of_stack(request.stack).filter(|job| {
        let old = state.services().get(&job.id);
        job.is_skipped() && old.is_none_or(|old| old.spec.template != job.spec.template)
    });
    plan.reply.notes.extend(jobs.map(|job| {
        let name = &job.spec.name;
        format!("job {name} is not run again; `clusterctl service restart {name}` runs it")
    }));
    let mut changes =
        changes::changes(state, &plan.state, &stack, &plan.reply, request.show_values);
    // The stack's releases keep its networks, secrets and configs.
    changes.retain(|change| change.kind == "service");
    plan.reply.changes = changes;
    Ok((plan.ops, plan.reply))
}

impl Plan {
    /// Returns the stack as the rollback leaves it.
    fn restored(&mut self, release: &Release) -> StackSpec {
        let state = self.state.clone();
        let current = state.releases(&release.stack).next();
        let mut specs = release.services.clone();
        for spec in &mut specs {
            let there = state.service_by_name(&spec.name);
            let deployed = current
                .as_ref()
                .and_then(|it| it.content.service(&spec.name));
            // Scaling is no release.
            if let Some(there) = there.filter(|_| deployed.is_some_and(|it| it.mode == spec.mode)) {
                spec.mode = there.spec.mode;
            }
            let stored = spec.registry_auth.take();
            spec.registry_auth = images::credentials(&state, spec).or(stored);
            self.find_payloads(spec);
        }
        for service in state.services_of_stack(&release.stack) {
            let name = &service.spec.name;
            if release.service(name).is_some() {
                continue;
            }
            let mut tasks = state.tasks_of_service(service.id);
            if state.is_awaited_job(service) && tasks.any(|task| task.is_running()) {
                let note = format!("job {name} is running, and stays until the next deploy");
                self.reply.notes.push(note);
                specs.push(service.spec.clone());
            }
        }
        let services = specs.into_iter().map(|spec| {
            let service = StackService {
                spec,
                ..StackService::default()
            };
            (service.spec.name.clone(), service)
        });
        let own = state.stacks().get(release.stack.as_str());
        let volumes = own.into_iter().flat_map(|own| &own.volumes);
        StackSpec {
            name: release.stack.clone(),
            services: services.collect(),
            volumes: volumes
                .map(|name| (name.clone(), Default::default()))
                .collect(),
            ..StackSpec::default()
        }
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

    fn restore(&mut self, mut spec: ServiceSpec, new_id: ServiceId) {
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
            message: Reason::RollbackRequested.to_string(),
            is_final: is_skipped,
            ..UpdateStatus::default()
        };
        let mut networks = spec.template.networks.iter();
        if networks.any(|on| !self.state.networks().contains_key(&on.network)) {
            return self.problems.push(format!(
                "an external network of service {name} was removed since; deploy that release's files instead"
            ));
        }
        let Some(there) = self.state.service_by_name(&name).cloned() else {
            return self.new_service(spec, new_id, is_skipped.then_some(update));
        };
        if there.spec.stack != spec.stack {
            return self.problems.push(format!(
                "service {name} now exists outside the stack: remove it first"
            ));
        }
        spec.template.force = there.spec.template.force;
        keep_proven_tasks(&there, &mut spec);
        let chosen = ports::choose(&self.state, &mut spec, Some(&there.spec));
        let vips =
            chosen.and_then(|()| vips(&self.state, &spec, &there.vips).map_err(|it| it.text));
        let vips = match vips {
            Ok(vips) => vips,
            Err(problem) => return self.problems.push(problem),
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
