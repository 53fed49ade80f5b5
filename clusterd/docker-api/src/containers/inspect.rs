//! `/containers/X/json`. Its `Config` and `HostConfig` are valid input of `/containers/create`.

use super::describe;
use super::settings::read_back;
use crate::Api;
use crate::protocol::{Request, time};
use docker_types::container::{self, Details, GraphDriver, Health};
use docker_types::endpoint::NetworkSettings;
use docker_types::host_config::{HostConfig, HostPort};
use docker_types::models::HealthcheckResult;
use engine::{Container, HealthResult, Record, State, Status};
use std::collections::BTreeMap;
use std::path::Path;

/// Blocks.
pub(super) fn inspect(api: &Api, container: &Container, request: &Request) -> Details {
    let (record, dir) = (container.record(), &container.dir);
    let mut args = record.args().into_iter().map(str::to_owned);
    let (mut config, mut host_config) =
        read_back::settings(&record.config, &record.name, record.hostname());
    if record.is_task() {
        add_ports_of_task(&record, &mut config, &mut host_config);
    }
    let (size_rw, size_root_fs) = request
        .flag("size")
        .then(|| describe::sizes(api, container))
        .unzip();
    Details {
        id: record.id.clone(),
        name: format!("/{}", record.name),
        created: time::format(record.created),
        path: args.next().unwrap_or_default(),
        args: args.collect(),
        image: record.image_id.clone(),
        state: state(&record.state),
        restart_count: record.state.restarts,
        config,
        host_config,
        network_settings: network_settings(&record, request.version),
        mounts: describe::mounts(api, &record),
        resolv_conf_path: text(&dir.etc().join("resolv.conf")),
        hostname_path: text(&dir.etc().join("hostname")),
        hosts_path: text(&dir.etc().join("hosts")),
        log_path: text(&dir.log()),
        driver: "overlay2".into(),
        graph_driver: GraphDriver {
            name: "overlay2".into(),
            data: [
                ("MergedDir".into(), text(&dir.rootfs())),
                ("UpperDir".into(), text(&dir.upper())),
            ]
            .into(),
        },
        platform: "linux".into(),
        app_armor_profile: record
            .config
            .spec
            .security
            .apparmor
            .clone()
            .unwrap_or_default(),
        size_rw,
        size_root_fs,
        ..Details::default()
    }
}

/// Fills `ExposedPorts` and `PortBindings`, which other containers have from their request.
fn add_ports_of_task(record: &Record, config: &mut container::Config, host: &mut HostConfig) {
    let exposed = describe::exposed(record);
    if !exposed.is_empty() {
        config.exposed_ports = Some(container::set_of(&exposed));
    }
    for port in describe::published_of_task(record) {
        let hosts = host
            .port_bindings
            .entry(describe::port_name(&port))
            .or_default();
        hosts.push(HostPort {
            host_ip: port
                .host_addr
                .map(|addr| addr.to_string())
                .unwrap_or_default(),
            host_port: port.host_port.to_string(),
        });
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

fn state(state: &State) -> container::State {
    let at = |at: Option<_>| at.map_or_else(|| time::NEVER.to_owned(), time::format);
    let check = |check: &HealthResult| HealthcheckResult {
        start: Some(check.start.to_string()),
        end: Some(check.end.to_string()),
        exit_code: Some(check.exit_code.into()),
        output: Some(check.output.clone()),
    };
    container::State {
        status: describe::status(state.status).into(),
        running: state.status.is_active(),
        paused: state.status == Status::Paused,
        restarting: state.status == Status::Restarting,
        oom_killed: state.oom_killed,
        dead: false,
        pid: state.pid,
        exit_code: if state.status.has_process() {
            0
        } else {
            state.exit_code
        },
        error: state.error.clone(),
        started_at: at(state.started),
        finished_at: at(state.finished),
        health: state.health.as_ref().map(|health| Health {
            status: health.status.as_str().into(),
            failing_streak: health.failures,
            log: health.log.iter().map(check).collect(),
        }),
    }
}

fn network_settings(record: &Record, version: u32) -> NetworkSettings {
    let mut ports: BTreeMap<String, Option<Vec<HostPort>>> = BTreeMap::new();
    for port in describe::ports(record) {
        let hosts = ports.entry(describe::port_name(&port)).or_default();
        if port.host_port != 0 {
            hosts.get_or_insert_default().push(HostPort {
                host_ip: describe::host_addr(&port),
                host_port: port.host_port.to_string(),
            });
        }
    }
    let (default, sandbox) = (
        describe::addresses(record, "bridge"),
        record.state.sandbox.as_ref(),
    );
    NetworkSettings {
        ports,
        networks: describe::networks(record, version),
        sandbox_key: sandbox
            .map(|sandbox| text(&sandbox.netns))
            .unwrap_or_default(),
        mac_address: default.mac_address,
        network_id: default.network_id,
        endpoint_id: default.endpoint_id,
        gateway: default.gateway,
        ip_address: default.ip_address,
        ip_prefix_len: default.ip_prefix_len,
        ..NetworkSettings::default()
    }
}
