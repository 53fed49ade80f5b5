//! Bodies of Swarm's endpoints that differ from Docker's reference, and the types that contain them.
//!
//! The reference spells `Healthcheck` wrongly, and lacks `PreviousSpec`, `NetworksAttachments` and some fields of `init`
//! and `join`.

use crate::models;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

type Map = BTreeMap<String, String>;

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Defines structs that behave like Go's with `omitempty`: an absent field has its zero value, which is not written.
macro_rules! bodies {
    ($($(#[$doc:meta])* $name:ident { $($field:ident $(= $key:literal)?: $type:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        pub struct $name {$(
            #[serde(skip_serializing_if = "is_zero" $(, rename = $key)?)]
            pub $field: $type,
        )*}
    )*};
}

bodies! {
    /// Object whose presence is its meaning.
    Marker {}

    /// Service, without the fields of [`Versioned`].
    Service {
        spec: ServiceSpec,
        previous_spec: Option<ServiceSpec>,
        endpoint: Option<models::ServiceEndpoint>,
        update_status: Option<models::ServiceUpdateStatus>,
        service_status: Option<models::ServiceServiceStatus>,
        job_status: Option<models::ServiceJobStatus>,
    }

    /// Body of a service's creation and update.
    ServiceSpec {
        name: String,
        labels: Option<Map>,
        task_template: TaskSpec,
        mode: ServiceMode,
        update_config: Option<models::ServiceSpecUpdateConfig>,
        rollback_config: Option<models::ServiceSpecUpdateConfig>,
        networks: Vec<NetworkAttachmentConfig>,
        endpoint_spec: Option<models::EndpointSpec>,
    }

    /// Mode of a service. One field is present.
    ServiceMode {
        replicated: Option<models::ServiceSpecModeReplicated>,
        global: Option<Marker>,
        replicated_job: Option<models::ServiceSpecModeReplicatedJob>,
        global_job: Option<Marker>,
    }

    /// Settings of each task.
    TaskSpec {
        container_spec: ContainerSpec,
        plugin_spec: Option<models::TaskSpecPluginSpec>,
        resources: Option<models::TaskSpecResources>,
        restart_policy: Option<models::TaskSpecRestartPolicy>,
        placement: Option<models::TaskSpecPlacement>,
        networks: Vec<NetworkAttachmentConfig>,
        log_driver: Option<Driver>,
        force_update: Option<u64>,
        runtime: String,
    }

    /// Container of a task. `command` is the entrypoint.
    ContainerSpec {
        image: String,
        labels: Map,
        command: Vec<String>,
        args: Vec<String>,
        hostname: String,
        env: Vec<String>,
        dir: String,
        user: String,
        groups: Vec<String>,
        privileges: Option<models::TaskSpecContainerSpecPrivileges>,
        init: Option<bool>,
        tty = "TTY": bool,
        open_stdin: bool,
        read_only: bool,
        mounts: Vec<models::Mount>,
        stop_signal: String,
        stop_grace_period: Option<i64>,
        healthcheck: Option<models::HealthConfig>,
        hosts: Vec<String>,
        dns_config = "DNSConfig": Option<DnsConfig>,
        secrets: Vec<SecretReference>,
        configs: Vec<ConfigReference>,
        isolation: String,
        sysctls: Map,
        capability_add: Vec<String>,
        capability_drop: Vec<String>,
        ulimits: Vec<models::ResourcesUlimits>,
        oom_score_adj: i32,
    }

    /// Settings of a container's resolver.
    DnsConfig {
        nameservers: Vec<String>,
        search: Vec<String>,
        options: Vec<String>,
    }

    /// Secret of a container.
    SecretReference {
        file: Option<models::TaskSpecContainerSpecFile>,
        id = "SecretID": String,
        name = "SecretName": String,
    }

    /// Config of a container. With `runtime`, it is for a credential spec of Windows and has no file.
    ConfigReference {
        file: Option<models::TaskSpecContainerSpecFile>,
        runtime: Option<Marker>,
        id = "ConfigID": String,
        name = "ConfigName": String,
    }

    /// Network of a service.
    NetworkAttachmentConfig {
        target: String,
        aliases: Vec<String>,
        driver_opts: Map,
    }

    /// Driver of logs, secrets, templates or networks.
    Driver {
        name: String,
        options: Map,
    }

    /// Task, without the fields of [`Versioned`].
    Task {
        labels: Option<Map>,
        spec: TaskSpec,
        service_id = "ServiceID": String,
        slot: Option<u32>,
        node_id = "NodeID": String,
        status: models::TaskStatus,
        desired_state: Option<models::TaskState>,
        networks_attachments: Option<Vec<NetworkAttachment>>,
        generic_resources: models::GenericResources,
        job_iteration: Option<models::ObjectVersion>,
    }

    /// Addresses of a task on a network, each with a prefix length.
    NetworkAttachment {
        network: Versioned<TaskNetwork>,
        addresses: Vec<String>,
    }

    /// Network as a task shows it, without the fields of [`Versioned`].
    TaskNetwork {
        spec: TaskNetworkSpec,
        driver_state: Driver,
        ipam_options = "IPAMOptions": IpamOptions,
    }

    /// Settings of a [`TaskNetwork`].
    TaskNetworkSpec {
        name: String,
        labels: Option<Map>,
        scope: String,
    }

    /// Address pools of a [`TaskNetwork`].
    IpamOptions {
        driver: Driver,
        configs: Vec<models::IpamConfig>,
    }

    /// Secret or config, without the fields of [`Versioned`].
    Payload {
        spec: PayloadSpec,
    }

    /// Body of the creation and the update of a secret or a config. `data` is base64.
    PayloadSpec {
        name: String,
        labels: Option<Map>,
        data: String,
        driver: Driver,
        templating: Driver,
    }

    /// Reply to the creation of a secret or a config.
    Created {
        id = "ID": String,
    }

    /// Addresses in the bodies of `init` and `join`, and the node's first availability.
    NodeOptions {
        listen_addr: String,
        advertise_addr: String,
        data_path_addr: String,
        availability: Option<models::NodeSpecAvailabilityEnum>,
    }

    /// Body of `init`, without the fields of [`NodeOptions`].
    InitRequest {
        data_path_port: u32,
        default_addr_pool: Vec<String>,
        subnet_size: u32,
        force_new_cluster: bool,
        auto_lock_managers: bool,
        spec: models::SwarmSpec,
    }
}

/// Object of a cluster with its id, version and times.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Versioned<T> {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: models::ObjectVersion,
    pub created_at: String,
    pub updated_at: String,
    #[serde(flatten)]
    pub object: T,
}
