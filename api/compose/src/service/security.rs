//! Keys about a container's rights and namespaces.

use super::Scope;
use crate::field::{Field, Report};
use crate::keys;
use crate::node_path;
use api::model::{ContainerSpec, SecurityOptions};
use api::yaml::shorten;

/// Maximum size of a seccomp profile in bytes. Docker's default one has 15 KB.
const SECCOMP_LIMIT: usize = 256 << 10;

/// Linux capabilities, without `CAP_`.
const CAPABILITIES: [&str; 42] = [
    "ALL",
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "AUDIT_WRITE",
    "BLOCK_SUSPEND",
    "BPF",
    "CHECKPOINT_RESTORE",
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "PERFMON",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYSLOG",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_CHROOT",
    "SYS_MODULE",
    "SYS_NICE",
    "SYS_PACCT",
    "SYS_PTRACE",
    "SYS_RAWIO",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "WAKE_ALARM",
];

/// Reads one of the keys. Returns false for any other key.
pub(super) fn read(
    scope: &Scope<'_, '_>,
    report: &mut Report<'_>,
    key: &Field<'_>,
    container: &mut ContainerSpec,
) -> bool {
    let spaces = &mut container.host_namespaces;
    match key.key {
        "privileged" => container.privileged = key.flag(report).unwrap_or_default(),
        "read_only" => container.read_only = key.flag(report).unwrap_or_default(),
        "cap_add" => container.cap_add = capabilities(report, key),
        "cap_drop" => container.cap_drop = capabilities(report, key),
        "security_opt" => container.security = options(scope, report, key),
        // Read by `namespaces`.
        "pid" | "ipc" if super::namespaces::other_service(key).is_some() => {}
        "pid" => spaces.pid = namespace(report, key, &["private"]),
        // Other containers can always join the namespace, so `shareable` is the same as `private`.
        "ipc" => spaces.ipc = namespace(report, key, &["private", "shareable", "none"]),
        "uts" => spaces.uts = namespace(report, key, &["private"]),
        "cgroup" => spaces.cgroup = namespace(report, key, &["private"]),
        // Containers run in the node's user namespace anyway.
        "userns_mode" => {
            namespace(report, key, &[]);
        }
        _ => return false,
    }
    true
}

/// Returns true if the container uses the node's namespace. `own` are the other values that work.
fn namespace(report: &mut Report<'_>, key: &Field<'_>, own: &[&str]) -> bool {
    let text = key.text(report, "host").unwrap_or_default();
    if text == "host" {
        return true;
    }
    if text.is_empty() || own.contains(&text) {
        if text == "none" {
            report.warn(
                key,
                "none is read as private: the container has a /dev/shm of its own".to_owned(),
            );
        }
        return false;
    }
    let shown = shorten(text);
    if text.starts_with("service:") || text.starts_with("container:") {
        report.refuse_with(
            key,
            format!("{shown:?}: containers can't share this namespace, so they wouldn't see each other in it"),
            "run both programs in one container, or use host for both services",
        );
    } else {
        let all = [&["host"], own].concat().join(" or ");
        report.refuse(key, format!("expected {all}, found {shown:?}"));
    }
    false
}

/// Returns the names in capital letters and without `CAP_`.
fn capabilities(report: &mut Report<'_>, field: &Field<'_>) -> Vec<String> {
    let mut all = Vec::new();
    for (item, text) in field.strings(report, "a list of capabilities") {
        let upper = text.trim().to_ascii_uppercase();
        let name = upper.strip_prefix("CAP_").unwrap_or(&upper).to_owned();
        if !CAPABILITIES.contains(&name.as_str()) {
            let problem = format!("{:?} is not a capability", shorten(&text));
            match keys::nearest(&name, &CAPABILITIES) {
                Some(near) => report.refuse_with(&item, problem, format!("did you mean {near}?")),
                None => report.refuse(&item, problem),
            }
        } else if !all.contains(&name) {
            all.push(name);
        }
    }
    all.sort();
    all
}

/// Reads `security_opt:`, a list of `NAME=VALUE` or, as in old files, `NAME:VALUE`.
fn options(scope: &Scope<'_, '_>, report: &mut Report<'_>, field: &Field<'_>) -> SecurityOptions {
    let mut options = SecurityOptions::default();
    for (item, text) in field.strings(report, "a list of options") {
        let split = text.find(['=', ':']).unwrap_or(text.len());
        let (name, value) = text.split_at(split);
        let value = value.get(1..).unwrap_or_default();
        match (name, value) {
            ("no-new-privileges", "" | "true") => options.no_new_privileges = true,
            ("no-new-privileges", "false") => options.no_new_privileges = false,
            ("seccomp", "unconfined") => options.seccomp = Some(value.into()),
            ("seccomp", "builtin") => options.seccomp = None,
            ("seccomp", path) if !path.is_empty() => {
                options.seccomp = seccomp(scope, report, &item, path);
            }
            ("apparmor", profile) if !profile.is_empty() => options.apparmor = Some(profile.into()),
            ("label", label) if !label.is_empty() => options.selinux.push(label.into()),
            ("systempaths", "unconfined") => options.unmask_paths = true,
            _ => report.refuse_with(
                &item,
                format!("{:?} is not a known security option", shorten(&text)),
                "use no-new-privileges, seccomp=, apparmor=, label= or systempaths=unconfined",
            ),
        }
    }
    options
}

/// Returns the content of a seccomp profile, which is read from the deploying machine.
fn seccomp(
    scope: &Scope<'_, '_>,
    report: &mut Report<'_>,
    item: &Field<'_>,
    written: &str,
) -> Option<String> {
    let path = node_path::absolute(scope.input, written)
        .map_err(|(problem, cure)| report.refuse_with(item, problem, cure))
        .ok()?;
    let shown = path.display();
    let content = match (scope.input.read_file)(&path, SECCOMP_LIMIT) {
        Ok(content) if content.len() > SECCOMP_LIMIT => {
            report.refuse(
                item,
                format!("the seccomp profile {shown} has more than {SECCOMP_LIMIT} bytes"),
            );
            return None;
        }
        Ok(content) => content,
        Err(error) => {
            report.refuse_with(
                item,
                format!("can't read the seccomp profile {shown}: {error}"),
                "relative paths start at the Compose file's folder",
            );
            return None;
        }
    };
    match serde_json::from_slice::<serde_json::Map<String, serde_json::Value>>(&content) {
        Ok(profile) => Some(serde_json::Value::Object(profile).to_string()),
        Err(error) => {
            report.refuse(
                item,
                format!("{shown} is not a seccomp profile in JSON: {error}"),
            );
            None
        }
    }
}
