//! What the loss of each machine would cost, for `doctor` and for the first deploy of a stack. Pure.

use api::model::{
    Command, CopyState, Cure, Failover, Finding, FindingKind, KeptPolicy, Message, Node, NodeState,
    PathKind, Role, Service, Severity, Subject, Timestamp, data_title, is_folder, seconds_text,
};
use api::state::State;
use api::text::{ago, few, plural};
use api::{advice, message};
use scheduler::volumes::backups::{current_copies, writers};
use scheduler::volumes::protection::{Fate, Protection, fate, protection};
use scheduler::volumes::standby::{Set, sets};
use scheduler::volumes::{Data, Observed, SlotRef, is_giving_up, observe, plugin_of, policies};
use std::collections::{BTreeMap, BTreeSet};

const ADD_STANDBY: &str =
    "add `x-standby: {failover: automatic}` to the volume in its Compose file";
const ADD_BACKUP: &str =
    "add `x-backup` to the volume in its Compose file, with a repository elsewhere";

/// Returns the advice for a folder that has no backup.
pub(super) fn back_up_folder(path: &str) -> Message {
    advice!("to back up {path}, add `x-backup-all` at the top of its Compose file")
}

/// Returns a note for each node whose loss would stop a service or lose data.
#[must_use]
pub fn of_nodes(state: &State, now: Timestamp) -> Vec<Finding> {
    let observed = observe(state);
    let sets = sets(state, &observed);
    let services = state
        .services()
        .values()
        .map(|it| state.with_data_in_use(it));
    let cluster = Cluster {
        state,
        observed: &observed,
        sets: &sets,
        data: protection(state, &observed, services),
        now: jiff::Timestamp::from_millisecond(now.0).unwrap_or_default(),
    };
    let nodes = state.nodes().values();
    let nodes = nodes.filter(|node| node.status.state != NodeState::Down);
    nodes.filter_map(|node| cluster.note(node)).collect()
}

/// Returns a note for each service whose replicas all run on one node, although others suit it.
pub fn of_crowded(state: &State) -> impl Iterator<Item = Finding> {
    state.services().values().filter_map(|service| {
        let (spec, name) = (&service.spec, &service.spec.name);
        let ready = Vec::from_iter(
            state
                .tasks_of_service(service.id)
                .filter(|it| state.is_ready(it)),
        );
        let node = state.nodes().get(&ready.first()?.node?)?;
        let suits = |other: &Node| {
            other.id != node.id
                && other.status.state == NodeState::Ready
                && other.spec.availability == api::model::Availability::Active
                && scheduler::meets_constraints(other, service)
        };
        let is_crowded = spec.mode.replicas() > Some(1)
            && spec.mode.replicas() == u32::try_from(ready.len()).ok()
            && !spec.job
            && spec.template.host_service().is_none()
            && ready.iter().all(|it| it.node == Some(node.id))
            && state.nodes().values().any(|it| suits(it));
        is_crowded.then(|| {
            let cure = match scheduler::bound_volume(state, ready[ready.len() - 1]) {
                Some(volume) if scheduler::has_members(service) && !is_folder(&volume) => {
                    Cure::new(
                        "move a replica with its volume to another NODE",
                        Command::volume_move(None, &volume, "NODE"),
                    )
                }
                Some(volume) => Cure::by_hand(format!("they stay with {}", data_title(&volume))),
                None => Cure::new("spread them", Command::rebalance(name)),
            };
            let cause = format!(
                "all {} replicas of service {name} run on node {}, and would stop together",
                ready.len(),
                node.description.hostname
            );
            Subject::service(service).finding(Severity::Note, FindingKind::OneNode, cause, cure)
        })
    })
}

/// Returns the services that continue with a set's standby. A task that gives a volume up links it to the set only until it ends.
fn failing_over<'a>(state: &State, set: &Set<'a>) -> Vec<&'a str> {
    let services = || set.group.services.iter();
    let may_split = services().any(|(_, service)| {
        service
            .spec
            .plain_volumes()
            .any(|name| is_giving_up(state, service, name))
    });
    let staying = services().filter(|(_, service)| {
        !may_split || service.spec.plain_volumes().any(|name| name == set.name())
    });
    staying.map(|(name, _)| *name).collect()
}

