//! Options of `run` that configure the container, and their fields in the Docker API. The node validates the values.

use super::values;
use anyhow::{Context, Result};
use docker_types::container::{Config, Create, Texts, Words, set_of};
use docker_types::endpoint::{Endpoint, FixedAddresses, NetworkingConfig};
use docker_types::host_config::{
    DeviceMapping, HostConfig, HostPort, LogConfig, RestartPolicy, Ulimit,
};
use docker_types::models::{DeviceRequest, HealthConfig, Mount};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub struct Settings {
    /// Remove the container and its anonymous volumes when it exits
    #[arg(long, conflicts_with = "restart")]
    rm: bool,
    /// Restart policy: no, always, unless-stopped or on-failure[:COUNT]
    #[arg(long, value_parser = values::restart, value_name = "POLICY")]
    restart: Option<RestartPolicy>,
    /// Set an environment variable; without a value, pass on your own
    #[arg(long, short, value_name = "KEY[=VALUE]")]
    env: Vec<String>,
    /// Read environment variables from a file
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Set a label
    #[arg(long, short, value_name = "KEY[=VALUE]")]
    label: Vec<String>,
    /// Replace the image's entrypoint
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// User in the container: NAME|UID[:GROUP|GID]
    #[arg(long, short)]
    user: Option<String>,
    /// Add the user to a group
    #[arg(long, value_name = "GROUP")]
    group_add: Vec<String>,
    /// Working directory inside the container
    #[arg(long, short, value_name = "DIR")]
    workdir: Option<String>,
    /// Host name of the container
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Run an init process that passes on signals and reaps processes
    #[arg(long)]
    init: bool,
    /// Signal that stops the container
    #[arg(long, value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time after the stop signal until the container is killed
    #[arg(long, value_name = "SECONDS")]
    stop_timeout: Option<u32>,
    /// Publish ports on the node: [[IP:]NODE_PORT:]PORT[/udp]
    #[arg(long, short, value_parser = values::ports, value_name = "PORTS")]
    publish: Vec<values::Ports>,
    /// Publish all exposed ports on free ports of the node
    #[arg(long, short = 'P')]
    publish_all: bool,
    /// Connect to a network, or use host, none or container:NAME
    #[arg(long, alias = "net")]
    network: Vec<String>,
    /// Add a name on the first network
    #[arg(long, requires = "network", value_name = "NAME")]
    network_alias: Vec<String>,
    /// Address on the first network
    #[arg(long, requires = "network")]
    ip: Option<Ipv4Addr>,
    /// Make another container of the node reachable by name
    #[arg(long, value_name = "NAME[:ALIAS]")]
    link: Vec<String>,
    /// Add a line to /etc/hosts
    #[arg(long, value_name = "NAME:IP")]
    add_host: Vec<String>,
    /// Use a DNS server
    #[arg(long, value_name = "IP")]
    dns: Vec<String>,
    /// Add a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// Mount a volume or a path of the container's node
    #[arg(long, short, value_parser = values::volume, value_name = "[SOURCE:]TARGET[:ro]")]
    volume: Vec<String>,
    /// Add a mount; keys: type, source, target, readonly, volume-nocopy, volume-driver, volume-opt, bind-propagation, tmpfs-size
    #[arg(long, value_parser = values::mount, value_name = "KEY=VALUE,...")]
    mount: Vec<Mount>,
    /// Mount the volumes of another container of the node
    #[arg(long, value_name = "CONTAINER")]
    volumes_from: Vec<String>,
    /// Mount a tmpfs
    #[arg(long, value_name = "TARGET[:OPTIONS]")]
    tmpfs: Vec<String>,
    /// Make the root file system read-only
    #[arg(long)]
    read_only: bool,
    /// Memory limit, such as 512m
    #[arg(long, short, value_parser = values::size, value_name = "SIZE")]
    memory: Option<u64>,
    /// CPU limit, such as 1.5
    #[arg(long, value_parser = values::nano_cpus, value_name = "CORES")]
    cpus: Option<u64>,
    /// CPU weight relative to 1024
    #[arg(long, short, value_name = "WEIGHT")]
    cpu_shares: Option<u32>,
    /// Maximum number of processes
    #[arg(long, value_name = "COUNT")]
    pids_limit: Option<u32>,
    /// Size of /dev/shm
    #[arg(long, value_parser = values::size, value_name = "SIZE")]
    shm_size: Option<u64>,
    /// Set a resource limit
    #[arg(long, value_parser = values::ulimit, value_name = "NAME=SOFT[:HARD]")]
    ulimit: Vec<Ulimit>,
    /// Give the container all capabilities and devices
    #[arg(long)]
    privileged: bool,
    /// Add a capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop a capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Add a device of the node, by its path or by a CDI name such as nvidia.com/gpu=0
    #[arg(long, value_parser = values::device, value_name = "PATH[:TARGET][:rwm]")]
    device: Vec<DeviceMapping>,
    /// Add GPUs that the node's CDI files describe
    #[arg(long, value_parser = values::gpus, value_name = "all|COUNT|device=IDS")]
    gpus: Vec<DeviceRequest>,
    /// Set a security option, such as no-new-privileges
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Set a kernel parameter
    #[arg(long, value_name = "KEY=VALUE")]
    sysctl: Vec<String>,
    /// PID namespace to use: host or container:NAME
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// IPC namespace to use: host or container:NAME
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// Set an option of the log driver, such as max-size=10m
    #[arg(long, value_name = "KEY=VALUE")]
    log_opt: Vec<String>,
    /// Shell command that checks the container's health
    #[arg(long, value_name = "COMMAND")]
    health_cmd: Option<String>,
    /// Time between health checks
    #[arg(long, value_parser = values::nanoseconds, value_name = "DURATION")]
    health_interval: Option<u64>,
    /// Timeout of a health check
    #[arg(long, value_parser = values::nanoseconds, value_name = "DURATION")]
    health_timeout: Option<u64>,
    /// Time after the start in which failed checks don't count
    #[arg(long, value_parser = values::nanoseconds, value_name = "DURATION")]
    health_start_period: Option<u64>,
    /// Failed checks in a row that make the container unhealthy
    #[arg(long, value_name = "COUNT")]
    health_retries: Option<u32>,
    /// Turn off the image's health check
    #[arg(long, conflicts_with = "health_cmd")]
    no_healthcheck: bool,
}

