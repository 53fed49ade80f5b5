//! Services: list, create, update, scale, roll back, remove.

use super::{Change, Control, images, sources};
use crate::leader::site::measure;
use api::model::{
    Command, LEVEL_0_2, Reason, Service, StackService, Timestamp, UpdateState, UpdateStatus,
};
use api::proto::{
    self, ListServicesReply, ListServicesRequest, PutServiceRequest, RemoveServiceReply,
    RemoveServiceRequest, RollbackServiceRequest, ScaleServiceRequest, ServiceRow,
};
use api::state::{Op, State, Transaction};
use planner::findings::health::Severities;
use planner::lookup::task_ids;
use planner::refusal::Refusal;
use planner::services::scaling;
use planner::site::{Measurement, baseline_probes};
use planner::{deploy, lookup, shortage};
use rpc::now;
use scheduler::releases::progress;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::Status;

pub async fn list(
    control: &Control,
    request: ListServicesRequest,
) -> Result<ListServicesReply, Status> {
    let rows = control
        .read_visible(|state| {
            let mut chosen = Vec::new();
            if request.services.is_empty() {
                chosen.extend(lookup::services(state).cloned());
                chosen.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
            }
            for text in &request.services {
                chosen.push(lookup::service(state, text)?);
            }
            if let Some(stack) = &request.stack {
                lookup::stack(state, stack)?;
                chosen.retain(|service| service.spec.stack.as_ref() == Some(stack));
                chosen.retain(|service| request.with_leaving || state.leaving(service).is_none());
            }
            let of_all =
                || Severities::for_services(state, chosen.iter().map(|it| &**it), rpc::now());
            let severities = request
                .with_health
                .then(|| super::findings::sized(state, of_all));
            let rows = chosen.iter().map(|service| ServiceRow {
                health: severities
                    .as_ref()
                    .map_or(0, |it| api::proto::Health::from(it.health(service)).into()),
                progress: (request.with_progress)
                    .then(|| (&progress(state, service, now())).into()),
                ..row(state, service)
            });
            Ok::<_, Refusal>(rows.collect())
        })
        .await??;
    Ok(ListServicesReply { services: rows })
}

fn row(state: &State, service: &api::model::Service) -> ServiceRow {
    let ready = || {
        let tasks = state.tasks_of_service(service.id);
        tasks.filter(|task| state.is_replica(task))
    };
    let running = ready().count();
    let by_revision: BTreeMap<_, _> = ready().map(|it| (it.template_revision, it)).collect();
    let releases = by_revision.into_values();
    let releases = releases.filter_map(|task| state.release_of(service, state.template(task)?));
    let name = |on: &api::model::NetworkAttachment| {
        state
            .networks()
            .get(&on.network)
            .map(|network| network.spec.name.clone())
            .unwrap_or_default()
    };
    ServiceRow {
        health: 0,
        progress: None,
        service: Some(without_credentials(service)),
        running: u32::try_from(running).unwrap_or(u32::MAX),
        wanted: state.desired_tasks(service),
        networks: service.spec.template.networks.iter().map(name).collect(),
        release: state.release_of(service, &service.spec.template),
        running_releases: BTreeSet::from_iter(releases).into_iter().collect(),
        completed: shortage::completed(state, service, now()),
        is_leaving: state.leaving(service).is_some(),
    }
}

/// Returns a service as clients may see it.
fn without_credentials(service: &Service) -> proto::Service {
    let mut shown = proto::Service::from(service);
    for spec in shown.spec.iter_mut().chain(&mut shown.previous) {
        spec.registry_auth = None;
    }
    shown
}

pub async fn scale(
    control: &Control,
    request: ScaleServiceRequest,
) -> Result<proto::Service, Status> {
    let command = Command::service_scale(&request.service, request.replicas.into());
    let id = control
        .with_command(command)
        .change(|state, _| {
            let state = control.visible(state);

            let (ops, answer) = scaling(&state, &request.service, request.replicas)?;
            Ok(Change { ops, answer })
        })
        .await?;
    get(control, |state| state.services().get(&id).cloned())
}

