//! Random stacks for users to deploy.

use crate::random::Random;
use api::model::{
    ContainerSpec, Dependency, DependencyCondition, Disconnect, EffectKind, EndpointMode,
    FILE_MODE, FailureAction, HealthCheck, Mount, MountOptions, MountSource, NetworkSpec,
    PayloadFile, PayloadKind, PayloadSpec, Protocol, PublishedPort, RecordContent, Release,
    RestartCondition, RestartPolicy, ServiceMode, ServiceSpec, StackService, StackSpec,
    TaskTemplate, Timestamp, UpdateOrder, UpdatePolicy,
};
use api::state::{Op, State};
use planner::deploy::{Author, Rollback, plan, rollback};
use planner::jobs::failure::{Cause, Failure};
use planner::release::{Job, Report, Switch};
use scheduler::releases::steps::{self, Step};
use std::collections::BTreeMap;

/// Placeholder of a task's slot.
const SLOT: &str = "{{.Task.Slot}}";
/// Service whose replicas have their own volumes in each version. By chance alone, hardly any such service is updated.
const MEMBERS: &str = "s2_v0";

/// Behaviour of a container, given by the name of its image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Behaviour {
    /// The container keeps running.
    Steady,
    /// The container fails soon after its start.
    Crashing,
    /// The container completes after a while.
    Job,
}

impl Behaviour {
    /// Returns the behaviour of an image.
    #[must_use]
    pub fn of(image: &str) -> Self {
        match image.split(':').next() {
            Some("crashing") => Self::Crashing,
            Some("job") => Self::Job,
            _ => Self::Steady,
        }
    }
}

/// Returns the names of a task's volumes.
#[must_use]
pub fn volumes(template: &TaskTemplate, slot: u32) -> Vec<String> {
    let name = |mount: &Mount| match &mount.source {
        MountSource::Volume(name) => Some(name.replace(SLOT, &slot.to_string())),
        _ => None,
    };
    template.container.mounts.iter().filter_map(name).collect()
}

/// Returns the consent to go on without the restore point of a transaction's release, because [`prepare`] saves none.
pub fn missing_restore_points(ops: &[Op]) -> Vec<String> {
    let releases = ops.iter().filter_map(|op| match op {
        Op::PutRecord(record) => Release::of(&record.body),
        _ => None,
    });
    releases
        .map(|release| EffectKind::NoRestorePoint.id(&release.stack))
        .collect()
}

/// Returns the next transaction of a release that prepares, if there is one. Each image can be fetched, and no repository can be reached.
pub fn prepare(state: &State, random: &mut Random, at: Timestamp) -> Option<Vec<Op>> {
    let (release, step) = steps::due(state).next()?;
    let report = match step {
        Step::Switch => return Some(Switch(release.record_name()).ops(state, at, || random.id())),
        Step::Save(_) => Report::Failed(Failure::new(Cause::Other, "no repository answers")),
        Step::Fetch(_) | Step::TryRoutes | Step::Return => Report::Fetched,
    };
    let job = Job {
        release: release.record_name(),
        step,
    };
    Some(job.complete(state, &report, at))
}

/// Returns the changes that deploy a random version of one of three stacks, or that roll it back. None if that is refused.
#[must_use]
pub fn deploy(state: &State, random: &mut Random, at: Timestamp) -> Option<Vec<Op>> {
    if let Some(ops) = prepare(state, random, at).filter(|_| random.chance(90)) {
        return Some(ops);
    }
    let spec = stack(random);
    let author = Author::default();
    let planned = match state.rollback_target(&spec.name).is_some() && random.chance(25) {
        true => {
            let request = Rollback {
                stack: &spec.name,
                ..Rollback::default()
            };
            rollback(state, &request, &author, at, || random.id())
        }
        false => plan(state, &spec, &author, at, || random.id()),
    };
    planned.ok().map(|(ops, _)| ops)
}

fn stack(random: &mut Random) -> StackSpec {
    let name = format!("s{}", random.below(3));
    let networks: BTreeMap<String, NetworkSpec> = (0..random.below(3))
        .map(|n| {
            let full = format!("{name}_n{n}");
            let spec = NetworkSpec {
                name: full.clone(),
                stack: Some(name.clone()),
                // A small network, to test running out of addresses.
                subnet: (n == 1).then(|| subnet(&name)).flatten(),
                ..NetworkSpec::default()
            };
            (full, spec)
        })
        .collect();
    let names: Vec<String> = networks.keys().cloned().collect();
    let payloads: Vec<PayloadSpec> = (0..random.below(3))
        .map(|n| payload(random, &name, n))
        .collect();
    let services = (0..=random.below(3))
        .map(|n| {
            let full = format!("{name}_v{n}");
            let mut service = service(random, &name, &full, &names, &payloads);
            if full == MEMBERS {
                make_members(&mut service.spec);
            }
            if n > 0 && random.chance(30) {
                let conditions = [DependencyCondition::Started, DependencyCondition::Healthy];
                service.spec.depends_on.push(Dependency {
                    service: format!("{name}_v{}", n - 1),
                    condition: conditions[usize::from(random.chance(50))],
                    restart: false,
                });
            }
            (full, service)
        })
        .collect();
    StackSpec {
        name,
        networks,
        payloads,
        services,
        ..StackSpec::default()
    }
}

fn subnet(stack: &str) -> Option<ipnet::Ipv4Net> {
    let third = stack.strip_prefix('s')?;
    format!("172.20.{third}.0/28").parse().ok()
}

