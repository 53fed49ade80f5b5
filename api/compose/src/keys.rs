//! The keys of each mapping in a Compose file, and the messages for keys that are ignored, refused or unknown.
//!
//! The table of keys in `docs/reference/compose.md` lists the same keys. A test compares them.

pub(super) mod extensions;
mod nearest;
mod service;

use super::field::{Field, Report};
use api::yaml::{Value, shorten};
pub(super) use nearest::nearest;
pub(super) use service::SERVICE;

/// Level of a mapping. Errors use it to suggest the right level for a misplaced key.
#[derive(Debug, PartialEq)]
enum Place {
    Top,
    Service,
    Other,
}

/// Keys of one mapping.
pub(super) struct Keys {
    place: Place,
    /// Keys that the reader of the section handles.
    pub honoured: &'static [&'static str],
    /// Keys without a meaning here, with the notice. The notice is empty if nothing is lost.
    pub ignored: &'static [(&'static str, &'static str)],
    /// Keys that can't work here, with the reason and the loss, and with the cure.
    pub refused: &'static [(&'static str, &'static str, &'static str)],
}

impl Keys {
    /// Creates a list of honoured keys.
    pub const fn new(honoured: &'static [&'static str]) -> Self {
        Self {
            place: Place::Other,
            honoured,
            ignored: &[],
            refused: &[],
        }
    }

    /// Returns all keys of the Compose Specification, the honoured ones first.
    pub fn all(&self) -> impl Iterator<Item = &'static str> + use<> {
        let ignored = self.ignored.iter().map(|(key, _)| *key);
        let refused = self.refused.iter().map(|(key, ..)| *key);
        self.honoured.iter().copied().chain(ignored).chain(refused)
    }

    /// Returns true for a known key without a value, which is the same as no key.
    pub fn is_unset(&self, field: &Field<'_>) -> bool {
        field.is_null() && self.all().any(|key| key == field.key)
    }
}

pub(super) const TOP: Keys = Keys {
    place: Place::Top,
    honoured: &[
        "services",
        "networks",
        "volumes",
        "secrets",
        "configs",
        "name",
        "x-auto-update",
        "x-backup-all",
    ],
    // Files of all versions are read the same way. `include` is resolved before the sections are read.
    ignored: &[("version", ""), ("include", "")],
    refused: &[(
        "models",
        "language models can't be run by the cluster, so services would find none",
        "run a model server as a service, and pass its address in environment",
    )],
};

pub(super) const DEPLOY: Keys = Keys::new(&[
    "mode",
    "replicas",
    "labels",
    "placement",
    "restart_policy",
    "resources",
    "endpoint_mode",
    "update_config",
    "rollback_config",
    "disconnect",
    "exclusive",
    "x-schedule",
]);

pub(super) const JOB_SCHEDULE: Keys =
    Keys::new(&["cron", "time_zone", "overlap", "timeout", "catch_up"]);

pub(super) const ROUTE: Keys = Keys::new(&[
    "url",
    "port",
    "strip_path",
    "redirect",
    "sticky_cookie",
    "allow",
    "basic_auth",
    "max_body_size",
    "wait_timeout",
    "response_timeout",
    "idle_timeout",
    "certificate",
    "key",
    "headers",
    "hsts",
    "forward_auth",
    "rate_limit",
    "error_page",
    "compress",
    "task_https",
    "health_path",
    "public",
]);

/// Keys that limit the clients of a port or a route.
pub(super) const CLIENT_LIMITS: [&str; 4] = ["x-allow", "allow", "basic_auth", "forward_auth"];

pub(super) const FORWARD_AUTH: Keys = Keys::new(&["url", "headers"]);

pub(super) const RATE_LIMIT: Keys = Keys::new(&["rate", "burst"]);

pub(super) const REDIRECT: Keys = Keys::new(&["to", "permanent"]);

pub(super) const PLACEMENT: Keys = Keys::new(&[
    "constraints",
    "preferences",
    "max_replicas_per_node",
    "ignore_volumes",
]);

pub(super) const PREFERENCE: Keys = Keys::new(&["spread"]);

