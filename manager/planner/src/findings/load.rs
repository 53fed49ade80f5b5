//! Findings about slow routes, exhausted nodes, services at their limits, and what fills a disk.

use super::subject;
use api::model::Severity::{Note, Warning};
use api::model::{
    Command, Cost, Cure, DiskUse, DiskUser, Finding, FindingKind as Kind, Node, NodeState,
    STRAIN_MINUTES, Service, Strain, StrainKind, Subject, SubjectKind, Timestamp, UpdateState,
    is_folder,
};
use api::requests::{format_latency, rounded};
use api::state::State;
use api::text::{bytes, few, format_duration, inert, printable};
use std::collections::BTreeMap;

/// Number of kills within a day from which a service has a finding.
const KILLS_MIN: u64 = 3;
/// Time after an update in which a route doesn't count as slow: the minute that nodes look at, and their delay in reporting it.
const AFTER_UPDATE_MS: u64 = 90_000;

/// Returns the findings about the strains that the ready nodes report.
pub fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut shared: BTreeMap<(StrainKind, &str), Vec<(&Node, &Strain)>> = BTreeMap::new();
    for node in state
        .nodes()
        .values()
        .filter(|it| it.status.state == NodeState::Ready)
    {
        for strain in &node.description.strains {
            match strain.kind {
                StrainKind::Cpu | StrainKind::Memory => found.push(overloaded(node, strain)),
                StrainKind::DiskFilling => found.extend(filling(node, strain)),
                StrainKind::Lookups => found.push(lookups(node, strain)),
                StrainKind::BinEmptied => found.push(bin_emptied(node, strain)),
                _ => shared
                    .entry((strain.kind, &strain.name))
                    .or_default()
                    .push((node, strain)),
            }
        }
    }
    for ((kind, name), reports) in shared {
        found.extend(match kind {
            StrainKind::SlowRoute => slow_route(state, name, &reports, now),
            _ => state
                .service_by_name(name)
                .filter(|service| !service.is_stopped())
                .and_then(|it| at_limit(it, kind, &reports)),
        });
    }
    found
}

/// Returns true while a node's last minute may include requests that have waited for an update of the service.
fn has_just_updated(service: &Service, now: Timestamp) -> bool {
    let Some(update) = &service.update else {
        return false;
    };
    match update.state {
        UpdateState::Updating | UpdateState::RollingBack => true,
        UpdateState::Completed | UpdateState::RolledBack => {
            now.since_ms(update.ended_at) < AFTER_UPDATE_MS
        }
        UpdateState::Paused | UpdateState::RollbackPaused => false,
    }
}

fn slow_route(
    state: &State,
    url: &str,
    reports: &[(&Node, &Strain)],
    now: Timestamp,
) -> Option<Finding> {
    let service = state.route_holder(url)?;
    if service.is_stopped() || has_just_updated(service, now) {
        return None;
    }
    let spec = &service.spec;
    let (_, worst) = reports.iter().max_by_key(|(_, it)| it.amount)?;
    let current = format_latency(worst.amount);
    let usual = format_latency(worst.reference);
    let object = Subject::named(SubjectKind::Route, url, spec.stack.as_deref());
    let cure = Cure::new(
        "to see which requests are slow",
        api::model::Command::route_slow_logs(url),
    );
    let cause = format!(
        "{url} is slow: service {} answers in {current}, and usually in {usual}",
        spec.name
    );
    Some(object.finding(Warning, Kind::SlowRoute, cause, cure))
}

fn overloaded(node: &Node, strain: &Strain) -> Finding {
    let object = subject(node);
    let (resource, unit): (_, fn(u64) -> String) = match strain.kind {
        StrainKind::Cpu => ("CPU", |milli| {
            format!("{} CPUs", rounded(milli as f64 / 1e3))
        }),
        _ => ("memory", api::text::memory),
    };
    let shares = Vec::from_iter(
        strain
            .tasks
            .iter()
            .map(|it| format!("{} ({})", inert(&it.task), unit(it.amount))),
    );
    let of_tasks = strain
        .tasks
        .iter()
        .fold(0, |sum, it| it.amount.saturating_add(sum));
    let (name, mut cures) = (&object.name, Vec::new());
    let users = match strain
        .tasks
        .first()
        .filter(|_| of_tasks >= strain.reference / 3)
    {
        Some(first) => {
            let limit = match strain.kind {
                StrainKind::Cpu => Command::service_limit_cpu("CPUS", service_of(&first.task)),
                _ => Command::service_limit_memory("SIZE", service_of(&first.task)),
            };
            cures.push(Cure::new(
                "to protect the other tasks, set a limit, and the same in the Compose file",
                limit,
            ));
            format!("most is used by {}", few(shares.iter().map(String::as_str)))
        }
        None => {
            cures.push(Cure::new(
                format!("to see which programs use it, log in to {name}"),
                api::model::Command::top().sudo(),
            ));
            "no single task uses much of it".to_owned()
        }
    };
    cures.push(
        Cure::by_hand("if the load is wanted, add a node or use a larger machine")
            .costing(Cost::Pause),
    );
    let cause = format!(
        "node {name} has been short of {resource} for at least {STRAIN_MINUTES} minutes: programs wait for it {} % of the time; {users}",
        strain.amount.min(100)
    );
    object.finding(Warning, Kind::Overloaded, cause, cures)
}