/// Names the services on other nodes that run only while their node reaches a majority of the managers.
fn lease_clause(state: &State, lost: &Node) -> Option<String> {
    let mut places = BTreeSet::new();
    for service in state.services().values() {
        if service.spec.template.disconnect.lease_ms().is_none() {
            continue;
        }
        for node in scheduler::distance::nodes_of(state, service).filter(|node| node.id != lost.id)
        {
            places.insert(format!(
                "{} on {}",
                service.spec.name, node.description.hostname
            ));
        }
    }
    if places.is_empty() {
        return None;
    }
    Some(format!(
        "{} {} {} too, because {} a majority of the managers",
        plural(places.len(), "service", "services"),
        few(places.iter().map(String::as_str)),
        plural(places.len(), "stops", "stop"),
        plural(places.len(), "it needs", "they need"),
    ))
}

struct Cluster<'a> {
    state: &'a State,
    observed: &'a Observed<'a>,
    sets: &'a [Set<'a>],
    data: BTreeMap<String, Protection<'a>>,
    now: jiff::Timestamp,
}

/// Names of volumes and folders by what happens to them, and the cures.
#[derive(Default)]
struct Losses<'a> {
    data: BTreeMap<String, Vec<String>>,
    cures: BTreeSet<Message>,
    /// Services that fail over by themselves.
    continuing: BTreeSet<&'a str>,
}

impl<'a> Cluster<'a> {
    fn note(&self, node: &Node) -> Option<Finding> {
        let (state, mut losses) = (self.state, self.data(node));
        let stopped = scheduler::stopped_by_drain(state, node);
        let runs_elsewhere = |name: &str| {
            let mut tasks = state
                .service_by_name(name)
                .into_iter()
                .flat_map(|it| state.tasks_of_service(it.id));
            tasks.any(|task| task.is_running() && task.node != Some(node.id))
        };
        let mut stops = BTreeSet::from_iter(stopped.iter().map(|it| it.service.as_str()));
        // After a drain these may take another node's folder, and after a loss they wait.
        let held = self
            .observed
            .writers_of_folders(node)
            .filter(|service| !service.is_stopped())
            .map(|service| &service.spec);
        let held = held.filter(|spec| {
            spec.mode.replicas() > Some(0) && !spec.job && !spec.template.placement.ignore_volumes
        });
        stops.extend(held.map(|spec| spec.name.as_str()));
        stops.retain(|name| !losses.continuing.contains(name) && !runs_elsewhere(name));
        let mut unsure = half_updated(state, node);
        unsure.retain(|name| !stops.contains(name) && !runs_elsewhere(name));
        let mut clauses = Vec::new();
        if !stops.is_empty() {
            let (noun, verb) = (
                plural(stops.len(), "service", "services"),
                plural(stops.len(), "stops", "stop"),
            );
            clauses.push(format!("{noun} {} {verb}", few(stops.iter().copied())));
            if losses.data.is_empty() && state.nodes().len() > 1 {
                losses.cures.insert(advice!(
                    "let a second node suit the service. To see why none does: {command}" => node_drain_plan(&node.description.hostname)
                ));
            }
        }
        if !unsure.is_empty() {
            let (noun, its) = (
                plural(unsure.len(), "service", "services"),
                plural(unsure.len(), "its", "their"),
            );
            clauses.push(format!(
                "{noun} {} may stop, because {its} last update has not worked yet",
                few(unsure.iter().copied())
            ));
            losses.cures.insert(
                advice!("finish the update or roll it back. To see what it waits for: {command}" => status()),
            );
        }
        for (fate, names) in &losses.data {
            let verb = plural(names.len(), "loses", "lose");
            clauses.push(format!(
                "{} {verb} {fate}",
                few(names.iter().map(String::as_str))
            ));
        }
        let managers = state
            .nodes()
            .values()
            .filter(|it| it.spec.role == Role::Manager);
        let ends_majority = node.spec.role == Role::Manager && managers.count() < 3;
        if ends_majority {
            clauses.extend(lease_clause(state, node));
        }
        if clauses.is_empty() {
            return None;
        }
        if ends_majority {
            clauses.push("the managers lose their majority".into());
            losses.cures.insert(if state.nodes().len() == 2 {
                advice!("add a third machine, which can be small if it only votes, with its address as NEW: {command}" => machine_add_witness("root@NEW"))
            } else {
                advice!("grow to three managers, each with its address as NEW: {command}" => machine_add("root@NEW"))
            });
        }
        Some(Subject::node(node.id, &node.description.hostname).finding(
            Severity::Note,
            FindingKind::UnprotectedData,
            format!("if this machine is lost, {}", clauses.join("; ")),
            Message::all(losses.cures),
        ))
    }

