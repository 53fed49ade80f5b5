//! Services: a container description, and how many tasks run it.

use super::{
    ContainerSpec, Disconnect, FailureAction, JobRuns, JobSchedule, Labels, Meta, NetworkId,
    PayloadId, PayloadRef, Platform, Proven, RegistryAuth, Route, ServiceId, Task, TaskAddress,
    TaskState, UpdatePolicy, UpdateState, UpdateStatus, VariableMarks,
};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// A service of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Service {
    /// Id, unique in the cluster.
    pub id: ServiceId,
    /// Revision and times of the last changes.
    pub meta: Meta,
    /// The configuration that the user deployed.
    pub spec: ServiceSpec,
    /// Revision of the last change of `spec.template`. Tasks refer to it to say which template they run.
    pub template_revision: u64,
    /// Virtual address on each network; empty in `dnsrr` mode.
    pub vips: BTreeMap<NetworkId, Ipv4Addr>,
    /// Configuration for a rollback: the one before the last change, or the last one that worked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Box<ServiceSpec>>,
    /// Present from a change of the template until the new one has worked. Slots may return to `previous` meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven: Option<Proven>,
    /// Progress of the last update; absent if the service was never updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<UpdateStatus>,
    /// Runs of a scheduled job; absent if the service never had a schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs: Option<JobRuns>,
    /// Present while a user has stopped the service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop: Option<super::ServiceStop>,
    /// True from a start after a stop until a task has a node. Meanwhile the service waits for its dependencies.
    #[serde(skip)]
    pub is_resuming: bool,
}

impl Service {
    /// Returns the current configuration, and the previous one if there is one.
    pub fn specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        std::iter::once(&self.spec).chain(self.previous.as_deref())
    }

    /// Returns the current template, and the previous one if there is one.
    pub fn templates(&self) -> impl Iterator<Item = &TaskTemplate> {
        self.specs().map(|spec| &spec.template)
    }

    /// Returns the addresses that the user chose, and that a task has itself in place of a virtual address.
    pub fn own_addresses(&self) -> impl Iterator<Item = &TaskAddress> {
        let chosen = self.spec.addresses.iter();
        chosen.filter(|it| !self.vips.contains_key(&it.network))
    }

    /// Returns the state of the update or rollback if that is paused.
    #[must_use]
    pub fn paused(&self) -> Option<&UpdateStatus> {
        let is_paused = |update: &&UpdateStatus| {
            matches!(
                update.state,
                UpdateState::Paused | UpdateState::RollbackPaused
            )
        };
        self.update.as_ref().filter(is_paused)
    }

    /// Returns true if the configuration is not tried again until the service is deployed or restarted.
    #[must_use]
    pub fn is_halted(&self) -> bool {
        self.update.as_ref().is_some_and(|update| update.is_final)
    }

    /// Returns true for a job that the rollback of its stack has restored without running it.
    #[must_use]
    pub fn is_skipped(&self) -> bool {
        self.spec.job && self.is_halted() && self.paused().is_none()
    }

    /// Returns false if only a user may return a slot to the last revision that worked: a later one may have changed its data.
    #[must_use]
    pub fn may_return(&self, slot: u32) -> bool {
        let is_written = |proven: &Proven| proven.written.contains(&slot);
        self.spec.update.failure_action == FailureAction::Rollback
            || !self.proven.as_ref().is_some_and(is_written)
    }

    /// Returns true if [`Self::may_return`] holds for all slots.
    #[must_use]
    pub fn may_return_all(&self) -> bool {
        let mut written = self.proven.iter().flat_map(|proven| &proven.written);
        written.all(|slot| self.may_return(*slot))
    }
}

impl TaskTemplate {
    /// Returns true if a template has the settings of a `released` one. The managers may have made it exclusive since, for the
    /// `x-standby` of another stack.
    #[must_use]
    pub fn follows(&self, released: &Self) -> bool {
        let disconnect = released.disconnect.with_standby();
        self.has_same_settings(released)
            || (self.disconnect == disconnect
                && disconnect != released.disconnect
                && self.has_same_settings(&Self {
                    disconnect,
                    ..released.clone()
                }))
    }