/// Returns a secret or a config with one of three contents.
fn payload(random: &mut Random, stack: &str, number: u64) -> PayloadSpec {
    PayloadSpec {
        kind: if random.chance(70) {
            PayloadKind::Secret
        } else {
            PayloadKind::Config
        },
        name: format!("{stack}_b{number}"),
        stack: Some(stack.into()),
        labels: BTreeMap::new(),
        data: format!("content {}", random.below(3)).into_bytes().into(),
        is_template: false,
    }
}

/// Returns a random policy for tasks whose node is disconnected.
fn disconnect(random: &mut Random) -> Disconnect {
    Disconnect {
        stop_after_ms: random.chance(70).then(|| random.between(3_000, 8_000)),
        exclusive: random.chance(60),
    }
}

/// Gives a template reservations, a limit per node, and volumes, some of which the services of the stack share.
fn demands(random: &mut Random, stack: &str, template: &mut TaskTemplate) {
    if random.chance(25) {
        let memory = random.between(1, 4) << 29;
        template.container.resources.memory_bytes_reserved = Some(memory);
    }
    if random.chance(10) {
        template.placement.max_replicas_per_node = Some(1);
    }
    if random.chance(25) {
        let name = match random.below(4) {
            0 => format!("{stack}_slot{SLOT}"),
            number => format!("{stack}_d{number}"),
        };
        template.container.mounts.push(volume(name));
    }
}

fn volume(name: String) -> Mount {
    Mount {
        source: MountSource::Volume(name),
        target: "/data".into(),
        read_only: false,
        options: MountOptions::default(),
    }
}

fn make_members(spec: &mut ServiceSpec) {
    spec.mode = ServiceMode::Replicated { replicas: 3 };
    spec.template.container.mounts = vec![volume(format!("{MEMBERS}_slot{SLOT}"))];
}

/// Returns a random policy for updates.
fn update(random: &mut Random) -> UpdatePolicy {
    let actions = [
        FailureAction::Pause,
        FailureAction::Continue,
        FailureAction::Rollback,
    ];
    let action = usize::try_from(random.below(3)).unwrap_or(0);
    UpdatePolicy {
        parallelism: u32::try_from(random.below(4)).unwrap_or(1),
        delay_ms: random.below(3) * 500,
        monitor_ms: random.between(500, 5_000),
        failure_action: actions.get(action).copied().unwrap_or_default(),
        max_failure_permille: if random.chance(20) { 300 } else { 0 },
        order: match random.chance(50) {
            true => UpdateOrder::StartFirst,
            false => UpdateOrder::StopFirst,
        },
    }
}

/// Returns a health check. Its command doesn't matter: the simulator decides about the result.
fn healthcheck(random: &mut Random) -> HealthCheck {
    HealthCheck {
        test: vec!["CMD".into(), "check".into()],
        interval_ms: Some(random.between(500, 3_000)),
        retries: Some(2),
        ..HealthCheck::default()
    }
}

fn service(
    random: &mut Random,
    stack: &str,
    full: &str,
    networks: &[String],
    payloads: &[PayloadSpec],
) -> StackService {
    let image = match random.below(6) {
        0 => "crashing",
        1 => "job",
        _ => "steady",
    };
    let ports = random.chance(25).then(|| PublishedPort {
        protocol: Protocol::Tcp,
        published: u16::try_from(8_000 + random.below(3)).unwrap_or(8_000),
        target: 80,
    });
    let condition = match random.below(6) {
        0 => RestartCondition::None,
        1 => RestartCondition::OnFailure,
        _ => RestartCondition::Any,
    };
    let constraints = random
        .chance(20)
        .then(|| "engine.labels.disk==ssd".parse().ok())
        .flatten();
    let mut template = TaskTemplate {
        container: ContainerSpec {
            image: format!("{image}:{}", random.below(3)),
            ..ContainerSpec::default()
        },
        restart: RestartPolicy {
            condition,
            delay_ms: random.chance(20).then(|| random.below(1_500)),
            max_attempts: random
                .chance(20)
                .then(|| u32::try_from(random.below(4)).unwrap_or(0)),
            window_ms: None,
        },
        disconnect: if random.chance(30) {
            disconnect(random)
        } else {
            Disconnect::default()
        },
        ..TaskTemplate::default()
    };
    template.placement.constraints.extend(constraints);
    template.container.healthcheck = random.chance(30).then(|| healthcheck(random));
    demands(random, stack, &mut template);
    let on = networks
        .iter()
        .filter(|_| random.chance(70))
        .map(|network| {
            (
                network.clone(),
                vec![full.rsplit('_').next().unwrap_or(full).into()],
            )
        })
        .collect();
    let files = payloads
        .iter()
        .filter(|_| random.chance(60))
        .map(|payload| PayloadFile {
            source: payload.key(),
            target: payload.kind.target(&payload.name),
            uid: 0,
            gid: 0,
            mode: FILE_MODE,
        })
        .collect();
    StackService {
        addresses: BTreeMap::new(),
        is_built: false,
        may_roll_back: false,
        has_default_order: false,
        has_default_parallelism: false,
        spec: ServiceSpec {
            name: full.into(),
            stack: Some(stack.into()),
            mode: if random.chance(20) {
                ServiceMode::Global
            } else {
                ServiceMode::Replicated {
                    replicas: u32::try_from(random.below(5)).unwrap_or(1),
                }
            },
            endpoint_mode: if random.chance(25) {
                EndpointMode::Dnsrr
            } else {
                EndpointMode::Vip
            },
            ports: ports.into_iter().collect(),
            ingress_ports: vec![],
            template,
            update: match random.chance(50) {
                true => update(random),
                false => UpdatePolicy::default(),
            },
            job: image == "job" && random.chance(50),
            ..ServiceSpec::default()
        },
        networks: on,
        payloads: files,
    }
}
