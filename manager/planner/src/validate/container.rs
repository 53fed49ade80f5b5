//! Validation of containers' settings. The limits keep the state small, and invalid values away from nodes' files such as
//! `/etc/hosts`. Whether a node can apply a setting is decided there.

use super::{Problems, TEXT_MAX, bounded, is_path, labels, mounts, shown};
use api::model::{ContainerSpec, DnsSettings, LogSettings, Resources, SecurityOptions};
use api::template;
use std::net::IpAddr;

/// Maximum length of a line of text.
const LINE_MAX: usize = 4_096;
/// Maximum size of a seccomp profile. Docker's default one has 15 KB.
const SECCOMP_MAX: usize = 256 << 10;
/// Minimum of a memory limit, the same as Docker's: no container starts with less.
const MEMORY_MIN: u64 = 6 << 20;
/// Maximum of a grace period: a day.
const GRACE_MAX_MS: u64 = 86_400_000;

/// Replaces the placeholders in a text by valid examples. Returns nothing if one is unknown, which is a problem.
pub(super) fn example(what: &str, text: &str, problems: &mut Problems) -> Option<String> {
    match template::example(text) {
        Ok(text) => Some(text),
        Err(problem) => {
            problems.push(format!("{what}: {problem}"));
            None
        }
    }
}

/// Checks that a text is a single line of limited length.
pub(super) fn line(what: &str, setting: &str, text: &str, problems: &mut Problems) {
    if text.len() > LINE_MAX || text.contains(char::is_control) {
        problems.push(format!(
            "{what}: {setting} {:?} is longer than {LINE_MAX} bytes or contains control characters",
            shown(text)
        ));
    }
}

/// Checks that a text is a single word of limited length.
fn word(what: &str, setting: &str, text: &str, problems: &mut Problems) {
    if text.is_empty() || text.contains(char::is_whitespace) {
        problems.push(format!(
            "{what}: {setting} {:?} is empty or contains spaces",
            shown(text)
        ));
    }
    line(what, setting, text, problems);
}

/// Checks a container.
pub(super) fn container(what: &str, spec: &ContainerSpec, problems: &mut Problems) {
    let image = &spec.image;
    if image.is_empty()
        || image.len() > 512
        || image.contains(|c: char| c.is_whitespace() || c.is_control())
    {
        problems.push(format!(
            "{what}: {:?} is not an image reference",
            shown(image)
        ));
    }
    if let Some(platform) = &spec.platform {
        word(what, "platform", platform, problems);
    }
    labels(what, &spec.labels, problems);
    process(what, spec, problems);
    mounts::mounts(what, &spec.mounts, problems);
    names(what, spec, problems);
    dns(what, &spec.dns, problems);
    rights(what, spec, problems);
    security(what, &spec.security, problems);
    resources(what, &spec.resources, problems);
    logging(what, &spec.logging, problems);
}