    /// Returns true if two templates differ at most in the number of restarts.
    #[must_use]
    pub fn has_same_settings(&self, other: &Self) -> bool {
        let Self {
            container,
            restart,
            placement,
            network_mode,
            networks,
            payloads,
            force: _,
            disconnect,
            one_off,
        } = self;
        (container, restart, placement) == (&other.container, &other.restart, &other.placement)
            && (network_mode, networks) == (&other.network_mode, &other.networks)
            && (payloads, disconnect, one_off)
                == (&other.payloads, &other.disconnect, &other.one_off)
    }
}

impl ServiceSpec {
    /// Returns true if a task has exited with 0, and has thereby done the work of its slot. It is no failure, and gets no successor.
    #[must_use]
    pub fn is_done_by(&self, task: &Task) -> bool {
        let may_end = self.job
            || self.template.restart.condition != RestartCondition::Any
            || (self.may_finish && task.status.has_finished);
        may_end && task.status.state == TaskState::Complete
    }

    /// Returns the secrets and configs of the tasks and of the routes.
    pub fn payload_ids(&self) -> impl Iterator<Item = PayloadId> {
        let of_routes = self.routes.iter().flat_map(Route::secrets);
        let of_tasks = self.template.payloads.iter().map(|file| file.payload);
        of_tasks.chain(of_routes.filter_map(|secret| secret.payload))
    }
}

/// The configuration of a service, as the user deployed it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct ServiceSpec {
    /// Name, unique in the cluster: `STACK_NAME` for a service of a stack.
    pub name: String,
    /// Stack that the service belongs to.
    pub stack: Option<String>,
    /// Labels of the service, not of its containers.
    pub labels: Labels,
    /// Number of tasks.
    pub mode: ServiceMode,
    /// Addresses that the service's name resolves to.
    pub endpoint_mode: EndpointMode,
    /// Ports published on each node that runs a task.
    pub ports: Vec<PublishedPort>,
    /// Ports published on every node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ingress_ports: Vec<IngressPort>,
    /// Clients that may use the published ports. A port without an entry admits all. A change replaces no task.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub port_access: Vec<PortAccess>,
    /// URLs that lead to the ready tasks. A change replaces no task.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Route>,
    /// Name of the service's container in commands and on the Docker socket. The template has it only as a DNS alias.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_name: Option<String>,
    /// Ports that the Docker socket lists, for proxies that read them there. A change replaces no task.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expose: Vec<super::ExposedPorts>,
    /// Configuration of each task.
    pub template: TaskTemplate,
    /// Credentials to pull the image. Managers never return them to clients. In a request, `None` keeps the stored ones.
    #[serde(skip)]
    pub registry_auth: Option<RegistryAuth>,
    /// Services that have to run before the first task of this one starts (Compose `depends_on`).
    #[serde(default)]
    pub depends_on: Vec<Dependency>,
    /// Way in which a change replaces the tasks.
    #[serde(default, skip_serializing_if = "UpdatePolicy::is_default")]
    #[proto(default)]
    pub update: UpdatePolicy,
    /// Way in which a rollback replaces the tasks.
    #[serde(default, skip_serializing_if = "UpdatePolicy::is_default")]
    #[proto(default)]
    pub rollback: UpdatePolicy,
    /// Runs each task until it succeeds, and not again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub job: bool,
    /// Stops retrying the job once its failure has failed its release. Set for a job that others wait for, and that has no
    /// restart setting. Not a part of the template, so that it repeats no job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gives_up: bool,
    /// Lets a task that exits with 0 during its release stay ended, like a helper under Docker Compose. Set for a service
    /// that has no restart setting, route or published port. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_finish: bool,
    /// Times at which the job runs; absent for a job that runs once for each configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<JobSchedule>,
    /// Virtual addresses that the user chose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<TaskAddress>,
    /// Maximum number of a job's tasks that run at the same time; absent for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_concurrent: Option<u32>,
    /// Platforms of the nodes that may get new tasks; empty for any. Not a part of the template, because Docker's clients
    /// copy the list from the image's registry whenever that answers, and a change must replace no task.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub platforms: Vec<Platform>,
    /// Traces of the last request through Docker's API. In a request, `None` keeps the stored ones.
    #[serde(skip)]
    pub docker_form: Option<DockerForm>,
    /// Settings whose values come from variables or env files. Equal specs may differ in them.
    #[serde(skip)]
    pub variables: VariableMarks,
}

