//! Decides which values a plan hides: those that come from variables or env files. Pure.

use Rule::{FreeText, FromKeys};
use api::model::{ContainerSpec, Service, ServiceSpec, VariableMarks};
use api::state::Op;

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
    FreeText("deploy.labels"),
    FromKeys("addresses", &["networks"]),
    FromKeys("deploy.replicas", &["scale"]),
    FromKeys("deploy.restart_policy", &["restart"]),
    FromKeys("ingress_ports", &["ports"]),
    FromKeys("networks", &["container_name", "hostname"]),
];

/// Returns true if a plan hides the value of a setting, such as `environment.TOKEN`.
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

/// Returns the operation that stores the marks of an otherwise equal spec, if they are new. It starts no update, and keeps
/// the previous spec.
pub fn new_marks(service: &Service, spec: ServiceSpec) -> Option<Op> {
    let marks = &spec.variables.0;
    (marks.is_some() && *marks != service.spec.variables.0).then(|| Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    })
}
