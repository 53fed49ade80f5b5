//! The cluster and its settings.

use crate::model::{
    Autolock, CERT_EXPIRY_MS, Cluster, ClusterCa, ClusterSpec, DATA_PATH_PORT, JoinSecrets, NodeId,
    REPLACE_AFTER_MS, Timestamp, UnlockKey,
};
use crate::proto;
use crate::wire::{ConvertError, FieldName, Problem, ProtoField, message_fields, read};
use std::collections::BTreeMap;

message_fields!(Cluster, ClusterSpec);

impl From<&Cluster> for proto::Cluster {
    fn from(cluster: &Cluster) -> Self {
        Self {
            id: cluster.id.to_proto(),
            meta: cluster.meta.to_proto(),
            spec: cluster.spec.to_proto(),
            ca_cert_pem: cluster.ca.cert_pem.clone(),
            ca_key_pem: cluster.ca.key_pem.clone(),
            worker_secret: cluster.tokens.worker.clone(),
            manager_secret: cluster.tokens.manager.clone(),
            recovery: cluster.recovery.to_proto(),
            retiring: cluster.retiring.to_proto(),
            revoked: cluster.revoked.to_proto(),
            encrypted: cluster.encrypted,
            lock: (cluster.lock != Autolock::default()).then(|| (&cluster.lock).into()),
        }
    }
}

impl TryFrom<proto::Cluster> for Cluster {
    type Error = ConvertError;

    fn try_from(cluster: proto::Cluster) -> Result<Self, ConvertError> {
        Ok(Self {
            id: read("Cluster", "id", cluster.id)?,
            meta: read("Cluster", "meta", cluster.meta)?,
            spec: read("Cluster", "spec", cluster.spec)?,
            ca: ClusterCa {
                cert_pem: cluster.ca_cert_pem,
                key_pem: cluster.ca_key_pem,
            },
            retiring: read("Cluster", "retiring", cluster.retiring)?,
            tokens: JoinSecrets {
                worker: cluster.worker_secret,
                manager: cluster.manager_secret,
            },
            recovery: cluster.recovery.unwrap_or_default().try_into()?,
            revoked: read("Cluster", "revoked", cluster.revoked)?,
            encrypted: cluster.encrypted,
            lock: match cluster.lock {
                Some(lock) => lock.try_into()?,
                None => Autolock::default(),
            },
        })
    }
}

/// Removed nodes, with the time at which their last certificate expires.
impl ProtoField<Vec<proto::Revoked>> for BTreeMap<NodeId, Timestamp> {
    fn to_proto(&self) -> Vec<proto::Revoked> {
        let revoked = self.iter().map(|(node, until)| proto::Revoked {
            node: node.to_proto(),
            until: until.0,
        });
        revoked.collect()
    }

    fn from_proto(revoked: Vec<proto::Revoked>, _: FieldName) -> Result<Self, ConvertError> {
        let revoked = revoked.into_iter();
        revoked
            .map(|revoked| {
                let node = read("Revoked", "node", revoked.node)?;
                Ok((node, Timestamp(revoked.until)))
            })
            .collect()
    }
}

impl From<&Autolock> for proto::ClusterLock {
    fn from(lock: &Autolock) -> Self {
        let key = lock.key.as_ref().map(|key| key.bytes().to_vec().into());
        Self {
            version: lock.version,
            key: key.unwrap_or_default(),
        }
    }
}

impl TryFrom<proto::ClusterLock> for Autolock {
    type Error = ConvertError;

    fn try_from(lock: proto::ClusterLock) -> Result<Self, ConvertError> {
        let key = match lock.key.len() {
            0 => None,
            length => Some(UnlockKey::from_bytes(&lock.key).ok_or_else(|| {
                let problem = Problem::Text(format!("an unlock key has 32 bytes, not {length}"));
                ConvertError::new("ClusterLock", "key", problem)
            })?),
        };
        Ok(Self {
            version: lock.version,
            key,
        })
    }
}

impl From<&ClusterSpec> for proto::ClusterSpec {
    fn from(spec: &ClusterSpec) -> Self {
        Self {
            address_pool: spec.address_pool.to_proto(),
            subnet_prefix: spec.subnet_prefix.into(),
            heartbeat_ms: spec.heartbeat_ms,
            dead_after_ms: spec.dead_after_ms,
            task_history: spec.task_history,
            worker_exec: spec.worker_exec,
            cert_expiry_ms: spec.cert_expiry_ms,
            // Defaults are left out, so that records of earlier releases keep their bytes.
            replace_after_ms: Some(spec.replace_after_ms).filter(|ms| *ms != REPLACE_AFTER_MS),
            auto_rebalance: spec.auto_rebalance,
            strict_workers: spec.strict_workers,
            data_path_port: match spec.data_path_port {
                DATA_PATH_PORT => 0,
                port => port.into(),
            },
            gateway_pool: spec.gateway_pool.to_proto(),
            more_address_pools: spec.more_address_pools.to_proto(),
            docker_tuning: spec.docker_tuning.clone(),
            closed_subnets: spec.closed_subnets.to_proto(),
            encrypt: spec.encrypt,
            side_by_side: spec.side_by_side,
            allows_plain: spec.allows_plain,
            name: spec.name.clone(),
        }
    }
}

impl TryFrom<proto::ClusterSpec> for ClusterSpec {
    type Error = ConvertError;

    fn try_from(spec: proto::ClusterSpec) -> Result<Self, ConvertError> {
        let too_long = || {
            let problem = Problem::TooLarge {
                value: spec.subnet_prefix.into(),
                maximum: 32,
            };
            ConvertError::new("ClusterSpec", "subnet_prefix", problem)
        };
        let prefix = u8::try_from(spec.subnet_prefix)
            .ok()
            .filter(|p| *p <= 32)
            .ok_or_else(too_long)?;
        Ok(Self {
            address_pool: read("ClusterSpec", "address_pool", spec.address_pool)?,
            subnet_prefix: prefix,
            heartbeat_ms: spec.heartbeat_ms,
            dead_after_ms: spec.dead_after_ms,
            task_history: spec.task_history,
            worker_exec: spec.worker_exec,
            // Absent in records of releases without this setting.
            cert_expiry_ms: match spec.cert_expiry_ms {
                0 => CERT_EXPIRY_MS,
                ms => ms,
            },
            replace_after_ms: spec.replace_after_ms.unwrap_or(REPLACE_AFTER_MS),
            auto_rebalance: spec.auto_rebalance,
            strict_workers: spec.strict_workers,
            data_path_port: match spec.data_path_port {
                0 => DATA_PATH_PORT,
                port => crate::wire::port::from_proto(
                    port,
                    FieldName {
                        message: "ClusterSpec",
                        field: "data_path_port",
                    },
                )?,
            },
            gateway_pool: read("ClusterSpec", "gateway_pool", spec.gateway_pool)?,
            more_address_pools: read("ClusterSpec", "more_address_pools", spec.more_address_pools)?,
            docker_tuning: spec.docker_tuning,
            closed_subnets: read("ClusterSpec", "closed_subnets", spec.closed_subnets)?,
            encrypt: spec.encrypt,
            side_by_side: spec.side_by_side,
            allows_plain: spec.allows_plain,
            name: spec.name,
        })
    }
}
