//! The replicated state of the cluster: tables, indexes, and [`State::apply`], which applies a [`Transaction`].
//!
//! The same transactions produce the same state on every manager. Therefore the state uses no clock, randomness, I/O or
//! unordered map. The manager that proposes a transaction puts times and random ids into it.
//!
//! Invariants, each with a test of its name:
//! - A name, an address, a VNI and a published port of a node have at most one holder.
//! - A task's state only moves forward.
//! - The objects that a task refers to exist.
//! - A transaction is applied as a whole or not at all.

mod apply;
mod error;
mod event;
mod helpers;
mod index;
mod lease;
mod query;
mod records;
mod revisions;
mod routes;
mod transaction;

#[cfg(test)]
mod tests;

pub use error::{ApplyError, ErrorKind};
pub use event::Event;
pub use index::Holder;
pub use query::Lookup;
pub use records::Stored;
pub use transaction::{Op, Transaction};

use crate::model::{
    Cluster, ClusterVolume, Network, NetworkId, Node, NodeId, Payload, PayloadId, Record,
    RecordKey, Repository, Service, ServiceId, Stack, Task, TaskId, TaskTemplate,
};
use index::Indexes;
use std::sync::Arc;

/// Ordered map that is cheap to clone. The first change after a clone copies some dozens of keys, so names are shared
/// strings.
pub type Table<K, V> = imbl::OrdMap<K, V>;

/// The replicated state. Clones are cheap, so a reader can keep a consistent copy while the state changes.
#[derive(Debug, Clone, Default)]
pub struct State {
    revision: u64,
    cluster: Option<Arc<Cluster>>,
    nodes: Table<NodeId, Arc<Node>>,
    networks: Table<NetworkId, Arc<Network>>,
    services: Table<ServiceId, Arc<Service>>,
    stacks: Table<Arc<str>, Arc<Stack>>,
    payloads: Table<PayloadId, Arc<Payload>>,
    tasks: Table<TaskId, Arc<Task>>,
    /// Templates by service and revision: the current ones, the last ones that worked, and those that a task still refers to.
    templates: Table<(ServiceId, u64), Arc<TaskTemplate>>,
    volumes: Table<Arc<str>, Arc<ClusterVolume>>,
    repositories: Table<Arc<str>, Arc<Repository>>,
    records: Table<RecordKey, Arc<Record>>,
    level: u32,
    indexes: Indexes,
}

/// Content of a snapshot: all tables, without the indexes.
#[derive(Debug, Clone, Default)]
pub struct Tables {
    /// Log index of the last applied transaction.
    pub revision: u64,
    /// Cluster; absent before `init`.
    pub cluster: Option<Arc<Cluster>>,
    /// Nodes.
    pub nodes: Vec<Arc<Node>>,
    /// Networks.
    pub networks: Vec<Arc<Network>>,
    /// Services.
    pub services: Vec<Arc<Service>>,
    /// Stacks.
    pub stacks: Vec<Arc<Stack>>,
    /// Tasks.
    pub tasks: Vec<Arc<Task>>,
    /// Templates with their services and revisions.
    pub templates: Vec<(ServiceId, u64, Arc<TaskTemplate>)>,
    /// Secrets and configs.
    pub payloads: Vec<Arc<Payload>>,
    /// Volumes.
    pub volumes: Vec<Arc<ClusterVolume>>,
    /// Repositories.
    pub repositories: Vec<Arc<Repository>>,
    /// Records.
    pub records: Vec<Arc<Record>>,
    /// Feature level.
    pub level: u32,
}

impl State {
    /// Returns the empty state before `init`.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the tables for a snapshot. They share the objects with this state.
    #[must_use]
    pub fn tables(&self) -> Tables {
        Tables {
            revision: self.revision,
            cluster: self.cluster.clone(),
            nodes: self.nodes.values().cloned().collect(),
            networks: self.networks.values().cloned().collect(),
            services: self.services.values().cloned().collect(),
            stacks: self.stacks.values().cloned().collect(),
            tasks: self.tasks.values().cloned().collect(),
            templates: self
                .templates
                .iter()
                .map(|((s, r), t)| (*s, *r, t.clone()))
                .collect(),
            payloads: self.payloads.values().cloned().collect(),
            volumes: self.volumes.values().cloned().collect(),
            repositories: self.repositories.values().cloned().collect(),
            records: self.records.values().cloned().collect(),
            level: self.level,
        }
    }

    /// Returns the state with the tables of a snapshot.
    #[must_use]
    pub fn from_tables(tables: Tables) -> Self {
        let mut state = Self {
            revision: tables.revision,
            cluster: tables.cluster,
            level: tables.level,
            ..Self::default()
        };
        for (service, revision, template) in tables.templates {
            state.templates.insert((service, revision), template);
        }
        for node in tables.nodes {
            state.set_node(node.id, Some(node));
        }
        for network in tables.networks {
            state.set_network(network.id, Some(network));
        }
        for service in tables.services {
            state.set_service(service.id, Some(service));
        }
        for stack in tables.stacks {
            state.set_stack(&stack.name.clone(), Some(stack));
        }
        for payload in tables.payloads {
            state.set_payload(payload.id, Some(payload));
        }
        for volume in tables.volumes {
            state.set_volume(&volume.name.clone(), Some(volume));
        }
        for repository in tables.repositories {
            state.set_repository(&repository.name.clone(), Some(repository));
        }
        for record in tables.records {
            state.set_record(record.key(), Some(record));
        }
        for task in tables.tasks {
            state.set_task(task.id, Some(task));
        }
        state
    }
}

/// Inserts `new`, or removes the entry if `new` is `None`. Returns the previous entry.
fn replace<K: Ord + Clone, V: Clone>(map: &mut Table<K, V>, key: K, new: Option<V>) -> Option<V> {
    match new {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}
