//! Cluster settings.

mod routes;

use super::{Change, Control};
use api::model::{Cluster, Feature, LEVEL_0_2, RouteSettings};
use api::proto::{
    ClusterInfo, ClusterSpec, GetUnlockKeyReply, GetUnlockKeyRequest, InspectClusterRequest, Meta,
    UpdateClusterRequest,
};
use api::state::{Op, State};
use api::{convert, message};
use planner::refusal::{OLD_MANAGER, Refusal};
use planner::{encryption, findings, validate};
use tonic::Status;

/// Refusal of a setting that needs a higher feature level than the cluster has.
fn there(state: &State) -> Result<&Cluster, Refusal> {
    state
        .cluster()
        .map(|cluster| &**cluster)
        .ok_or_else(|| Refusal::not_found("there is no cluster yet"))
}

fn info(cluster: &Cluster, routes: &RouteSettings) -> ClusterInfo {
    ClusterInfo {
        id: convert::id_bytes(cluster.id.0),
        meta: Some(Meta::from(&cluster.meta)),
        spec: Some(ClusterSpec::from(&cluster.spec)),
        autolock: cluster.lock.key.is_some(),
        encrypted: cluster.encrypted,
        routes: Some(routes.into()),
        ..ClusterInfo::default()
    }
}

pub async fn inspect(control: &Control, _: InspectClusterRequest) -> Result<ClusterInfo, Status> {
    let look = |state: &State| {
        there(state).map(|cluster| {
            let mut info = info(cluster, state.route_settings());
            info.unfinished_switch = findings::encryption::unfinished_switch(state)
                .as_ref()
                .map(Into::into);
            info.add_remarks(
                findings::encryption::in_daemon(state).map(|note| message!("Note: {}", note.cause)),
            );
            info
        })
    };
    Ok(control.read(look).await??)
}

pub async fn update(
    control: &Control,
    request: UpdateClusterRequest,
) -> Result<ClusterInfo, Status> {
    let probed = match &request.routes {
        Some(change) => routes::probe(control, change).await?,
        None => Vec::new(),
    };
    control
        .change(|state, _| {
            let old = there(state)?;
            let mut cluster = old.clone();
            let spec = &mut cluster.spec;
            spec.heartbeat_ms = request.heartbeat_ms.unwrap_or(spec.heartbeat_ms);
            spec.dead_after_ms = request.dead_after_ms.unwrap_or(spec.dead_after_ms);
            spec.task_history = request.task_history.unwrap_or(spec.task_history);
            spec.worker_exec = request.worker_exec.unwrap_or(spec.worker_exec);
            spec.replace_after_ms = request.replace_after_ms.unwrap_or(spec.replace_after_ms);
            spec.auto_rebalance = request.auto_rebalance.unwrap_or(spec.auto_rebalance);
            spec.strict_workers = request.strict_workers.unwrap_or(spec.strict_workers);
            spec.cert_expiry_ms = request.cert_expiry_ms.unwrap_or(spec.cert_expiry_ms);
            if let Some(tuning) = &request.docker_tuning
                && state.level() >= LEVEL_0_2
            {
                spec.docker_tuning.clone_from(tuning);
            }
            if let Some(name) = &request.name {
                if Feature::CLUSTER_NAME.is_missing_at(state.level()) {
                    return Err(Refusal::first(OLD_MANAGER));
                }
                spec.name.clone_from(name);
            }
            if let Some(side_by_side) = request.side_by_side {
                if Feature::SIDE_BY_SIDE.is_missing_at(state.level()) {
                    return Err(Refusal::first(OLD_MANAGER));
                }
                spec.side_by_side = side_by_side;
            }
            if let Some(list) = &request.closed_subnets {
                spec.closed_subnets = planner::open_ports::closed_subnets(state, &list.values)?;
            }
            if let Some(wanted) = request.encrypt {
                if let Some(obstacle) =
                    encryption::obstacle(state).filter(|_| wanted && !old.encrypted)
                {
                    return Err(Refusal::first(obstacle));
                }
                if Feature::ENCRYPTION.is_missing_at(state.level()) {
                    return Err(Refusal::first(OLD_MANAGER));
                }
                spec.encrypt = Some(wanted);
                spec.allows_plain |= request.allows_plain && state.level() >= api::model::LEVEL_0_8;
                // A single node has no path to test.
                if state.nodes().len() == 1 {
                    cluster.encrypted = wanted;
                }
            }
            let guards = |spec: &api::model::ClusterSpec| {
                (
                    spec.replace_after_ms,
                    spec.auto_rebalance,
                    spec.strict_workers,
                )
            };
            if guards(spec) != guards(&old.spec) && state.level() < LEVEL_0_2 {
                return Err(Refusal::first(OLD_MANAGER));
            }
            let mut problems = spec.problems();
            let services = state.services().values();
            problems.extend(validate::leases(services.map(|s| &s.spec), spec));
            if !problems.is_empty() {
                return Err(Refusal::invalid(problems.join("; ")));
            }
            if let Some(locks) = request.autolock
                && locks != old.lock.key.is_some()
            {
                cluster.lock = old.lock.next(locks);
            }
            let mut ops = Vec::new();
            if cluster != *old {
                ops.push(Op::UpdateCluster {
                    at_revision: old.meta.revision,
                    cluster: Box::new(cluster.clone()),
                });
            }
            let settings = match &request.routes {
                Some(change) => routes::changed(state, change)?,
                None => state.route_settings().clone(),
            };
            let mut answer = info(&cluster, &settings);
            if let Some(change) = &request.routes
                && let Some(account) = routes::bound_account(state, &settings, change)?
            {
                ops.push(state.put_record(settings.directory(), account));
            }
            if settings != *state.route_settings() {
                ops.push(state.put_record("", settings));
            }
            answer.add_remarks(&probed);
            answer.add_remarks(routes::review(state, &ops)?);

            if cluster.lock != old.lock
                && let Some(key) = &cluster.lock.key
            {
                answer.unlock_key = key.text().to_string();
            }
            Ok(Change { ops, answer })
        })
        .await
}

pub async fn unlock_key(
    control: &Control,
    request: GetUnlockKeyRequest,
) -> Result<GetUnlockKeyReply, Status> {
    control
        .change(|state, _| {
            let old = there(state)?;
            let mut cluster = old.clone();
            if request.rotate && old.lock.key.is_some() {
                cluster.lock = old.lock.next(true);
            }
            let key = cluster.lock.key.as_ref().ok_or_else(|| {
                Refusal::first(
                    message!("autolock is off, so there is no unlock key"; "turn it on with {command}" => set_autolock()),
                )
            })?;
            let answer = GetUnlockKeyReply {
                key: key.text().to_string(),
            };
            let ops = if cluster == *old {
                Vec::new()
            } else {
                vec![Op::UpdateCluster {
                    at_revision: old.meta.revision,
                    cluster: Box::new(cluster),
                }]
            };
            Ok(Change { ops, answer })
        })
        .await
}
