//! `/containers/X/json`. Its `Config` and `HostConfig` are valid input of `/containers/create`.

use super::describe;
use crate::Api;
use crate::protocol::time;
use engine::{Container, Record, RestartPolicy, State, Status};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn inspect(api: &Api, container: &Container, with_sizes: bool) -> Value {
    let record = container.record();
    let args = record.args();
    let etc = |name| container.dir.etc().join(name).display().to_string();
    let mut shown = json!({
        "Id": record.id,
        "Name": format!("/{}", record.name),
        "Created": time::format(record.created),
        "Path": args.first(),
        "Args": args.get(1..),
        "Image": record.image_id,
        "State": state(&record.state),
        "RestartCount": record.state.restarts,
        "Config": config(&record),
        "HostConfig": host_config(&record),
        "NetworkSettings": network_settings(&record),
        "Mounts": describe::mounts(api, &record),
        "ResolvConfPath": etc("resolv.conf"),
        "HostnamePath": etc("hostname"),
        "HostsPath": etc("hosts"),
        "LogPath": container.dir.log().to_string_lossy(),
        "Driver": "overlay2",
        "GraphDriver": {
            "Name": "overlay2",
            "Data": { "MergedDir": container.dir.rootfs().to_string_lossy(), "UpperDir": container.dir.upper().to_string_lossy() },
        },
        "Platform": "linux",
        "AppArmorProfile": text(&record.config.spec.security.apparmor),
        "MountLabel": "",
        "ProcessLabel": "",
        "ExecIDs": null,
    });
    if with_sizes {
        describe::add_sizes(api, container, &mut shown);
    }
    shown
}

fn text(value: &Option<String>) -> &str {
    value.as_deref().unwrap_or_default()
}

fn state(state: &State) -> Value {
    let at = |at: Option<_>| at.map_or_else(|| time::NEVER.to_owned(), time::format);
    let mut shown = json!({
        "Status": state.status,
        "Running": state.status.is_active(),
        "Paused": state.status == Status::Paused,
        "Restarting": state.status == Status::Restarting,
        "OOMKilled": state.oom_killed,
        "Dead": false,
        "Pid": state.pid,
        "ExitCode": if state.status.has_process() { 0 } else { state.exit_code },
        "Error": state.error,
        "StartedAt": at(state.started),
        "FinishedAt": at(state.finished),
    });
    if let Some(health) = &state.health {
        let log = health.log.iter().map(|check| json!({ "Start": check.start, "End": check.end, "ExitCode": check.exit_code, "Output": check.output }));
        shown["Health"] = json!({ "Status": health.status, "FailingStreak": health.failures, "Log": log.collect::<Value>() });
    }
    shown
}

/// Returns the settings that an image can have too.
pub(super) fn portable_config(record: &Record) -> Value {
    let spec = &record.config.spec;
    let set = |keys: &BTreeSet<String>| {
        (!keys.is_empty()).then(|| keys.iter().map(|key| (key, json!({}))).collect::<Value>())
    };
    let mut shown = json!({
        "Entrypoint": spec.entrypoint.as_ref().filter(|words| !words.is_empty()),
        "Cmd": spec.command.as_ref().filter(|words| !words.is_empty()),
        "Env": spec.env,
        "Labels": spec.labels,
        "User": text(&spec.user),
        "WorkingDir": text(&spec.working_dir),
        "Volumes": set(&record.config.volumes),
    });
    if let Some(ports) = set(&record.config.exposed) {
        shown["ExposedPorts"] = ports;
    }
    if let Some(signal) = &spec.stop_signal {
        shown["StopSignal"] = json!(signal);
    }
    if let Some(check) = &spec.healthcheck {
        let nanos = |ms: Option<u64>| ms.unwrap_or(0).saturating_mul(1_000_000);
        shown["Healthcheck"] = json!({
            "Test": check.test,
            "Interval": nanos(check.interval_ms),
            "Timeout": nanos(check.timeout_ms),
            "StartPeriod": nanos(check.start_period_ms),
            "StartInterval": nanos(check.start_interval_ms),
            "Retries": check.retries.unwrap_or(0),
        });
    }
    shown
}

