//! Options of `run` that configure the container, and their fields in the Docker API. The node validates the values.

use super::values;
use anyhow::{Context, Result};
use serde_json::{Value, json};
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
    restart: Option<Value>,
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
    /// Add a mount; keys: type, source, target, readonly, volume-nocopy, bind-propagation, tmpfs-size
    #[arg(long, value_parser = values::mount, value_name = "KEY=VALUE,...")]
    mount: Vec<Value>,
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
    ulimit: Vec<Value>,
    /// Give the container all capabilities and devices
    #[arg(long)]
    privileged: bool,
    /// Add a capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop a capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Add a device of the node
    #[arg(long, value_parser = values::device, value_name = "PATH[:TARGET][:rwm]")]
    device: Vec<Value>,
    /// Set a security option, such as no-new-privileges
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Set a kernel parameter
    #[arg(long, value_name = "KEY=VALUE")]
    sysctl: Vec<String>,
    /// PID namespace to use, such as host
    #[arg(long, value_name = "MODE")]
    pid: Option<String>,
    /// IPC namespace to use, such as host
    #[arg(long, value_name = "MODE")]
    ipc: Option<String>,
    /// Set an option of the log, such as max-size=10m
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
    pub fn to_json(&self) -> Result<Value> {
        let anonymous = self.volume.iter().filter(|volume| !volume.contains(':'));
        Ok(without_unset(json!({
            "User": self.user,
            "WorkingDir": self.workdir,
            "Hostname": self.hostname,
            "StopSignal": self.stop_signal,
            "StopTimeout": self.stop_timeout,
            "Env": self.environment()?,
            "Labels": pairs(&self.label, '='),
            "Entrypoint": self.entrypoint.as_slice(),
            "ExposedPorts": set(self.ports().into_keys()),
            "Volumes": set(anonymous),
            "Healthcheck": self.health_check(),
            "HostConfig": self.host_config(),
            "NetworkingConfig": { "EndpointsConfig": self.endpoints() },
        })))
    }

    fn host_config(&self) -> Value {
        let binds: Vec<_> = self
            .volume
            .iter()
            .filter(|volume| volume.contains(':'))
            .collect();
        without_unset(json!({
            "AutoRemove": self.rm,
            "RestartPolicy": self.restart,
            "GroupAdd": self.group_add,
            "Init": self.init,
            "PublishAllPorts": self.publish_all,
            "Links": self.link,
            "ExtraHosts": self.add_host,
            "Dns": self.dns,
            "DnsSearch": self.dns_search,
            "Mounts": self.mount,
            "VolumesFrom": self.volumes_from,
            "ReadonlyRootfs": self.read_only,
            "Memory": self.memory,
            "NanoCpus": self.cpus,
            "CpuShares": self.cpu_shares,
            "PidsLimit": self.pids_limit,
            "ShmSize": self.shm_size,
            "Ulimits": self.ulimit,
            "Privileged": self.privileged,
            "CapAdd": self.cap_add,
            "CapDrop": self.cap_drop,
            "Devices": self.device,
            "SecurityOpt": self.security_opt,
            "PidMode": self.pid,
            "IpcMode": self.ipc,
            "Binds": binds,
            "NetworkMode": self.network.first(),
            "PortBindings": self.ports(),
            "Tmpfs": pairs(&self.tmpfs, ':'),
            "Sysctls": pairs(&self.sysctl, '='),
            "LogConfig": { "Type": "", "Config": pairs(&self.log_opt, '=') },
        }))
    }

    fn health_check(&self) -> Value {
        let test = match &self.health_cmd {
            Some(command) => json!(["CMD-SHELL", command]),
            None => json!(self.no_healthcheck.then_some(["NONE"])),
        };
        without_unset(json!({
            "Test": test,
            "Interval": self.health_interval,
            "Timeout": self.health_timeout,
            "StartPeriod": self.health_start_period,
            "Retries": self.health_retries,
        }))
    }

    fn ports(&self) -> BTreeMap<&String, Vec<&Value>> {
        let mut ports = BTreeMap::<_, Vec<_>>::new();
        for (port, binding) in self.publish.iter().flatten() {
            ports.entry(port).or_default().push(binding);
        }
        ports
    }

    fn endpoints(&self) -> Value {
        let mut endpoints = set(self.network.iter());
        if let Some(first) = self.network.first() {
            let address = self.ip.map(|ip| json!({ "IPv4Address": ip }));
            endpoints[first] =
                without_unset(json!({ "Aliases": self.network_alias, "IPAMConfig": address }));
        }
        // `NetworkMode` is enough for one network without settings.
        if self.network.len() > 1 {
            endpoints
        } else {
            without_unset(endpoints)
        }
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

fn pairs(texts: &[String], separator: char) -> Value {
    texts
        .iter()
        .map(|text| text.split_once(separator).unwrap_or((text, "")))
        .collect()
}

/// Returns a set as the API writes it: an object whose values are empty.
fn set<'a>(keys: impl Iterator<Item = &'a String>) -> Value {
    keys.map(|key| (key, json!({}))).collect()
}

/// Removes the fields of options that were not given, so that the image's settings apply.
fn without_unset(mut object: Value) -> Value {
    let unset = [Value::Null, json!([]), json!({})];
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !unset.contains(value));
    }
    object
}