fn lookups(node: &Node, strain: &Strain) -> Finding {
    let (object, container) = (subject(node), inert(&strain.name));
    let cause = format!(
        "DNS lookups of {container} have failed: {} questions were waiting for name servers, which is the limit of node {}",
        strain.amount, object.name
    );
    let cure = "check that the name servers answer for the domains that it looks up, or let it look up fewer names at once";
    object.finding(Warning, Kind::AtLimit, cause, cure)
}

fn bin_emptied(node: &Node, strain: &Strain) -> Finding {
    let (object, name) = (subject(node), inert(&strain.name));
    let volumes = match strain.amount {
        ..=1 => format!("the removed volume {name}"),
        count => format!("{count} removed volumes, of which {name} was the last"),
    };
    let cause = format!(
        "node {} had no room to keep its bin, and has deleted {volumes}",
        object.name
    );
    let cure = Cure::new("to see what takes space", Command::df(&object.name));
    object.finding(
        if strain.reference > 0 { Warning } else { Note },
        Kind::DiskFull,
        cause,
        cure,
    )
}

fn at_limit(service: &Service, kind: StrainKind, reports: &[(&Node, &Strain)]) -> Option<Finding> {
    // Another configuration may be the cure.
    let current = reports
        .iter()
        .map(|(_, it)| it)
        .filter(|it| it.template_revision == service.template_revision);
    let count = current.map(|it| it.amount).reduce(u64::saturating_add)?;
    let (spec, limits) = (&service.spec, &service.spec.template.container.resources);
    let name = &spec.name;
    let (cause, raise) = match kind {
        // A job may be meant to take its time.
        StrainKind::Throttled if !spec.job => {
            let cpus = limits.nano_cpus_max? as f64 / 1e9;
            (
                format!(
                    "service {name} has been slowed down by its limit of {cpus} CPUs for at least {STRAIN_MINUTES} minutes"
                ),
                Command::service_limit_cpu(&(2.0 * cpus).to_string(), name),
            )
        }
        StrainKind::Killed if count >= KILLS_MIN => {
            let cause =
                format!("service {name} has run out of memory at least {count} times within a day");
            let Some(mib) = limits.memory_bytes_max.map(|it| it >> 20) else {
                let cause = format!("{cause}; it has no limit, so its node had no memory left");
                return Some(Subject::service(service).finding(
                    Warning,
                    Kind::AtLimit,
                    cause,
                    Cure::new(
                        "to see which containers use the memory",
                        api::model::Command::stats(),
                    ),
                ));
            };
            (
                format!("{cause}, at its limit of {}", api::text::memory(mib << 20)),
                Command::service_limit_memory(&format!("{}M", 2 * mib), name),
            )
        }
        _ => return None,
    };
    let purpose = match spec.stack {
        Some(_) => "raise the limit, and do the same in the Compose file",
        None => "raise the limit",
    };
    Some(Subject::service(service).finding(
        Warning,
        Kind::AtLimit,
        cause,
        Cure::new(purpose, raise),
    ))
}

fn filling(node: &Node, strain: &Strain) -> Option<Finding> {
    // The finding about a disk that is almost full says more.
    node.description.low_disk_bytes.is_none().then_some(())?;
    let object = subject(node);
    let hours = strain.reference.saturating_mul(24) / strain.amount.max(1);
    let cause = format!(
        "the disk of node {} will be full in about {}: it has {} free, and gets {} more each day",
        object.name,
        format_duration(hours.clamp(1, 72).cast_signed() * 3_600),
        bytes(strain.reference),
        bytes(strain.amount)
    );
    Some(object.finding(
        Warning,
        Kind::DiskFull,
        cause,
        api::findings::cures::free_disk(&object),
    ))
}

