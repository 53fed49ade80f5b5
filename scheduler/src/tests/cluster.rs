//! A cluster for tests: a state with a clock, and nodes that do what their assignments say.

use crate::view::is_live;
use crate::{Decision, pass};
use api::model::*;
use api::state::{Op, State, Tables, Transaction};
use std::collections::BTreeMap;

/// A state, the current time, and a generator of ids.
pub struct TestCluster {
    pub state: State,
    pub now: Timestamp,
    revision: u64,
    next_id: u128,
}

pub fn attached(network: NetworkId) -> Vec<NetworkAttachment> {
    vec![NetworkAttachment {
        network,
        aliases: vec![],
    }]
}

pub fn tcp(published: u16) -> PublishedPort {
    PublishedPort {
        protocol: Protocol::Tcp,
        published,
        target: 80,
    }
}

impl TestCluster {
    pub fn new() -> Self {
        Self {
            state: State::from_tables(Tables {
                level: LEVEL,
                ..Tables::default()
            }),
            now: Timestamp(1_000_000),
            revision: 0,
            next_id: 1_000_000,
        }
    }

    /// Creates a cluster with this number of nodes that accept tasks. Their ids are 1, 2, ...
    pub fn with_nodes(nodes: u128) -> Self {
        let mut cluster = Self::new();
        for n in 1..=nodes {
            cluster.node(n);
        }
        cluster
    }

    /// Creates a cluster whose nodes run this release.
    pub fn with_current_nodes(nodes: u128) -> Self {
        let mut cluster = Self::with_nodes(nodes);
        for n in 1..=nodes {
            cluster.describe(NodeId(n), |node| node.level = LEVEL);
        }
        cluster
    }

    pub fn apply(&mut self, ops: Vec<Op>) {
        self.commit(Transaction { at: self.now, ops });
    }

    fn commit(&mut self, transaction: Transaction) {
        self.revision += 1;
        let shown = format!("{transaction:?}");
        if let Err(error) = self.state.apply(self.revision, transaction) {
            panic!("the state refuses a transaction: {error:?}\n{shown}");
        }
    }

