//! Settings and state of a container, and their file `container.json`. New fields need a default.

use crate::networks::{AttachRequest, EndpointRequest, PortBinding, Sandbox};
use crate::restart::RestartPolicy;
use crate::{Error, Result};
use agent::shared::{CheckResult, Launch, Owner, TaskDir};
use api::model::{ContainerSpec, TaskListing};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::io;

/// A container at one time.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Record {
    /// 64 hexadecimal digits.
    pub id: String,
    /// Not stored: the name of the container's folder gives it.
    #[serde(skip)]
    pub owner: Owner,
    pub name: String,
    pub created: Timestamp,
    /// Id of the image, with `sha256:`.
    pub image_id: String,
    pub config: Config,
    pub state: State,
    /// Further names and ports of a task. Empty for other containers.
    #[serde(default)]
    pub listing: TaskListing,
    /// Ids of the stopped tasks whose place this one has taken, the oldest first. Under Docker, a start keeps the id.
    #[serde(default)]
    pub former_ids: Vec<String>,
}

/// Settings of a container. Once it is created, they include its image's.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    pub spec: ContainerSpec,
    pub network: NetworkMode,
    /// Networks by name, with [`NetworkMode::Own`].
    pub endpoints: Vec<EndpointRequest>,
    /// Ids that the networks had when they were added, by name.
    pub network_ids: BTreeMap<String, String>,
    pub ports: Vec<PortBinding>,
    /// Ports such as `80/tcp`.
    pub exposed: BTreeSet<String>,
    /// Publishes all exposed ports.
    pub publish_all: bool,
    pub links: BTreeSet<Link>,
    /// Paths that get an anonymous volume unless something else is mounted there.
    pub volumes: BTreeSet<String>,
    /// Container whose processes this one sees.
    pub pid_of: Option<String>,
    /// Container whose IPC namespace and `/dev/shm` this one shares.
    pub ipc_of: Option<String>,
    /// Leaves out `/dev/shm`.
    pub without_shm: bool,
    /// Targets of the binds that leave out the mounts below their source.
    pub non_recursive: BTreeSet<String>,
    pub restart: RestartPolicy,
    /// True for a task that its service replaces after a failure.
    pub is_replaced: bool,
    /// Removes the container and its anonymous volumes when it ends.
    pub auto_remove: bool,
    /// Ends the standard input when an attached client ends its own.
    pub stdin_once: bool,
    pub terminal_size: runtime::TerminalSize,
    /// The client's request, which it expects back unchanged.
    pub request: serde_json::Value,
}

/// Network namespace of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkMode {
    #[default]
    Own,
    None,
    Host,
    /// The namespace of the container with this id.
    Container(String),
}

/// Another container under a name of this one's choice, as with `--link`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Link {
    pub container: String,
    pub alias: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    #[default]
    Created,
    Running,
    Paused,
    /// The container waits for a start by its restart policy.
    Restarting,
    Exited,
    Removed,
}

impl Status {
    pub fn has_process(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }

    /// Returns true if Docker counts the container as running.
    pub fn is_active(self) -> bool {
        self.has_process() || self == Self::Restarting
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub status: Status,
    pub pid: i32,
    /// Number of ends so far, by which a client waits for the next one.
    pub exits: u64,
    /// Code of the last end.
    pub exit_code: i32,
    pub oom_killed: bool,
    pub error: String,
    pub started: Option<Timestamp>,
    pub finished: Option<Timestamp>,
    /// Number of starts by the restart policy since the last one by a user.
    pub restarts: u32,
    pub stopped_by_user: bool,
    /// Volumes that were created for this container. `rm -v` removes no others.
    pub anonymous_volumes: Vec<String>,
    /// The container's own network, while it runs.
    pub sandbox: Option<Sandbox>,
    pub health: Option<HealthState>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct HealthState {
    pub status: HealthStatus,
    pub failures: u32,
    /// The last few checks.
    pub log: VecDeque<CheckResult>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HealthStatus {
    #[default]
    Starting,
    Healthy,
    Unhealthy,
}

impl HealthStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }
}

impl HealthState {
    /// Adds a result to the log, which keeps as many as Docker's.
    pub(crate) fn add(&mut self, result: CheckResult) {
        const LOG_LEN: usize = 5;
        if self.log.len() >= LOG_LEN {
            self.log.pop_front();
        }
        self.log.push_back(result);
    }
}

impl Record {
    /// Creates the record of a container that has no image and has not run yet.
    pub(crate) fn new(id: String, name: String, config: Config) -> Self {
        Self {
            id,
            owner: Owner::Engine,
            name,
            created: Timestamp::now(),
            image_id: String::new(),
            config,
            state: State::default(),
            listing: TaskListing::default(),
            former_ids: Vec::new(),
        }
    }

