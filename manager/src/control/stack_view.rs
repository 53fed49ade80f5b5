//! The part of the cluster that a user with a limit to some stacks sees: those stacks, and the nodes.
//!
//! Calls that look up names read [`view`]. The other replies are cut down here. Status and nodes are built again from the
//! fields that such a user may see, so a new field stays hidden until it is named.

use super::{Control, redact};
use api::convert;
use api::model::{Network, Record, RecordContent};
use api::proto::{
    ClusterStatus, ListNodesReply, ListStacksReply, ListVolumesReply, NodeDescription, VolumeRow,
};
use api::state::{State, Tables};
use planner::lookup;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns a state with all nodes, and with the services, tasks, networks and releases of these stacks.
pub fn view(state: &State, stacks: &[String]) -> State {
    let services = stacks
        .iter()
        .flat_map(|stack| state.services_of_stack(stack));
    let services: Vec<_> = services.cloned().collect();
    let tasks = services
        .iter()
        .flat_map(|service| state.tasks_of_service(service.id));
    let tasks: Vec<_> = tasks.cloned().collect();
    let templates = tasks.iter().filter_map(|task| {
        let template = state.template(task)?.clone();
        Some((task.service, task.template_revision, template))
    });
    let attachments = services
        .iter()
        .flat_map(|service| &service.spec.template.networks);
    let used: BTreeSet<_> = attachments.map(|on| on.network).collect();
    let is_own = |network: &Network| {
        network
            .spec
            .stack
            .as_ref()
            .is_some_and(|s| stacks.contains(s))
    };
    let networks = state
        .networks()
        .values()
        .filter(|network| is_own(network) || used.contains(&network.id))
        .map(|network| {
            let mut network = Network::clone(network);
            network.containers.clear();
            Arc::new(network)
        });
    let releases = stacks.iter().flat_map(|stack| state.releases(stack));
    let releases = releases.map(|stored| {
        Arc::new(Record {
            name: stored.name.to_owned(),
            meta: stored.meta,
            body: stored.content.clone().into_body(),
        })
    });
    let stacks = stacks
        .iter()
        .filter_map(|name| state.stacks().get(name.as_str()));
    State::from_tables(Tables {
        records: releases.collect(),
        revision: state.revision(),
        level: state.level(),
        nodes: state.nodes().values().cloned().collect(),
        networks: networks.collect(),
        stacks: stacks.cloned().collect(),
        templates: templates.collect(),
        services,
        tasks,
        ..Tables::default()
    })
}

