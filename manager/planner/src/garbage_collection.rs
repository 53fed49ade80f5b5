//! Garbage collection: finds objects of the replicated state that nothing needs any more. Pure.

use crate::findings::{acknowledged, data_changes};
use api::model::{
    DataChange, Former, KeptPolicy, MountSource, Network, NetworkId, PayloadId, RemovedStack,
    Timestamp,
};
use api::state::{Op, State};
use scheduler::volumes::Scope;
use std::collections::BTreeSet;

/// Time for which a removed stack can return, as for a volume in the bin.
const REMOVED_STACK_MS: u64 = 2 * 24 * 3_600_000;
const REMOVED_STACKS_MAX: usize = 20;

/// Returns all removals that are due at this time. Each becomes a transaction of its own, so that a refused one doesn't
/// block the others.
#[must_use]
pub fn all(state: &State, at: Timestamp) -> Vec<Op> {
    let mut ops = networks(state);
    ops.extend(payloads(state));
    ops.extend(given_up(state));
    ops.extend(former(state, at));
    let ended = data_changes::all(state)
        .into_iter()
        .filter(|(_, lasts)| !lasts);
    ops.extend(ended.map(|(it, _)| Op::remove_record::<DataChange>(it.name)));
    ops.extend(kept_policies(state));
    ops.extend(removed_stacks(state, at));
    ops.extend(acknowledged::outdated(state));
    ops
}

/// Deletes the removed stacks that are too old or too many.
fn removed_stacks(state: &State, at: Timestamp) -> impl Iterator<Item = Op> {
    let mut all = Vec::from_iter(state.records::<RemovedStack>());
    all.sort_unstable_by_key(|stack| std::cmp::Reverse(stack.meta.revision));
    let expired = all.into_iter().enumerate().filter(move |(newer, stack)| {
        *newer >= REMOVED_STACKS_MAX || at.since_ms(stack.meta.updated_at) > REMOVED_STACK_MS
    });
    expired.map(|(_, stack)| Op::remove_record::<RemovedStack>(stack.name))
}

/// Removes the kept policies of volumes that no node has, even in its bin, and that no service or release mounts.
fn kept_policies(state: &State) -> impl Iterator<Item = Op> {
    let is_needed = |name: &str| {
        let mut scope = Scope::default();
        scope.add_data(name);
        let mut mounts = state
            .kept_specs()
            .flat_map(|spec| &spec.template.container.mounts);
        state.volumes().contains_key(name)
            || state.volumes().keys().any(|other| scope.has_data(other))
            || state
                .nodes()
                .values()
                .flat_map(|node| &node.description.bin)
                .filter_map(|removed| api::model::bin_origin(removed))
                .any(|origin| scope.has_data(origin))
            || mounts.any(|it| matches!(&it.source, MountSource::Volume(own) if own == name))
    };
    let unneeded = state
        .records::<KeptPolicy>()
        .filter(move |it| !is_needed(it.name));
    unneeded.map(|it| Op::remove_record::<KeptPolicy>(it.name))
}

/// Forgets the addresses of removed managers whose certificates have expired.
fn former(state: &State, at: Timestamp) -> Option<Op> {
    let cluster = state.cluster()?;
    let is_over =
        |former: &Former| former.until <= at && former.until <= state.certainly_passed(at);
    if !cluster.recovery.former.values().any(is_over) {
        return None;
    }
    let mut changed = (**cluster).clone();
    changed.recovery.former.retain(|_, former| !is_over(former));
    Some(Op::UpdateCluster {
        at_revision: cluster.meta.revision,
        cluster: Box::new(changed),
    })
}

/// Removes the managers that were given up when the cluster continued without them, once none of their tasks' leases
/// can still be running.
#[must_use]
pub fn given_up(state: &State) -> Vec<Op> {
    let Some(cluster) = state.cluster() else {
        return Vec::new();
    };
    let fenced = cluster.recovery.fenced.iter();
    fenced
        .filter(|id| state.nodes().contains_key(*id))
        .filter(|id| {
            !state
                .tasks_of_node(**id)
                .any(|task| state.may_still_run(task))
        })
        .map(|id| Op::RemoveNode(*id))
        .collect()
}

