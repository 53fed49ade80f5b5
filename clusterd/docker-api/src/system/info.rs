//! `/version` and `/info`.

use crate::protocol::{API_VERSION, API_VERSION_MIN, DOCKER_VERSION, time};
use crate::{Api, machine, swarm};
use engine::Status;
use serde_json::{Value, json};
use std::env::consts::ARCH;

pub(super) fn version() -> Value {
    let version = env!("CARGO_PKG_VERSION");
    let mut shown = json!({
        "ApiVersion": format!("1.{API_VERSION}"),
        "MinAPIVersion": format!("1.{API_VERSION_MIN}"),
        "Os": "linux",
        "Arch": images::Platform::host().architecture,
        "KernelVersion": machine::kernel(),
        "GitCommit": "",
        "GoVersion": "",
    });
    shown["Components"] = json!([
        { "Name": "Engine", "Version": DOCKER_VERSION, "Details": shown },
        { "Name": "clusterd", "Version": version },
    ]);
    shown["Version"] = json!(DOCKER_VERSION);
    shown["Platform"] = json!({ "Name": format!("clusterd {version}") });
    shown
}

pub(super) async fn info(api: &Api) -> Value {
    let containers = api.engine.containers();
    let count = |status| {
        containers
            .iter()
            .filter(|container| container.status() == status)
            .count()
    };
    let (running, paused) = (count(Status::Running), count(Status::Paused));
    let (swarm, is_v2) = (swarm::info(api).await, runtime::is_cgroup_v2());
    let mut info = json!({
        "ID": format!("{}:{}", api.hostname, machine::text("/etc/machine-id")),
        "Name": api.hostname,
        "ServerVersion": DOCKER_VERSION,
        "Containers": containers.len(),
        "ContainersRunning": running,
        "ContainersPaused": paused,
        "ContainersStopped": containers.len().saturating_sub(running + paused),
        "Images": api.images.list().len(),
        "Driver": "overlay2",
        "DriverStatus": [],
        "DockerRootDir": api.state_dir.to_string_lossy(),
        "LoggingDriver": "json-file",
        "CgroupDriver": "cgroupfs",
        "CgroupVersion": if is_v2 { "2" } else { "1" },
        "OomKillDisable": !is_v2,
        "Plugins": {
            "Volume": ["local"],
            "Network": ["bridge", "host", "null", "overlay"],
            "Log": ["journald", "json-file", "syslog"],
            "Authorization": null,
        },
        "Runtimes": { "runc": { "path": "clusterd" } },
        "DefaultRuntime": "runc",
        "SecurityOptions": ["name=seccomp,profile=builtin"],
        "IndexServerAddress": "https://index.docker.io/v1/",
        "RegistryConfig": { "IndexConfigs": {}, "InsecureRegistryCIDRs": ["127.0.0.0/8"], "Mirrors": mirrors(api) },
        "OSType": "linux",
        "OperatingSystem": machine::distribution(),
        "KernelVersion": machine::kernel(),
        "Architecture": ARCH,
        "NCPU": machine::cores(),
        "MemTotal": machine::memory_bytes(),
        "SystemTime": time::format(jiff::Timestamp::now()),
        "Labels": [],
        "Debug": false,
        "ExperimentalBuild": false,
        "Warnings": [],
        "Swarm": swarm,
    });
    let features = "MemoryLimit SwapLimit CpuCfsPeriod CpuCfsQuota CPUShares CPUSet PidsLimit IPv4Forwarding BridgeNfIptables \
                    BridgeNfIp6tables LiveRestoreEnabled";
    for feature in features.split(' ') {
        info[feature] = json!(true);
    }
    info
}

fn mirrors(api: &Api) -> Vec<&str> {
    api.fetcher
        .options()
        .mirrors
        .iter()
        .map(|mirror| mirror.url.as_str())
        .collect()
}
