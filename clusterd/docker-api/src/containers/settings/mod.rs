//! Converts between Docker's settings of a container and the engine's. Pure.
//!
//! The engine keeps the request beside its own settings, so that [`read_back`] can return each field as it was written.

mod host;
mod limits;
mod mounts;
mod network;
pub(crate) mod read_back;
#[cfg(test)]
mod tests;

pub(super) use limits::Update;
pub(super) use network::{endpoint, link_text};

use crate::protocol::{ApiError, Result};
use api::model::{ContainerSpec, HealthCheck};
use docker_types::container::{Create, Set};
use docker_types::models::HealthConfig;
use engine::{Config, Record};
use serde_json::Value;
use std::sync::Arc;

const NANOS_PER_MS: u64 = 1_000_000;

/// Looks up another container of the node.
type Find<'a> = &'a dyn Fn(&str) -> Option<Arc<Record>>;

/// Returns `None` for zero and for an empty text or list, which stand for an absent setting in Docker's API.
fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

/// Returns a list or map, which is empty if it is absent.
fn or_empty<T: Clone + Default>(value: &Option<T>) -> T {
    value.clone().unwrap_or_default()
}

/// Refuses a setting that would change isolation, data or reachability.
fn unsupported(setting: &str) -> ApiError {
    ApiError::invalid(format!(
        "clusterd does not support {setting}; leave the setting out"
    ))
}

/// Reads the body of `/containers/create`.
pub(crate) fn read(body: &Value) -> Result<Create> {
    Create::read(body).map_err(|error| ApiError::invalid(format!("invalid request: {error}")))
}

/// Returns a warning for each setting that is stored and has no effect.
pub(super) fn warnings(request: &Create) -> Vec<String> {
    let mut warnings = limits::warnings(&request.host_config);
    for (network, endpoint) in &request.networking_config.endpoints_config {
        let options = endpoint.driver_opts.iter().flatten();
        warnings.extend(options.map(|(key, _)| {
            format!("The driver option {key} for the network {network} has no effect in clusterd")
        }));
    }
    warnings
}

/// Refuses a variable that no process can have.
pub(super) fn check_env(env: &[String]) -> Result<()> {
    let is_invalid =
        |entry: &&String| entry.is_empty() || entry.starts_with('=') || entry.contains('\0');
    env.iter().find(is_invalid).map_or(Ok(()), |entry| {
        Err(ApiError::invalid(format!(
            "invalid environment variable: {entry:?}; write NAME=VALUE"
        )))
    })
}

pub(crate) fn config(request: &Create, find: Find<'_>) -> Result<Config> {
    let body = request.config.clone();
    if !body.working_dir.is_empty() && !body.working_dir.starts_with('/') {
        return Err(ApiError::invalid(format!(
            "the working directory '{}' is invalid, it needs to be an absolute path",
            body.working_dir
        )));
    }
    let spec = ContainerSpec {
        image: given(body.image).ok_or_else(|| ApiError::invalid("Config.Image is missing"))?,
        // A single empty word clears the image's entrypoint.
        entrypoint: body
            .entrypoint
            .map(|words| if words.0 == [""] { Vec::new() } else { words.0 }),
        command: body.cmd.and_then(|words| given(words.0)),
        env: body.env.unwrap_or_default(),
        labels: body.labels.unwrap_or_default(),
        hostname: given(body.hostname),
        domainname: given(body.domainname),
        user: given(body.user),
        working_dir: given(body.working_dir),
        tty: body.tty,
        stdin_open: body.open_stdin,
        stop_signal: given(body.stop_signal),
        stop_grace_ms: body
            .stop_timeout
            .map(|seconds| u64::from(u32::try_from(seconds).unwrap_or(u32::MAX)) * 1000),
        healthcheck: body.healthcheck.map(health_check).transpose()?,
        ..ContainerSpec::default()
    };
    check_env(&spec.env)?;
    let keys = |set: Option<Set>| set.unwrap_or_default().into_keys().collect();
    let mut config = Config {
        spec,
        stdin_once: body.stdin_once,
        exposed: keys(body.exposed_ports),
        volumes: keys(body.volumes),
        ..Config::default()
    };
    read_back::store(request, &mut config);
    host::apply(&request.host_config, &mut config, find)?;
    network::apply(request, &mut config)?;
    Ok(config)
}

fn health_check(check: HealthConfig) -> Result<HealthCheck> {
    let ms = |name: &str, nanos: Option<i64>| match u64::try_from(nanos.unwrap_or(0)) {
        Ok(nanos @ (0 | NANOS_PER_MS..)) => Ok(given(nanos / NANOS_PER_MS)),
        _ => Err(ApiError::invalid(format!(
            "{name} in Healthcheck cannot be less than 1ms; its unit is the nanosecond"
        ))),
    };
    let retries = u32::try_from(check.retries.unwrap_or(0)).map_err(|_| {
        ApiError::invalid("Retries in Healthcheck cannot be negative or have more than 32 bits")
    })?;
    Ok(HealthCheck {
        test: check.test.unwrap_or_default(),
        interval_ms: ms("Interval", check.interval)?,
        timeout_ms: ms("Timeout", check.timeout)?,
        start_period_ms: ms("StartPeriod", check.start_period)?,
        start_interval_ms: ms("StartInterval", check.start_interval)?,
        retries: given(retries),
    })
}
