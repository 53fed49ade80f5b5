//! Settings, join tokens, unlock key and certificate authority of the cluster.

use super::object::{check_version, decode, done, present, with_meta};
use super::settings;
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use api::convert;
use api::model::{ClusterSpec, Feature};
use api::proto::{
    CaStatus, ClusterInfo, GetCaRequest, GetJoinTokensRequest, GetUnlockKeyRequest,
    InspectClusterRequest, UpdateClusterRequest,
};
use docker_types::models::{self, JoinTokens, TlsInfo, UnlockKeyResponse};
use serde::Serialize;

/// Reply to `GET /swarm`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Swarm {
    #[serde(flatten)]
    cluster: models::ClusterInfo,
    join_tokens: JoinTokens,
}

/// Returns the cluster without its join tokens.
pub(super) fn show(cluster: ClusterInfo, ca: &CaStatus) -> Result<models::ClusterInfo> {
    let id = convert::cluster_id(&cluster.id).map_err(ApiError::internal)?;
    let spec: ClusterSpec = decode(cluster.spec)?;
    let head = with_meta(id, decode(cluster.meta)?, ());
    Ok(models::ClusterInfo {
        id: Some(head.id),
        version: Some(head.version),
        created_at: Some(head.created_at),
        updated_at: Some(head.updated_at),
        spec: Some(settings::show(&spec, cluster.autolock)),
        tls_info: Some(TlsInfo {
            trust_root: Some(ca.cert_pem.clone()),
            ..TlsInfo::default()
        }),
        root_rotation_in_progress: Some(!ca.retiring_digest.is_empty()),
        default_addr_pool: Some(spec.address_pools().map(|pool| pool.to_string()).collect()),
        subnet_size: Some(spec.subnet_prefix.into()),
        data_path_port: Some(spec.data_path_port.into()),
    })
}

async fn get(api: &Api) -> Result<ClusterInfo> {
    Ok(api
        .control()
        .inspect_cluster(InspectClusterRequest {})
        .await?
        .into_inner())
}

pub(super) async fn ca(api: &Api) -> Result<CaStatus> {
    Ok(api.control().get_ca(GetCaRequest {}).await?.into_inner())
}

pub(super) async fn inspect(api: &Api) -> Result<Response> {
    let tokens = api
        .control()
        .get_join_tokens(GetJoinTokensRequest::default())
        .await?
        .into_inner();
    Ok(response::json(&Swarm {
        cluster: show(get(api).await?, &ca(api).await?)?,
        join_tokens: JoinTokens {
            worker: Some(tokens.worker),
            manager: Some(tokens.manager),
        },
    }))
}

pub(super) async fn update(api: &Api, mut request: Request) -> Result<Response> {
    let body = request.json().await?;
    let cluster = get(api).await?;
    check_version(&request, decode(cluster.meta)?)?;
    let old = present(cluster.spec)?;
    let settings = settings::read(body, &old.docker_tuning)?;
    let new_expiry = settings
        .cert_expiry_ms
        .filter(|ms| *ms != old.cert_expiry_ms);
    super::refusals::check_level(api, new_expiry.and(Some(Feature::CERTIFICATE_EXPIRY))).await?;
    let mut control = api.control();
    let change = UpdateClusterRequest {
        heartbeat_ms: settings.heartbeat_ms,
        // A node is down after three heartbeats at the earliest.
        dead_after_ms: settings
            .heartbeat_ms
            .map(|ms| old.dead_after_ms.max(ms.saturating_mul(3))),
        task_history: settings.task_history,
        autolock: settings.autolock,
        cert_expiry_ms: settings.cert_expiry_ms,
        docker_tuning: Some(settings.tuning),
        ..UpdateClusterRequest::default()
    };
    control.update_cluster(change).await?;
    if settings.rotates_ca {
        control.rotate_ca(settings.ca).await?;
    }
    let tokens = GetJoinTokensRequest {
        rotate_worker: request.flag("rotateWorkerToken"),
        rotate_manager: request.flag("rotateManagerToken"),
    };
    control.get_join_tokens(tokens).await?;
    if request.flag("rotateManagerUnlockKey") {
        control
            .get_unlock_key(GetUnlockKeyRequest { rotate: true })
            .await?;
    }
    Ok(done())
}

pub(super) async fn unlock_key(api: &Api) -> Result<Response> {
    let mut key = String::new();
    if get(api).await?.autolock {
        let request = GetUnlockKeyRequest { rotate: false };
        key = api
            .control()
            .get_unlock_key(request)
            .await?
            .into_inner()
            .key;
    }
    Ok(response::json(&UnlockKeyResponse {
        unlock_key: Some(key),
    }))
}