pub async fn put(control: &Control, request: PutServiceRequest) -> Result<proto::Service, Status> {
    let service = request
        .service
        .ok_or_else(|| Status::invalid_argument("the request has no service"))?;
    let service = StackService::try_from(service).map_err(Refusal::from)?;
    let name = service.spec.name.clone();
    super::route_ports::check_route_ports(control, &[&service.spec], None).await?;
    let pins = images::resolve(control, vec![&service.spec]).await;
    if service.spec.template.container.pull_policy == api::model::PullPolicy::Always {
        control.read_own(|state| pins.require_pull(state, &service.spec))?;
    }
    let plan = |state: &State, at| {
        check_client_level(state, &name, request.level)?;
        let mut service = service.clone();
        pins.apply(state, &mut service.spec);
        deploy::single(state, &service, request.at_revision, at, rand::random)
    };

    // Only a change that replaces tasks waits for the probes of its baseline.
    let mut measured = Measurement::default();
    let before = control.local.handle.read(State::clone);
    if request.at_revision.is_some()
        && let Ok(ops) = plan(&before, now())
        && let Some(old) = deploy::service_to_measure(&before, &ops)
    {
        measured = measure(control, &before, baseline_probes(&before, old, true)).await;
    }
    drop(before);

    let mut author = control.with_other_writers(&[&service.spec]).await;
    author.consent.names_each_setting = true;
    author
        .change(|state, at| {
            let mut ops = plan(state, at)?;
            ops.extend(deploy::update_baseline(state, &ops, &measured, at));
            Ok(Change { ops, answer: () })
        })
        .await?;
    get(control, |state| state.service_by_name(&name).cloned())
}

/// Refuses the update of a client that has read a service without its routes, its schedule or its volume plugins.
fn check_client_level(state: &State, name: &str, level: u32) -> Result<(), Refusal> {
    let Some(service) = state.service_by_name(name).filter(|_| level < LEVEL_0_2) else {
        return Ok(());
    };
    let spec = &service.spec;
    if !spec.routes.is_empty()
        || spec.schedule.is_some()
        || spec.template.plugin_mounts().next().is_some()
    {
        return Err(Refusal::first(format!(
            "service {name} has routes, a schedule or a volume plugin, which this client's release would remove; upgrade it"
        )));
    }
    Ok(())
}

pub async fn rollback(
    control: &Control,
    request: RollbackServiceRequest,
) -> Result<proto::Service, Status> {
    let previous = control.read_own(|state| {
        lookup::service(state, &request.service)
            .ok()?
            .previous
            .clone()
    });
    let with_options = sources::volumes_with_options(control, previous.as_deref().as_slice()).await;
    let id = control
        .with_command(Command::service_rollback(&request.service))
        .change(|state, at| {
            let service = lookup::service(&control.visible(state), &request.service)?;
            let update = UpdateStatus {
                state: UpdateState::RollingBack,
                started_at: at,
                message: Reason::RollbackRequested.into(),
                ..UpdateStatus::default()
            };
            let op = admit_previous(state, &service, &with_options).and_then(|()| {
                scheduler::rollback(state, &service, update).map_err(Refusal::first)
            });
            let op = match control.is_limited() && service.previous.is_some() {
                true => without_cause(state, at, &service, op)?,
                false => op?,
            };
            Ok(Change {
                ops: vec![op],
                answer: service.id,
            })
        })
        .await?;
    get(control, |state| state.services().get(&id).cloned())
}

/// Applies the limits of a source to the previous configuration of a service, if a release had it.
fn admit_previous(
    state: &State,
    service: &Service,
    with_options: &BTreeSet<String>,
) -> Result<(), Refusal> {
    if let (Some(stack), Some(spec)) = (&service.spec.stack, service.previous.as_deref())
        && let Some(number) = state.release_of(service, &spec.template)
    {
        planner::sources::admission::admit_release(
            state,
            stack,
            number,
            std::slice::from_ref(spec),
            with_options,
        )?;
    }
    Ok(())
}

/// Tries a rollback, and replaces the cause of a refusal: it may name a service of another stack.
fn without_cause(
    state: &State,
    at: Timestamp,
    service: &Service,
    op: Result<Op, Refusal>,
) -> Result<Op, Refusal> {
    let applies = |op: &Op| {
        let ops = vec![op.clone()];
        let mut trial = state.clone();
        trial
            .apply(state.revision() + 1, Transaction { at, ops })
            .is_ok()
    };
    op.ok().filter(applies).ok_or_else(|| {
        Refusal::first(format!(
            "the previous configuration of service {} needs something that was removed or is in use now; ask an \
             administrator of the cluster",
            service.spec.name
        ))
    })
}

/// Returns a service after its change.
pub(super) fn get(
    control: &Control,
    find: impl FnOnce(&State) -> Option<Arc<Service>>,
) -> Result<proto::Service, Status> {
    let service = control.local.handle.read(find);
    service
        .map(|service| without_credentials(&service))
        .ok_or_else(|| Status::not_found("the service was removed meanwhile"))
}

pub async fn remove(
    control: &Control,
    request: RemoveServiceRequest,
) -> Result<RemoveServiceReply, Status> {
    control
        .change(|state, _| {
            let service = lookup::service(state, &request.service)?;
            let tasks = task_ids(state, service.id).collect();
            Ok(Change {
                ops: vec![Op::RemoveService(service.id)],
                answer: RemoveServiceReply { tasks },
            })
        })
        .await
}