    fn data(&self, node: &Node) -> Losses<'a> {
        let (state, observed, mut losses) = (self.state, self.observed, Losses::default());
        for (name, data) in self.data.iter().filter(|(_, it)| !it.is_waived) {
            let Some(writer) = data
                .uses
                .iter()
                .find(|it| it.writes && !it.service.spec.template.placement.ignore_volumes)
            else {
                continue;
            };
            let mut tasks = state.tasks_of_service(writer.service.id);
            if data.is_unnamed
                && !writer.service.spec.job
                && tasks.any(|it| {
                    it.is_running()
                        && it.node == Some(node.id)
                        && !(writer.path.is_empty() && it.status.slot_data.is_empty())
                })
            {
                let path = if writer.path.is_empty() {
                    "a volume"
                } else {
                    writer.path
                };
                let title = format!("{path} of service {}", writer.service.spec.name);
                losses
                    .data
                    .entry("all data".into())
                    .or_default()
                    .push(title);
                losses
                    .cures
                    .insert(advice!("give a path with data a named volume"));
            }
            let volume = observed.volumes.get(name);
            let mut copies = volume
                .into_iter()
                .flat_map(|it| current_copies(observed, it));
            let Some((volume, (_, on))) = volume.zip(copies.find(|(_, copy)| copy.node == node.id))
            else {
                continue;
            };
            let is_elsewhere = match is_folder(name) {
                true => {
                    on.state != CopyState::Present
                        || node.description.paths.get(name) == Some(&PathKind::Shared)
                }
                false => plugin_of(state, name).is_some(),
            };
            if is_elsewhere {
                continue;
            }
            if scheduler::has_members(writer.service) && data.standby.is_none() {
                // A standby would bring a member back with an old state.
                let fate = "its copy of the data".to_owned();
                losses
                    .data
                    .entry(fate)
                    .or_default()
                    .push(format!("a replica of {}", writer.service.spec.name));
                losses.cures.insert(advice!(
                    "if the replicas copy the data to each other, a new one gets it from the others"
                ));
                continue;
            }
            let set = self
                .sets
                .iter()
                .find(|set| set.home == node.id && set.group.volumes.contains(name));
            let fate = fate(state, observed, (volume, on), set);
            let cure = match &fate {
                Fate::Standby {
                    failover: Err(problem),
                    ..
                } => problem
                    .clone()
                    .after(format_args!("{} can't fail over: ", data_title(name))),
                Fate::Standby {
                    failover: Ok(Failover::Manual),
                    ..
                } => {
                    "with `failover: automatic` in x-standby, the standby copy takes over by itself"
                        .into()
                }
                Fate::Standby { .. } => {
                    // A policy that has left its file ends with the last task that writes the volume.
                    let ends = |name: &str| {
                        let mut writers = writers(observed, name).into_iter();
                        state.record::<KeptPolicy>(name).is_some()
                            && writers.all(|writer| is_giving_up(state, writer, name))
                    };
                    let set = set.filter(|set| !ends(set.name()));
                    losses
                        .continuing
                        .extend(set.into_iter().flat_map(|set| failing_over(state, set)));
                    "a shorter `every` in x-standby loses less".into()
                }
                _ if is_folder(name) && data.backup.is_none() => back_up_folder(name),
                _ if is_folder(name) && state.nodes().len() > 1 => {
                    "use a named volume with `x-standby` in place of the folder".into()
                }
                _ if data.standby.is_some() => data.failover_problems.first().cloned().unwrap_or(
                    advice!("wait for the first standby copy. To see it: {command}" => volume_ls()),
                ),
                _ if state.nodes().len() > 1 => ADD_STANDBY.into(),
                Fate::Archive => "a second node with `x-standby` shortens the outage".into(),
                Fate::Backup(_) if data.backup.is_some() => {
                    "a more frequent schedule in x-backup loses less".into()
                }
                Fate::Lost
                    if data
                        .backup
                        .is_some_and(|it| !self.is_on(&it.repository, node)) =>
                {
                    advice!("wait for the first backup. To see it: {command}" => volume_ls())
                }
                _ if data.backup.is_some() => "back it up to a repository elsewhere".into(),
                _ => ADD_BACKUP.into(),
            };
            losses.cures.insert(cure.into_advice());
            let loss = match fate {
                Fate::Standby { every_ms, .. } => {
                    format!("about {} of changes", seconds_text(every_ms))
                }
                Fate::Backup(at) => {
                    format!("the changes since the backup of {}", ago(at.0, self.now))
                }
                Fate::Archive => {
                    let every_ms = scheduler::volumes::archives::policy(state, name)
                        .and_then(|policy| policy.options.archive_every_ms);
                    format!(
                        "up to {} of changes",
                        seconds_text(every_ms.unwrap_or(0) + 10_000)
                    )
                }
                Fate::Lost => "all data".into(),
            };
            losses.data.entry(loss).or_default().push(data_title(name));
        }
        losses
    }

    fn is_on(&self, repository: &str, node: &Node) -> bool {
        self.state
            .repositories()
            .get(repository)
            .is_some_and(|it| it.node == Some(node.id))
    }
}