/// Traces of a request through Docker's API. They have no effect on tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct DockerForm {
    /// Difference between the spec as the client wrote it and its normal form, as a JSON merge patch; empty for none.
    pub spelling: String,
    /// Revision of the service that the request was based on. With it, each request gives a new spec, and the former one
    /// becomes the previous one, as in Swarm.
    pub based_on: u64,
}

/// A service that another one waits for before it starts.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct Dependency {
    /// Full name of the service, such as `shop_redis`.
    pub service: String,
    /// State of that service to wait for.
    #[serde(default, skip_serializing_if = "DependencyCondition::is_default")]
    #[proto(default)]
    pub condition: DependencyCondition,
    /// Restarts this service when a deploy changes the other one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restart: bool,
}

/// State of a service that another one waits for.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "lowercase")]
pub enum DependencyCondition {
    /// A task has started.
    #[default]
    Started,
    /// A task is ready: its health check succeeds, if it has one.
    Healthy,
    /// All tasks have succeeded.
    Completed,
}

impl DependencyCondition {
    /// Returns true for the default condition.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::Started
    }
}

/// Number of tasks of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServiceMode {
    /// A fixed number of tasks.
    Replicated {
        /// The number.
        replicas: u32,
    },
    /// One task on each node that the placement allows.
    Global,
}

impl Default for ServiceMode {
    fn default() -> Self {
        Self::Replicated { replicas: 1 }
    }
}

impl ServiceMode {
    /// Returns the mode's name in tables, as in a Compose file: `replicated`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Replicated { .. } => "replicated",
            Self::Global => "global",
        }
    }

    /// Returns the number of tasks that the user chose; `None` if it follows from the nodes.
    #[must_use]
    pub fn replicas(self) -> Option<u32> {
        match self {
            Self::Replicated { replicas } => Some(replicas),
            Self::Global => None,
        }
    }

    /// Sets the number of tasks, as `service scale` does. Without effect if the user doesn't choose it.
    pub fn scale(&mut self, tasks: u32) {
        match self {
            Self::Replicated { replicas } => *replicas = tasks,
            Self::Global => {}
        }
    }
}

/// Addresses that a service's name resolves to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum EndpointMode {
    /// One virtual address, which balances connections between the tasks.
    #[default]
    Vip,
    /// The addresses of all tasks.
    Dnsrr,
}

/// Port of a node that forwards to a port of a task's container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct PublishedPort {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Port on the node, 1 to 65535.
    #[proto(with = port)]
    pub published: u16,
    /// Port in the container, 1 to 65535.
    #[proto(with = port)]
    pub target: u16,
}

/// Ports that the managers choose from for an [`IngressPort`], the same as Swarm's.
pub const CHOSEN_PORTS: std::ops::RangeInclusive<u16> = 30_000..=32_767;

/// Port that every node accepts, and forwards to a ready task on any node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct IngressPort {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Port on the nodes, held by one service of the cluster. 0 in a deploy lets the managers choose it.
    pub published: u16,
    /// Port in the container, 1 to 65535.
    #[proto(with = port)]
    pub target: u16,
    /// The only address of a node that accepts the port; absent for all.
    pub addr: Option<Ipv4Addr>,
}

/// The clients of all published ports that lead to one port of the container. Needs [`LEVEL_0_4`](super::LEVEL_0_4) on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct PortAccess {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Port in the container.
    #[proto(with = port)]
    pub target: u16,
    /// Subnets of both families; not empty.
    pub allow: Vec<String>,
}

