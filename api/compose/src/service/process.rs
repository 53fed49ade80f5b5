//! Keys about the container's first process: its user, folder, terminal, limits and signals.

use crate::duration;
use crate::field::{Field, Report};
use crate::keys::{self, ULIMIT};
use api::model::{ContainerSpec, ULIMIT_NAMES, Ulimit};
use api::yaml::shorten;
use std::collections::BTreeMap;

/// Signals that a container can be stopped with. Real-time signals are `RTMIN+n` and `RTMAX-n`.
const SIGNALS: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];

/// Kernel parameters that each container has for itself. Names that end with a dot stand for all below them.
const SYSCTLS: [&str; 11] = [
    "net.",
    "fs.mqueue.",
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
    "kernel.domainname",
];

/// Reads one of the keys. Returns false for any other key.
pub(super) fn read(
    report: &mut Report<'_>,
    key: &Field<'_>,
    container: &mut ContainerSpec,
) -> bool {
    match key.key {
        "user" => container.user = user(report, key),
        "group_add" => {
            let groups = key.strings(report, "a list of groups");
            container.group_add = groups.into_iter().map(|(_, group)| group).collect();
        }
        "working_dir" => container.working_dir = working_dir(report, key),
        "tty" => container.tty = key.flag(report).unwrap_or_default(),
        "stdin_open" => container.stdin_open = key.flag(report).unwrap_or_default(),
        "stop_signal" => container.stop_signal = signal(report, key),
        "stop_grace_period" => container.stop_grace_ms = duration::read(report, key),
        "ulimits" => container.ulimits = ulimits(report, key),
        "sysctls" => container.sysctls = sysctls(report, key),
        _ => return false,
    }
    true
}

/// Reads `USER[:GROUP]`. Unset variables leave `""` or `":"`, which stand for the image's user, as in Docker.
fn user(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let text = key.scalar(report, "a user such as www-data or 1000:1000")?;
    let (user, group) = text.split_once(':').unwrap_or((&text, ""));
    if group.contains(':') || text.contains(char::is_whitespace) {
        report.refuse_with(
            key,
            format!("{:?} is not a user", shorten(&text)),
            "write USER or USER:GROUP, by name or number",
        );
    }
    match (user, group) {
        ("", "") => None,
        (user, "") => Some(user.into()),
        ("", group) => Some(format!("0:{group}")),
        _ => Some(text),
    }
}

fn working_dir(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let path = key.text(report, "an absolute path")?;
    if path.is_empty() {
        return None;
    }
    if !path.starts_with('/') {
        report.refuse_with(
            key,
            format!("{:?} is not an absolute path", shorten(path)),
            "write a path in the container, such as /app",
        );
    }
    Some(path.into())
}

/// Returns the name of a signal with `SIG`, or its number.
fn signal(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let text = key
        .scalar(report, "a signal such as SIGTERM")
        .filter(|text| !text.is_empty())?;
    if text.parse::<u8>().is_ok_and(|n| (1..=64).contains(&n)) {
        return Some(text);
    }
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let offset = |rest: &str, sign| {
        let digits = rest.strip_prefix(sign).unwrap_or("x");
        rest.is_empty() || digits.parse::<u8>().is_ok_and(|n| n <= 30)
    };
    let is_real_time = name.strip_prefix("RTMIN").is_some_and(|n| offset(n, '+'))
        || name.strip_prefix("RTMAX").is_some_and(|n| offset(n, '-'));
    if is_real_time || SIGNALS.contains(&name) {
        return Some(format!("SIG{name}"));
    }
    let problem = format!("{:?} is not a signal", shorten(&text));
    match keys::nearest(name, &SIGNALS) {
        Some(near) => report.refuse_with(key, problem, format!("did you mean SIG{near}?")),
        None => report.refuse(key, problem),
    }
    None
}

/// Reads `{nofile: 1024, nproc: {soft: 100, hard: 200}}`.
fn ulimits(report: &mut Report<'_>, field: &Field<'_>) -> Vec<Ulimit> {
    let mut limits = Vec::new();
    for entry in field
        .fields(report, "a mapping of limits")
        .unwrap_or_default()
    {
        let name = entry.key.to_ascii_lowercase();
        if !ULIMIT_NAMES.contains(&name.as_str()) {
            if !name.starts_with("x-") {
                let cure = match keys::nearest(&name, &ULIMIT_NAMES) {
                    Some(near) => format!("did you mean {near}?"),
                    None => format!("use one of {}", ULIMIT_NAMES.join(", ")),
                };
                report.refuse_with(&entry, "unknown limit", cure);
            }
            continue;
        }
        if entry.is_null() {
            continue;
        }
        let (soft, hard) = if entry.is_map() {
            both(report, &entry)
        } else {
            let limit = entry.number(report, -1, i64::MAX);
            (limit, limit)
        };
        let (Some(soft), Some(hard)) = (soft, hard) else {
            continue;
        };
        // -1 means no limit.
        if hard != -1 && (soft > hard || soft == -1) {
            report.refuse_with(
                &entry,
                format!("the soft limit {soft} is above the hard limit {hard}"),
                "raise hard, or lower soft",
            );
        }
        limits.push(Ulimit { name, soft, hard });
    }
    limits.sort_by(|a, b| a.name.cmp(&b.name));
    limits
}

/// Reads `{soft: 100, hard: 200}`. A missing limit is equal to the other.
fn both(report: &mut Report<'_>, entry: &Field<'_>) -> (Option<i64>, Option<i64>) {
    let (mut soft, mut hard) = (None, None);
    for key in entry.fields(report, "a mapping").unwrap_or_default() {
        match key.key {
            "soft" => soft = key.number(report, -1, i64::MAX),
            "hard" => hard = key.number(report, -1, i64::MAX),
            _ => keys::refuse(report, &key, &ULIMIT),
        }
    }
    (soft.or(hard), hard.or(soft))
}

fn sysctls(report: &mut Report<'_>, field: &Field<'_>) -> BTreeMap<String, String> {
    let mut sysctls = BTreeMap::new();
    for (entry, name, value) in field.pairs(report, "parameters") {
        let name = name.trim().replace('/', ".");
        let Some(value) = value else {
            report.refuse_with(
                &entry,
                format!("{:?} has no value", shorten(&name)),
                "write NAME=VALUE",
            );
            continue;
        };
        let is_own =
            |known: &&str| name == **known || (known.ends_with('.') && name.starts_with(*known));
        if !SYSCTLS.iter().any(is_own) {
            let shown = shorten(&name);
            report.refuse_with(
                &entry,
                format!(
                    "{shown:?} can't be set for one container, since it applies to the whole node"
                ),
                format!(
                    "set it on the nodes with `sysctl -w {shown}={}`",
                    shorten(&value)
                ),
            );
        }
        sysctls.insert(name, value.trim().to_owned());
    }
    sysctls
}
