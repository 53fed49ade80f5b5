//! `ContainerSpec` of a service. Its `Command` is the entrypoint, and its `Args` are the command.

use super::mounts;
use crate::protocol::Result;
use crate::swarm::fields::Fields;
use crate::swarm::object::{nanoseconds, without_empty};
use api::model::{
    ContainerSpec, DnsSettings, FILE_MODE, HealthCheck, HostEntry, PayloadFile, PayloadKey,
    PayloadKind, PayloadRef, SecurityOptions, Ulimit,
};
use data_encoding::BASE64;
use serde_json::{Value, json};

const UNCONFINED: &str = "unconfined";

pub(super) fn read(f: &mut Fields) -> Result<(ContainerSpec, Vec<PayloadRef>)> {
    f.only("Isolation", "default")?;
    let mut env: Vec<String> = f.get("Env")?;
    // Clients send a bare name for a variable that their own environment doesn't have.
    env.retain(|entry| entry.contains('='));
    let container = ContainerSpec {
        image: f.get("Image")?,
        labels: f.get("Labels")?,
        entrypoint: f
            .nonzero::<Vec<String>>("Command")?
            .map(|words| if words == [""] { Vec::new() } else { words }),
        command: f.nonzero("Args")?,
        hostname: f.nonzero("Hostname")?,
        env,
        working_dir: f.nonzero("Dir")?,
        user: f.nonzero("User")?,
        group_add: f.get("Groups")?,
        security: f.object("Privileges", read_privileges)?,
        init: f.get("Init")?,
        tty: f.get("TTY")?,
        stdin_open: f.get("OpenStdin")?,
        read_only: f.get("ReadOnly")?,
        mounts: f.objects("Mounts", mounts::read)?,
        stop_signal: f.nonzero("StopSignal")?,
        stop_grace_ms: f.duration_ms("StopGracePeriod")?,
        healthcheck: f.object("Healthcheck", read_check)?,
        extra_hosts: read_hosts(f)?,
        dns: f.object("DNSConfig", |dns| {
            Ok(DnsSettings {
                servers: dns.get("Nameservers")?,
                search: dns.get("Search")?,
                options: dns.get("Options")?,
            })
        })?,
        sysctls: f.get("Sysctls")?,
        cap_add: read_capabilities(f, "CapabilityAdd")?,
        cap_drop: read_capabilities(f, "CapabilityDrop")?,
        ulimits: f.objects("Ulimits", |limit| {
            Ok(Ulimit {
                name: limit.get("Name")?,
                soft: limit.get("Soft")?,
                hard: limit.get("Hard")?,
            })
        })?,
        oom_score_adj: f.nonzero("OomScoreAdj")?,
        ..ContainerSpec::default()
    };
    let mut payloads = f.objects("Secrets", |f| read_payload(f, PayloadKind::Secret))?;
    payloads.extend(f.objects("Configs", |f| read_payload(f, PayloadKind::Config))?);
    payloads.sort_by(|a, b| a.file.target.cmp(&b.file.target));
    Ok((container, payloads))
}

pub(super) fn show(spec: &ContainerSpec, payloads: &[PayloadRef]) -> Value {
    let hosts = spec
        .extra_hosts
        .iter()
        .map(|host| format!("{} {}", host.address, host.name));
    let ulimits = spec
        .ulimits
        .iter()
        .map(|limit| json!({"Name": limit.name, "Soft": limit.soft, "Hard": limit.hard}));
    let files = |kind| -> Value {
        payloads
            .iter()
            .filter(|payload| payload.file.source.kind == kind)
            .map(show_payload)
            .collect()
    };
    let dns = json!({"Nameservers": spec.dns.servers, "Search": spec.dns.search, "Options": spec.dns.options});
    without_empty(json!({
        "Image": spec.image,
        "Labels": (!spec.labels.is_empty()).then_some(&spec.labels),
        "Command": spec.entrypoint,
        "Args": spec.command,
        "Hostname": spec.hostname,
        "Env": spec.env,
        "Dir": spec.working_dir,
        "User": spec.user,
        "Groups": spec.group_add,
        "Privileges": show_privileges(&spec.security),
        "Init": spec.init,
        "TTY": spec.tty,
        "OpenStdin": spec.stdin_open,
        "ReadOnly": spec.read_only,
        "Mounts": spec.mounts.iter().map(mounts::show).collect::<Value>(),
        "StopSignal": spec.stop_signal,
        "StopGracePeriod": spec.stop_grace_ms.map(nanoseconds),
        "Healthcheck": spec.healthcheck.as_ref().map(show_check),
        "Hosts": hosts.collect::<Value>(),
        "DNSConfig": without_empty(dns),
        "Secrets": files(PayloadKind::Secret),
        "Configs": files(PayloadKind::Config),
        "Isolation": "default",
        "Sysctls": (!spec.sysctls.is_empty()).then_some(&spec.sysctls),
        "CapabilityAdd": show_capabilities(&spec.cap_add),
        "CapabilityDrop": show_capabilities(&spec.cap_drop),
        "Ulimits": ulimits.collect::<Value>(),
        "OomScoreAdj": spec.oom_score_adj,
    }))
}

/// Reads lines in the format of `/etc/hosts`.
fn read_hosts(fields: &mut Fields) -> Result<Vec<HostEntry>> {
    let mut hosts = Vec::new();
    for line in fields.get::<Vec<String>>("Hosts")? {
        let Some((address, names)) = line.trim().split_once(char::is_whitespace) else {
            return Err(fields.invalid("Hosts", format!("write {line:?} as \"ADDRESS NAME\"")));
        };
        hosts.extend(names.split_whitespace().map(|name| HostEntry {
            name: name.into(),
            address: address.into(),
        }));
    }
    Ok(hosts)
}

