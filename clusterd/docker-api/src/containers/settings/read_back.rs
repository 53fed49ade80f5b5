//! Returns a container's settings as `inspect` shows them: as they were written, with the image's settings and later changes.

use super::{NANOS_PER_MS, given, limits, link_text, or_empty};
use agent::shared::{MASKED_PATHS, READ_ONLY_PATHS};
use api::model::HealthCheck;
use docker_types::container::{self, Create, SummaryHostConfig, Words, set_of};
use docker_types::host_config::{self, HostConfig, LogConfig};
use docker_types::{lenient, models::HealthConfig};
use engine::{Config, NetworkMode, RestartPolicy};
use serde::Deserialize;

/// Size of `/dev/shm` unless a container sets one, in bytes.
const SHM_BYTES: u64 = 64 << 20;

/// Returns the request that has created a container. It is empty for a task.
pub(super) fn request(config: &Config) -> Create {
    Create::read(&config.request).unwrap_or_default()
}

pub(super) fn store(request: &Create, config: &mut Config) {
    // Only a map whose keys aren't text would fail.
    config.request = serde_json::to_value(request).unwrap_or_default();
}

/// Returns the settings that an image can have too.
pub(crate) fn portable(config: &Config) -> container::Config {
    let spec = &config.spec;
    let words = |words: &Option<Vec<String>>| words.clone().and_then(given).map(Words);
    container::Config {
        entrypoint: words(&spec.entrypoint),
        cmd: words(&spec.command),
        env: Some(spec.env.clone()),
        labels: Some(spec.labels.clone()),
        user: or_empty(&spec.user),
        working_dir: or_empty(&spec.working_dir),
        volumes: given(set_of(&config.volumes)),
        exposed_ports: given(set_of(&config.exposed)),
        stop_signal: or_empty(&spec.stop_signal),
        healthcheck: spec.healthcheck.as_ref().map(health_check),
        ..container::Config::default()
    }
}

fn health_check(check: &HealthCheck) -> HealthConfig {
    let nanos = |ms: Option<u64>| {
        let nanos = ms.unwrap_or(0).saturating_mul(NANOS_PER_MS);
        Some(i64::try_from(nanos).unwrap_or(i64::MAX))
    };
    HealthConfig {
        test: Some(check.test.clone()),
        interval: nanos(check.interval_ms),
        timeout: nanos(check.timeout_ms),
        start_period: nanos(check.start_period_ms),
        start_interval: nanos(check.start_interval_ms),
        retries: Some(check.retries.unwrap_or(0).into()),
    }
}

/// Returns `Config` and `HostConfig` of the container with this name and host name.
pub(crate) fn settings(
    config: &Config,
    name: &str,
    hostname: &str,
) -> (container::Config, HostConfig) {
    let (spec, portable) = (&config.spec, portable(config));
    let Create {
        config: written,
        host_config,
        ..
    } = request(config);
    let seconds = spec
        .stop_grace_ms
        .and_then(|ms| i64::try_from(ms / 1000).ok());
    let shown = container::Config {
        image: spec.image.clone(),
        hostname: hostname.to_owned(),
        domainname: or_empty(&spec.domainname),
        tty: spec.tty,
        open_stdin: spec.stdin_open,
        stdin_once: config.stdin_once,
        attach_stdin: written.attach_stdin,
        attach_stdout: written.attach_stdout,
        attach_stderr: written.attach_stderr,
        args_escaped: written.args_escaped,
        network_disabled: written.network_disabled,
        mac_address: written.mac_address,
        on_build: written.on_build,
        shell: written.shell,
        stop_timeout: written.stop_timeout.or(seconds),
        // With `null` in place of a cleared entrypoint, a successor would get the image's.
        entrypoint: portable
            .entrypoint
            .clone()
            .or(written.entrypoint.map(|_| Words::default())),
        ..portable
    };
    (shown, host(config, name, host_config))
}

/// Returns the part of `HostConfig` that a list has.
pub(crate) fn summary(config: &Config) -> SummaryHostConfig {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Written {
        host_config: SummaryHostConfig,
    }
    let written: Written = lenient::from_value(&config.request).unwrap_or_default();
    SummaryHostConfig {
        network_mode: network_mode(config, &written.host_config.network_mode),
        ..written.host_config
    }
}

fn network_mode(config: &Config, written: &str) -> String {
    match &config.network {
        NetworkMode::Host => "host".to_owned(),
        NetworkMode::None => "none".to_owned(),
        NetworkMode::Container(id) => format!("container:{id}"),
        NetworkMode::Own => or(written, "default"),
    }
}

fn or(text: &str, default: &str) -> String {
    given(text).unwrap_or(default).to_owned()
}

fn host(config: &Config, name: &str, written: HostConfig) -> HostConfig {
    let (spec, limits) = (&config.spec, &config.spec.resources);
    let (policy, retries) = match config.restart {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::Always => ("always", 0),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
        RestartPolicy::OnFailure(retries) => ("on-failure", retries),
    };
    let is_quota =
        written.nano_cpus == 0 && limits::nano_cpus_of_quota(&written) == limits.nano_cpus_max;
    let protected = |paths: &[&str], written: &Option<Vec<String>>| match spec.privileged {
        true => written.clone(),
        false if spec.security.unmask_paths => Some(Vec::new()),
        false => Some(paths.iter().map(|path| (*path).to_owned()).collect()),
    };
    HostConfig {
        masked_paths: protected(&MASKED_PATHS, &written.masked_paths),
        readonly_paths: protected(&READ_ONLY_PATHS, &written.readonly_paths),
        network_mode: network_mode(config, &written.network_mode),
        links: given(
            config
                .links
                .iter()
                .map(|link| link_text(name, link))
                .collect(),
        ),
        runtime: or(&written.runtime, "runc"),
        ipc_mode: or(&written.ipc_mode, "private"),
        restart_policy: host_config::RestartPolicy {
            name: policy.to_owned(),
            maximum_retry_count: retries,
        },
        log_config: LogConfig {
            driver: or(&spec.logging.driver, "json-file"),
            config: spec.logging.options.clone(),
        },
        auto_remove: config.auto_remove,
        privileged: spec.privileged,
        readonly_rootfs: spec.read_only,
        shm_size: spec.shm_size.unwrap_or(SHM_BYTES),
        memory: limits.memory_bytes_max.unwrap_or(0),
        memory_reservation: limits.memory_bytes_reserved.unwrap_or(0),
        memory_swap: limits.memory_swap_bytes_max.unwrap_or(0),
        memory_swappiness: limits.memory_swappiness.map(i64::from),
        nano_cpus: limits.nano_cpus_max.filter(|_| !is_quota).unwrap_or(0),
        cpu_shares: limits.cpu_shares.unwrap_or(0),
        cpuset_cpus: or_empty(&limits.cpuset),
        pids_limit: limits.pids_max.map(i64::from),
        ..written
    }
}