impl ServiceSpec {
    /// Returns the published ports of both modes, those of the tasks' nodes first, each with the subnets that it is limited to.
    pub fn published(&self) -> impl Iterator<Item = (IngressPort, Option<&[String]>)> {
        let of_hosts = self.ports.iter().map(|it| IngressPort {
            protocol: it.protocol,
            published: it.published,
            target: it.target,
            addr: None,
        });
        of_hosts
            .chain(self.ingress_ports.iter().copied())
            .map(|port| (port, self.clients(port.protocol, port.target)))
    }

    fn clients(&self, protocol: Protocol, target: u16) -> Option<&[String]> {
        let mut all = self.port_access.iter();
        let access = all.find(|it| (it.protocol, it.target) == (protocol, target))?;
        Some(&access.allow)
    }

    /// Returns the text that follows a port with `x-allow` in a list, such as ` (only 192.0.2.0/24)`. Empty for an open port.
    pub fn clients_note(&self, protocol: Protocol, target: u16) -> String {
        let allow = self.clients(protocol, target);
        let names = allow.map(|it| crate::text::few(it.iter().map(String::as_str)));
        names.map_or_else(String::new, |names| format!(" (only {names})"))
    }
}

/// Transport protocol of a port.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Proto,
)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
    /// SCTP.
    Sctp,
}

impl Protocol {
    /// Returns the name, as in `80/tcp`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }
}

/// Configuration of each task of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct TaskTemplate {
    /// Configuration of the container.
    pub container: ContainerSpec,
    /// Restarts after the container exits.
    pub restart: RestartPolicy,
    /// Nodes that may run the task.
    #[proto(flatten(constraints, spread, max_replicas_per_node, ignore_volumes))]
    pub placement: Placement,
    /// Network interfaces of the container.
    #[serde(default, skip_serializing_if = "NetworkMode::is_default")]
    pub network_mode: NetworkMode,
    /// Networks that the container is attached to.
    pub networks: Vec<NetworkAttachment>,
    /// Secrets and configs, mounted as files in the container.
    #[serde(rename = "blobs")]
    pub payloads: Vec<PayloadRef>,
    /// Counter that is raised to replace all tasks although nothing else changed.
    pub force: u64,
    /// Behaviour when the task's node loses contact with the managers.
    #[proto(default)]
    pub disconnect: Disconnect,
    /// Present if the task runs a one-off command. Its container starts only once a client is attached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_off: Option<OneOff>,
}

/// Service whose settings a one-off command has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct OneOff {
    /// Name of the service.
    pub service: String,
    /// Stack of the service. The command resolves names like a task of that stack.
    pub stack: Option<String>,
}

/// Restarts of a task that ended. By default it always restarts, after 100 ms at first, doubling up to 5 s.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct RestartPolicy {
    /// Exits that cause a restart.
    pub condition: RestartCondition,
    /// Fixed delay in milliseconds; absent for the doubling delay.
    pub delay_ms: Option<u64>,
    /// Maximum number of restarts within the window; absent for no limit.
    pub max_attempts: Option<u32>,
    /// Length in milliseconds of the window that `max_attempts` counts in; absent to count all restarts.
    pub window_ms: Option<u64>,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay_ms: None,
            max_attempts: None,
            window_ms: None,
        }
    }
}

/// Exits after which a task restarts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "kebab-case")]
pub enum RestartCondition {
    /// None: the task never restarts.
    None,
    /// Failures only.
    OnFailure,
    /// All.
    #[default]
    Any,
}

/// Nodes that may run a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Constraints that the node must all meet.
    pub constraints: Vec<Constraint>,
    /// Attributes of nodes between whose values the tasks are spread evenly, the most important first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spread: Vec<ConstraintKey>,
    /// Maximum number of the service's tasks on one node; absent for no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_replicas_per_node: Option<u32>,
    /// Allows a task to start on a node that doesn't hold the data of its named volumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_volumes: bool,
}

/// Constraint on a node: `key == value` or `key != value`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// Attribute of the node.
    pub key: ConstraintKey,
    /// True for `==`, false for `!=`.
    pub equal: bool,
    /// Value that the attribute is compared with: for `node.ip`, an address or a subnet.
    pub value: String,
}