fn config(record: &Record) -> Value {
    let (spec, request) = (&record.config.spec, &record.config.request);
    let mut shown = portable_config(record);
    let own = json!({
        "Image": spec.image,
        "Hostname": record.hostname(),
        "Domainname": text(&spec.domainname),
        "Tty": spec.tty,
        "OpenStdin": spec.stdin_open,
        "StdinOnce": record.config.stdin_once,
        "AttachStdin": request["AttachStdin"] == true,
        "AttachStdout": request["AttachStdout"] == true,
        "AttachStderr": request["AttachStderr"] == true,
        "StopTimeout": spec.stop_grace_ms.map(|ms| ms / 1000),
    });
    overwrite(&mut shown, &own);
    shown
}

/// Returns the request's settings between the defaults and the values that may have changed since.
fn host_config(record: &Record) -> Value {
    let (spec, limits) = (&record.config.spec, &record.config.spec.resources);
    let mut shown = json!({ "PortBindings": {}, "Runtime": "runc", "IpcMode": "private", "PublishAllPorts": false, "OomScoreAdj": 0 });
    let lists = "Binds CapAdd CapDrop Devices Dns DnsOptions DnsSearch ExtraHosts GroupAdd Links SecurityOpt Ulimits VolumesFrom";
    lists.split(' ').for_each(|key| shown[key] = Value::Null);
    "CgroupParent PidMode UTSMode UsernsMode VolumeDriver"
        .split(' ')
        .for_each(|key| shown[key] = json!(""));
    overwrite(&mut shown, &record.config.request["HostConfig"]);
    let (policy, retries) = match record.config.restart {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::Always => ("always", 0),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
        RestartPolicy::OnFailure(retries) => ("on-failure", retries),
    };
    let log_driver = if spec.logging.driver.is_empty() {
        "json-file"
    } else {
        &spec.logging.driver
    };
    let current = json!({
        "NetworkMode": describe::network_mode(record),
        "RestartPolicy": { "Name": policy, "MaximumRetryCount": retries },
        "LogConfig": { "Type": log_driver, "Config": spec.logging.options },
        "AutoRemove": record.config.auto_remove,
        "Privileged": spec.privileged,
        "ReadonlyRootfs": spec.read_only,
        "ShmSize": spec.shm_size.unwrap_or(64 << 20),
        "Memory": limits.memory_bytes_max.unwrap_or(0),
        "MemoryReservation": limits.memory_bytes_reserved.unwrap_or(0),
        "MemorySwap": limits.memory_swap_bytes_max.unwrap_or(0),
        "NanoCpus": limits.nano_cpus_max.unwrap_or(0),
        "CpuShares": limits.cpu_shares.unwrap_or(0),
        "CpusetCpus": text(&limits.cpuset),
    });
    overwrite(&mut shown, &current);
    shown["MemorySwappiness"] = json!(limits.memory_swappiness);
    shown["PidsLimit"] = json!(limits.pids_max);
    shown
}

/// Copies the fields of an object that aren't `null`.
pub(super) fn overwrite(object: &mut Value, with: &Value) {
    for (key, value) in with
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null())
    {
        object[key] = value.clone();
    }
}

fn network_settings(record: &Record) -> Value {
    let mut ports: BTreeMap<String, Option<Vec<Value>>> = BTreeMap::new();
    for port in describe::ports(record) {
        let hosts = ports.entry(describe::port_name(&port)).or_default();
        if port.host_port != 0 {
            hosts.get_or_insert_default().push(json!({ "HostIp": describe::host_addr(&port), "HostPort": port.host_port.to_string() }));
        }
    }
    let mut shown = describe::addresses(record, "bridge");
    shown["Ports"] = json!(ports);
    shown["Networks"] = describe::networks(record);
    shown["SandboxKey"] = json!(
        record
            .state
            .sandbox
            .as_ref()
            .map(|sandbox| sandbox.netns.to_string_lossy())
            .unwrap_or_default()
    );
    shown
}
