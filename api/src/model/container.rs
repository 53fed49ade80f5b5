//! Containers: the settings that services and single containers share.

use super::{DeviceRequest, Labels, Mount, PinnedImage, Resources};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use support::background;

/// Configuration of a container. An absent field takes the image's value.
///
/// The texts of `env`, `hostname` and of mounts may contain templates such as `{{.Node.Hostname}}`, which the node replaces.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct ContainerSpec {
    /// Image reference as the user wrote it.
    pub image: String,
    /// Build that the tag of `image` meant at the deploy; set by the leader. In a request, any value keeps the service's
    /// build, and `None` resolves the tag again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinned_image: Option<PinnedImage>,
    /// Replaces the image's entrypoint (Compose `entrypoint`); an empty list clears it.
    pub entrypoint: Option<Vec<String>>,
    /// Replaces the image's command (Compose `command`).
    pub command: Option<Vec<String>>,
    /// Environment variables as `KEY=value`, added to those of the image.
    pub env: Vec<String>,
    /// Volumes and bind mounts.
    pub mounts: Vec<Mount>,
    /// Labels of the container.
    pub labels: Labels,
    /// Working directory of the first process.
    pub working_dir: Option<String>,
    /// User of the first process, as `USER[:GROUP]` by name or number.
    pub user: Option<String>,
    /// Further groups of the first process, by name or number.
    pub group_add: Vec<String>,
    /// Host name; absent for the first characters of the container's id.
    pub hostname: Option<String>,
    /// Domain name, added to the host name in `/etc/hosts`.
    pub domainname: Option<String>,
    /// Further entries of `/etc/hosts`.
    pub extra_hosts: Vec<HostEntry>,
    /// DNS settings that replace the node's.
    #[proto(default)]
    pub dns: DnsSettings,
    /// Gives the first process a terminal.
    pub tty: bool,
    /// Keeps the standard input of the first process open.
    pub stdin_open: bool,
    /// Mounts the image without write access.
    pub read_only: bool,
    /// Runs a small init process that reaps orphans and passes signals on.
    pub init: bool,
    /// Size of `/dev/shm` in bytes; absent for 64 MiB.
    pub shm_size: Option<u64>,
    /// Limits of each process.
    pub ulimits: Vec<Ulimit>,
    /// Kernel parameters of the container's namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// Capabilities added to the default ones, such as `NET_ADMIN`; `ALL` for all.
    pub cap_add: Vec<String>,
    /// Capabilities removed from the default ones; `ALL` for all.
    pub cap_drop: Vec<String>,
    /// Gives the container all capabilities and devices, and removes the protection of system paths.
    pub privileged: bool,
    /// Devices of the node in the container.
    pub devices: Vec<Device>,
    /// Devices that the node's CDI files describe, such as GPUs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub device_requests: Vec<DeviceRequest>,
    /// Further rules for devices, such as `c 1:3 mr`.
    pub device_cgroup_rules: Vec<String>,
    /// Confinement of the container's processes.
    #[proto(default)]
    pub security: SecurityOptions,
    /// Namespaces of the node that the container uses instead of its own.
    #[proto(default)]
    pub host_namespaces: HostNamespaces,
    /// Full name of the service whose task shares its processes with this container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pid_service: Option<String>,
    /// Full name of the service whose task shares its IPC namespace and `/dev/shm` with this container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipc_service: Option<String>,
    /// Cgroup of the node under which the container's is created.
    pub cgroup_parent: Option<String>,
    /// Preference of the kernel to kill the container when memory runs out, from -1000 to 1000.
    pub oom_score_adj: Option<i32>,
    /// Signal that asks the container to stop, such as `SIGINT`.
    pub stop_signal: Option<String>,
    /// Time between the stop signal and SIGKILL in milliseconds; absent for 10 s.
    pub stop_grace_ms: Option<u64>,
    /// Limits and reservations of CPU, memory and processes.
    #[proto(default)]
    pub resources: Resources,
    /// Platform of the image, such as `linux/arm64`.
    pub platform: Option<String>,
    /// Condition for pulling the image.
    #[proto(default)]
    pub pull_policy: PullPolicy,
    /// Destination of the container's output.
    #[proto(default)]
    pub logging: LogSettings,
    /// Check that tells whether the container is healthy; absent for the image's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<HealthCheck>,
    /// Folders that also get the files of the service's previous image, for pages that browsers still have open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assets: Vec<String>,
}

/// Label of a service with `init: false`, to which nodes add no init. In the task's template, it would restart the services that
/// an earlier version has deployed with that setting.
pub const NO_INIT_LABEL: &str = "clusterd.no-init";

/// Label of a container that yields to the user's services, such as that of a clone.
pub const BACKGROUND_LABEL: &str = "clusterd.background";