/// Attribute of a node that a constraint can test.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConstraintKey {
    /// `node.id`
    NodeId,
    /// `node.hostname`
    Hostname,
    /// `node.ip`
    Ip,
    /// `node.role`
    Role,
    /// `node.platform.os`
    Os,
    /// `node.platform.arch`
    Arch,
    /// `node.labels.KEY`
    NodeLabel(String),
    /// `engine.labels.KEY`
    EngineLabel(String),
}

impl std::fmt::Display for ConstraintKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NodeId => f.write_str("node.id"),
            Self::Hostname => f.write_str("node.hostname"),
            Self::Ip => f.write_str("node.ip"),
            Self::Role => f.write_str("node.role"),
            Self::Os => f.write_str("node.platform.os"),
            Self::Arch => f.write_str("node.platform.arch"),
            Self::NodeLabel(key) => write!(f, "node.labels.{key}"),
            Self::EngineLabel(key) => write!(f, "engine.labels.{key}"),
        }
    }
}

impl std::fmt::Display for Constraint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}{}{}",
            self.key,
            if self.equal { "==" } else { "!=" },
            self.value
        )
    }
}

/// Error of a text that is not a valid constraint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("constraint {text:?}: {reason}")]
pub struct ConstraintError {
    text: String,
    reason: String,
}

impl std::str::FromStr for ConstraintKey {
    type Err = String;

    /// Reads a key such as `node.labels.disk`. The error contains the known keys.
    fn from_str(key: &str) -> Result<Self, String> {
        let label = |prefix| {
            key.strip_prefix(prefix)
                .filter(|label: &&str| !label.is_empty())
                .map(String::from)
        };
        Ok(match key {
            "node.id" => Self::NodeId,
            "node.hostname" => Self::Hostname,
            "node.ip" => Self::Ip,
            "node.role" => Self::Role,
            "node.platform.os" => Self::Os,
            "node.platform.arch" => Self::Arch,
            _ => match (label("node.labels."), label("engine.labels.")) {
                (Some(label), _) => Self::NodeLabel(label),
                (_, Some(label)) => Self::EngineLabel(label),
                _ => {
                    return Err(format!(
                        "unknown key {key:?}; use one of node.id, node.hostname, node.ip, node.role, \
                         node.platform.os, node.platform.arch, node.labels.KEY, engine.labels.KEY"
                    ));
                }
            },
        })
    }
}

impl std::str::FromStr for Constraint {
    type Err = ConstraintError;

    fn from_str(text: &str) -> Result<Self, ConstraintError> {
        let error = |reason: String| ConstraintError {
            text: text.into(),
            reason,
        };
        let (left, equal, right) = if let Some((l, r)) = text.split_once("==") {
            (l, true, r)
        } else if let Some((l, r)) = text.split_once("!=") {
            (l, false, r)
        } else {
            return Err(error("write KEY==VALUE or KEY!=VALUE".into()));
        };
        let (key, value) = (left.trim(), right.trim());
        if value.is_empty() {
            return Err(error("the value is empty".into()));
        }
        let key: ConstraintKey = key.parse().map_err(error)?;
        match key {
            ConstraintKey::Ip
                if value.parse::<ipnet::Ipv4Net>().is_err()
                    && value.parse::<Ipv4Addr>().is_err() =>
            {
                return Err(error(format!("{value:?} is not an IPv4 address or subnet")));
            }
            ConstraintKey::Role if value != "manager" && value != "worker" => {
                return Err(error(format!("a role is manager or worker, not {value:?}")));
            }
            _ => {}
        }
        Ok(Self {
            key,
            equal,
            value: value.into(),
        })
    }
}

/// Network interfaces of a task's container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NetworkMode {
    /// One interface for each network that the task is attached to.
    #[default]
    Networks,
    /// The node's own interfaces.
    Host,
    /// The loopback interface only.
    None,
    /// The interfaces of a task of another service, on the same node. Holds the service's full name.
    Service(String),
}

impl NetworkMode {
    /// Returns true for the default mode.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::Networks
    }
}

/// Network that a task is attached to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct NetworkAttachment {
    /// The network.
    pub network: NetworkId,
    /// Additional DNS names of the service on this network.
    pub aliases: Vec<String>,
}