impl Settings {
    /// Returns the body of a request that creates the container, without image, command and streams.
    pub fn to_request(&self) -> Result<Create> {
        let anonymous = self.volume.iter().filter(|volume| !volume.contains(':'));
        let config = Config {
            user: text(&self.user),
            working_dir: text(&self.workdir),
            hostname: text(&self.hostname),
            stop_signal: text(&self.stop_signal),
            stop_timeout: self.stop_timeout.map(i64::from),
            env: given(self.environment()?),
            labels: given(pairs(&self.label, '=')),
            entrypoint: self.entrypoint.clone().map(|program| Words(vec![program])),
            exposed_ports: given(set_of(self.ports().keys())),
            volumes: given(set_of(anonymous)),
            healthcheck: given(self.health_check()),
            ..Config::default()
        };
        Ok(Create {
            config,
            host_config: self.host_config(),
            networking_config: NetworkingConfig {
                endpoints_config: self.endpoints(),
            },
        })
    }

    fn host_config(&self) -> HostConfig {
        let binds = self.volume.iter().filter(|volume| volume.contains(':'));
        HostConfig {
            auto_remove: self.rm,
            restart_policy: self.restart.clone().unwrap_or_default(),
            group_add: given(self.group_add.clone()),
            init: Some(self.init),
            publish_all_ports: self.publish_all,
            links: given(self.link.clone()),
            extra_hosts: given(self.add_host.clone()),
            dns: given(self.dns.clone()),
            dns_search: given(self.dns_search.clone()),
            mounts: given(self.mount.clone()),
            volumes_from: given(self.volumes_from.clone()),
            readonly_rootfs: self.read_only,
            memory: self.memory.unwrap_or(0),
            nano_cpus: self.cpus.unwrap_or(0),
            cpu_shares: self.cpu_shares.unwrap_or(0).into(),
            pids_limit: self.pids_limit.map(i64::from),
            shm_size: self.shm_size.unwrap_or(0),
            ulimits: given(self.ulimit.clone()),
            privileged: self.privileged,
            cap_add: given(self.cap_add.clone()),
            cap_drop: given(self.cap_drop.clone()),
            devices: given(self.device.clone()),
            device_requests: given(self.gpus.clone()),
            security_opt: given(self.security_opt.clone()),
            pid_mode: text(&self.pid),
            ipc_mode: text(&self.ipc),
            binds: given(binds.cloned().collect()),
            network_mode: self.network.first().cloned().unwrap_or_default(),
            port_bindings: self.ports(),
            tmpfs: given(pairs(&self.tmpfs, ':')),
            sysctls: given(pairs(&self.sysctl, '=')),
            log_config: LogConfig {
                driver: String::new(),
                config: pairs(&self.log_opt, '='),
            },
            ..HostConfig::default()
        }
    }