/// Removes stacks' networks that no service or release uses and on which no task, not even an ending one,
/// holds an address. Networks created by hand stay.
#[must_use]
pub fn networks(state: &State) -> Vec<Op> {
    let mut own = state
        .networks()
        .values()
        .filter(|network| network.spec.stack.is_some())
        .peekable();
    if own.peek().is_none() {
        return Vec::new();
    }
    let used: BTreeSet<NetworkId> = state
        .kept_specs()
        .flat_map(|spec| spec.template.networks.iter().map(|on| on.network))
        .collect();
    let is_empty = |network: &Network| {
        state
            .addresses(network.id)
            .is_none_or(|held| held.len() == network.proxies.len())
    };
    own.filter(|network| !used.contains(&network.id) && is_empty(network))
        .map(|network| Op::RemoveNetwork(network.id))
        .collect()
}

/// Removes versions of stacks' secrets and configs that no service, release or running task uses.
/// Secrets and configs created by hand stay.
#[must_use]
pub fn payloads(state: &State) -> Vec<Op> {
    let mut own = state
        .payloads()
        .values()
        .filter(|payload| payload.spec.stack.is_some())
        .peekable();
    if own.peek().is_none() {
        return Vec::new();
    }
    let used: BTreeSet<PayloadId> = state
        .kept_specs()
        .flat_map(|spec| spec.payload_ids())
        .collect();
    own.filter(|payload| {
        !used.contains(&payload.id) && state.payload_tasks(payload.id).next().is_none()
    })
    .map(|payload| Op::RemovePayload(payload.id))
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, apply, cluster_state};
    use api::model::{NetworkAttachment, NodeId, ServiceId, TaskId, TaskState, TaskStatus};

    #[test]
    fn a_former_managers_address_is_kept_until_its_certificate_expires() {
        let mut state = cluster_state();
        let cluster = state.cluster().unwrap();
        let mut changed = (**cluster).clone();
        for (id, until) in [(1, 5), (2, 9)] {
            let former = Former {
                addr: "192.0.2.1:1".into(),
                until: Timestamp(until),
                restored_at: None,
            };
            changed.recovery.former.insert(NodeId(id), former);
        }
        let set = Op::UpdateCluster {
            at_revision: cluster.meta.revision,
            cluster: Box::new(changed),
        };
        apply(&mut state, vec![set]);
        assert_eq!(all(&state, Timestamp(4)), []);
        let swept = all(&state, Timestamp(5));
        apply(&mut state, swept);
        let left = &state.cluster().unwrap().recovery.former;
        assert_eq!(left.keys().copied().collect::<Vec<_>>(), [NodeId(2)]);

        // A certificate from the time 0 shows that the clock may be ahead.
        let expiry_ms = state.cluster().unwrap().spec.cert_expiry_ms;
        let nodes = [7, 8, 9].map(|id| {
            let mut node = crate::testing::node(id, "");
            node.cert.not_after = Timestamp(0).plus_ms(expiry_ms);
            Op::CreateNode(Box::new(node))
        });
        apply(&mut state, nodes.into());
        apply(
            &mut state,
            vec![Op::RaiseLevel(api::model::LEVEL), Op::RemoveNode(NodeId(7))],
        );
        let at = Timestamp(0).plus_ms(9 * expiry_ms);
        assert_eq!(all(&state, at), []);
        let ops = vec![Op::RemoveNode(NodeId(8))];
        state
            .apply(state.revision() + 1, api::state::Transaction { at, ops })
            .unwrap();
        assert_eq!(state.cluster().unwrap().revoked.len(), 2);
    }

    #[test]
    fn a_stacks_network_is_removed_after_its_last_task() {
        let mut state = cluster_state();
        let mut service = testing::service(1, "shop_web");
        service.spec.template.networks = vec![NetworkAttachment {
            network: NetworkId(1),
            aliases: vec![],
        }];
        apply(
            &mut state,
            vec![
                Op::CreateNode(Box::new(testing::node(1, "node1"))),
                Op::CreateNetwork(Box::new(testing::network(1, "shop_back", Some("shop")))),
                Op::CreateNetwork(Box::new(testing::network(2, "demo", None))),
                Op::CreateService(Box::new(service)),
            ],
        );
        testing::running_on(&mut state, 1, 1, 1, 1, &[(1, 5)]);
        assert_eq!(networks(&state), []);
        apply(&mut state, vec![Op::RemoveService(ServiceId(1))]);
        assert_eq!(networks(&state), [], "a task still holds an address");
        let status = TaskStatus {
            state: TaskState::Shutdown,
            ..TaskStatus::default()
        };
        apply(
            &mut state,
            vec![Op::SetTaskStatus {
                id: TaskId(1),
                status,
            }],
        );
        assert_eq!(networks(&state), [Op::RemoveNetwork(NetworkId(1))]);
        let swept = networks(&state);
        apply(&mut state, swept);
        assert_eq!(networks(&state), [], "demo is nobody's to remove");
    }
}