/// Returns the services that run on a node with an earlier revision, which may be unable to start on another one.
fn half_updated<'a>(state: &'a State, node: &Node) -> BTreeSet<&'a str> {
    let tasks = state.tasks_of_node(node.id).filter(|it| it.is_running());
    let services = tasks.filter_map(|task| {
        state
            .services()
            .get(&task.service)
            .filter(|it| !state.is_current(it, task))
    });
    let is_free = |service: &Service| {
        state.fallback(service).is_some()
            && service.templates().all(|it| {
                it.container.mounts.is_empty()
                    && !it.disconnect.exclusive
                    && it.placement.constraints == service.spec.template.placement.constraints
            })
    };
    let held =
        services.filter(|it| it.spec.mode.replicas().is_some() && !it.spec.job && !is_free(it));
    held.map(|it| it.spec.name.as_str()).collect()
}

/// Returns true for a volume or a data folder that a service writes, and whose files only its machine has.
pub(super) fn is_local_data(state: &State, data: &Data<'_>) -> bool {
    if data.mount.read_only {
        return false;
    }
    if !is_folder(&data.name) {
        return !data.mount.has_plugin() && data.mount.options.driver_opts.is_empty();
    }
    let mut kinds = state
        .nodes()
        .values()
        .filter_map(|node| node.description.paths.get(&data.name));
    !kinds.any(|kind| matches!(kind, PathKind::File | PathKind::Shared))
}

/// Returns the volumes and folders of a service that no policy protects.
fn unprotected(state: &State, service: &Service) -> Vec<String> {
    let data = SlotRef::new(service, 1).data();
    let mut own: Vec<Data<'_>> = data.filter(|data| is_local_data(state, data)).collect();
    if own.is_empty() {
        return Vec::new();
    }
    let all = policies(state);
    let policies: Vec<_> = own.iter().filter_map(|data| all.get(&data.name)).collect();
    // A policy covers the service's other volumes too, but its binds only on request.
    let covers_binds = policies
        .iter()
        .flat_map(|policy| &policy.backup)
        .any(|backup| backup.options.binds);
    if !policies.is_empty() {
        own.retain(|data| data.mount.bind_root().is_some() && !covers_binds);
    }
    own.into_iter().map(|data| data.name).collect()
}

/// Returns the volumes and folders that keep a service on one machine, and are lost with it.
pub fn lost_with_machine(state: &State, service: &Service) -> Vec<String> {
    let spec = &service.spec;
    let is_held = spec.mode.replicas().is_some()
        && !spec.job
        && !spec.template.placement.ignore_volumes
        && !scheduler::has_members(service);
    if !is_held {
        return Vec::new();
    }
    let mut own = unprotected(state, service);
    own.retain(|name| !(is_folder(name) && api::model::looks_like_file(name)));
    own
}

/// Returns the remark about the volumes and folders of a new stack that are lost with their machine.
pub fn of_new_stack(state: &State, stack: &str) -> Option<Message> {
    let mut services = BTreeSet::new();
    let mut lost = BTreeSet::new();
    for service in state.services_of_stack(stack) {
        let own = lost_with_machine(state, service);
        if !own.is_empty() {
            services.insert(service.spec.name.as_str());
            lost.extend(own);
        }
    }
    if lost.is_empty() {
        return None;
    }
    let mut remark = message!(
        "if a machine is lost, so is its data in {}. That stops {}",
        few(lost.iter().map(String::as_str)),
        few(services.iter().copied())
    );
    let (folders, volumes): (Vec<_>, Vec<_>) = lost.iter().partition(|name| is_folder(name));
    if !volumes.is_empty() {
        let cure = if state.nodes().len() > 1 {
            ADD_STANDBY
        } else {
            ADD_BACKUP
        };
        remark = remark.and(advice!("to prevent that, {cure}"));
    }
    Some(match folders[..] {
        [] => remark,
        [only] => remark.and(back_up_folder(only)),
        _ => remark.and(back_up_folder("PATH")),
    })
}