/// Checks the first process and its environment.
fn process(what: &str, spec: &ContainerSpec, problems: &mut Problems) {
    for (list, words) in [("entrypoint", &spec.entrypoint), ("command", &spec.command)] {
        let words = words.as_deref().unwrap_or_default();
        bounded(what, list, words.len(), problems);
        if words
            .iter()
            .any(|word| word.contains('\0') || word.len() > TEXT_MAX)
        {
            problems.push(format!(
                "{what}: a word of its {list} contains a NUL character or is too long"
            ));
        }
    }
    bounded(what, "environment variables", spec.env.len(), problems);
    for entry in &spec.env {
        let key = entry.split('=').next().unwrap_or_default();
        if key.is_empty() || !entry.contains('=') || entry.contains('\0') || entry.len() > TEXT_MAX
        {
            let shown: String = entry.chars().take(40).collect();
            problems.push(format!(
                "{what}: environment entry {shown:?} is not KEY=value"
            ));
        } else if let Err(problem) = template::check(entry) {
            problems.push(format!(
                "{what}: environment variable {}: {problem}",
                shown(key)
            ));
        }
    }
    if let Some(path) = spec.working_dir.as_deref().filter(|path| !is_path(path)) {
        let path = shown(path);
        problems.push(format!(
            "{what}: working directory {path:?} is not an absolute path"
        ));
    }
    for user in spec.user.iter().chain(&spec.group_add) {
        word(what, "user or group", user, problems);
    }
    bounded(what, "groups", spec.group_add.len(), problems);
    if let Some(signal) = &spec.stop_signal {
        word(what, "stop signal", signal, problems);
    }
    if spec.stop_grace_ms.is_some_and(|ms| ms > GRACE_MAX_MS) {
        problems.push(format!(
            "{what}: the stop grace period is longer than a day"
        ));
    }
    bounded(what, "ulimits", spec.ulimits.len(), problems);
    for limit in &spec.ulimits {
        word(what, "ulimit", &limit.name, problems);
        let (soft, hard) = (limit.soft, limit.hard);
        if soft < -1 || hard < -1 || (hard != -1 && (soft > hard || soft == -1)) {
            problems.push(format!(
                "{what}: ulimit {}: the soft limit {soft} is above the hard limit {hard}; -1 means no limit",
                shown(&limit.name)
            ));
        }
    }
}

/// Checks host names, which become lines of the container's `/etc/hosts`.
fn names(what: &str, spec: &ContainerSpec, problems: &mut Problems) {
    for (setting, name) in [
        ("hostname", &spec.hostname),
        ("domainname", &spec.domainname),
    ] {
        let Some(name) = name.as_deref().filter(|name| !name.is_empty()) else {
            continue;
        };
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let example = example(what, name, problems);
        if example.is_some_and(|name| name.len() > 253 || !name.chars().all(is_allowed)) {
            problems.push(format!(
                "{what}: {setting} {:?} is not a host name",
                shown(name)
            ));
        }
    }
    bounded(what, "extra hosts", spec.extra_hosts.len(), problems);
    for host in &spec.extra_hosts {
        word(what, "extra host", &host.name, problems);
        if host.address != "host-gateway" && host.address.parse::<IpAddr>().is_err() {
            problems.push(format!(
                "{what}: extra host {}: {:?} is not an IP address",
                shown(&host.name),
                shown(&host.address)
            ));
        }
    }
}

/// Checks DNS settings, which become lines of the container's `/etc/resolv.conf`.
fn dns(what: &str, dns: &DnsSettings, problems: &mut Problems) {
    for (setting, list) in [
        ("DNS server", &dns.servers),
        ("DNS search domain", &dns.search),
        ("DNS option", &dns.options),
    ] {
        bounded(what, &format!("{setting}s"), list.len(), problems);
        for text in list {
            word(what, setting, text, problems);
        }
    }
    for server in dns
        .servers
        .iter()
        .filter(|text| text.parse::<IpAddr>().is_err())
    {
        problems.push(format!(
            "{what}: DNS server {:?} is not an IP address",
            shown(server)
        ));
    }
}

