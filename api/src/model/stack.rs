//! Stacks: the objects that one Compose file describes.

use super::{
    AutoUpdate, BackupAll, Labels, Meta, NetworkSpec, PayloadFile, PayloadKey, PayloadSpec,
    ServiceSpec, VolumePolicy,
};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A deployed stack. Its services, networks, secrets and configs are separate objects that name it in `spec.stack`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Stack {
    /// Name, unique in the cluster.
    pub name: String,
    /// Revision and times of the last changes.
    pub meta: Meta,
    /// Full names of its volumes (`STACK_NAME`). The nodes keep the volumes after the stack is removed.
    pub volumes: Vec<String>,
    /// Policies by the volume's full name, which may have placeholders. External volumes can have one, too. `x-backup-all` adds the paths
    /// of folders and data files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, VolumePolicy>,
    /// The key `x-auto-update`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_update: Option<AutoUpdate>,
}

/// The content of a Compose file, as read by [`crate::compose`]. It refers to networks, secrets and configs by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct StackSpec {
    /// Name of the stack.
    pub name: String,
    /// Networks of the stack by full name.
    pub networks: BTreeMap<String, NetworkSpec>,
    /// Full names of the networks that must exist already (`external: true`).
    pub external_networks: Vec<String>,
    /// Labels of the stack's volumes, by the volume's full name.
    pub volumes: BTreeMap<String, Labels>,
    /// Secrets and configs of the stack, in the order of their keys.
    #[serde(rename = "blobs")]
    pub payloads: Vec<PayloadSpec>,
    /// Secrets and configs that must exist already (`external: true`).
    #[serde(rename = "external_blobs")]
    pub external_payloads: Vec<PayloadKey>,
    /// Services by full name.
    pub services: BTreeMap<String, StackService>,
    /// Policies by the volume's full name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub policies: BTreeMap<String, VolumePolicy>,
    /// The key `x-backup-all`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_all: Option<BackupAll>,
    /// The key `x-auto-update`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_update: Option<AutoUpdate>,
    /// Full names of the services that the deploy changes; empty for all. The stack's other services stay as they are.
    #[serde(skip)]
    pub only: Vec<String>,
    /// Full names of the file's services whose profiles are not active. `services` lacks them. Those that exist stay as they are.
    #[serde(skip)]
    pub inactive: Vec<String>,
}

impl StackSpec {
    /// Returns true if the deploy takes a service from the file.
    #[must_use]
    pub fn deploys(&self, service: &str) -> bool {
        let is_chosen = self.only.is_empty() || self.only.iter().any(|name| name == service);
        is_chosen && !self.is_inactive(service)
    }

    /// Returns true if the file has a service, but none of its profiles is active.
    #[must_use]
    pub fn is_inactive(&self, service: &str) -> bool {
        self.inactive.iter().any(|name| name == service)
    }

    /// Returns the configurations that the deploy takes from the file.
    pub fn deployed_specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.services
            .values()
            .map(|service| &service.spec)
            .filter(|spec| self.deploys(&spec.name))
    }
}

/// A service of a stack, which refers to other objects by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct StackService {
    /// Configuration of the service. `template.networks` and `template.payloads` are empty: managers fill them from the
    /// fields below.
    pub spec: ServiceSpec,
    /// DNS names of the service on each network, by the network's full name. They include the service's short name.
    pub networks: BTreeMap<String, Vec<String>>,
    /// Secrets and configs that its containers see as files.
    #[serde(rename = "blobs")]
    pub payloads: Vec<PayloadFile>,
    /// Virtual addresses that the user chose, by the network's full name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, Ipv4Addr>,
    /// The stack builds its image.
    #[serde(skip)]
    pub is_built: bool,
    /// A failed release may return it with its stack, because the file sets neither `failure_action: pause` nor `continue`.
    #[serde(skip)]
    pub may_roll_back: bool,
    /// The file has no `update_config.order`, so a release chooses the order.
    #[serde(skip)]
    pub has_default_order: bool,
    /// The file has no `update_config.parallelism`.
    #[serde(skip)]
    pub has_default_parallelism: bool,
}
