//! Decides which values a plan hides: those that come from variables or env files. Pure.

use api::model::{Service, ServiceSpec, VariableMarks};
use api::state::Op;

/// Settings with free text. They are hidden if the origin of their values is unknown.
const FREE_TEXT: &[&str] = &[
    "backup.options.after",
    "backup.options.before",
    "command",
    "deploy.labels",
    "entrypoint",
    "environment",
    "healthcheck.test",
    "labels",
    "logging.options",
    "volumes",
];

/// Settings that a plan shows under another name, each with the beginnings of its Compose keys.
const SOURCES: &[(&str, &[&str])] = &[
    ("addresses", &["networks"]),
    ("deploy.replicas", &["scale"]),
    ("deploy.resources", &["cpu", "mem", "pids_limit"]),
    ("deploy.restart_policy", &["restart"]),
    ("device_requests", &["gpus", "deploy.resources"]),
    ("dns", &["dns_"]),
    ("ingress_ports", &["ports"]),
    ("networks", &["container_name", "hostname"]),
    ("security", &["security_opt"]),
    ("stop_grace_ms", &["stop_grace_period"]),
    ("volumes", &["tmpfs", "volumes_from"]),
];

/// Returns true if a plan hides the value of a setting, such as `environment.TOKEN`.
pub fn is_hidden(marks: &VariableMarks, setting: &str) -> bool {
    let is_in = |key: &str| {
        let rest = setting.strip_prefix(key);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let Some(keys) = &marks.0 else {
        return FREE_TEXT.iter().any(|key| is_in(key));
    };
    let renamed = SOURCES.iter().filter(|(name, _)| is_in(name));
    let mut sources = renamed.flat_map(|(_, sources)| *sources);
    !is_in("image")
        && (keys.iter().any(|key| is_in(key))
            || sources.any(|source| keys.iter().any(|key| key.starts_with(source))))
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