    pub fn settings(&mut self, change: impl FnOnce(&mut ClusterSpec)) {
        let mut spec = ClusterSpec::default();
        change(&mut spec);
        let settings = Cluster {
            id: ClusterId(1),
            meta: Meta::default(),
            spec,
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
        self.apply(vec![Op::CreateCluster(Box::new(settings))]);
    }

    /// Adds a node that accepts tasks.
    pub fn node(&mut self, n: u128) -> NodeId {
        let id = NodeId(n);
        let low = u16::try_from(n).unwrap().to_be_bytes();
        let node = Node {
            id,
            meta: Meta::default(),
            spec: NodeSpec::default(),
            description: NodeDescription {
                hostname: format!("node{n}"),
                arch: "x86_64".into(),
                os: "linux".into(),
                nano_cpus: 4_000_000_000,
                memory_bytes: 4 << 30,
                ..NodeDescription::default()
            },
            status: NodeStatus {
                state: NodeState::Ready,
                ..NodeStatus::default()
            },
            addr: [192, 168, low[0], low[1]].into(),
            port: 2377,
            cert: NodeCert::default(),
        };
        self.apply(vec![Op::CreateNode(Box::new(node))]);
        id
    }

    /// Sets the state of a node. A node that is down has been silent for long enough to replace its tasks.
    pub fn set_node(&mut self, id: NodeId, state: NodeState) {
        self.set_silent_node(id, state, REPLACE_AFTER_MS.into());
    }

    /// Sets the state of a node and the time since its last heartbeat.
    pub fn set_silent_node(&mut self, id: NodeId, state: NodeState, silent_ms: u64) {
        let status = NodeStatus {
            state,
            silent_ms,
            since: self.now,
            ..NodeStatus::default()
        };
        self.apply(vec![Op::SetNodeStatus {
            id,
            status,
            description: None,
            addr: None,
        }]);
    }

    /// Changes what a node reports about itself.
    pub fn describe(&mut self, id: NodeId, change: impl FnOnce(&mut NodeDescription)) {
        let node = self.state.nodes()[&id].clone();
        let mut description = node.description.clone();
        change(&mut description);
        self.apply(vec![Op::SetNodeStatus {
            id,
            status: node.status.clone(),
            description: Some(Box::new(description)),
            addr: None,
        }]);
    }

    pub fn update_node(&mut self, id: NodeId, change: impl FnOnce(&mut NodeSpec)) {
        let node = self.state.nodes()[&id].clone();
        let mut spec = node.spec.clone();
        change(&mut spec);
        self.apply(vec![Op::UpdateNode {
            id,
            spec,
            at_revision: node.meta.revision,
        }]);
    }

    pub fn set_availability(&mut self, id: NodeId, availability: Availability) {
        self.update_node(id, |spec| spec.availability = availability);
    }

    pub fn network(&mut self, n: u128, subnet: &str) -> NetworkId {
        self.network_with(n, subnet, |_| {})
    }

    /// Creates a network with other settings than the default ones.
    pub fn network_with(
        &mut self,
        n: u128,
        subnet: &str,
        change: impl FnOnce(&mut NetworkSpec),
    ) -> NetworkId {
        let id = NetworkId(n);
        let mut spec = NetworkSpec {
            name: format!("net{n}"),
            ..NetworkSpec::default()
        };
        change(&mut spec);
        let network = Network {
            id,
            meta: Meta::default(),
            spec,
            vni: 5000 + u32::try_from(n).unwrap(),
            containers: Vec::new(),
            proxies: Vec::new(),
            subnet: subnet.parse().unwrap(),
        };
        self.apply(vec![Op::CreateNetwork(Box::new(network))]);
        id
    }

    /// Creates a replicated service.
    pub fn service(
        &mut self,
        n: u128,
        replicas: u32,
        change: impl FnOnce(&mut ServiceSpec),
    ) -> ServiceId {
        let id = ServiceId(n);
        let mut spec = ServiceSpec {
            name: format!("svc{n}"),
            mode: ServiceMode::Replicated { replicas },
            ..ServiceSpec::default()
        };
        change(&mut spec);
        let service = Service {
            id,
            meta: Meta::default(),
            spec,
            template_revision: 0,
            previous: None,
            proven: None,
            runs: None,
            stop: None,
            is_resuming: false,
            update: None,
            vips: BTreeMap::new(),
        };
        self.apply(vec![Op::CreateService(Box::new(service))]);
        id
    }

    /// Creates a global service.
    pub fn global(&mut self, n: u128, change: impl FnOnce(&mut ServiceSpec)) -> ServiceId {
        self.service(n, 1, |spec| {
            spec.mode = ServiceMode::Global;
            change(spec);
        })
    }

    pub fn update(&mut self, id: ServiceId, change: impl FnOnce(&mut ServiceSpec)) {
        let service = self.state.services()[&id].clone();
        let mut spec = service.spec.clone();
        change(&mut spec);
        self.apply(vec![Op::UpdateService {
            id,
            spec: Box::new(spec),
            vips: service.vips.clone(),
            at_revision: service.meta.revision,
            update: None,
        }]);
    }

    pub fn scale(&mut self, id: ServiceId, replicas: u32) {
        self.update(id, |spec| spec.mode.scale(replicas));
    }

    /// Returns the decision of a pass, in transactions of at most this many changes.
    pub fn decide(&mut self, ops_max: usize) -> Decision {
        let next_id = &mut self.next_id;
        let mut ids = || {
            *next_id += 1;
            *next_id
        };
        pass(&self.state, self.now, &mut ids, ops_max)
    }

    pub fn commit_all(&mut self, transactions: impl IntoIterator<Item = Transaction>) {
        for transaction in transactions {
            self.commit(transaction);
        }
    }

    /// Runs a pass and commits its decision. Checks that a second pass changes nothing. Repeats this while services' updates
    /// change their state.
    pub fn pass(&mut self) -> Decision {
        let decision = self.decide(256);
        let is_prefetch = |id| {
            self.state
                .tasks()
                .get(id)
                .is_some_and(|task| task.is_prefetch())
        };
        let mut ops = decision.transactions.iter().flat_map(|t| &t.ops);
        let ends_prefetch = ops.any(|op| matches!(op, Op::RemoveTask(id) if is_prefetch(id)));
        self.commit_all(decision.transactions.clone());
        let again = self.decide(256);
        let is_progress = |op: &Op| {
            matches!(
                op,
                Op::UpdateService {
                    update: Some(_),
                    ..
                } | Op::SetRuns { .. }
                    | Op::SetBackTimes
            )
        };
        let transactions = decision.transactions.iter().chain(&again.transactions);
        if transactions.flat_map(|t| &t.ops).any(is_progress) {
            // A run has started or ended, times were set back, or an update has made progress and may have been rolled back.
            return self.pass();
        }
        // The first pass has stopped a service's last ready task, so one on a node that is down is given up.
        let is_absent = |id| {
            let node = self
                .state
                .tasks()
                .get(id)
                .and_then(|task| self.state.nodes().get(&task.node?));
            node.is_some_and(|node| {
                node.status.state == NodeState::Down
                    && node.status.silent_ms < REPLACE_AFTER_MS.into()
            })
        };
        let mut ops = again.transactions.iter().flat_map(|t| &t.ops);
        let gives_up = ops.any(|op| matches!(op, Op::SetTaskDesired { id, .. } if is_absent(id)));
        if gives_up || (ends_prefetch && !again.transactions.is_empty()) {
            return self.pass();
        }
        // A move has taken a step, or the pass has removed the last user of a volume.
        let is_move = |op: &Op| matches!(op, Op::PutVolume(it) if it.last_move.is_some() || it.last_restore.is_some());
        let mut then = again.transactions.iter().flat_map(|t| &t.ops).peekable();
        if decision
            .transactions
            .iter()
            .flat_map(|t| &t.ops)
            .any(is_move)
            || (then.peek().is_some() && then.all(|op| matches!(op, Op::PutVolume(_))))
        {
            return self.pass();
        }
        // A slot that the first pass has removed no longer claims its data, so a pending task may have another reason.
        let is_removal = |op: &Op| matches!(op, Op::RemoveTask(_));
        let is_reason = |op: &Op| matches!(op, Op::SetTaskStatus { .. });
        let mut then = again.transactions.iter().flat_map(|t| &t.ops).peekable();
        let mut first = decision.transactions.iter().flat_map(|t| &t.ops);
        if then.peek().is_some() && then.all(is_reason) && first.any(is_removal) {
            return self.pass();
        }
        // A slot that the first pass has cleared no longer counts as being updated, so the next successor may start, or
        // another old task may end. Or a pending task gives way to one of the other revision.
        let is_updated = |task: &Task| {
            let service = self.state.services().get(&task.service);
            let update = service.and_then(|service| service.update.as_ref());
            update.is_some_and(|update| !update.state.has_ended())
        };
        let is_successor = |op: &Op| match op {
            Op::CreateTask(task) => is_updated(task),
            Op::SetTaskDesired { id, .. } | Op::AssignTask { id, .. } | Op::RemoveTask(id) => self
                .state
                .tasks()
                .get(id)
                .is_some_and(|task| is_updated(task)),
            // Such a slot may have been the last user of a volume, too.
            op => matches!(op, Op::PutVolume(_)),
        };
        let mut ops = again.transactions.iter().flat_map(|t| &t.ops).peekable();
        if ops.peek().is_some() && ops.all(is_successor) {
            return self.pass();
        }
        assert!(
            again.transactions.is_empty(),
            "after {decision:?},\na second pass decides this: {again:?}"
        );
        // A task that the first pass has stopped needs no attention any more.
        let is_later = |next| decision.next.is_some_and(|first| first <= next);
        // A dependency that the first pass has placed may begin a wait.
        let mut services = self.state.services().values();
        let may_wait = services.any(|service| !service.spec.depends_on.is_empty());
        assert!(may_wait || again.next.is_none_or(is_later), "{again:?}");
        decision
    }

    pub fn tasks(&self, service: ServiceId) -> Vec<Task> {
        self.state
            .tasks_of_service(service)
            .map(|t| (**t).clone())
            .collect()
    }

    /// Returns the live tasks of a service in order of their slots.
    pub fn live(&self, service: ServiceId) -> Vec<Task> {
        let mut live: Vec<_> = self.tasks(service).into_iter().filter(is_live).collect();
        live.sort_by_key(|t| t.slot);
        live
    }

    pub fn live_slots(&self, service: ServiceId) -> Vec<u32> {
        self.live(service).iter().map(|t| t.slot).collect()
    }

    /// Returns the live task in a slot.
    pub fn slot(&self, service: ServiceId, slot: u32) -> Task {
        self.live(service)
            .into_iter()
            .find(|t| t.slot == slot)
            .expect("the slot has no live task")
    }

    /// Returns the nodes of the live tasks, in order of their slots; 0 for a task without a node.
    pub fn nodes_of(&self, service: ServiceId) -> Vec<u128> {
        let live = self.live(service);
        live.iter()
            .map(|t| t.node.map_or(0, |node| node.0))
            .collect()
    }

    /// Returns the status message of the live task in a slot.
    pub fn message(&self, service: ServiceId, slot: u32) -> String {
        self.slot(service, slot).status.message.to_string()
    }

    /// Returns the number of live tasks on a node.
    pub fn count_on(&self, service: ServiceId, node: NodeId) -> usize {
        self.live(service)
            .iter()
            .filter(|t| t.node == Some(node))
            .count()
    }

    pub fn running(&self, service: ServiceId) -> usize {
        self.live(service)
            .iter()
            .filter(|t| t.status.state == TaskState::Running)
            .count()
    }

    /// Sets the state of a task, as its node reports it.
    pub fn report(&mut self, id: TaskId, state: TaskState) {
        let status = TaskStatus {
            state,
            at: self.now,
            ..TaskStatus::default()
        };
        self.apply(vec![Op::SetTaskStatus { id, status }]);
    }

    /// Lets every ready node start and stop its tasks. Returns true if there was anything to do.
    pub fn run_nodes(&mut self) -> bool {
        let mut changed = false;
        for task in self.state.tasks().values().cloned().collect::<Vec<_>>() {
            let node = task.node.and_then(|n| self.state.nodes().get(&n));
            let up = node.is_some_and(|n| n.status.state == NodeState::Ready);
            if !up || task.status.state.is_ended() {
                continue;
            }
            if task.desired > TaskState::Running {
                self.report(task.id, TaskState::Shutdown);
                changed = true;
            } else if task.status.state < task.desired {
                self.report(task.id, task.desired);
                changed = true;
            }
        }
        changed
    }

    /// Alternates passes with the nodes' work until nothing changes. Moves the clock to delayed restarts.
    pub fn settle(&mut self) {
        for _ in 0..2_000 {
            let decision = self.pass();
            match (
                self.run_nodes() || !decision.transactions.is_empty(),
                decision.next,
            ) {
                (true, _) => {}
                (false, Some(next)) => self.now = next,
                (false, None) => return,
            }
        }
        panic!("the cluster does not settle");
    }
}
