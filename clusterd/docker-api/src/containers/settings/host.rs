//! `HostConfig`.

use super::limits::{Limits, Restart};
use super::mounts::MountSettings;
use super::network::{NetworkSettings, NetworkingConfig};
use super::{Find, given};
use crate::protocol::{ApiError, Result, refuse_unknown};
use api::model::{Device, HostNamespaces, Labels, LogSettings, SecurityOptions, Ulimit};
use engine::Config;
use runtime::TerminalSize;
use serde::Deserialize;
use serde_json::{Map, Value};

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct HostConfig {
    auto_remove: bool,
    restart_policy: Restart,
    log_config: LogConfig,
    console_size: [u16; 2],
    init: bool,
    privileged: bool,
    readonly_rootfs: bool,
    cap_add: Vec<String>,
    cap_drop: Vec<String>,
    group_add: Vec<String>,
    security_opt: Vec<String>,
    masked_paths: Option<Vec<String>>,
    devices: Vec<DeviceMapping>,
    device_cgroup_rules: Vec<String>,
    ulimits: Vec<ProcessLimit>,
    sysctls: Labels,
    shm_size: u64,
    oom_score_adj: i32,
    cgroup_parent: String,
    pid_mode: String,
    ipc_mode: String,
    #[serde(rename = "UTSMode")]
    uts_mode: String,
    cgroupns_mode: String,
    userns_mode: String,
    runtime: String,
    isolation: String,
    #[serde(flatten)]
    limits: Limits,
    #[serde(flatten)]
    mounts: MountSettings,
    #[serde(flatten)]
    network: NetworkSettings,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct LogConfig {
    r#type: String,
    config: Labels,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DeviceMapping {
    path_on_host: String,
    path_in_container: String,
    cgroup_permissions: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ProcessLimit {
    name: String,
    soft: i64,
    hard: i64,
}

impl HostConfig {
    pub fn apply(
        mut self,
        config: &mut Config,
        networks: NetworkingConfig,
        find: Find<'_>,
    ) -> Result<()> {
        // The client writes this file.
        self.rest.remove("ContainerIDFile");
        // An empty list is `--security-opt systempaths=unconfined`; any other is refused.
        self.rest
            .insert("MaskedPaths".into(), self.masked_paths.clone().into());
        refuse_unknown("HostConfig", &self.rest)?;
        one_of("UsernsMode", &self.userns_mode, &["host"])?;
        one_of("Runtime", &self.runtime, &["runc"])?;
        one_of("Isolation", &self.isolation, &["default"])?;
        config.auto_remove = self.auto_remove;
        config.restart = self.restart_policy.convert()?.unwrap_or_default();
        let [rows, columns] = self.console_size;
        config.terminal_size = TerminalSize { rows, columns };
        config.pid_of = self.pid_mode.strip_prefix("container:").map(str::to_owned);
        self.network.apply(config, networks)?;
        let spec = &mut config.spec;
        spec.host_namespaces = HostNamespaces {
            pid: config.pid_of.is_none() && one_of("PidMode", &self.pid_mode, &["host"])? == "host",
            ipc: one_of("IpcMode", &self.ipc_mode, &["host", "private", "shareable"])? == "host",
            uts: one_of("UTSMode", &self.uts_mode, &["host"])? == "host",
            cgroup: one_of("CgroupnsMode", &self.cgroupns_mode, &["host", "private"])? == "host",
        };
        self.limits.apply(&mut spec.resources);
        spec.mounts = self.mounts.convert(find)?;
        spec.logging = LogSettings {
            driver: self.log_config.r#type,
            options: self.log_config.config,
        };
        spec.init = self.init;
        spec.privileged = self.privileged;
        spec.read_only = self.readonly_rootfs;
        let capabilities = |names: Vec<String>| {
            names
                .iter()
                .map(|name| name.to_uppercase().trim_start_matches("CAP_").to_owned())
                .collect()
        };
        spec.cap_add = capabilities(self.cap_add);
        spec.cap_drop = capabilities(self.cap_drop);
        spec.group_add = self.group_add;
        spec.security = security(&self.security_opt)?;
        spec.security.unmask_paths |= self.masked_paths.is_some();
        let device = |device: DeviceMapping| Device {
            target: given(device.path_in_container).unwrap_or_else(|| device.path_on_host.clone()),
            source: device.path_on_host,
            permissions: given(device.cgroup_permissions).unwrap_or_else(|| "rwm".into()),
        };
        spec.devices = self.devices.into_iter().map(device).collect();
        spec.device_cgroup_rules = self.device_cgroup_rules;
        spec.ulimits = self
            .ulimits
            .into_iter()
            .map(|ProcessLimit { name, soft, hard }| Ulimit { name, soft, hard })
            .collect();
        spec.sysctls = self.sysctls;
        spec.shm_size = given(self.shm_size);
        spec.oom_score_adj = given(self.oom_score_adj);
        spec.cgroup_parent = given(self.cgroup_parent);
        Ok(())
    }
}

/// Returns a value that is empty or known.
fn one_of<'a>(field: &str, value: &'a str, known: &[&str]) -> Result<&'a str> {
    if value.is_empty() || known.contains(&value) {
        return Ok(value);
    }
    Err(ApiError::invalid(format!(
        "clusterd does not support HostConfig.{field} {value:?}; leave it out, or use {}",
        known.join(" or ")
    )))
}

fn security(options: &[String]) -> Result<SecurityOptions> {
    let mut security = SecurityOptions::default();
    for option in options {
        match option.split_once(['=', ':']).unwrap_or((option, "true")) {
            ("no-new-privileges", value @ ("true" | "false")) => {
                security.no_new_privileges = value == "true"
            }
            ("seccomp", profile) => {
                security.seccomp = (profile != "builtin").then(|| profile.to_owned())
            }
            ("apparmor", profile) => security.apparmor = Some(profile.to_owned()),
            ("label", label) => security.selinux.push(label.to_owned()),
            ("systempaths", "unconfined") => security.unmask_paths = true,
            _ => {
                return Err(ApiError::invalid(format!(
                    "invalid --security-opt {option:?}; use no-new-privileges, seccomp=, apparmor= or label="
                )));
            }
        }
    }
    Ok(security)
}
