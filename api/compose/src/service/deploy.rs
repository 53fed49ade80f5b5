//! `deploy:`, how and where the tasks of a service run.

use super::{resources, schedule, update};
use crate::field::{Field, Report};
use crate::keys::{self, DEPLOY, DISCONNECT, PLACEMENT, PREFERENCE, RESTART_POLICY};
use crate::{duration, labels};
use api::model::{
    Constraint, ConstraintError, ConstraintKey, EndpointMode, LEASE_MIN_MS, Placement,
    RestartCondition, RestartPolicy, ServiceMode, ServiceSpec, UpdateOrder,
};
use api::yaml::shorten;

/// Reads `deploy:` of the service `service` into `spec`, after the service's other keys.
pub(super) fn read(
    report: &mut Report<'_>,
    field: &Field<'_>,
    service: &Field<'_>,
    spec: &mut ServiceSpec,
) {
    let mut replicas = None;
    let mut update = None;
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if DEPLOY.is_unset(&key) {
            continue;
        }
        match key.key {
            "mode" => {
                let mode = mode(report, &key);
                spec.job = mode.is_job;
                if mode.is_global {
                    spec.mode = ServiceMode::Global;
                }
            }
            "replicas" => replicas = key.number(report, 0, u32::MAX).map(|n| (n, key)),
            "labels" => spec.labels = labels::read(report, &key),
            "placement" => spec.template.placement = placement(report, &key),
            "endpoint_mode" => {
                let words = [("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::Dnsrr)];
                spec.endpoint_mode = key.word(report, &words).unwrap_or_default();
            }
            "resources" => {
                resources::deploy(report, &key, &mut spec.template.container);
            }
            "update_config" => {
                spec.update = update::read(report, &key);
                update = Some(key);
            }
            "rollback_config" => spec.rollback = update::read(report, &key),
            "restart_policy" => {
                let policy = restart_policy(report, &key);
                let other = service
                    .get("restart")
                    .is_some_and(|node| !node.value.is_null());
                if other && policy != spec.template.restart {
                    report.warn(&key, "used instead of restart, which differs");
                }
                spec.template.restart = policy;
            }
            // The prefix x- keeps the file valid for other Compose tools.
            "exclusive" | "x-exclusive" => {
                spec.template.disconnect.exclusive = key.flag(report).unwrap_or_default();
            }
            "disconnect" | "x-disconnect" => {
                spec.template.disconnect.stop_after_ms = stop_after(report, &key);
            }
            "x-schedule" => spec.schedule = schedule::read(report, &key),
            _ => keys::refuse(report, &key, &DEPLOY),
        }
    }
    spec.fit_to_schedule();
    if spec.job {
        end_on_success(spec);
    }
    if let Some(update) = update
        && spec.update.order == UpdateOrder::StartFirst
        && spec.template.disconnect.exclusive
    {
        report.refuse_with(
            &update,
            "order: start-first runs two tasks for a while, and exclusive allows one",
            "use order: stop-first, or remove exclusive",
        );
    }
    let Some((replicas, key)) = replicas else {
        return;
    };
    if spec.mode == ServiceMode::Global {
        report.warn(&key, "ignored: mode: global runs one task on each node");
    } else {
        let scale = service
            .get("scale")
            .is_some_and(|node| !node.value.is_null());
        if scale && spec.mode.replicas() != Some(replicas) {
            report.warn(&key, "used instead of scale, which differs");
        }
        spec.mode.scale(replicas);
    }
}

/// Makes a service's tasks run until they succeed, and not again.
pub(crate) fn end_on_success(spec: &mut ServiceSpec) {
    spec.job = true;
    let restart = &mut spec.template.restart.condition;
    if *restart == RestartCondition::Any {
        *restart = RestartCondition::OnFailure;
    }
}

fn stop_after(report: &mut Report<'_>, field: &Field<'_>) -> Option<u64> {
    let mut stop_after = None;
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        match key.key {
            "stop_after" => {
                stop_after = duration::read(report, &key);
                if stop_after.is_some_and(|ms| ms < LEASE_MIN_MS) {
                    report.refuse_with(
                        &key,
                        "shorter than 1s, so every brief network failure would stop the task",
                        "use 1s or more, or remove this key to keep the task running on a disconnected node",
                    );
                }
            }
            _ => keys::refuse(report, &key, &DISCONNECT),
        }
    }
    stop_after
}

/// Mode of a service as the file has it.
#[derive(Clone, Copy, Default)]
struct Mode {
    is_global: bool,
    /// Runs each task until it succeeds.
    is_job: bool,
}