/// Adds the largest user to each finding about a full disk, and the cures that free its space.
pub fn explain_disks(state: &State, findings: &mut [Finding]) {
    for found in findings.iter_mut().filter(|it| it.kind == Kind::DiskFull) {
        let node = found
            .object
            .id
            .parse::<api::model::NodeId>()
            .ok()
            .and_then(|id| state.nodes().get(&id));
        let Some((node, user)) =
            node.and_then(|it| Some((it, it.description.largest_on_disk.as_ref()?)))
        else {
            continue;
        };
        found.cause += &printable(&format!(
            "; the largest part, {}, is taken by {}",
            bytes(user.bytes),
            user.title()
        ));
        found.advise(free_space(state, node, user));
    }
}

fn free_space(state: &State, node: &Node, user: &DiskUser) -> Vec<Cure> {
    let object = subject(node);
    let (on, name) = (&object.name, &user.name);
    let list = |purpose: &str| {
        Cure::new(
            format!("{purpose}. To see what else takes space"),
            api::model::Command::df(on),
        )
    };
    let is_used = || {
        let observed = scheduler::volumes::observe(state);
        let copy = observed
            .volumes
            .get(&user.name)
            .and_then(|it| Some((it, it.copy_on(node.id)?)));
        copy.is_some_and(|(volume, copy)| !observed.demand.users(volume, copy).is_empty())
    };
    let is_job = || {
        state
            .service_by_name(service_of(&user.name))
            .is_some_and(|it| it.spec.job)
    };
    let has_room = |other: &Node| {
        other.id != node.id
            && other.status.state == NodeState::Ready
            && other.description.low_disk_bytes.is_none()
    };
    let remove = |command| {
        vec![
            Cure::new("to see what else takes space", api::model::Command::df(on)),
            Cure::new("if nobody needs that data, delete it", command),
        ]
    };
    match user.kind {
        DiskUse::Task if is_job() => vec![list("those files are deleted when the job ends")],
DiskUse::Task => vec![Cure::new(
    "if nobody needs those files, restart the service. That deletes what each of its tasks has written outside its volumes",
    api::model::Command::service_restart(service_of(&user.name)),
).costing(Cost::Changes)],
DiskUse::Container => remove(api::model::Command::container_rm(on, name)),
        DiskUse::Volume | DiskUse::SetAside if !is_folder(&user.name) && user.used_by.is_empty() && !is_used() => {
            remove(api::model::Command::volume_rm_permanent(Some(on), name))
        }
        DiskUse::Bin => remove(Command::volume_rm_permanent(Some(on), name)),
        DiskUse::Volume
            if !is_folder(&user.name) && is_used() && state.nodes().values().any(|it| has_room(it)) =>
        {
            vec![Cure::new(
                "enlarge the disk, or move the volume with its services to a node that has enough room",
                api::model::Command::volume_move(Some(on), name, "NODE"),
            )]
        }
        DiskUse::Volume | DiskUse::UnnamedVolumes | DiskUse::SetAside => {
            vec![list("delete data through the program that writes it, or enlarge the disk")]
        }
        DiskUse::Standby | DiskUse::LocalCopies => vec![list(
            "x-standby and x-backup need that space, so enlarge the disk",
        )],
        DiskUse::Repository => vec![list(
            "keep fewer snapshots with keep: in x-backup, or back up to an S3 bucket",
        )],
        DiskUse::State => vec![list("enlarge the disk")],
        DiskUse::Log if user.name.is_empty() => vec![list("a node keeps at most 1 GiB of them, for a week, so enlarge the disk")],
DiskUse::Log => vec![list(
            "give its container a lower max-size in the logging options",
        )],
        DiskUse::Images => api::findings::cures::free_disk(&object),
        DiskUse::BuildCache => vec![Cure::new("empty the build cache", Command::builder_prune(on))],
        DiskUse::Other => [Cure::new(
            format!(
                "log in to {}, find the large folders, and delete what isn't needed",
                object.name
            ),
            api::model::Command::largest_folders().sudo(),
        )]
        .into_iter()
        .chain(api::findings::cures::free_disk(&object).into_iter().take(1))
        .collect(),
    }
}

/// Returns the service of a task, such as `shop_web` for `shop_web.1`.
fn service_of(task: &str) -> &str {
    task.rsplit_once('.').map_or(task, |(service, _)| service)
}