/// Returns the caller's part of this manager's state if the caller is limited.
fn own(control: &Control) -> Option<State> {
    let state = control
        .is_limited()
        .then(|| control.local.handle.read(State::clone))?;
    Some(view(&state, &control.principal.stacks))
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

/// Limits the status to the caller's stacks. Its findings are limited already.
pub fn status(control: &Control, status: ClusterStatus) -> ClusterStatus {
    let Some(own) = own(control) else {
        return status;
    };
    let wanted = own
        .services()
        .values()
        .map(|service| own.desired_tasks(service));
    ClusterStatus {
        cluster_id: status.cluster_id,
        managers: status.managers,
        revision: status.revision,
        nodes: status.nodes,
        nodes_ready: status.nodes_ready,
        services: count(lookup::services(&own)),
        tasks_running: count(own.tasks().values().filter(|task| own.is_ready(task))),
        tasks_wanted: wanted.fold(0, u32::saturating_add),
        spec: status.spec,
        stale: status.stale,
        answered_by: status.answered_by,
        level: status.level,
        findings: status.findings,
        healths: status.healths,
        services_stopped: status.services_stopped,
        ..ClusterStatus::default()
    }
}

/// Counts only the caller's tasks, and drops the nodes' reports about volumes, folders, ports and routes.
pub fn nodes(control: &Control, mut reply: ListNodesReply) -> ListNodesReply {
    if !control.principal.sees_values() {
        // The folders include those of volumes' options, which are hidden.
        let nodes = reply.nodes.iter_mut().filter_map(|row| row.node.as_mut());
        for description in nodes.filter_map(|node| node.description.as_mut()) {
            description.paths.clear();
        }
    }
    let Some(own) = own(control) else {
        return reply;
    };
    for row in &mut reply.nodes {
        let Some(node) = &mut row.node else {
            continue;
        };
        let id = convert::node_id(&node.id).ok();
        let tasks = id.into_iter().flat_map(|id| own.tasks_of_node(id));
        row.tasks = count(tasks.filter(|task| !task.status.state.is_ended()));
        node.description = node.description.take().map(|all| NodeDescription {
            hostname: all.hostname,
            os: all.os,
            arch: all.arch,
            nano_cpus: all.nano_cpus,
            memory_bytes: all.memory_bytes,
            version: all.version,
            engine_labels: all.engine_labels,
            low_disk_bytes: all.low_disk_bytes,
            level: all.level,
            ..NodeDescription::default()
        });
    }
    reply
}

pub fn stacks(control: &Control, mut reply: ListStacksReply) -> ListStacksReply {
    reply
        .stacks
        .retain(|row| control.sees(row.stack.as_ref().map(|stack| stack.name.as_str())));
    redact::stacks(control, reply)
}

pub fn volumes(control: &Control, mut reply: ListVolumesReply) -> ListVolumesReply {
    if let Some(own) = own(control) {
        retain_volumes(&own, &mut reply.volumes);
    }
    redact::volumes(control, reply)
}

/// Keeps the volumes that the stacks of a view declare or use, without their other users.
fn retain_volumes(own: &State, rows: &mut Vec<VolumeRow>) {
    let services = own
        .services()
        .values()
        .map(|service| service.spec.name.clone());
    let tasks = own.tasks().values().map(|task| task.name());
    let users: BTreeSet<String> = services.chain(tasks).collect();
    let declared: BTreeSet<&String> = own
        .stacks()
        .values()
        .flat_map(|stack| &stack.volumes)
        .collect();
    rows.retain_mut(|row| {
        row.users.retain(|user| users.contains(user));
        let is_declared = row
            .volume
            .as_ref()
            .is_some_and(|volume| declared.contains(&volume.name));
        is_declared || !row.users.is_empty()
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{network, node, running, service, state_of};
    use api::model::Stack;
    use api::proto::Volume;
    use api::state::Op;

    fn shop() -> State {
        let of_stack = |id, name: &str, stack: &str| {
            let mut service = service(id, name);
            service.spec.stack = Some(stack.into());
            Op::CreateService(Box::new(service))
        };
        let stack = |name: &str| {
            Op::PutStack(Stack {
                name: name.into(),
                volumes: vec![format!("{name}_data")],
                ..Stack::default()
            })
        };
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(node(1, "node1"))),
            stack("shop"),
            stack("bank"),
            Op::CreateNetwork(Box::new(network(1, "shop_default", Some("shop")))),
            Op::CreateNetwork(Box::new(network(2, "bank_default", Some("bank")))),
            of_stack(1, "shop_web", "shop"),
            of_stack(2, "bank_ledger", "bank"),
            Op::CreateService(Box::new(service(3, "single"))),
        ]);
        for id in 1..=3 {
            running(&mut state, id, id, 1, 1);
        }
        view(&state, &["shop".to_owned(), "later".to_owned()])
    }

    #[test]
    fn a_view_has_no_name_of_another_stack() {
        let seen = shop();
        let all = format!("{seen:?}");
        assert!(!all.contains("bank") && !all.contains("single"), "{all}");
        assert_eq!((seen.nodes().len(), seen.networks().len()), (1, 1));
        assert!(lookup::task(&seen, "shop_web.1").is_ok());
        let refusal = lookup::service(&seen, "ledger").unwrap_err().text;
        assert!(!refusal.contains("bank"), "{refusal}");
    }

    #[test]
    fn a_shared_volume_has_only_the_own_users() {
        let row = |name: &str, users: &[&str]| VolumeRow {
            volume: Some(Volume {
                name: name.into(),
                ..Volume::default()
            }),
            users: users.iter().map(ToString::to_string).collect(),
            ..VolumeRow::default()
        };
        let mut rows = vec![
            row("bank_data", &["bank_ledger.1"]),
            row("shared", &["bank_ledger", "shop_web.1"]),
            row("shop_data", &[]),
            row("shop_of_nobody", &[]),
        ];
        retain_volumes(&shop(), &mut rows);
        assert_eq!(
            rows,
            [row("shared", &["shop_web.1"]), row("shop_data", &[])]
        );
    }
}