fn mode(report: &mut Report<'_>, field: &Field<'_>) -> Mode {
    let mode = |is_global, is_job| Mode { is_global, is_job };
    let words = [
        ("replicated", mode(false, false)),
        ("global", mode(true, false)),
        ("replicated-job", mode(false, true)),
        ("global-job", mode(true, true)),
    ];
    field.word(report, &words).unwrap_or_default()
}

fn placement(report: &mut Report<'_>, field: &Field<'_>) -> Placement {
    let mut placement = Placement::default();
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if PLACEMENT.is_unset(&key) {
            continue;
        }
        match key.key {
            "constraints" => {
                let what = "a list of constraints";
                for item in key.items(report, what).unwrap_or_default() {
                    match item
                        .text(report, "a constraint such as node.role==worker")
                        .map(str::parse::<Constraint>)
                    {
                        Some(Ok(constraint)) => placement.constraints.push(constraint),
                        Some(Err(error)) => {
                            let error: ConstraintError = error;
                            report.refuse(&item, error.to_string());
                        }
                        None => {}
                    }
                }
            }
            "preferences" => {
                let what = "a list of preferences";
                for item in key.items(report, what).unwrap_or_default() {
                    placement.spread.extend(spread(report, &item));
                }
            }
            // 0 means no limit, as in Swarm.
            "max_replicas_per_node" => {
                let most = key.number(report, 0, u32::MAX);
                placement.max_replicas_per_node = most.filter(|n| *n > 0);
            }
            "ignore_volumes" | "x-ignore_volumes" | "x-ignore-volumes" => {
                placement.ignore_volumes = key.flag(report).unwrap_or_default();
            }
            _ => keys::refuse(report, &key, &PLACEMENT),
        }
    }
    placement
}

/// Reads `{spread: node.labels.zone}`.
fn spread(report: &mut Report<'_>, item: &Field<'_>) -> Option<ConstraintKey> {
    let mut spread = None;
    for key in item.fields(report, "a mapping such as spread: node.labels.zone")? {
        if key.key == "spread" {
            match key
                .text(report, "a key such as node.labels.zone")?
                .trim()
                .parse()
            {
                Ok(attribute) => spread = Some(attribute),
                Err(problem) => report.refuse(&key, problem),
            }
        } else {
            keys::refuse(report, &key, &PREFERENCE);
        }
    }
    spread
}

/// Reads the service's key `restart`.
pub(super) fn restart(report: &mut Report<'_>, key: &Field<'_>) -> RestartPolicy {
    let text = key.scalar(report, "always").unwrap_or_default();
    let (word, attempts) = match text.split_once(':') {
        Some((word, attempts)) => (word, Some(attempts)),
        None => (text.as_str(), None),
    };
    let condition = match (word, attempts) {
        // YAML 1.1 reads an unquoted `no` as false.
        ("no" | "false", None) => RestartCondition::None,
        ("" | "always" | "unless-stopped", None) => RestartCondition::Any,
        ("on-failure", _) => RestartCondition::OnFailure,
        _ => {
            report.refuse_with(
                key,
                format!("{:?} is not a restart policy", shorten(&text)),
                "use no, always, unless-stopped, on-failure or on-failure:3",
            );
            RestartCondition::Any
        }
    };
    let max_attempts = attempts.and_then(|attempts| {
        let number = attempts.parse::<u32>();
        if number.is_err() && condition == RestartCondition::OnFailure {
            report.refuse_with(
                key,
                format!("{:?} is not a number of restarts", shorten(attempts)),
                "write on-failure:3",
            );
        }
        number.ok().filter(|n| *n > 0)
    });
    RestartPolicy {
        condition,
        max_attempts,
        ..RestartPolicy::default()
    }
}

fn restart_policy(report: &mut Report<'_>, field: &Field<'_>) -> RestartPolicy {
    let mut policy = RestartPolicy::default();
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if RESTART_POLICY.is_unset(&key) {
            continue;
        }
        match key.key {
            "condition" => {
                let words = [
                    ("none", RestartCondition::None),
                    ("on-failure", RestartCondition::OnFailure),
                    ("any", RestartCondition::Any),
                ];
                policy.condition = key.word(report, &words).unwrap_or_default();
            }
            "delay" => policy.delay_ms = duration::read(report, &key),
            // 0 means no limit, as in Swarm, for `max_attempts` and for `window`.
            "max_attempts" => {
                policy.max_attempts = key.number(report, 0, u32::MAX).filter(|n| *n > 0)
            }
            "window" => policy.window_ms = duration::read(report, &key).filter(|ms| *ms > 0),
            _ => keys::refuse(report, &key, &RESTART_POLICY),
        }
    }
    policy
}
