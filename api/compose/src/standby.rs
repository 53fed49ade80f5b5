//! `x-standby:` of a volume, and its consequences for the services.

use super::field::{Field, Report};
use super::keys::{self, STANDBY};
use super::{duration, quantity};
use api::model::{
    Failover, MountSource, STANDBY_BANDWIDTH_MIN, STANDBY_COPIES_MAX, STANDBY_EVERY_MAX_MS,
    STANDBY_EVERY_MIN_MS, STANDBY_LEASE_MS, ServiceSpec, StackSpec, StandbyPolicy, UpdateOrder,
};
use std::collections::BTreeSet;

/// Reads the key. Returns `None` for `false`, and for no value.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> Option<StandbyPolicy> {
    if field.is_null() || (field.is_off() && !field.is_map()) {
        return None;
    }
    let mut policy = StandbyPolicy::default();
    for key in field.fields(report, "a mapping such as {copies: 1, every: 1m}")? {
        match key.key {
            _ if STANDBY.is_unset(&key) => {}
            "copies" => policy.copies = key.number(report, 1, STANDBY_COPIES_MAX).unwrap_or(1),
            "every" => match duration::read(report, &key) {
                Some(ms @ STANDBY_EVERY_MIN_MS..=STANDBY_EVERY_MAX_MS) => policy.every_ms = ms,
                Some(_) => report.refuse_with(&key, "out of range", "use 1s to 168h"),
                None => {}
            },
            "failover" => {
                let words = [
                    ("manual", Failover::Manual),
                    ("automatic", Failover::Automatic),
                ];
                policy.failover = key.word(report, &words).unwrap_or(Failover::Manual);
            }
            "bandwidth" => {
                policy.bandwidth = quantity::bytes(report, &key);
                if policy.bandwidth.is_some_and(|b| b < STANDBY_BANDWIDTH_MIN) {
                    report.refuse_with(
                        &key,
                        "less than 16k per second",
                        "give bytes per second, such as 10m, or remove this key for no limit",
                    );
                }
            }
            _ => keys::refuse(report, &key, &STANDBY),
        }
    }
    Some(policy)
}

/// Makes all services exclusive whose volumes fail over with one that has the key. A promotion waits for their leases.
pub(super) fn apply(report: &mut Report<'_>, stack: &mut StackSpec) {
    let mut done = BTreeSet::new();
    for (volume, policy) in &stack.policies {
        if policy.standby.is_none() {
            continue;
        }
        for name in services_with(stack, volume) {
            let Some(service) = stack.services.get_mut(&name) else {
                continue;
            };
            let spec = &mut service.spec;
            if volumes(spec).next().is_none() || !done.insert(name.clone()) {
                continue;
            }
            if let Some((problem, cure)) = conflict(spec) {
                let problem = format!(
                    "service {name} fails over with volume {volume}, which has x-standby, but {problem}"
                );
                report.error(None, "volumes", problem, Some(cure.into()));
            }
            let disconnect = &mut spec.template.disconnect;
            if !disconnect.exclusive {
                disconnect.exclusive = true;
                disconnect.stop_after_ms.get_or_insert(STANDBY_LEASE_MS);
            }
        }
    }
}

/// Returns the setting that a service with a standby can't have, and the cure.
fn conflict(spec: &ServiceSpec) -> Option<(&'static str, &'static str)> {
    if spec.mode.replicas().is_none() {
        Some((
            "is global, and so has its own copy on each node",
            "give the service other volumes, or remove x-standby",
        ))
    } else if spec.template.placement.ignore_volumes {
        Some((
            "ignores the node of its volumes",
            "remove placement.ignore_volumes or x-standby",
        ))
    } else if spec.update.order == UpdateOrder::StartFirst {
        Some((
            "runs two tasks during an update",
            "use update_config.order: stop-first",
        ))
    } else {
        None
    }
}

/// Returns the named volumes of a service that are directories of its node.
fn volumes(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.template.container.mounts.iter();
    mounts.filter_map(|mount| match &mount.source {
        MountSource::Volume(name) if mount.options.driver_opts.is_empty() => Some(name.as_str()),
        _ => None,
    })
}

/// Returns the services that share a node with a volume: through it, through other volumes, or through namespaces.
fn services_with(stack: &StackSpec, volume: &str) -> BTreeSet<String> {
    let (mut names, mut mounted) = (BTreeSet::new(), BTreeSet::from([volume]));
    loop {
        let count = (names.len(), mounted.len());
        for (name, service) in &stack.services {
            let host = service.spec.template.host_service();
            if names.contains(name.as_str())
                || host.is_some_and(|host| names.contains(host))
                || volumes(&service.spec).any(|own| mounted.contains(own))
            {
                names.extend(host.into_iter().chain([name.as_str()]));
                mounted.extend(volumes(&service.spec));
            }
        }
        if count == (names.len(), mounted.len()) {
            return names.into_iter().map(str::to_owned).collect();
        }
    }
}
