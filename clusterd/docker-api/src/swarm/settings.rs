//! Conversions of Swarm's `Spec`, the settings of the cluster. Pure.

use super::values::{invalid, is_set, nanoseconds, nonzero, positive_ms};
use crate::protocol::{ApiError, Result};
use api::model::{ClusterSpec, TASK_HISTORY_MAX};
use api::proto::RotateCaRequest;
use docker_types::models::{
    SwarmSpec, SwarmSpecCaConfig, SwarmSpecDispatcher, SwarmSpecEncryptionConfig,
    SwarmSpecOrchestration,
};

const DEFAULT_NAME: &str = "default";

/// Content of a posted spec. Absent values stay as they are.
pub(super) struct Settings {
    pub task_history: Option<u32>,
    pub heartbeat_ms: Option<u32>,
    pub cert_expiry_ms: Option<u64>,
    pub autolock: Option<bool>,
    pub ca: RotateCaRequest,
    pub rotates_ca: bool,
    /// New value of [`ClusterSpec::docker_tuning`].
    pub tuning: String,
}

fn stored_tuning(json: &str) -> SwarmSpec {
    serde_json::from_str(json).unwrap_or_default()
}

/// Reads a spec. `tuning` is the stored [`ClusterSpec::docker_tuning`].
pub(super) fn read(spec: SwarmSpec, tuning: &str) -> Result<Settings> {
    let old = stored_tuning(tuning);
    let ca = spec.ca_config.unwrap_or_default();
    if is_set(&ca.external_cas) {
        return Err(invalid(
            "Spec.CAConfig.ExternalCAs",
            "the managers sign all certificates themselves; give them your CA with --ca-cert and --ca-key",
        ));
    }
    let own_ca = RotateCaRequest {
        ca_cert_pem: ca.signing_ca_cert.unwrap_or_default(),
        ca_key_pem: ca.signing_ca_key.unwrap_or_default(),
    };
    // Clients change this counter to start a rotation.
    let old_counter = old.ca_config.and_then(|ca| ca.force_rotate);
    let counter = ca.force_rotate.and_then(nonzero).or(old_counter);
    let history = spec.orchestration.clone();
    let history = history.and_then(|part| part.task_history_retention_limit);
    // Swarm keeps all tasks for a negative number.
    let task_history = history
        .map(|tasks| u32::try_from(tasks).map_or(TASK_HISTORY_MAX, |n| n.min(TASK_HISTORY_MAX)));
    let tuning = SwarmSpec {
        name: spec
            .name
            .and_then(nonzero)
            .or(old.name)
            .filter(|name| name != DEFAULT_NAME),
        labels: spec.labels.or(old.labels).and_then(nonzero),
        raft: spec.raft.or(old.raft).filter(is_set),
        task_defaults: spec.task_defaults.or(old.task_defaults).filter(is_set),
        orchestration: match history {
            None => old.orchestration,
            Some(_) => spec
                .orchestration
                .filter(|_| history != task_history.map(i64::from)),
        },
        ca_config: nonzero(SwarmSpecCaConfig {
            force_rotate: counter,
            ..SwarmSpecCaConfig::default()
        }),
        ..SwarmSpec::default()
    };
    let tuning = nonzero(tuning).map(|tuning| serde_json::to_string(&tuning));
    let heartbeat = spec.dispatcher.and_then(|part| part.heartbeat_period);
    let heartbeat_ms = positive_ms("Spec.Dispatcher.HeartbeatPeriod", heartbeat)?;
    Ok(Settings {
        task_history,
        heartbeat_ms: heartbeat_ms.map(|ms| u32::try_from(ms).unwrap_or(u32::MAX)),
        cert_expiry_ms: positive_ms("Spec.CAConfig.NodeCertExpiry", ca.node_cert_expiry)?,
        autolock: spec
            .encryption_config
            .and_then(|part| part.auto_lock_managers),
        rotates_ca: counter != old_counter || own_ca != RotateCaRequest::default(),
        ca: own_ca,
        tuning: tuning
            .transpose()
            .map_err(ApiError::internal)?
            .unwrap_or_default(),
    })
}

pub(super) fn show(spec: &ClusterSpec, autolock: bool) -> SwarmSpec {
    let tuning = stored_tuning(&spec.docker_tuning);
    let longer_history = tuning
        .orchestration
        .filter(|_| spec.task_history == TASK_HISTORY_MAX);
    SwarmSpec {
        name: tuning.name.or_else(|| Some(DEFAULT_NAME.into())),
        labels: Some(tuning.labels.unwrap_or_default()),
        orchestration: longer_history.or(Some(SwarmSpecOrchestration {
            task_history_retention_limit: Some(spec.task_history.into()),
        })),
        raft: Some(tuning.raft.unwrap_or_default()),
        dispatcher: Some(SwarmSpecDispatcher {
            heartbeat_period: Some(nanoseconds(spec.heartbeat_ms.into())),
        }),
        ca_config: Some(SwarmSpecCaConfig {
            node_cert_expiry: Some(nanoseconds(spec.cert_expiry_ms)),
            ..tuning.ca_config.unwrap_or_default()
        }),
        encryption_config: Some(SwarmSpecEncryptionConfig {
            auto_lock_managers: Some(autolock),
        }),
        task_defaults: Some(tuning.task_defaults.unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::typed;
    use serde_json::{Value, json};

    fn update(spec: &mut ClusterSpec, body: &Value) -> Settings {
        let settings = read(typed(body).unwrap(), &spec.docker_tuning).unwrap();
        spec.task_history = settings.task_history.unwrap_or(spec.task_history);
        spec.docker_tuning.clone_from(&settings.tuning);
        settings
    }

    #[test]
    fn tuning_reads_back_and_only_another_counter_rotates_the_ca() {
        let mut spec = ClusterSpec::default();
        let mut body = json!(show(&spec, false));
        assert!(!update(&mut spec, &body).rotates_ca);
        assert_eq!(spec, ClusterSpec::default());
        body["Name"] = "prod".into();
        body["Labels"] = json!({"site": "a"});
        body["Raft"] = json!({"SnapshotInterval": 5000, "KeepOldSnapshots": 0});
        body["Orchestration"]["TaskHistoryRetentionLimit"] = (-1).into();
        body["CAConfig"]["ForceRotate"] = 6_000_000_000_000_u64.into();
        assert!(update(&mut spec, &body).rotates_ca);
        for again in [&body, &json!({})] {
            assert!(!update(&mut spec, again).rotates_ca);
            assert_eq!(json!(show(&spec, false)), body);
        }
        spec.task_history = 3;
        assert_eq!(
            json!(show(&spec, false).orchestration),
            json!({"TaskHistoryRetentionLimit": 3})
        );
    }

    #[test]
    fn an_external_ca_is_refused() {
        let body = json!({"CAConfig": {"ExternalCAs": [{"URL": "https://ca.test"}]}});
        assert!(read(typed(&body).unwrap(), "").is_err());
    }
}