impl ContainerSpec {
    /// Returns the reason why a folder of `assets` can't get earlier files.
    #[must_use]
    pub fn assets_problem(&self) -> Option<String> {
        for folder in &self.assets {
            let path = std::path::Path::new(folder);
            if !path.is_absolute() || path.file_name().is_none() {
                return Some(format!(
                    "{folder:?} is not the absolute path of a folder, such as /app/public/assets"
                ));
            }
            if let Some(mount) = self
                .mounts
                .iter()
                .find(|mount| path.starts_with(&mount.target))
            {
                return Some(format!(
                    "the mount at {} hides the image's files in {folder}; remove that mount, or x-assets",
                    mount.target
                ));
            }
        }
        None
    }

    /// Makes the container yield CPU time and memory to the user's services.
    pub fn make_background(&mut self) {
        self.labels.insert(BACKGROUND_LABEL.into(), "true".into());
        self.oom_score_adj = Some(background::OOM_SCORE_ADJ);
        self.resources.cpu_shares = Some(background::CPU_SHARES);
        self.resources.oom_kill_disable = false;
    }

    /// Returns true after [`Self::make_background`].
    #[must_use]
    pub fn is_background(&self) -> bool {
        let is_marked = self
            .labels
            .get(BACKGROUND_LABEL)
            .is_some_and(|value| value == "true");
        // A leader of 0.5.0 marks only the volumes of a clone.
        is_marked
            || self
                .mounts
                .iter()
                .any(|mount| mount.options.labels.contains_key(super::CLONE_LABEL))
    }
}

/// Check of a container's health. An absent field takes the image's value, or else Docker's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct HealthCheck {
    /// `CMD` and a command with its arguments, `CMD-SHELL` and a command line, or `NONE`. Empty for the image's own.
    pub test: Vec<String>,
    /// Time between two checks in milliseconds.
    pub interval_ms: Option<u64>,
    /// Time in milliseconds after which a check counts as failed.
    pub timeout_ms: Option<u64>,
    /// Time in milliseconds after the start in which failures don't count.
    pub start_period_ms: Option<u64>,
    /// Time between two checks in the start period, in milliseconds.
    pub start_interval_ms: Option<u64>,
    /// Number of failures in a row that make the container unhealthy.
    pub retries: Option<u32>,
}

/// Entry of `/etc/hosts`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct HostEntry {
    /// The host's name.
    pub name: String,
    /// Its IP address, or `host-gateway` for the container's node.
    pub address: String,
}

/// DNS settings of a container. An empty list takes the node's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct DnsSettings {
    /// Servers that answer for names outside the cluster.
    pub servers: Vec<String>,
    /// Search domains. A single `.` means none.
    pub search: Vec<String>,
    /// Options of the resolver, such as `ndots:2`.
    pub options: Vec<String>,
}

/// Names that a [`Ulimit`] can have.
pub const ULIMIT_NAMES: [&str; 16] = [
    "as",
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// Resource limit of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Ulimit {
    /// Name without the prefix `RLIMIT_`, in lower case: `nofile`.
    pub name: String,
    /// Limit that a process can raise up to the hard limit; -1 for none.
    pub soft: i64,
    /// Upper bound of the soft limit; -1 for none.
    pub hard: i64,
}

/// Device of the node in a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Device {
    /// Path on the node. A directory stands for all devices in it.
    pub source: String,
    /// Path in the container.
    pub target: String,
    /// Letters of `rwm`: read, write, create.
    pub permissions: String,
}

/// Confinement of a container's processes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct SecurityOptions {
    /// Seccomp profile in Docker's JSON format, or `unconfined`; absent for the default profile.
    pub seccomp: Option<String>,
    /// Keeps processes from gaining privileges through set-uid programs.
    pub no_new_privileges: bool,
    /// AppArmor profile of the node, or `unconfined`.
    pub apparmor: Option<String>,
    /// SELinux options, such as `type:svirt_t` or `disable`.
    pub selinux: Vec<String>,
    /// Leaves the system paths in `/proc` and `/sys` readable and writable.
    pub unmask_paths: bool,
}

/// Namespaces of the node that a container uses instead of its own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct HostNamespaces {
    /// Processes.
    pub pid: bool,
    /// System V IPC and POSIX message queues.
    pub ipc: bool,
    /// Host name.
    pub uts: bool,
    /// Cgroups.
    pub cgroup: bool,
}

/// Condition for pulling a task's image.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "kebab-case")]
pub enum PullPolicy {
    /// The node doesn't have the image.
    #[default]
    Missing,
    /// Before each start.
    Always,
    /// Never: a node without the image can't run the task.
    Never,
}

/// Destination of a container's output.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct LogSettings {
    /// `json-file`, `journald`, `syslog`, `fluentd`, `gelf` or `none`; empty for `json-file`.
    pub driver: String,
    /// Options of the driver, such as `max-size`.
    pub options: BTreeMap<String, String>,
}
