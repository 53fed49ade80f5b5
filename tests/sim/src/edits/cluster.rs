//! The state, the scheduler and the nodes. Transactions apply at once, and tasks start at once.

use super::disk::{Disk, Mounted, Token};
use super::file::{MISSING_IMAGE, REPOSITORY};
use super::{Checked, NODES, fault};
use crate::random::Random;
use api::model::{
    self, ClusterCa, ClusterId, JoinSecrets, LEVEL, Node, NodeCert, NodeDescription, NodeId,
    NodeSpec, NodeState, NodeStatus, RELEASE_PATIENCE_MS, Repository, Role, Service, ServiceId,
    Task, TaskId, TaskState, TaskStatus, Timestamp,
};
use api::proto::VolumeSnapshot;
use api::state::{Op, State, Transaction};
use planner::garbage_collection::all as sweep;
use planner::volumes::needed::needed;
use std::collections::{BTreeMap, BTreeSet};

/// Time for which the cluster works after a change. Each release has a result by then.
const SETTLE_MS: u64 = RELEASE_PATIENCE_MS + 5_000;
const ROUNDS_MAX: usize = 400;
/// Silence of a lost node. It outlasts all leases.
const LOST_MS: u64 = 600_000;

/// A running task.
#[derive(Debug, Clone)]
pub struct Container {
    pub service: String,
    pub service_id: ServiceId,
    pub slot: u32,
    pub node: NodeId,
    pub mounts: Vec<Mounted>,
}

#[derive(Clone)]
pub struct Cluster {
    pub state: State,
    pub now: Timestamp,
    pub random: Random,
    pub disks: BTreeMap<NodeId, Disk>,
    /// All containers but those of one-off commands.
    pub containers: BTreeMap<TaskId, Container>,
    /// Data of which the repository has a backup.
    pub saved: BTreeSet<Token>,
    /// Last snapshot of each volume, with the data of its parts.
    pub snapshots: BTreeMap<String, (VolumeSnapshot, BTreeMap<String, Option<Token>>)>,
    /// Nodes collect the files of removed services.
    pub collects: bool,
}

pub fn node_id(index: usize) -> NodeId {
    NodeId(index as u128 + 1)
}

fn node(index: usize) -> Op {
    let number = u8::try_from(index + 1).unwrap_or(u8::MAX);
    Op::CreateNode(Box::new(Node {
        id: node_id(index),
        meta: Default::default(),
        spec: NodeSpec {
            role: Role::Manager,
            ..NodeSpec::default()
        },
        description: NodeDescription {
            hostname: format!("node{number}"),
            os: "linux".into(),
            arch: "x86_64".into(),
            level: LEVEL,
            ..NodeDescription::default()
        },
        status: NodeStatus {
            state: NodeState::Ready,
            ..NodeStatus::default()
        },
        addr: [192, 0, 2, number].into(),
        port: 2377,
        cert: NodeCert {
            role: Role::Manager,
            ..NodeCert::default()
        },
    }))
}

impl Cluster {
    /// Returns a cluster of managers with a repository.
    pub fn new(seed: u64) -> Checked<Self> {
        let settings = model::Cluster {
            id: ClusterId(1),
            meta: Default::default(),
            spec: Default::default(),
            ca: ClusterCa {
                cert_pem: String::new(),
                key_pem: String::new(),
            },
            retiring: None,
            tokens: JoinSecrets {
                worker: String::new(),
                manager: String::new(),
            },
            recovery: Default::default(),
            revoked: Default::default(),
            lock: Default::default(),
            encrypted: false,
        };
        let repository = Repository {
            name: REPOSITORY.into(),
            ..Repository::default()
        };
        let mut cluster = Self {
            state: State::new(),
            now: Timestamp(1_800_000_000_000),
            random: Random::new(!seed),
            disks: (0..NODES)
                .map(|it| (node_id(it), Disk::default()))
                .collect(),
            containers: BTreeMap::new(),
            saved: BTreeSet::new(),
            snapshots: BTreeMap::new(),
            collects: true,
        };
        let mut ops = vec![Op::CreateCluster(Box::new(settings)), Op::RaiseLevel(LEVEL)];
        ops.extend((0..NODES).map(node));
        ops.push(Op::PutRepository(Box::new(repository)));
        cluster.commit(ops)?;
        cluster.describe()?;
        Ok(cluster)
    }

    /// Applies a transaction. Returns false if it is empty.
    pub fn commit(&mut self, ops: Vec<Op>) -> Checked<bool> {
        self.apply(Transaction { at: self.now, ops })
    }

    fn apply(&mut self, transaction: Transaction) -> Checked<bool> {
        if transaction.ops.is_empty() {
            return Ok(false);
        }
        match self.state.apply(self.state.revision() + 1, transaction) {
            Ok(_) => Ok(true),
            Err(error) => fault("each transaction is accepted", error.message),
        }
    }

    /// Lets the leader and the nodes work until nothing is left to do but restarts of failing tasks.
    pub fn settle(&mut self) -> Checked {
        let end = self.now.plus_ms(SETTLE_MS);
        for _ in 0..ROUNDS_MAX {
            self.now = self.now.plus_ms(10);
            while let Some(ops) = crate::stacks::prepare(&self.state, &mut self.random, self.now) {
                self.commit(ops)?;
                // A step that keeps failing is given up only after some time.
                self.now = self.now.plus_ms(10);
            }
            let decision = scheduler::schedule(&self.state, self.now, &mut || self.random.id());
            let mut is_busy = false;
            for transaction in decision.transactions {
                is_busy |= self.apply(transaction)?;
            }
            is_busy |= self.run_tasks()?;
            if is_busy
                || self.serve_moves()?
                || self.serve_restores()?
                || self.serve_standbys()?
                || self.collect()?
            {
                self.describe()?;
                continue;
            }
            let tasks = self.state.tasks().values();
            let delayed = tasks.map(|it| it.not_before).filter(|it| *it > self.now);
            match delayed.chain(decision.next).min().filter(|it| *it < end) {
                Some(next) => self.now = self.now.max(next),
                None if self.now < end && !self.is_steady() => self.now = end,
                None => return Ok(()),
            }
        }
        let next = scheduler::schedule(&self.state, self.now, &mut || self.random.id());
        fault("the cluster settles", format!("it goes on with {next:?}"))
    }

