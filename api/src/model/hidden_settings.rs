//! Decides which values plans and lists hide: those that come from variables or env files.

use super::{ContainerSpec, VariableMarks};
use Rule::{FreeText, FromKeys};

/// A plan hides a setting whose Compose key has a variable. A rule names a further case, by the setting's name in plans.
enum Rule {
    /// The setting has free text, so it is also hidden if the origin of its value is unknown.
    FreeText(&'static str),
    /// The setting also gets its value from the Compose keys with these beginnings.
    FromKeys(&'static str, &'static [&'static str]),
}

/// Joins the rules of all fields of [`ContainerSpec`]. It doesn't compile while a field is missing.
macro_rules! rules_by_field {
    ($($field:ident: [$($rule:expr),*],)*) => {{
        const _: fn(&ContainerSpec) = |ContainerSpec { $($field: _),* }| ();
        &[$($($rule,)*)*]
    }};
}

const CONTAINER_RULES: &[Rule] = rules_by_field! {
    image: [],
    pinned_image: [],
    assets: [],
    entrypoint: [FreeText("entrypoint")],
    command: [FreeText("command")],
    env: [FreeText("environment")],
    mounts: [FreeText("volumes"), FromKeys("volumes", &["tmpfs", "volumes_from"])],
    labels: [FreeText("labels")],
    working_dir: [],
    user: [],
    group_add: [],
    hostname: [],
    domainname: [],
    extra_hosts: [],
    dns: [FromKeys("dns", &["dns_"])],
    tty: [],
    stdin_open: [],
    read_only: [],
    init: [],
    shm_size: [],
    ulimits: [],
    sysctls: [],
    cap_add: [],
    cap_drop: [],
    privileged: [],
    devices: [],
    device_requests: [FromKeys("device_requests", &["gpus", "deploy.resources"])],
    device_cgroup_rules: [],
    security: [FromKeys("security", &["security_opt"])],
    host_namespaces: [],
    pid_service: [],
    ipc_service: [],
    cgroup_parent: [],
    oom_score_adj: [],
    stop_signal: [],
    stop_grace_ms: [FromKeys("stop_grace_ms", &["stop_grace_period"])],
    resources: [FromKeys("deploy.resources", &["cpu", "mem", "pids_limit"])],
    platform: [],
    pull_policy: [],
    logging: [FreeText("logging.options")],
    healthcheck: [FreeText("healthcheck.test")],
};

const OTHER_RULES: &[Rule] = &[
    FreeText("backup.options.after"),
    FreeText("backup.options.before"),
    FreeText("backup.options.check"),
    FreeText("backup.options.dump"),
    FreeText("backup.options.load"),
    FreeText("deploy.labels"),
    FromKeys("addresses", &["networks"]),
    FromKeys("deploy.replicas", &["scale"]),
    FromKeys("deploy.restart_policy", &["restart"]),
    FromKeys("ingress_ports", &["ports"]),
    FromKeys("networks", &["container_name", "hostname"]),
];

/// Returns true if a plan hides the value of a setting, such as `environment.TOKEN`.
#[must_use]
pub fn is_hidden(marks: &VariableMarks, setting: &str) -> bool {
    let mut rules = CONTAINER_RULES.iter().chain(OTHER_RULES);
    let Some(marked_keys) = &marks.0 else {
        return rules.any(|rule| matches!(rule, FreeText(name) if is_within(setting, name)));
    };
    if is_within(setting, "image") {
        return false;
    }
    marked_keys
        .iter()
        .any(|key| is_within(setting, key) || rules.clone().any(|rule| rule.fills(setting, key)))
}

impl Rule {
    fn fills(&self, setting: &str, key: &str) -> bool {
        match self {
            FreeText(_) => false,
            FromKeys(name, starts) => {
                is_within(setting, name) && starts.iter().any(|start| key.starts_with(start))
            }
        }
    }
}

fn is_within(setting: &str, name: &str) -> bool {
    let rest = setting.strip_prefix(name);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Compose keys of the model's fields, by the beginning of their path.
const KEYS: &[(&str, &str)] = &[
    ("template.container.env", "environment"),
    ("template.container.mounts", "volumes"),
    ("template.container.resources", "deploy.resources"),
    ("template.container.", ""),
    ("template.restart", "deploy.restart_policy"),
    ("template.placement", "deploy.placement"),
    ("template.disconnect", "deploy.disconnect"),
    ("template.", ""),
    ("mode.replicated.replicas", "deploy.replicas"),
    ("mode", "deploy.mode"),
    ("schedule", "deploy.x-schedule"),
    ("endpoint_mode", "deploy.endpoint_mode"),
    ("labels", "deploy.labels"),
    ("routes", "x-routes"),
    ("port_access", "ports"),
    ("update", "deploy.update_config"),
    ("rollback", "deploy.rollback_config"),
];

/// Returns the name that plans have for a field of a [`ServiceSpec`](super::ServiceSpec), given by its path in JSON.
#[must_use]
pub fn compose_key(path: &str) -> String {
    let renamed = KEYS
        .iter()
        .find_map(|(field, key)| Some((key, path.strip_prefix(field)?)));
    renamed.map_or_else(|| path.to_owned(), |(key, rest)| format!("{key}{rest}"))
}
