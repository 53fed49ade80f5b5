//! `x-standby:` of a volume, and its consequences for the services.

use super::field::{Field, Report};
use super::keys::{self, STANDBY};
use super::{duration, quantity};
use api::model::{
    Failover, STANDBY_BANDWIDTH_MIN, STANDBY_COPIES_MAX, STANDBY_EVERY_MAX_MS,
    STANDBY_EVERY_MIN_MS, ServiceSpec, StackSpec, StandbyPolicy, UpdateOrder, failing_over,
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

/// Refuses the services that can't fail over with their volumes, and makes the others exclusive. Managers do the latter for
/// all stacks, but those of 0.3.0 and earlier don't.
pub(super) fn apply(report: &mut Report<'_>, stack: &mut StackSpec) {
    let specs = Vec::from_iter(stack.services.values().map(|service| &service.spec));
    let mut names = BTreeSet::new();
    for (volume, _) in stack.policies.iter().filter(|(_, it)| it.standby.is_some()) {
        for spec in failing_over(&specs, [volume.as_str()].into()) {
            let name = &spec.name;
            if let Some((problem, cure)) = conflict(spec).filter(|_| !names.contains(name)) {
                let problem = format!(
                    "service {name} fails over with volume {volume}, which has x-standby, but {problem}"
                );
                report.error(None, "volumes", problem, Some(cure.into()));
            }
            names.insert(name.clone());
        }
    }
    for (_, service) in stack
        .services
        .iter_mut()
        .filter(|(name, _)| names.contains(*name))
    {
        let disconnect = &mut service.spec.template.disconnect;
        *disconnect = disconnect.with_standby();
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
