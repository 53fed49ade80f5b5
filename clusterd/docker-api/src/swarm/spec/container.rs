//! `ContainerSpec` of a service. Its `Command` is the entrypoint, and its `Args` are the command.

use super::{mounts, security};
use crate::protocol::Result;
use crate::swarm::values::{duration_ms, invalid, nanoseconds, nonzero, positive, positive_ms};
use api::model::{
    ContainerSpec, DnsSettings, FILE_MODE, HealthCheck, HostEntry, PayloadFile, PayloadKey,
    PayloadKind, PayloadRef, Ulimit,
};
use docker_types::models::{HealthConfig, ResourcesUlimits, TaskSpecContainerSpecFile as File};
use docker_types::swarm::{self as docker, ConfigReference, DnsConfig, SecretReference};

pub(super) fn read(mut body: docker::ContainerSpec) -> Result<(ContainerSpec, Vec<PayloadRef>)> {
    if !["", "default", "process"].contains(&body.isolation.to_lowercase().as_str()) {
        let problem = format!("{:?} exists only on Windows; use default", body.isolation);
        return Err(invalid("ContainerSpec.Isolation", problem));
    }
    // Clients send a bare name for a variable that their own environment doesn't have.
    body.env.retain(|entry| entry.contains('='));
    let dns = body.dns_config.unwrap_or_default();
    let ulimits = body.ulimits.into_iter().map(|limit| Ulimit {
        name: limit.name.unwrap_or_default(),
        soft: limit.soft.unwrap_or_default(),
        hard: limit.hard.unwrap_or_default(),
    });
    let container = ContainerSpec {
        image: body.image,
        labels: body.labels,
        entrypoint: nonzero(body.command)
            .map(|words| if words == [""] { Vec::new() } else { words }),
        command: nonzero(body.args),
        hostname: nonzero(body.hostname),
        env: body.env,
        working_dir: nonzero(body.dir),
        user: nonzero(body.user),
        group_add: body.groups,
        security: security::read(body.privileges.unwrap_or_default())?,
        init: body.init.unwrap_or_default(),
        tty: body.tty,
        stdin_open: body.open_stdin,
        read_only: body.read_only,
        mounts: body
            .mounts
            .into_iter()
            .map(mounts::read)
            .collect::<Result<_>>()?,
        stop_signal: nonzero(body.stop_signal),
        stop_grace_ms: duration_ms("ContainerSpec.StopGracePeriod", body.stop_grace_period)?,
        healthcheck: nonzero(read_check(body.healthcheck.unwrap_or_default())?),
        extra_hosts: read_hosts(&body.hosts)?,
        dns: DnsSettings {
            servers: dns.nameservers,
            search: dns.search,
            options: dns.options,
        },
        sysctls: body.sysctls,
        cap_add: security::read_capabilities(&body.capability_add),
        cap_drop: security::read_capabilities(&body.capability_drop),
        ulimits: ulimits.collect(),
        oom_score_adj: nonzero(body.oom_score_adj),
        ..ContainerSpec::default()
    };
    let secrets = body.secrets.into_iter();
    let secrets = secrets.map(|one| read_payload(PayloadKind::Secret, &one.id, one.name, one.file));
    let configs = body.configs.into_iter().filter(|one| one.runtime.is_none());
    let configs = configs.map(|one| read_payload(PayloadKind::Config, &one.id, one.name, one.file));
    let mut payloads = secrets.chain(configs).collect::<Result<Vec<_>>>()?;
    payloads.sort_by(|a, b| a.file.target.cmp(&b.file.target));
    Ok((container, payloads))
}

