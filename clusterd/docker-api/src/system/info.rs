//! `/version` and `/info`.

use crate::protocol::{API_VERSION, API_VERSION_MIN, DOCKER_VERSION, time};
use crate::{Api, machine, swarm};
use docker_types::models::{
    PluginsInfo, RegistryServiceConfig, Runtime, SystemInfo, SystemInfoCgroupDriverEnum,
    SystemInfoCgroupVersionEnum, SystemVersion, SystemVersionComponents, SystemVersionPlatform,
};
use engine::Status;
use serde::Serialize;
use std::env::consts::ARCH;

pub(super) fn version() -> SystemVersion {
    let own = env!("CARGO_PKG_VERSION");
    let (newest, oldest) = (format!("1.{API_VERSION}"), format!("1.{API_VERSION_MIN}"));
    let (arch, kernel) = (images::Platform::host().architecture, machine::kernel());
    let details = [
        ("ApiVersion", newest.as_str()),
        ("MinAPIVersion", &oldest),
        ("Os", "linux"),
        ("Arch", &arch),
        ("KernelVersion", &kernel),
        ("GitCommit", ""),
        ("GoVersion", ""),
    ];
    let engine = SystemVersionComponents {
        name: "Engine".into(),
        version: DOCKER_VERSION.into(),
        details: Some(
            details
                .map(|(key, value)| (key.into(), value.into()))
                .into(),
        ),
    };
    let clusterd = SystemVersionComponents {
        name: "clusterd".into(),
        version: own.into(),
        details: None,
    };
    SystemVersion {
        platform: Some(SystemVersionPlatform {
            name: format!("clusterd {own}"),
        }),
        components: Some(vec![engine, clusterd]),
        version: text(DOCKER_VERSION),
        api_version: Some(newest),
        min_api_version: Some(oldest),
        os: text("linux"),
        arch: Some(arch),
        kernel_version: Some(kernel),
        git_commit: text(""),
        go_version: text(""),
        ..SystemVersion::default()
    }
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn texts(texts: &[&str]) -> Option<Vec<String>> {
    Some(texts.iter().map(|text| (*text).to_owned()).collect())
}

/// Reply of `/info`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Info<S> {
    #[serde(flatten)]
    node: SystemInfo,
    swarm: S,
}

pub(super) async fn info(api: &Api) -> impl Serialize {
    let swarm = swarm::info(api).await;
    let volumes = api.engine.volumes().clone();
    let plugins = support::task::spawn_blocking(move || volumes.volume_plugins()).await;
    let drivers = ["local".to_owned()]
        .into_iter()
        .chain(plugins.unwrap_or_default().into_keys());
    Info {
        node: node(api, drivers.collect()),
        swarm,
    }
}

fn node(api: &Api, volume_drivers: Vec<String>) -> SystemInfo {
    let containers = api.engine.containers();
    let count = |status| {
        containers
            .iter()
            .filter(|container| container.status() == status)
            .count()
    };
    let (running, paused) = (count(Status::Running), count(Status::Paused));
    let number = |count: usize| i64::try_from(count).ok();
    let is_v2 = runtime::is_cgroup_v2();
    let mirrors = api.fetcher.options().mirrors.iter();
    let runtime = Runtime {
        path: text("clusterd"),
        ..Runtime::default()
    };
    SystemInfo {
        id: Some(format!(
            "{}:{}",
            api.hostname,
            machine::text("/etc/machine-id")
        )),
        name: text(&api.hostname),
        server_version: text(DOCKER_VERSION),
        containers: number(containers.len()),
        containers_running: number(running),
        containers_paused: number(paused),
        containers_stopped: number(containers.len().saturating_sub(running + paused)),
        images: number(api.images.list().len()),
        driver: text("overlay2"),
        driver_status: Some(Vec::new()),
        docker_root_dir: Some(api.state_dir.display().to_string()),
        logging_driver: text("json-file"),
        cgroup_driver: Some(SystemInfoCgroupDriverEnum::CGROUPFS),
        cgroup_version: Some(match is_v2 {
            true => SystemInfoCgroupVersionEnum::_2,
            false => SystemInfoCgroupVersionEnum::_1,
        }),
        oom_kill_disable: Some(!is_v2),
        plugins: Some(PluginsInfo {
            volume: Some(volume_drivers),
            network: texts(&["bridge", "host", "null", "overlay"]),
            log: texts(&["fluentd", "gelf", "journald", "json-file", "syslog"]),
            authorization: texts(&[]),
        }),
        runtimes: Some([("runc".into(), runtime)].into()),
        default_runtime: text("runc"),
        security_options: texts(&["name=seccomp,profile=builtin"]),
        index_server_address: text("https://index.docker.io/v1/"),
        registry_config: Some(RegistryServiceConfig {
            index_configs: Some(Default::default()),
            insecure_registry_cidrs: texts(&["127.0.0.0/8"]),
            mirrors: Some(
                mirrors
                    .map(|mirror| mirror.url.as_str().to_owned())
                    .collect(),
            ),
        }),
        os_type: text("linux"),
        operating_system: Some(machine::distribution()),
        kernel_version: Some(machine::kernel()),
        architecture: text(ARCH),
        ncpu: number(machine::cores()),
        mem_total: machine::memory_bytes().try_into().ok(),
        system_time: Some(time::format(jiff::Timestamp::now())),
        labels: texts(&[]),
        warnings: texts(&[]),
        debug: Some(false),
        experimental_build: Some(false),
        memory_limit: Some(true),
        swap_limit: Some(true),
        cpu_cfs_period: Some(true),
        cpu_cfs_quota: Some(true),
        cpu_shares: Some(true),
        cpu_set: Some(true),
        pids_limit: Some(true),
        ipv4_forwarding: Some(true),
        bridge_nf_iptables: Some(true),
        bridge_nf_ip6tables: Some(true),
        live_restore_enabled: Some(true),
        ..SystemInfo::default()
    }
}