/// Checks capabilities, kernel parameters and devices.
fn rights(what: &str, spec: &ContainerSpec, problems: &mut Problems) {
    bounded(
        what,
        "capabilities",
        spec.cap_add.len() + spec.cap_drop.len(),
        problems,
    );
    for capability in spec.cap_add.iter().chain(&spec.cap_drop) {
        word(what, "capability", capability, problems);
    }
    bounded(what, "sysctls", spec.sysctls.len(), problems);
    for (name, value) in &spec.sysctls {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
        if name.is_empty() || !name.chars().all(is_allowed) || name.contains("..") {
            problems.push(format!(
                "{what}: {:?} is not a kernel parameter",
                shown(name)
            ));
        }
        // Values such as that of `net.ipv4.ip_local_port_range` may contain tabs.
        line(what, "sysctl", &value.replace('\t', " "), problems);
    }
    bounded(what, "devices", spec.devices.len(), problems);
    bounded(
        what,
        "device requests",
        spec.device_requests.len(),
        problems,
    );
    for request in &spec.device_requests {
        line(what, "device request", &request.to_string(), problems);
    }
    for device in &spec.devices {
        let permissions = &device.permissions;
        let are_valid = !permissions.is_empty() && permissions.chars().all(|c| "rwm".contains(c));
        if !is_path(&device.source) || !is_path(&device.target) || !are_valid {
            problems.push(format!(
                "{what}: device {:?} needs absolute paths, and permissions of the letters rwm",
                shown(&device.source)
            ));
        }
    }
    if let Some(problem) = spec.assets_problem() {
        problems.push(format!("{what}: x-assets: {problem}"));
    }
    if spec
        .oom_score_adj
        .is_some_and(|score| !(-1000..=1000).contains(&score))
    {
        problems.push(format!(
            "{what}: oom_score_adj has to be between -1000 and 1000"
        ));
    }
    bounded(
        what,
        "device rules",
        spec.device_cgroup_rules.len(),
        problems,
    );
    for rule in &spec.device_cgroup_rules {
        line(what, "device rule", rule, problems);
    }
    if let Some(parent) = &spec.cgroup_parent {
        word(what, "cgroup", parent, problems);
        if parent.split('/').any(|part| part == "..") {
            problems.push(format!(
                "{what}: cgroup {:?} contains \"..\"",
                shown(parent)
            ));
        }
    }
}

fn security(what: &str, security: &SecurityOptions, problems: &mut Problems) {
    if security
        .seccomp
        .as_ref()
        .is_some_and(|profile| profile.len() > SECCOMP_MAX)
    {
        problems.push(format!(
            "{what}: its seccomp profile is larger than {SECCOMP_MAX} bytes"
        ));
    }
    if let Some(profile) = &security.apparmor {
        word(what, "AppArmor profile", profile, problems);
    }
    bounded(what, "SELinux options", security.selinux.len(), problems);
    for option in &security.selinux {
        word(what, "SELinux option", option, problems);
    }
}

fn resources(what: &str, resources: &Resources, problems: &mut Problems) {
    let most = resources.memory_bytes_max;
    if let Some(most) = most.filter(|most| *most < MEMORY_MIN) {
        problems.push(format!(
            "{what}: no container starts with a memory limit of {most} bytes, the minimum is {MEMORY_MIN}"
        ));
    }
    if let (Some(most), Some(reserved)) = (most, resources.memory_bytes_reserved)
        && reserved > most
    {
        problems.push(format!(
            "{what}: {reserved} bytes of memory are reserved, but the limit is {most}"
        ));
    }
    bounded(what, "generic resources", resources.generic.len(), problems);
    let invalid = resources.generic.iter().filter_map(|one| one.problem());
    problems.extend(invalid.map(|problem| format!("{what}: {problem}")));
    if let Some(cores) = &resources.cpuset {
        word(what, "cpuset", cores, problems);
    }
    if resources
        .memory_swappiness
        .is_some_and(|percent| percent > 100)
    {
        problems.push(format!("{what}: the swappiness is above 100"));
    }
}

fn logging(what: &str, logging: &LogSettings, problems: &mut Problems) {
    if ![
        "",
        "json-file",
        "journald",
        "syslog",
        "fluentd",
        "gelf",
        "none",
    ]
    .contains(&logging.driver.as_str())
    {
        problems.push(format!(
            "{what}: the log driver {:?} is not supported; use json-file, journald, syslog, fluentd, gelf or none",
            shown(&logging.driver)
        ));
    }
    bounded(what, "log options", logging.options.len(), problems);
    for (key, value) in &logging.options {
        line(what, "log option", key, problems);
        line(what, "log option", value, problems);
    }
}
