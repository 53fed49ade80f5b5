//! Settings, join tokens, unlock key and certificate authority of the cluster.

use super::fields::Fields;
use super::object::{check_version, decode, done, nanoseconds, present, with_meta};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use api::convert;
use api::proto::{
    CaStatus, ClusterInfo, GetCaRequest, GetJoinTokensRequest, GetUnlockKeyRequest,
    InspectClusterRequest, RotateCaRequest, UpdateClusterRequest,
};
use serde_json::{Value, json};

/// Content of Swarm's `Spec`. Absent values stay as they are.
#[derive(Default)]
pub(super) struct Settings {
    pub task_history: Option<u32>,
    pub heartbeat_ms: Option<u32>,
    pub cert_expiry_ms: Option<u64>,
    pub autolock: Option<bool>,
    pub ca: RotateCaRequest,
    rotate_ca: bool,
}

impl Settings {
    pub fn read(spec: &mut Fields) -> Result<Self> {
        spec.only("Name", "default")?;
        let heartbeat_ms = spec.object("Dispatcher", |f| f.nonzero_ms("HeartbeatPeriod"))?;
        let mut settings = Self {
            task_history: spec.object("Orchestration", |f| f.get("TaskHistoryRetentionLimit"))?,
            heartbeat_ms: heartbeat_ms.map(|ms| u32::try_from(ms).unwrap_or(u32::MAX)),
            autolock: spec.object("EncryptionConfig", |f| f.get("AutoLockManagers"))?,
            ..Self::default()
        };
        spec.object("CAConfig", |ca| {
            settings.cert_expiry_ms = ca.nonzero_ms("NodeCertExpiry")?;
            settings.ca.ca_cert_pem = ca.get("SigningCACert")?;
            settings.ca.ca_key_pem = ca.get("SigningCAKey")?;
            // Clients raise this counter, which `show` leaves at 0.
            settings.rotate_ca =
                ca.get::<u64>("ForceRotate")? > 0 || settings.ca != RotateCaRequest::default();
            Ok(())
        })?;
        Ok(settings)
    }
}

/// Returns the cluster without its join tokens.
pub(super) fn show(cluster: ClusterInfo, ca: &CaStatus) -> Result<Value> {
    let id = convert::cluster_id(&cluster.id).map_err(ApiError::internal)?;
    let spec = present(cluster.spec)?;
    let object = json!({
        "Spec": {
            "Name": "default",
            "Labels": {},
            "Orchestration": {"TaskHistoryRetentionLimit": spec.task_history},
            "Raft": {},
            "Dispatcher": {"HeartbeatPeriod": nanoseconds(spec.heartbeat_ms.into())},
            "CAConfig": {"NodeCertExpiry": nanoseconds(ca.cert_expiry_ms)},
            "TaskDefaults": {},
            "EncryptionConfig": {"AutoLockManagers": cluster.autolock},
        },
        "TLSInfo": {"TrustRoot": ca.cert_pem},
        "RootRotationInProgress": !ca.retiring_digest.is_empty(),
        "DefaultAddrPool": [spec.address_pool],
        "SubnetSize": spec.subnet_prefix,
        "DataPathPort": api::model::data_path_port(spec.data_path_port),
    });
    Ok(with_meta(id, decode(cluster.meta)?, object))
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
    let mut object = show(get(api).await?, &ca(api).await?)?;
    object["JoinTokens"] = json!({"Worker": tokens.worker, "Manager": tokens.manager});
    Ok(response::json(&object))
}

pub(super) async fn update(api: &Api, mut request: Request) -> Result<Response> {
    let settings = Fields::read("Spec", request.value().await?, Settings::read)?;
    let cluster = get(api).await?;
    check_version(&request, decode(cluster.meta)?)?;
    let old = present(cluster.spec)?;
    if settings
        .cert_expiry_ms
        .is_some_and(|ms| ms != old.cert_expiry_ms)
    {
        return Err(ApiError::invalid(
            "Spec.CAConfig.NodeCertExpiry can be set only by `docker swarm init`; leave --cert-expiry out",
        ));
    }
    let mut control = api.control();
    let change = UpdateClusterRequest {
        heartbeat_ms: settings.heartbeat_ms,
        // A node is down after three heartbeats at the earliest.
        dead_after_ms: settings
            .heartbeat_ms
            .map(|ms| old.dead_after_ms.max(ms.saturating_mul(3))),
        task_history: settings.task_history,
        autolock: settings.autolock,
        ..UpdateClusterRequest::default()
    };
    control.update_cluster(change).await?;
    if settings.rotate_ca {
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
    Ok(response::json(&json!({"UnlockKey": key})))
}
