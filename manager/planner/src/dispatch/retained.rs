//! Volumes and images that each node with a session must keep. Pure.

use api::model::{NodeId, RecordKind, Retained, Service};
use api::proto;
use api::state::{Event, State};
use scheduler::volumes::{image_key, retained};
use std::collections::{BTreeMap, BTreeSet};

/// Lists as the nodes were sent them.
#[derive(Debug, Default)]
pub struct RetainedLists(BTreeMap<NodeId, Retained>);

impl RetainedLists {
    /// Returns the list for a session that opens.
    pub fn open(&mut self, state: &State, node: NodeId) -> Option<proto::Retained> {
        self.0.extend(retained(state, [node].into_iter()));
        self.0.get(&node).map(Into::into)
    }

    pub fn close(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Returns true if an event may change a list.
    pub fn concerns(&self, event: &Event, state: &State) -> bool {
        fn images(service: &Service) -> BTreeSet<&str> {
            service
                .templates()
                .map(|template| image_key(&template.container))
                .collect()
        }
        let has_mounts = |service: &Service| {
            service
                .templates()
                .any(|template| !template.container.mounts.is_empty())
        };
        let adds_to_lists = |service: &Service| {
            let is_missing = |image| self.0.values().any(|list| !list.images.contains(image));
            has_mounts(service)
                || service.spec.schedule.is_some()
                || images(service).into_iter().any(is_missing)
        };
        match event {
            Event::Volume(..) | Event::Service(_, _, None) | Event::Stack(_, _, None) => true,
            Event::Repository(..) => true,
            Event::Record(key, _, None) => {
                matches!(
                    key.kind,
                    RecordKind::Release | RecordKind::RemovedStack | RecordKind::Timeline
                )
            }
            Event::Stack(_, Some(old), Some(new)) => old.policies != new.policies,
            // The services of a removed stack count again when it returns.
            Event::Stack(_, None, Some(stack)) => {
                !stack.policies.is_empty()
                    || state
                        .services_of_stack(&stack.name)
                        .any(|service| adds_to_lists(service))
            }
            Event::Service(_, Some(old), Some(new)) if old.stop != new.stop => true,
            // Only the runs of a job have changed.
            Event::Service(_, Some(old), Some(new))
                if old.runs != new.runs && old.spec == new.spec =>
            {
                false
            }
            Event::Service(_, Some(old), Some(new)) => {
                has_mounts(old)
                    || has_mounts(new)
                    || images(old) != images(new)
                    || old.spec.schedule != new.spec.schedule
            }
            Event::Service(_, None, Some(new)) => adds_to_lists(new),
            Event::Node(_, Some(old), Some(new)) => {
                old.description.volumes != new.description.volumes
            }
            _ => false,
        }
    }

    /// Returns the lists that have changed.
    pub fn advance(&mut self, state: &State) -> BTreeMap<NodeId, proto::Retained> {
        let now = retained(state, self.0.keys().copied());
        let changed = now
            .iter()
            .filter(|(node, list)| self.0.get(node) != Some(list));
        let changed = changed.map(|(node, list)| (*node, list.into())).collect();
        self.0 = now;
        changed
    }
}