    fn health_check(&self) -> HealthConfig {
        let nanos =
            |nanos: Option<u64>| nanos.map(|nanos| i64::try_from(nanos).unwrap_or(i64::MAX));
        HealthConfig {
            test: match &self.health_cmd {
                Some(command) => Some(vec!["CMD-SHELL".into(), command.clone()]),
                None => self.no_healthcheck.then(|| vec!["NONE".into()]),
            },
            interval: nanos(self.health_interval),
            timeout: nanos(self.health_timeout),
            start_period: nanos(self.health_start_period),
            start_interval: None,
            retries: self.health_retries.map(i64::from),
        }
    }

    fn ports(&self) -> BTreeMap<String, Vec<HostPort>> {
        let mut ports = BTreeMap::<_, Vec<_>>::new();
        for (port, binding) in self.publish.iter().flatten().cloned() {
            ports.entry(port).or_default().push(binding);
        }
        ports
    }

    fn endpoints(&self) -> BTreeMap<String, Endpoint> {
        let first = Endpoint {
            aliases: given(self.network_alias.clone()),
            ipam_config: self.ip.map(|ip| FixedAddresses {
                ipv4_address: ip.to_string(),
                ..FixedAddresses::default()
            }),
            ..Endpoint::default()
        };
        // `NetworkMode` is enough for one network without settings.
        if self.network.len() == 1 && first == Endpoint::default() {
            return BTreeMap::new();
        }
        let settings = std::iter::once(first).chain(std::iter::repeat_with(Endpoint::default));
        self.network.iter().cloned().zip(settings).collect()
    }

    /// Returns the variables of the files and options. Of several with one name, the last counts.
    fn environment(&self) -> Result<Vec<String>> {
        let mut entries = Vec::new();
        for path in &self.env_file {
            let text = std::fs::read_to_string(path)
                .with_context(|| format!("can't read {}", path.display()))?;
            let lines = text
                .trim_start_matches('\u{feff}')
                .lines()
                .map(str::trim_start);
            entries.extend(
                lines
                    .filter(|line| !line.is_empty() && !line.starts_with('#'))
                    .map(str::to_owned),
            );
        }
        let mut variables = BTreeMap::new();
        for entry in entries.iter().chain(&self.env) {
            let (key, value) = match entry.split_once('=') {
                Some((key, value)) => (key, Some(value.to_owned())),
                None => (entry.as_str(), std::env::var(entry).ok()),
            };
            anyhow::ensure!(
                !key.is_empty() && !key.contains(char::is_whitespace),
                "invalid variable name {key:?}: use KEY=VALUE"
            );
            variables.extend(value.map(|value| (key, format!("{key}={value}"))));
        }
        Ok(variables.into_values().collect())
    }
}

fn pairs(texts: &[String], separator: char) -> Texts {
    let pairs = texts
        .iter()
        .map(|text| text.split_once(separator).unwrap_or((text, "")));
    pairs
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

fn text(value: &Option<String>) -> String {
    value.clone().unwrap_or_default()
}

/// Returns `None` for an option that was not given, so that the image's setting applies.
fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}