    fn collect(&mut self) -> Checked<bool> {
        let mut is_busy = false;
        for op in sweep(&self.state, self.now) {
            is_busy |= self.commit(vec![op])?;
        }
        let needed = needed(&self.state);
        for (id, disk) in self.disks.iter_mut().filter(|_| self.collects) {
            is_busy |= is_up(&self.state, *id)
                && disk.collect(&needed, self.now, &mut || self.random.id());
        }
        Ok(is_busy)
    }

    /// Lets the nodes report their files.
    pub fn describe(&mut self) -> Checked<bool> {
        let nodes = self.state.nodes().values();
        let ops = nodes
            .filter(|it| is_up(&self.state, it.id))
            .filter_map(|node| {
                let mut description = Box::new(node.description.clone());
                self.disks[&node.id].describe(&mut description);
                (*description != node.description).then(|| Op::SetNodeStatus {
                    id: node.id,
                    status: node.status.clone(),
                    description: Some(description),
                    addr: None,
                })
            });
        self.commit(ops.collect())
    }

    fn run_tasks(&mut self) -> Checked<bool> {
        let (state, mut ops) = (self.state.clone(), Vec::new());
        self.containers
            .retain(|id, _| state.tasks().contains_key(id));
        for task in state.tasks().values() {
            let status = self.run_task(&state, task);
            ops.extend(status.map(|status| Op::SetTaskStatus {
                id: task.id,
                status,
            }));
        }
        self.commit(ops)
    }

    /// Does what a task's node does, and returns its report.
    fn run_task(&mut self, state: &State, task: &Task) -> Option<TaskStatus> {
        let node = (task.node).filter(|it| is_up(state, *it) && !task.status.state.is_ended())?;
        let (disk, template) = (self.disks.get_mut(&node)?, state.template(task));
        let is_command = template.is_some_and(|it| it.one_off.is_some());
        let is_lost = task.is_running() && !is_command && !self.containers.contains_key(&task.id);
        let next = match template {
            _ if task.desired > TaskState::Running => TaskState::Shutdown,
            _ if is_lost => TaskState::Failed,
            _ if task.status.state >= task.desired || task.not_before > self.now => return None,
            Some(it) if it.container.image == MISSING_IMAGE => TaskState::Rejected,
            _ => task.desired,
        };
        if next.is_ended() {
            self.containers.remove(&task.id);
        } else if next == TaskState::Running {
            let ids = &mut || self.random.id();
            let container = Container {
                service: task.service_name.to_string(),
                service_id: task.service,
                slot: task.slot,
                node,
                mounts: disk.mount((task, &template?.container), self.now, ids),
            };
            (self.containers).extend((!is_command).then_some((task.id, container)));
        }
        let has_run = next.is_ended() && task.status.state == TaskState::Running;
        Some(TaskStatus {
            state: next,
            at: self.now,
            slot_data: disk.targets(task),
            interrupted: is_lost,
            ready_ms: has_run.then(|| self.now.since_ms(task.status.at)),
            ..TaskStatus::default()
        })
    }

    /// Turns a node off or on, and lets the cluster settle.
    pub fn set_node(&mut self, id: NodeId, state: NodeState) -> Checked {
        self.containers.retain(|_, it| it.node != id);
        let silent_ms = if state == NodeState::Down { LOST_MS } else { 0 };
        let status = NodeStatus {
            state,
            since: self.now,
            silent_ms,
            ..NodeStatus::default()
        };
        self.now = self.now.plus_ms(silent_ms);
        self.commit(vec![Op::SetNodeStatus {
            id,
            status,
            description: None,
            addr: None,
        }])?;
        self.settle()
    }

    pub fn containers_of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a Container> {
        let all = self.containers.values();
        all.filter(move |it| it.service == service)
    }

    pub fn runs(&self, service: &str) -> bool {
        self.containers_of(service).next().is_some()
    }

    /// Returns true if a service stays, and all its replicas run with its present configuration.
    pub fn has_converged(&self, service: &Service) -> bool {
        let tasks = self.state.tasks_of_service(service.id);
        let running = Vec::from_iter(tasks.filter(|it| self.containers.contains_key(&it.id)));
        self.state.stays(service)
            && service.paused().is_none()
            && service.spec.mode.replicas() == u32::try_from(running.len()).ok()
            && running.iter().all(|it| self.state.is_current(service, it))
    }

    pub fn is_stack_steady(&self, stack: &str) -> bool {
        let mut services = self.state.services_of_stack(stack);
        services.all(|it| self.has_converged(it))
    }

    /// Returns true if each change has taken its whole effect.
    pub fn is_steady(&self) -> bool {
        let mut services = self.state.services().values();
        services.all(|it| self.has_converged(it))
    }
}

pub fn is_up(state: &State, node: NodeId) -> bool {
    let node = state.nodes().get(&node);
    node.is_some_and(|it| it.status.state == NodeState::Ready)
}