fn read_capabilities(fields: &mut Fields, key: &str) -> Result<Vec<String>> {
    let names: Vec<String> = fields.get(key)?;
    Ok(names
        .iter()
        .map(|name| name.to_uppercase().trim_start_matches("CAP_").to_owned())
        .collect())
}

fn show_capabilities(names: &[String]) -> Value {
    names
        .iter()
        .map(|name| {
            if name == "ALL" {
                name.clone()
            } else {
                format!("CAP_{name}")
            }
        })
        .collect()
}

fn read_check(fields: &mut Fields) -> Result<Option<HealthCheck>> {
    let check = HealthCheck {
        test: fields.get("Test")?,
        interval_ms: fields.nonzero_ms("Interval")?,
        timeout_ms: fields.nonzero_ms("Timeout")?,
        start_period_ms: fields.nonzero_ms("StartPeriod")?,
        start_interval_ms: fields.nonzero_ms("StartInterval")?,
        retries: fields.nonzero("Retries")?,
    };
    Ok((check != HealthCheck::default()).then_some(check))
}

fn show_check(check: &HealthCheck) -> Value {
    without_empty(json!({
        "Test": check.test,
        "Interval": check.interval_ms.map(nanoseconds),
        "Timeout": check.timeout_ms.map(nanoseconds),
        "StartPeriod": check.start_period_ms.map(nanoseconds),
        "StartInterval": check.start_interval_ms.map(nanoseconds),
        "Retries": check.retries,
    }))
}

fn read_privileges(fields: &mut Fields) -> Result<SecurityOptions> {
    let seccomp = fields.object("Seccomp", |f| match f.get::<String>("Mode")?.as_str() {
        "" | "default" => Ok(None),
        UNCONFINED => Ok(Some(UNCONFINED.to_owned())),
        "custom" => {
            let profile = BASE64.decode(f.get::<String>("Profile")?.as_bytes()).ok();
            let profile = profile.and_then(|bytes| String::from_utf8(bytes).ok());
            profile
                .map(Some)
                .ok_or_else(|| f.invalid("Profile", "expected JSON in base64"))
        }
        _ => Err(f.invalid("Mode", "use default, unconfined or custom")),
    })?;
    let apparmor = fields.object("AppArmor", |f| match f.get::<String>("Mode")?.as_str() {
        "" | "default" => Ok(None),
        "disabled" => Ok(Some(UNCONFINED.to_owned())),
        _ => Err(f.invalid("Mode", "use default or disabled")),
    })?;
    Ok(SecurityOptions {
        seccomp,
        apparmor,
        no_new_privileges: fields.get("NoNewPrivileges")?,
        ..SecurityOptions::default()
    })
}

fn show_privileges(security: &SecurityOptions) -> Option<Value> {
    let seccomp = security.seccomp.as_deref().map(|profile| match profile {
        UNCONFINED => json!({"Mode": UNCONFINED}),
        _ => json!({"Mode": "custom", "Profile": BASE64.encode(profile.as_bytes())}),
    });
    let apparmor =
        (security.apparmor.as_deref() == Some(UNCONFINED)).then(|| json!({"Mode": "disabled"}));
    let shown = json!({"Seccomp": seccomp, "AppArmor": apparmor, "NoNewPrivileges": security.no_new_privileges});
    (*security != SecurityOptions::default()).then(|| without_empty(shown))
}

/// Returns the keys of the id and the name in a reference.
fn payload_keys(kind: PayloadKind) -> (&'static str, &'static str) {
    match kind {
        PayloadKind::Secret => ("SecretID", "SecretName"),
        PayloadKind::Config => ("ConfigID", "ConfigName"),
    }
}

fn read_payload(fields: &mut Fields, kind: PayloadKind) -> Result<PayloadRef> {
    let (id_key, name_key) = payload_keys(kind);
    let payload = fields
        .get::<String>(id_key)?
        .parse()
        .map_err(|error| fields.invalid(id_key, error))?;
    let name: String = fields.get(name_key)?;
    let owner = |file: &mut Fields, key| -> Result<u32> {
        let text = file.nonzero::<String>(key)?;
        text.map_or(Ok(0), |text| {
            text.parse()
                .map_err(|_| file.invalid(key, "expected a number"))
        })
    };
    let file = fields.object("File", |file| {
        Ok(PayloadFile {
            target: kind.target(file.nonzero::<String>("Name")?.as_ref().unwrap_or(&name)),
            uid: owner(file, "UID")?,
            gid: owner(file, "GID")?,
            mode: file.get::<Option<u32>>("Mode")?.unwrap_or(FILE_MODE),
            source: PayloadKey { kind, name },
        })
    })?;
    Ok(PayloadRef { payload, file })
}

fn show_payload(reference: &PayloadRef) -> Value {
    let PayloadFile {
        source,
        target,
        uid,
        gid,
        mode,
    } = &reference.file;
    let (id_key, name_key) = payload_keys(source.kind);
    let relative = target
        .strip_prefix("/run/secrets/")
        .filter(|_| source.kind == PayloadKind::Secret);
    json!({
        id_key: reference.payload,
        name_key: source.name,
        "File": {"Name": relative.unwrap_or(target), "UID": uid.to_string(), "GID": gid.to_string(), "Mode": mode},
    })
}