pub(super) const RESTART_POLICY: Keys =
    Keys::new(&["condition", "delay", "max_attempts", "window"]);

pub(super) const RESOURCES: Keys = Keys::new(&["limits", "reservations"]);

pub(super) const LIMITS: Keys = Keys::new(&["cpus", "memory", "pids"]);

pub(super) const RESERVATIONS: Keys =
    Keys::new(&["cpus", "memory", "devices", "generic_resources"]);

pub(super) const DEVICE_REQUEST: Keys = Keys {
    ignored: &[(
        "options",
        "ignored: the node's CDI file has the device's settings",
    )],
    ..Keys::new(&["driver", "count", "device_ids", "capabilities"])
};

pub(super) const UPDATE: Keys = Keys::new(&[
    "parallelism",
    "delay",
    "failure_action",
    "monitor",
    "max_failure_ratio",
    "order",
]);

pub(super) const DISCONNECT: Keys = Keys::new(&["stop_after"]);

pub(super) const DEPENDENCY: Keys = Keys::new(&["condition", "required", "restart"]);

pub(super) const HEALTHCHECK: Keys = Keys::new(&[
    "test",
    "disable",
    "interval",
    "timeout",
    "retries",
    "start_period",
    "start_interval",
]);

pub(super) const LOGGING: Keys = Keys::new(&["driver", "options"]);

pub(super) const ULIMIT: Keys = Keys::new(&["soft", "hard"]);

pub(super) const DEVICE: Keys = Keys::new(&["source", "target", "permissions"]);

pub(super) const SERVICE_NETWORK: Keys = Keys {
    ignored: &[
        ("driver_opts", "ignored: the network has no such options"),
        (
            "gw_priority",
            "ignored: containers reach the outside through their node, not through a network",
        ),
        (
            "interface_name",
            "ignored: the cluster names the interfaces",
        ),
        ("ipv6_address", "ignored: it follows from the IPv4 address"),
        (
            "link_local_ips",
            "ignored: containers have no link-local addresses",
        ),
        (
            "mac_address",
            "ignored: the cluster chooses the MAC address",
        ),
        (
            "priority",
            "ignored: networks are joined in the order of their names",
        ),
    ],
    ..Keys::new(&["aliases", "ipv4_address"])
};

pub(super) const PORT: Keys = Keys {
    // Descriptions for people and for other tools.
    ignored: &[("app_protocol", ""), ("name", "")],
    ..Keys::new(&["target", "published", "protocol", "mode", "host_ip"])
};

pub(super) const MOUNT: Keys = Keys {
    // Only Docker Desktop's file sharing has degrees of consistency.
    ignored: &[("consistency", "")],
    refused: &[(
        "image",
        "images can't be mounted",
        "copy the files into the service's image",
    )],
    ..Keys::new(&[
        "type",
        "source",
        "target",
        "read_only",
        "bind",
        "volume",
        "tmpfs",
    ])
};

pub(super) const BIND: Keys = Keys {
    // Nodes with SELinux don't confine the cluster's containers.
    ignored: &[("selinux", "")],
    ..Keys::new(&["create_host_path", "propagation", "recursive"])
};

pub(super) const MOUNTED_VOLUME: Keys = Keys::new(&["nocopy", "subpath", "labels"]);

pub(super) const TMPFS: Keys = Keys::new(&["size", "mode"]);

pub(super) const NETWORK: Keys = Keys::new(&[
    "external",
    "name",
    "driver",
    "internal",
    "attachable",
    "labels",
    "ipam",
    "driver_opts",
    "enable_ipv4",
    "enable_ipv6",
]);

pub(super) const IPAM: Keys = Keys {
    ignored: &[("options", "ignored: the cluster assigns the addresses")],
    ..Keys::new(&["driver", "config"])
};

pub(super) const IPAM_CONFIG: Keys = Keys::new(&["subnet", "gateway", "aux_addresses", "ip_range"]);

pub(super) const VOLUME: Keys = Keys::new(&["external", "name", "driver", "driver_opts", "labels"]);

