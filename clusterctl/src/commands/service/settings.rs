//! The options of `service create` and `service update`, named as in docker.

use clap::{Arg, Args};
use serde::Serialize;

/// Options with one value. Each is serialized under its place in a service of a Compose file.
#[derive(Debug, Default, Args, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub struct Settings {
    /// Command that the container starts instead of the image's entrypoint
    #[arg(long, value_name = "COMMAND")]
    pub entrypoint: Option<String>,
    /// Addresses that the service's name resolves to: vip or dnsrr
    #[arg(long, value_name = "MODE")]
    #[serde(rename = "deploy.endpoint_mode")]
    pub endpoint_mode: Option<String>,
    /// Command that checks the container's health
    #[arg(long, value_name = "COMMAND", help_heading = "Health")]
    #[serde(rename = "healthcheck.test")]
    pub health_cmd: Option<String>,
    /// Time between two checks (30s, 1m)
    #[arg(long, value_name = "DURATION", help_heading = "Health")]
    #[serde(rename = "healthcheck.interval")]
    pub health_interval: Option<String>,
    /// Longest time of one check
    #[arg(long, value_name = "DURATION", help_heading = "Health")]
    #[serde(rename = "healthcheck.timeout")]
    pub health_timeout: Option<String>,
    /// Number of failed checks in a row after which the container is unhealthy
    #[arg(long, value_name = "COUNT", help_heading = "Health")]
    #[serde(rename = "healthcheck.retries")]
    pub health_retries: Option<u32>,
    /// Time for the container to start, in which failed checks don't count
    #[arg(long, value_name = "DURATION", help_heading = "Health")]
    #[serde(rename = "healthcheck.start_period")]
    pub health_start_period: Option<String>,
    /// Time between two checks during the start period
    #[arg(long, value_name = "DURATION", help_heading = "Health")]
    #[serde(rename = "healthcheck.start_interval")]
    pub health_start_interval: Option<String>,
    /// Switch off the image's health check
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = "Health")]
    #[serde(rename = "healthcheck.disable")]
    pub no_healthcheck: Option<bool>,
    /// Hostname of the containers
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Run an init in the container that forwards signals and collects processes
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub init: Option<bool>,
    /// Limit of CPU time, in cores (0.5)
    #[arg(long, value_name = "CORES", help_heading = "Resources")]
    #[serde(rename = "deploy.resources.limits.cpus")]
    pub limit_cpu: Option<String>,
    /// Limit of memory (512m)
    #[arg(long, value_name = "BYTES", help_heading = "Resources")]
    #[serde(rename = "deploy.resources.limits.memory")]
    pub limit_memory: Option<String>,
    /// Limit of processes and threads
    #[arg(long, value_name = "COUNT", help_heading = "Resources")]
    #[serde(rename = "deploy.resources.limits.pids")]
    pub limit_pids: Option<i64>,
    /// CPU time that a node must have free, in cores
    #[arg(long, value_name = "CORES", help_heading = "Resources")]
    #[serde(rename = "deploy.resources.reservations.cpus")]
    pub reserve_cpu: Option<String>,
    /// Memory that a node must have free
    #[arg(long, value_name = "BYTES", help_heading = "Resources")]
    #[serde(rename = "deploy.resources.reservations.memory")]
    pub reserve_memory: Option<String>,
    /// Destination of the containers' output
    #[arg(long, value_name = "DRIVER")]
    #[serde(rename = "logging.driver")]
    pub log_driver: Option<String>,
    /// Order in which the kernel ends processes when memory is short (-1000 to 1000)
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true)]
    pub oom_score_adj: Option<i32>,
    /// Mount the container's root file system without write access
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub read_only: Option<bool>,
    /// Number of tasks
    #[arg(long, value_name = "COUNT")]
    #[serde(rename = "deploy.replicas")]
    pub replicas: Option<u32>,
    /// Maximum number of tasks on one node
    #[arg(long, value_name = "COUNT")]
    #[serde(rename = "deploy.placement.max_replicas_per_node")]
    pub replicas_max_per_node: Option<u32>,
    /// Exits after which a task restarts: none, on-failure or any
    #[arg(long, value_name = "CONDITION", help_heading = "Restarts")]
    #[serde(rename = "deploy.restart_policy.condition")]
    pub restart_condition: Option<String>,
    /// Time before a restart
    #[arg(long, value_name = "DURATION", help_heading = "Restarts")]
    #[serde(rename = "deploy.restart_policy.delay")]
    pub restart_delay: Option<String>,
    /// Maximum number of restarts
    #[arg(long, value_name = "COUNT", help_heading = "Restarts")]
    #[serde(rename = "deploy.restart_policy.max_attempts")]
    pub restart_max_attempts: Option<u32>,
    /// Time in which the maximum number of restarts counts
    #[arg(long, value_name = "DURATION", help_heading = "Restarts")]
    #[serde(rename = "deploy.restart_policy.window")]
    pub restart_window: Option<String>,
    /// Number of tasks that an update replaces at the same time; 0 for all
    #[arg(long, value_name = "COUNT", help_heading = "Updates")]
    #[serde(rename = "deploy.update_config.parallelism")]
    pub update_parallelism: Option<u32>,
    /// Time between the replacement of two tasks
    #[arg(long, value_name = "DURATION", help_heading = "Updates")]
    #[serde(rename = "deploy.update_config.delay")]
    pub update_delay: Option<String>,
    /// Time for which a new task is watched for a failure
    #[arg(long, value_name = "DURATION", help_heading = "Updates")]
    #[serde(rename = "deploy.update_config.monitor")]
    pub update_monitor: Option<String>,
    /// Reaction to failures: pause, continue or rollback
    #[arg(long, value_name = "ACTION", help_heading = "Updates")]
    #[serde(rename = "deploy.update_config.failure_action")]
    pub update_failure_action: Option<String>,
    /// Part of the tasks that may fail without a reaction (0.25)
    #[arg(long, value_name = "RATIO", help_heading = "Updates")]
    #[serde(rename = "deploy.update_config.max_failure_ratio")]
    pub update_max_failure_ratio: Option<f64>,
    /// Order of a task and its successor: start-first or stop-first
    #[arg(long, value_name = "ORDER", help_heading = "Updates")]
    #[serde(rename = "deploy.update_config.order")]
    pub update_order: Option<String>,
    /// Number of tasks that a rollback replaces at the same time; 0 for all
    #[arg(long, value_name = "COUNT", help_heading = "Rollbacks")]
    #[serde(rename = "deploy.rollback_config.parallelism")]
    pub rollback_parallelism: Option<u32>,
    /// Time between the replacement of two tasks in a rollback
    #[arg(long, value_name = "DURATION", help_heading = "Rollbacks")]
    #[serde(rename = "deploy.rollback_config.delay")]
    pub rollback_delay: Option<String>,
    /// Time for which a task is watched for a failure in a rollback
    #[arg(long, value_name = "DURATION", help_heading = "Rollbacks")]
    #[serde(rename = "deploy.rollback_config.monitor")]
    pub rollback_monitor: Option<String>,
    /// Reaction to failures in a rollback: pause or continue
    #[arg(long, value_name = "ACTION", help_heading = "Rollbacks")]
    #[serde(rename = "deploy.rollback_config.failure_action")]
    pub rollback_failure_action: Option<String>,
    /// Part of the tasks that may fail in a rollback
    #[arg(long, value_name = "RATIO", help_heading = "Rollbacks")]
    #[serde(rename = "deploy.rollback_config.max_failure_ratio")]
    pub rollback_max_failure_ratio: Option<f64>,
    /// Order of a task and its successor in a rollback
    #[arg(long, value_name = "ORDER", help_heading = "Rollbacks")]
    #[serde(rename = "deploy.rollback_config.order")]
    pub rollback_order: Option<String>,
    /// Time for a container to stop before it is killed
    #[arg(long, value_name = "DURATION")]
    pub stop_grace_period: Option<String>,
    /// Signal that stops a container
    #[arg(long, value_name = "SIGNAL")]
    pub stop_signal: Option<String>,
    /// Give the container a terminal
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub tty: Option<bool>,
    /// User, and group, of the containers' processes (name or id)
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "PATH")]
    #[serde(rename = "working_dir")]
    pub workdir: Option<String>,
}

