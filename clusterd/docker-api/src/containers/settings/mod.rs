//! Converts the body of `/containers/create` to the engine's settings. Pure.

mod host;
mod limits;
mod mounts;
mod network;

pub(super) use limits::Update;
pub(super) use network::EndpointSettings;

use crate::protocol::{ApiError, Result, refuse_unknown, typed};
use api::model::{ContainerSpec, HealthCheck, Labels};
use engine::{Config, Record};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::sync::Arc;

/// Looks up another container of the node.
type Find<'a> = &'a dyn Fn(&str) -> Option<Arc<Record>>;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Create {
    image: String,
    entrypoint: Option<Words>,
    cmd: Option<Words>,
    env: Vec<String>,
    labels: Labels,
    hostname: String,
    domainname: String,
    user: String,
    working_dir: String,
    tty: bool,
    open_stdin: bool,
    stdin_once: bool,
    stop_signal: String,
    stop_timeout: Option<i64>,
    healthcheck: Option<Check>,
    exposed_ports: Map<String, Value>,
    volumes: Map<String, Value>,
    network_disabled: bool,
    host_config: host::HostConfig,
    networking_config: network::NetworkingConfig,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Words {
    One(String),
    List(Vec<String>),
}

impl Words {
    fn into_list(self) -> Vec<String> {
        match self {
            Self::One(word) => vec![word],
            Self::List(words) => words,
        }
    }
}

/// Times are in nanoseconds.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Check {
    test: Vec<String>,
    interval: u64,
    timeout: u64,
    start_period: u64,
    start_interval: u64,
    retries: u32,
}

/// Returns `None` for zero and for an empty text or list, which stand for an absent setting in Docker's API.
fn given<T: Default + PartialEq>(value: T) -> Option<T> {
    (value != T::default()).then_some(value)
}

pub(super) fn config(request: Value, find: Find<'_>) -> Result<Config> {
    let mut body: Create = typed(&request)?;
    // These concern the client or a build. Some clients repeat the query in the body.
    for key in "AttachStdin AttachStdout AttachStderr ArgsEscaped OnBuild Shell name Name platform"
        .split(' ')
    {
        body.rest.remove(key);
    }
    refuse_unknown("Config", &body.rest)?;
    if !body.working_dir.is_empty() && !body.working_dir.starts_with('/') {
        return Err(ApiError::invalid(format!(
            "the working directory {:?} is invalid; use an absolute path",
            body.working_dir
        )));
    }
    let ms = |nanos: u64| given(nanos / 1_000_000);
    let spec = ContainerSpec {
        image: given(body.image).ok_or_else(|| ApiError::invalid("Config.Image is missing"))?,
        // A single empty word clears the image's entrypoint.
        entrypoint: body
            .entrypoint
            .map(Words::into_list)
            .map(|words| if words == [""] { Vec::new() } else { words }),
        command: body.cmd.map(Words::into_list).and_then(given),
        env: body.env,
        labels: body.labels,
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
        healthcheck: body.healthcheck.map(|check| HealthCheck {
            test: check.test,
            interval_ms: ms(check.interval),
            timeout_ms: ms(check.timeout),
            start_period_ms: ms(check.start_period),
            start_interval_ms: ms(check.start_interval),
            retries: given(check.retries),
        }),
        ..ContainerSpec::default()
    };
    let mut config = Config {
        spec,
        stdin_once: body.stdin_once,
        exposed: body.exposed_ports.keys().cloned().collect(),
        volumes: body.volumes.keys().cloned().collect(),
        request,
        ..Config::default()
    };
    body.host_config
        .apply(&mut config, body.networking_config, find)?;
    if body.network_disabled {
        config.network = engine::NetworkMode::None;
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn convert(host: Value) -> Result<Config> {
        config(json!({ "Image": "a", "HostConfig": host }), &|_| None)
    }

    #[test]
    fn a_setting_that_would_have_no_effect_is_refused_by_name() {
        for (host, name) in [
            (json!({ "BlkioWeight": 10 }), "HostConfig.BlkioWeight"),
            (
                json!({ "DeviceRequests": [{ "Count": -1 }] }),
                "HostConfig.DeviceRequests",
            ),
            (json!({ "IpcMode": "container:a" }), "IpcMode"),
            (json!({ "Runtime": "nvidia" }), "nvidia"),
            (json!({ "SecurityOpt": ["magic"] }), "magic"),
            (json!({ "Binds": ["/a:/b:fast"] }), "fast"),
            (json!({ "Binds": ["a/b:/b"] }), "absolute path"),
            (
                json!({ "Mounts": [{ "Type": "image", "Target": "/a" }] }),
                "image",
            ),
            (
                json!({ "PortBindings": { "80/tcp": [{ "HostPort": "70000" }] } }),
                "70000",
            ),
        ] {
            let message = convert(host).unwrap_err().message;
            assert!(message.contains(name), "{message}");
        }
    }

    #[test]
    fn the_zero_values_that_clients_send_set_nothing() {
        let zeros = json!({ "BlkioWeight": 0, "Memory": 0, "MemorySwappiness": -1, "PidsLimit": 0, "Dns": null, "IpcMode": "" });
        assert_eq!(
            convert(zeros).unwrap().spec,
            convert(json!({})).unwrap().spec
        );
    }
}
