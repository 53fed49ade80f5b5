//! `HostConfig`.

use super::{Find, given, limits, mounts, or_empty, unsupported};
use crate::protocol::{ApiError, Result};
use agent::shared::{MASKED_PATHS, READ_ONLY_PATHS};
use api::model::{Device, DeviceRequest, HostNamespaces, LogSettings, SecurityOptions, Ulimit};
use docker_types::host_config::{self, DeviceMapping, HostConfig, LogConfig};
use engine::Config;
use runtime::TerminalSize;

/// Names of Docker's log drivers. The engine refuses those that clusterd lacks, and names the others.
const LOG_DRIVERS: [&str; 12] = [
    "",
    "awslogs",
    "etwlogs",
    "fluentd",
    "gcplogs",
    "gelf",
    "journald",
    "json-file",
    "local",
    "none",
    "splunk",
    "syslog",
];

/// Applies all settings but those of the network.
pub(super) fn apply(host: &HostConfig, config: &mut Config, find: Find<'_>) -> Result<()> {
    refuse_unsupported(host)?;
    config.auto_remove = host.auto_remove;
    config.restart = limits::restart_policy(&host.restart_policy)?.unwrap_or_default();
    let [rows, columns] = host.console_size;
    config.terminal_size = TerminalSize { rows, columns };
    config.pid_of = host.pid_mode.strip_prefix("container:").map(str::to_owned);
    config.ipc_of = host.ipc_mode.strip_prefix("container:").map(str::to_owned);
    config.without_shm = host.ipc_mode == "none";
    let spec = &mut config.spec;
    spec.host_namespaces = HostNamespaces {
        pid: config.pid_of.is_none() && one_of("PidMode", &host.pid_mode, &["host"])? == "host",
        ipc: config.ipc_of.is_none()
            && one_of(
                "IpcMode",
                &host.ipc_mode,
                &["host", "none", "private", "shareable"],
            )? == "host",
        uts: one_of("UTSMode", &host.uts_mode, &["host"])? == "host",
        cgroup: one_of("CgroupnsMode", &host.cgroupns_mode, &["host", "private"])? == "host",
    };
    limits::apply(host, &mut spec.resources);
    spec.mounts = mounts::convert(host, find, &mut config.non_recursive)?;
    spec.logging = logging(&host.log_config)?;
    spec.init = host.init == Some(true);
    spec.privileged = host.privileged;
    spec.read_only = host.readonly_rootfs;
    let capabilities = |names: &Option<Vec<String>>| {
        let names = names.iter().flatten();
        names
            .map(|name| name.to_uppercase().trim_start_matches("CAP_").to_owned())
            .collect()
    };
    spec.cap_add = capabilities(&host.cap_add);
    spec.cap_drop = capabilities(&host.cap_drop);
    spec.group_add = or_empty(&host.group_add);
    spec.security = security(&or_empty(&host.security_opt))?;
    // An empty list is `--security-opt systempaths=unconfined`.
    spec.security.unmask_paths |= host.masked_paths.as_ref().is_some_and(Vec::is_empty);
    for mapping in or_empty(&host.devices) {
        // Clients without support for CDI send the name of such a device as a path.
        match DeviceRequest::named(&mapping.path_on_host) {
            Some(request) => spec.device_requests.push(request),
            None => spec.devices.push(device(mapping)),
        }
    }
    for request in or_empty(&host.device_requests) {
        spec.device_requests.extend(device_requests(request)?);
    }
    spec.device_cgroup_rules = or_empty(&host.device_cgroup_rules);
    spec.ulimits = or_empty(&host.ulimits)
        .into_iter()
        .map(|host_config::Ulimit { name, soft, hard }| Ulimit { name, soft, hard })
        .collect();
    spec.sysctls = or_empty(&host.sysctls);
    spec.shm_size = given(host.shm_size);
    spec.oom_score_adj = given(host.oom_score_adj);
    spec.cgroup_parent = given(host.cgroup_parent.clone());
    Ok(())
}

fn refuse_unsupported(host: &HostConfig) -> Result<()> {
    // Clients send the default lists back from `inspect`.
    let is_usual = |paths: &Option<Vec<String>>, default: &[&str]| {
        paths
            .as_ref()
            .is_none_or(|paths| paths.is_empty() || paths == default)
    };
    for (field, is_supported) in [
        ("MaskedPaths", is_usual(&host.masked_paths, &MASKED_PATHS)),
        (
            "ReadonlyPaths",
            is_usual(&host.readonly_paths, &READ_ONLY_PATHS),
        ),
        ("StorageOpt", or_empty(&host.storage_opt).is_empty()),
    ] {
        if !is_supported {
            return Err(unsupported(&format!("HostConfig.{field}")));
        }
    }
    one_of("UsernsMode", &host.userns_mode, &["host"])?;
    one_of("Runtime", &host.runtime, &["runc"])?;
    one_of("Isolation", &host.isolation, &["default"]).map(drop)
}

fn device(device: DeviceMapping) -> Device {
    Device {
        target: given(device.path_in_container).unwrap_or_else(|| device.path_on_host.clone()),
        source: device.path_on_host,
        permissions: given(device.cgroup_permissions).unwrap_or_else(|| "rwm".into()),
    }
}

fn device_requests(request: docker_types::models::DeviceRequest) -> Result<Vec<DeviceRequest>> {
    let ids = request.device_ids.unwrap_or_default();
    // -1 stands for all devices, and clients send 0 beside ids.
    let count = u32::try_from(request.count.unwrap_or(0)).ok();
    DeviceRequest::from_docker(
        &request.driver.unwrap_or_default(),
        count.filter(|count| *count > 0 || ids.is_empty()),
        &ids,
        &request.capabilities.unwrap_or_default().concat(),
    )
    .map_err(|problem| ApiError::invalid(format!("HostConfig.DeviceRequests: {problem}")))
}

fn logging(log: &LogConfig) -> Result<LogSettings> {
    if !LOG_DRIVERS.contains(&log.driver.as_str()) {
        // Clients compare the whole text.
        return Err(ApiError::invalid(format!(
            "logger: no log driver named '{}' is registered",
            log.driver
        )));
    }
    Ok(LogSettings {
        driver: log.driver.clone(),
        options: log.config.clone(),
    })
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