/// Options that may be repeated. `service update` calls most of them `--NAME-add`; see [`name_for_update`].
#[derive(Debug, Default, Args)]
pub struct Lists {
    /// Set an environment variable; without a value, pass on that of this shell
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    pub env: Vec<String>,
    /// Read environment variables from a file
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<String>,
    /// Set a label of the service
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    pub label: Vec<String>,
    /// Set a label of the containers
    #[arg(long, value_name = "KEY[=VALUE]")]
    pub container_label: Vec<String>,
    /// Mount a volume, a folder of the node or memory: type=volume,source=NAME,target=PATH[,readonly][,volume-driver=PLUGIN,volume-opt=KEY=VALUE]
    #[arg(long, value_name = "MOUNT")]
    pub mount: Vec<String>,
    /// Publish a port on all nodes: PORT:CONTAINER_PORT, or published=PORT,target=PORT[,mode=host]
    #[arg(short, long, value_name = "PORT")]
    pub publish: Vec<String>,
    /// Serve a URL on all nodes: 'https://NAME[/PATH] -> CONTAINER_PORT', or url=URL,port=PORT[,KEY=VALUE] with the keys of x-routes
    #[arg(long, value_name = "ROUTE")]
    pub route: Vec<String>,
    /// Attach the containers to a network: NAME, or name=NAME,alias=ALIAS
    #[arg(long, value_name = "NETWORK")]
    pub network: Vec<String>,
    /// Let the containers read a secret: NAME, or source=NAME,target=FILE
    #[arg(long, value_name = "SECRET")]
    pub secret: Vec<String>,
    /// Let the containers read a config: NAME, or source=NAME,target=PATH
    #[arg(long, value_name = "CONFIG")]
    pub config: Vec<String>,
    /// Allow only nodes that meet this constraint (node.labels.disk==ssd)
    #[arg(long, value_name = "CONSTRAINT")]
    pub constraint: Vec<String>,
    /// Spread the tasks evenly over the values of a node's attribute (spread=node.labels.zone)
    #[arg(long, value_name = "PREFERENCE")]
    pub placement_pref: Vec<String>,
    /// Set a DNS server for names outside the cluster
    #[arg(long, value_name = "ADDRESS")]
    pub dns: Vec<String>,
    /// Set an option of the resolver
    #[arg(long, value_name = "OPTION")]
    pub dns_option: Vec<String>,
    /// Set a domain in which short names are searched
    #[arg(long, value_name = "DOMAIN")]
    pub dns_search: Vec<String>,
    /// Add a line to the containers' /etc/hosts
    #[arg(long, value_name = "NAME:ADDRESS")]
    pub add_host: Vec<String>,
    /// Set a kernel parameter of the containers' namespaces
    #[arg(long, value_name = "NAME=VALUE")]
    pub sysctl: Vec<String>,
    /// Set a limit of the containers' processes
    #[arg(long, value_name = "NAME=SOFT[:HARD]")]
    pub ulimit: Vec<String>,
    /// Add a group to the containers' user
    #[arg(long, value_name = "GROUP")]
    pub group: Vec<String>,
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_drop: Vec<String>,
    /// Set an option of the log driver
    #[arg(long, value_name = "KEY=VALUE")]
    pub log_opt: Vec<String>,
}

