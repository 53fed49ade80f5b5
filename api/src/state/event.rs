//! Changes that a transaction made.

use crate::model::{
    Cluster, ClusterVolume, Network, NetworkId, Node, NodeId, NodeWork, Payload, PayloadId, Record,
    RecordKey, Repository, Service, ServiceId, Stack, Task, TaskId, TaskTemplate,
};
use std::sync::Arc;

/// Change of one object, with its previous and its new value. `None` before it was created and after it was removed.
#[derive(Debug, Clone)]
pub enum Event {
    /// The cluster's settings.
    Cluster(Option<Arc<Cluster>>, Option<Arc<Cluster>>),
    /// A node.
    Node(NodeId, Option<Arc<Node>>, Option<Arc<Node>>),
    /// A network.
    Network(NetworkId, Option<Arc<Network>>, Option<Arc<Network>>),
    /// A service.
    Service(ServiceId, Option<Arc<Service>>, Option<Arc<Service>>),
    /// A stack, by name.
    Stack(String, Option<Arc<Stack>>, Option<Arc<Stack>>),
    /// A secret or a config.
    Payload(PayloadId, Option<Arc<Payload>>, Option<Arc<Payload>>),
    /// The feature level.
    Level(u32, u32),
    /// A volume, by name.
    Volume(
        String,
        Option<Arc<ClusterVolume>>,
        Option<Arc<ClusterVolume>>,
    ),
    /// A repository, by name.
    Repository(String, Option<Arc<Repository>>, Option<Arc<Repository>>),
    /// A record.
    Record(RecordKey, Option<Arc<Record>>, Option<Arc<Record>>),
    /// The user who has requested the other changes of the transaction.
    Actor(String),
    /// Work that a node has done for that user.
    Work(Box<NodeWork>),
    /// A task.
    Task(TaskId, Option<Arc<Task>>, Option<Arc<Task>>),
    /// A revision of a service's template.
    Template(
        (ServiceId, u64),
        Option<Arc<TaskTemplate>>,
        Option<Arc<TaskTemplate>>,
    ),
}