pub(super) fn show(spec: &ContainerSpec, payloads: &[PayloadRef]) -> docker::ContainerSpec {
    let hosts = spec.extra_hosts.iter();
    let ulimits = spec.ulimits.iter().map(|limit| ResourcesUlimits {
        name: Some(limit.name.clone()),
        soft: Some(limit.soft),
        hard: Some(limit.hard),
    });
    let files = |kind| {
        let of_kind = payloads
            .iter()
            .filter(move |one| one.file.source.kind == kind);
        of_kind.map(|one| {
            (
                one.payload.to_string(),
                one.file.source.name.clone(),
                Some(show_file(&one.file)),
            )
        })
    };
    let secrets =
        files(PayloadKind::Secret).map(|(id, name, file)| SecretReference { file, id, name });
    let configs = files(PayloadKind::Config).map(|(id, name, file)| ConfigReference {
        file,
        runtime: None,
        id,
        name,
    });
    docker::ContainerSpec {
        image: spec.image.clone(),
        labels: spec.labels.clone(),
        // One empty word clears the image's entrypoint.
        command: spec.entrypoint.clone().map_or(Vec::new(), |words| {
            nonzero(words).unwrap_or(vec![String::new()])
        }),
        args: spec.command.clone().unwrap_or_default(),
        hostname: spec.hostname.clone().unwrap_or_default(),
        env: spec.env.clone(),
        dir: spec.working_dir.clone().unwrap_or_default(),
        user: spec.user.clone().unwrap_or_default(),
        groups: spec.group_add.clone(),
        privileges: nonzero(security::show(&spec.security)),
        init: nonzero(spec.init),
        tty: spec.tty,
        open_stdin: spec.stdin_open,
        read_only: spec.read_only,
        mounts: spec.mounts.iter().map(mounts::show).collect(),
        stop_signal: spec.stop_signal.clone().unwrap_or_default(),
        stop_grace_period: spec.stop_grace_ms.map(nanoseconds),
        healthcheck: spec.healthcheck.as_ref().map(show_check),
        hosts: hosts
            .map(|host| format!("{} {}", host.address, host.name))
            .collect(),
        dns_config: Some(DnsConfig {
            nameservers: spec.dns.servers.clone(),
            search: spec.dns.search.clone(),
            options: spec.dns.options.clone(),
        }),
        secrets: secrets.collect(),
        configs: configs.collect(),
        isolation: "default".into(),
        sysctls: spec.sysctls.clone(),
        capability_add: security::show_capabilities(&spec.cap_add),
        capability_drop: security::show_capabilities(&spec.cap_drop),
        ulimits: ulimits.collect(),
        oom_score_adj: spec.oom_score_adj.unwrap_or_default(),
    }
}

/// Reads lines in the format of `/etc/hosts`.
fn read_hosts(lines: &[String]) -> Result<Vec<HostEntry>> {
    let mut hosts = Vec::new();
    for line in lines {
        let Some((address, names)) = line.trim().split_once(char::is_whitespace) else {
            return Err(invalid(
                "ContainerSpec.Hosts",
                format!("write {line:?} as \"ADDRESS NAME\""),
            ));
        };
        hosts.extend(names.split_whitespace().map(|name| HostEntry {
            name: name.into(),
            address: address.into(),
        }));
    }
    Ok(hosts)
}

fn read_check(check: HealthConfig) -> Result<HealthCheck> {
    Ok(HealthCheck {
        test: check.test.unwrap_or_default(),
        interval_ms: positive_ms("Healthcheck.Interval", check.interval)?,
        timeout_ms: positive_ms("Healthcheck.Timeout", check.timeout)?,
        start_period_ms: positive_ms("Healthcheck.StartPeriod", check.start_period)?,
        start_interval_ms: positive_ms("Healthcheck.StartInterval", check.start_interval)?,
        retries: positive("Healthcheck.Retries", check.retries)?,
    })
}

fn show_check(check: &HealthCheck) -> HealthConfig {
    HealthConfig {
        test: nonzero(check.test.clone()),
        interval: check.interval_ms.map(nanoseconds),
        timeout: check.timeout_ms.map(nanoseconds),
        start_period: check.start_period_ms.map(nanoseconds),
        start_interval: check.start_interval_ms.map(nanoseconds),
        retries: check.retries.map(i64::from),
    }
}

fn read_payload(
    kind: PayloadKind,
    id: &str,
    name: String,
    file: Option<File>,
) -> Result<PayloadRef> {
    let file = file.unwrap_or_default();
    let what = format!("{kind} {name}");
    let owner = |text: Option<String>| {
        let number = text.and_then(nonzero).map_or(Ok(0), |text| text.parse());
        number.map_err(|_| invalid(&what, "give File.UID and File.GID as numbers"))
    };
    Ok(PayloadRef {
        payload: id.parse().map_err(|error| invalid(&what, error))?,
        file: PayloadFile {
            target: kind.target(file.name.and_then(nonzero).as_ref().unwrap_or(&name)),
            uid: owner(file.uid)?,
            gid: owner(file.gid)?,
            mode: file.mode.unwrap_or(FILE_MODE),
            source: PayloadKey { kind, name },
        },
        templating: None,
    })
}

fn show_file(file: &PayloadFile) -> File {
    let relative = file.target.strip_prefix("/run/secrets/");
    let relative = relative.filter(|_| file.source.kind == PayloadKind::Secret);
    File {
        name: Some(relative.unwrap_or(&file.target).into()),
        uid: Some(file.uid.to_string()),
        gid: Some(file.gid.to_string()),
        mode: Some(file.mode),
    }
}