/// Entries that `service update` removes, each named by its key.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Removals")]
pub struct Removals {
    /// Remove an environment variable
    #[arg(id = "env-rm", long = "env-rm", value_name = "NAME")]
    pub env: Vec<String>,
    /// Remove a label of the service
    #[arg(id = "label-rm", long = "label-rm", value_name = "KEY")]
    pub label: Vec<String>,
    /// Remove a label of the containers
    #[arg(
        id = "container-label-rm",
        long = "container-label-rm",
        value_name = "KEY"
    )]
    pub container_label: Vec<String>,
    /// Remove the mount at this path in the container
    #[arg(id = "mount-rm", long = "mount-rm", value_name = "PATH")]
    pub mount: Vec<String>,
    /// Remove the published port of this port in the container
    #[arg(id = "publish-rm", long = "publish-rm", value_name = "PORT")]
    pub publish: Vec<String>,
    /// Remove a route
    #[arg(id = "route-rm", long = "route-rm", value_name = "URL")]
    pub route: Vec<String>,
    /// Detach the containers from a network
    #[arg(id = "network-rm", long = "network-rm", value_name = "NETWORK")]
    pub network: Vec<String>,
    /// Remove a secret
    #[arg(id = "secret-rm", long = "secret-rm", value_name = "SECRET")]
    pub secret: Vec<String>,
    /// Remove a config
    #[arg(id = "config-rm", long = "config-rm", value_name = "CONFIG")]
    pub config: Vec<String>,
    /// Remove a constraint
    #[arg(
        id = "constraint-rm",
        long = "constraint-rm",
        value_name = "CONSTRAINT"
    )]
    pub constraint: Vec<String>,
    /// Remove a placement preference
    #[arg(
        id = "placement-pref-rm",
        long = "placement-pref-rm",
        value_name = "PREFERENCE"
    )]
    pub placement_pref: Vec<String>,
    /// Remove a DNS server
    #[arg(id = "dns-rm", long = "dns-rm", value_name = "ADDRESS")]
    pub dns: Vec<String>,
    /// Remove an option of the resolver
    #[arg(id = "dns-option-rm", long = "dns-option-rm", value_name = "OPTION")]
    pub dns_option: Vec<String>,
    /// Remove a domain in which short names are searched
    #[arg(id = "dns-search-rm", long = "dns-search-rm", value_name = "DOMAIN")]
    pub dns_search: Vec<String>,
    /// Remove a line from the containers' /etc/hosts
    #[arg(id = "host-rm", long = "host-rm", value_name = "NAME:ADDRESS")]
    pub host: Vec<String>,
    /// Remove a kernel parameter
    #[arg(id = "sysctl-rm", long = "sysctl-rm", value_name = "NAME")]
    pub sysctl: Vec<String>,
    /// Remove a limit of the containers' processes
    #[arg(id = "ulimit-rm", long = "ulimit-rm", value_name = "NAME")]
    pub ulimit: Vec<String>,
    /// Remove a group from the containers' user
    #[arg(id = "group-rm", long = "group-rm", value_name = "GROUP")]
    pub group: Vec<String>,
}

/// Names that repeatable options have in `service update`, as in docker.
const NAMES_FOR_UPDATE: [(&str, &str); 18] = [
    ("env", "env-add"),
    ("label", "label-add"),
    ("container-label", "container-label-add"),
    ("mount", "mount-add"),
    ("publish", "publish-add"),
    ("route", "route-add"),
    ("network", "network-add"),
    ("secret", "secret-add"),
    ("config", "config-add"),
    ("constraint", "constraint-add"),
    ("placement-pref", "placement-pref-add"),
    ("dns", "dns-add"),
    ("dns-option", "dns-option-add"),
    ("dns-search", "dns-search-add"),
    ("add-host", "host-add"),
    ("sysctl", "sysctl-add"),
    ("ulimit", "ulimit-add"),
    ("group", "group-add"),
];

/// Renames a repeatable option for `service update`.
pub fn name_for_update(option: Arg) -> Arg {
    let names = NAMES_FOR_UPDATE.iter();
    let mut names = names.filter(|(name, _)| option.get_long() == Some(name));
    match names.next() {
        Some((_, name)) => option.long(*name).short(None),
        None => option,
    }
}