    /// Returns true if the container belongs to a service.
    pub fn is_task(&self) -> bool {
        self.owner != Owner::Engine
    }

    /// Returns the name that Compose would give the container of a task.
    pub fn compose_name(&self) -> Option<&str> {
        Some(&self.listing.compose.as_ref()?.name)
    }

    /// Returns the container's own name, and then that by Compose.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.name.as_str()).chain(self.compose_name())
    }

    /// Returns the name of a task's service.
    pub fn service_name(&self) -> Option<&str> {
        if !self.is_task() {
            return None;
        }
        let name = self
            .config
            .spec
            .labels
            .get("com.docker.swarm.service.name")?;
        Some(name)
    }

    /// Returns true if the container's id, or that of its task, begins with this text.
    pub fn has_id_prefix(&self, prefix: &str) -> bool {
        self.id.starts_with(prefix)
            || self
                .owner
                .task()
                .is_some_and(|task| task.to_string().starts_with(prefix))
    }

    /// Returns false for a task that has ended: the node keeps only its log.
    pub fn has_files(&self) -> bool {
        !self.is_task() || self.state.status.has_process()
    }

    pub fn short_id(&self) -> &str {
        self.id.get(..12).unwrap_or(&self.id)
    }

    pub fn hostname(&self) -> &str {
        self.config
            .spec
            .hostname
            .as_deref()
            .unwrap_or(self.short_id())
    }

    /// Returns the entrypoint and the command together.
    pub fn args(&self) -> Vec<&str> {
        let spec = &self.config.spec;
        spec.entrypoint
            .iter()
            .chain(&spec.command)
            .flatten()
            .map(String::as_str)
            .collect()
    }

    pub(crate) fn launch(&self, dir: &TaskDir) -> Launch {
        Launch {
            id: self.id.clone(),
            name: self.name.clone(),
            spec: self.config.spec.clone(),
            image: images::ImageConfig::default(),
            hostname: self.hostname().to_owned(),
            dir: dir.clone(),
            slot: None,
        }
    }

    pub(crate) fn attach_request(&self) -> AttachRequest {
        let servers = self.config.spec.dns.servers.iter();
        AttachRequest {
            id: self.id.clone(),
            name: self.name.clone(),
            hostname: self.hostname().to_owned(),
            endpoints: self.config.endpoints.clone(),
            ports: self.config.ports.clone(),
            // An invalid address is refused when /etc/resolv.conf is written.
            dns_servers: servers.filter_map(|addr| addr.parse().ok()).collect(),
        }
    }

    pub(crate) fn load(dir: &TaskDir) -> io::Result<Self> {
        match fs::read(dir.record())?.as_slice() {
            // Only the record of a task or of a container with `auto_remove` can be empty, after a power loss.
            [] => Err(io::ErrorKind::NotFound.into()),
            bytes => Ok(Self {
                owner: dir.owner().unwrap_or_default(),
                ..serde_json::from_slice(bytes)?
            }),
        }
    }

    /// Replaces the file as a whole. Waits for the disk, unless the container is a task, or a reboot removes it anyway.
    pub(crate) fn save(&self, dir: &TaskDir) -> Result<()> {
        let path = dir.record();
        let options = match self.config.auto_remove || self.is_task() {
            true => support::atomic_file::Options::UNTIL_REBOOT,
            false => support::atomic_file::Options::DURABLE,
        };
        let write = || options.write(&path, &serde_json::to_vec(self)?);
        write().map_err(Error::io("write", &path))
    }
}