pub(super) const BACKUP: Keys = Keys::new(&[
    "to",
    "schedule",
    "time_zone",
    "keep",
    "before_release",
    "point_in_time",
    "archive_every",
    "before",
    "after",
    "service",
    "timeout",
    "stop",
    "max_pause",
    "dump",
    "load",
    "rehearse",
    "check",
    "binds",
]);

pub(super) const BACKUP_ALL: Keys = Keys::new(&[
    "to",
    "schedule",
    "time_zone",
    "keep",
    "before_release",
    "stop",
    "max_pause",
    "exclude",
]);

pub(super) const BACKUP_KEEP: Keys =
    Keys::new(&["last", "hourly", "daily", "weekly", "monthly", "yearly"]);

pub(super) const AUTO_UPDATE: Keys = Keys::new(&[
    "schedule",
    "time_zone",
    "min_age",
    "report_only",
    "without_backup",
]);

pub(super) const STANDBY: Keys = Keys::new(&["copies", "every", "failover", "bandwidth"]);

/// Extensions of a volume that this product reads.
pub(super) const VOLUME_POLICIES: [&str; 2] = ["x-backup", "x-standby"];

pub(super) const SECRET: Keys = Keys {
    refused: &[
        (
            "driver",
            NO_SECRET_DRIVER,
            "use file:, environment: or external: true",
        ),
        (
            "driver_opts",
            NO_SECRET_DRIVER,
            "use file:, environment: or external: true",
        ),
    ],
    ..Keys::new(&[
        "file",
        "content",
        "environment",
        "external",
        "name",
        "labels",
        "template_driver",
    ])
};

const NO_SECRET_DRIVER: &str =
    "secrets come only from the deploying machine, so this one would have no content";

pub(super) const CONFIG: Keys = Keys::new(&[
    "file",
    "content",
    "environment",
    "external",
    "name",
    "labels",
    "template_driver",
]);

pub(super) const GENERIC_RESOURCE: Keys = Keys::new(&["discrete_resource_spec"]);

pub(super) const DISCRETE_RESOURCE: Keys = Keys::new(&["kind", "value"]);

pub(super) const SERVICE_PAYLOAD: Keys = Keys::new(&["source", "target", "uid", "gid", "mode"]);

pub(super) const EXTERNAL: Keys = Keys::new(&["name"]);

/// Handles a key that its section's reader doesn't know: ignores it with or without a notice, or refuses it. Settings that are
/// switched off are ignored.
pub(super) fn refuse(report: &mut Report<'_>, field: &Field<'_>, keys: &Keys) {
    let key = field.key;
    if key.starts_with("x-") {
        return extensions::check(report, field, keys);
    }
    if let Some((_, notice)) = keys.ignored.iter().find(|(known, _)| *known == key) {
        if !notice.is_empty() && !field.is_off() {
            report.warn(field, *notice);
        }
        return;
    }
    if let Some((_, problem, cure)) = keys.refused.iter().find(|(known, ..)| *known == key) {
        if !field.is_off() {
            report.refuse_with(field, *problem, *cure);
        }
        return;
    }
    let known: Vec<&str> = keys.all().collect();
    match elsewhere(field, keys).or_else(|| nearest(key, &known)) {
        Some(near) => report.refuse_with(field, "unknown key", format!("did you mean {near}?")),
        None => report.refuse(field, "unknown key"),
    }
}

/// Returns the path where a key belongs if it was written on the wrong level.
fn elsewhere(field: &Field<'_>, keys: &Keys) -> Option<String> {
    let at_service = keys.place == Place::Service;
    if at_service && DEPLOY.honoured.contains(&field.key) {
        return Some(format!("deploy.{}", field.key));
    }
    if at_service && PLACEMENT.honoured.contains(&field.key) {
        return Some(format!("deploy.placement.{}", field.key));
    }
    match &field.node.value {
        Value::Map(entries)
            if keys.place == Place::Top && entries.iter().any(|e| e.key == "image") =>
        {
            Some(format!("services.{}", shorten(field.key)))
        }
        _ => None,
    }
}
