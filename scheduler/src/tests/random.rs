//! Property test: random events never break an invariant, and the cluster settles afterwards.

use super::cluster::{TestCluster, attached, tcp};
use crate::view::is_live;
use api::model::*;
use api::state::{Op, Transaction};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone)]
enum Step {
    Pass,
    /// A pass of which some transactions are lost: those whose bit is set.
    PartialPass(u64),
    /// Moves the clock, ms. A new leader's clock may be behind.
    Tick(i64),
    Report(usize, usize),
    RunNodes,
    Node(usize, usize),
    Availability(usize, usize),
    RemoveNode(usize),
    Label(usize),
    Scale(usize, u32),
    Update(usize, usize),
    Remove(usize),
    /// Stops a service, or starts it if it is stopped.
    Stop(usize),
    Rebalance,
}

fn step() -> impl Strategy<Value = Step> {
    let n = any::<usize>;
    prop_oneof![
        6 => Just(Step::Pass),
        1 => any::<u64>().prop_map(Step::PartialPass),
        2 => (-2_000i64..6_000).prop_map(Step::Tick),
        6 => (n(), n()).prop_map(|(t, s)| Step::Report(t, s)),
        2 => Just(Step::RunNodes),
        2 => (n(), n()).prop_map(|(n, s)| Step::Node(n, s)),
        1 => (n(), n()).prop_map(|(n, a)| Step::Availability(n, a)),
        1 => n().prop_map(Step::RemoveNode),
        1 => n().prop_map(Step::Label),
        2 => (n(), 0u32..8).prop_map(|(s, r)| Step::Scale(s, r)),
        1 => (n(), n()).prop_map(|(s, u)| Step::Update(s, u)),
        1 => n().prop_map(Step::Remove),
        2 => n().prop_map(Step::Stop),
        1 => Just(Step::Rebalance),
    ]
}

fn policy() -> impl Strategy<Value = RestartPolicy> {
    use RestartCondition::{Any, None as Never, OnFailure};
    (
        prop_oneof![4 => Just(Any), 1 => Just(OnFailure), 1 => Just(Never)],
        proptest::option::weighted(0.3, 0u64..4_000),
        proptest::option::weighted(0.3, 0u32..4),
        proptest::option::of(0u64..20_000),
    )
        .prop_map(
            |(condition, delay_ms, max_attempts, window_ms)| RestartPolicy {
                condition,
                delay_ms,
                max_attempts,
                window_ms,
            },
        )
}

/// Service with one task on each node that meets a constraint.
const GLOBAL: u128 = 5;
/// Service whose tasks reserve memory.
const RESERVING: u128 = 6;
/// Service whose tasks have a volume.
const STORING: u128 = 7;
/// Service whose new tasks start before the old ones end, and whose failed updates are rolled back.
const OVERLAPPING: u128 = 8;

fn pick<T: Clone>(list: &[T], n: usize) -> Option<T> {
    list.get(n % list.len().max(1)).cloned()
}

/// States that nodes report.
const REPORTED: [TaskState; 8] = [
    TaskState::Preparing,
    TaskState::Running,
    TaskState::Running,
    TaskState::Failed,
    TaskState::Failed,
    TaskState::Complete,
    TaskState::Shutdown,
    TaskState::Rejected,
];

struct Run {
    cluster: TestCluster,
    services: Vec<ServiceId>,
    nodes: u128,
}

impl Run {
    fn new(policies: &[RestartPolicy], history: u32) -> Self {
        // Nodes that join later run an earlier release.
        let mut cluster = TestCluster::with_current_nodes(3);
        cluster.settings(|spec| spec.task_history = history);
        let (wide, narrow) = (
            cluster.network(1, "10.1.0.0/24"),
            cluster.network(2, "10.2.0.0/28"),
        );
        let mut services = Vec::new();
        for (n, policy) in (1..).zip(policies) {
            services.push(cluster.service(n, 3, |spec| {
                spec.template.restart = policy.clone();
                match n {
                    1 => {
                        spec.template.networks = attached(wide);
                        spec.template.disconnect.exclusive = true;
                    }
                    2 => spec.template.networks = [attached(wide), attached(narrow)].concat(),
                    3 => {
                        spec.ports = vec![tcp(80)];
                        spec.depends_on = vec![Dependency {
                            service: "svc1".into(),
                            ..Dependency::default()
                        }];
                    }
                    GLOBAL => {
                        spec.mode = ServiceMode::Global;
                        spec.template.placement.constraints =
                            vec!["node.labels.disk!=hdd".parse().unwrap()];
                    }
                    RESERVING => {
                        spec.template.container.resources.memory_bytes_reserved = Some(1 << 30);
                        spec.template.placement.max_replicas_per_node = Some(3);
                    }
                    OVERLAPPING => {
                        spec.update = UpdatePolicy {
                            parallelism: 2,
                            delay_ms: 1_000,
                            failure_action: FailureAction::Rollback,
                            order: UpdateOrder::StartFirst,
                            ..UpdatePolicy::default()
                        };
                        spec.rollback.order = UpdateOrder::StartFirst;
                    }
                    STORING => {
                        spec.template.container.mounts = vec![Mount {
                            source: MountSource::Volume("data".into()),
                            target: "/data".into(),
                            read_only: false,
                            options: MountOptions::default(),
                        }];
                    }
                    _ => {
                        spec.template.placement.constraints =
                            vec!["node.labels.disk!=hdd".parse().unwrap()];
                    }
                }
            }));
        }
        Self {
            cluster,
            services,
            nodes: 3,
        }
    }

    fn step(&mut self, step: Step) {
        let cluster = &mut self.cluster;
        let nodes: Vec<_> = cluster.state.nodes().keys().copied().collect();
        match step {
            Step::Pass => self.pass(),
            Step::PartialPass(lost) => {
                let decision = cluster.decide(1);
                check_transactions(cluster, &decision.transactions);
                let kept = decision.transactions.into_iter().enumerate();
                let kept = kept
                    .filter(|(n, _)| lost >> (n % 64) & 1 == 0)
                    .map(|(_, t)| t);
                cluster.commit_all(kept.collect::<Vec<_>>());
            }
            Step::Tick(ms) => cluster.now.0 += ms,
            Step::Report(n, how) => {
                let ids: Vec<_> = cluster
                    .state
                    .tasks()
                    .values()
                    .filter(|t| t.node.is_some())
                    .map(|t| t.id)
                    .collect();
                if let (Some(id), Some(state)) = (pick(&ids, n), pick(&REPORTED, how)) {
                    // A prefetch has no container.
                    let is_prefetch = cluster.state.tasks()[&id].is_prefetch();
                    let has_container =
                        ![TaskState::Preparing, TaskState::Rejected].contains(&state);
                    cluster.report(
                        id,
                        if is_prefetch && has_container {
                            TaskState::Ready
                        } else {
                            state
                        },
                    );
                }
            }
            Step::RunNodes => drop(cluster.run_nodes()),
            Step::Node(n, how) => {
                let states = [
                    NodeState::Ready,
                    NodeState::Ready,
                    NodeState::Down,
                    NodeState::Unknown,
                ];
                if let (Some(id), Some(state)) = (pick(&nodes, n), pick(&states, how)) {
                    // One is shorter and one longer than the lease of the exclusive service.
                    cluster.set_silent_node(id, state, (n as u64 % 2) * 60_000);
                }
            }
            Step::Availability(n, how) => {
                let all = [
                    Availability::Active,
                    Availability::Pause,
                    Availability::Drain,
                ];
                if let (Some(id), Some(availability)) = (pick(&nodes, n), pick(&all, how)) {
                    cluster.set_availability(id, availability);
                }
            }
            Step::RemoveNode(n) => {
                if let Some(id) = pick(&nodes, n) {
                    cluster.apply(vec![Op::RemoveNode(id)]);
                    self.nodes += 1;
                    cluster.node(self.nodes);
                }
            }
            Step::Label(n) => {
                if let Some(id) = pick(&nodes, n) {
                    cluster.update_node(id, |spec| {
                        if spec.labels.remove("disk").is_none() {
                            spec.labels.insert("disk".into(), "hdd".into());
                        }
                    });
                }
            }
            Step::Scale(n, replicas) => {
                if let Some(id) = pick(&self.services, n) {
                    cluster.scale(id, replicas);
                }
            }
            Step::Update(n, how) => {
                if let Some(id) = pick(&self.services, n) {
                    cluster.update(id, |spec| match how % 3 {
                        0 => spec.template.force += 1,
                        1 => spec.template.restart.condition = RestartCondition::OnFailure,
                        _ => {
                            spec.ports = if spec.ports.is_empty() {
                                vec![tcp(81)]
                            } else {
                                vec![]
                            }
                        }
                    });
                }
            }
            Step::Rebalance => {
                let ops = crate::rebalance::plan(&cluster.state, |_| true).ops(cluster.now);
                cluster.apply(ops);
            }
            Step::Stop(n) => {
                let id = self.services[n % self.services.len()];
                let is_stopped = cluster.state.services()[&id].is_stopped();
                let stop = (!is_stopped).then(ServiceStop::default);
                cluster.apply(vec![Op::SetStop { id, stop }]);
            }
            Step::Remove(n) => {
                if self.services.len() > 1 {
                    let id = self.services.remove(n % self.services.len());
                    cluster.apply(vec![Op::RemoveService(id)]);
                }
            }
        }
    }

    fn pass(&mut self) {
        let decision = self.cluster.decide(256);
        check_transactions(&self.cluster, &decision.transactions);
        self.cluster.pass();
    }
}

/// Checks that no task starts in a slot whose earlier task may still run, and that each task goes to the suitable node
/// with the fewest tasks of its service.
fn check_transactions(cluster: &TestCluster, transactions: &[Transaction]) {
    let ops: Vec<&Op> = transactions.iter().flat_map(|t| &t.ops).collect();
    let mut live: BTreeSet<TaskId> = cluster
        .state
        .tasks()
        .values()
        .filter(|t| is_live(t) && !t.is_prefetch())
        .map(|t| t.id)
        .collect();
    for op in &ops {
        if let Op::SetTaskDesired { id, .. } | Op::RemoveTask(id) = op {
            live.remove(id);
        }
    }
    let mut own: BTreeMap<(ServiceId, NodeId), usize> = BTreeMap::new();
    for task in live.iter().map(|id| &cluster.state.tasks()[id]) {
        if let Some(node) = task.node {
            *own.entry((task.service, node)).or_default() += 1;
        }
    }
    for op in ops {
        let (service, slot, node) = match op {
            Op::CreateTask(task) if task.is_prefetch() => continue,
            Op::CreateTask(task) => (task.service, task.slot, task.node),
            Op::AssignTask { id, node, .. } => {
                let task = &cluster.state.tasks()[id];
                (task.service, task.slot, Some(*node))
            }
            _ => continue,
        };
        let Some(node) = node else { continue };
        let others = cluster.state.tasks_of_service(service).filter(|t| {
            let down = t.node.is_some_and(|n| {
                cluster
                    .state
                    .nodes()
                    .get(&n)
                    .is_none_or(|n| n.status.state == NodeState::Down)
            });
            let gone = down && !cluster.state.may_still_run(t);
            // The old task serves until the new one is ready.
            let overlaps = (service.0 == OVERLAPPING && t.is_ready()) || t.is_prefetch();
            t.slot == slot && t.node.is_some() && !gone && !overlaps && !t.status.state.is_ended()
        });
        assert_eq!(
            others.count(),
            0,
            "{service} gets a second task in slot {slot}"
        );
        let spec = &cluster.state.services()[&service].spec;
        let suitable = cluster.state.nodes().values().filter(|n| {
            n.status.state == NodeState::Ready
                && n.spec.availability == Availability::Active
                && spec
                    .template
                    .placement
                    .constraints
                    .iter()
                    .all(|c| crate::place::matches(n, c))
        });
        let count = |id: NodeId| own.get(&(service, id)).copied().unwrap_or(0);
        let suitable: Vec<_> = suitable.map(|n| n.id).collect();
        assert!(
            suitable.contains(&node),
            "{service} is placed on an unsuitable node"
        );
        // A node that rejected the slot's task is chosen last, whatever its load.
        let is_refused = cluster
            .state
            .tasks_of_service(service)
            .any(|t| t.slot == slot && t.status.state == TaskState::Rejected);
        // During an update, a slot counts on the node that was chosen before its task stopped.
        let update = cluster.state.services()[&service].update.as_ref();
        let is_updating = update.is_some_and(|update| !update.state.has_ended());
        let is_spread = ![GLOBAL, RESERVING, STORING].contains(&service.0) && !is_updating;
        if service.0 == GLOBAL {
            assert_eq!(count(node), 0, "a node gets two tasks of a global service");
        }
        if service.0 == STORING
            && let Some(home) = home(cluster, service, slot)
        {
            assert_eq!(node, home, "slot {slot} leaves the node with its volume");
        }
        if spec.ports.is_empty() && !is_refused && is_spread {
            let fewest = suitable.iter().map(|id| count(*id)).min();
            assert_eq!(Some(count(node)), fewest, "{service} is not spread");
        }
        *own.entry((service, node)).or_default() += 1;
    }
}

/// Returns the node that holds the volume of a slot.
fn home(cluster: &TestCluster, service: ServiceId, slot: u32) -> Option<NodeId> {
    let has_data = |task: &&std::sync::Arc<Task>| {
        let node = task.node.and_then(|id| cluster.state.nodes().get(&id));
        let has_started = task.status.state >= TaskState::Starting;
        task.slot == slot
            && task.desired != TaskState::Remove
            && task.status.state != TaskState::Rejected
            && !task.is_prefetch()
            && node.is_some_and(|node| has_started || node.status.state != NodeState::Down)
    };
    let tasks = cluster.state.tasks_of_service(service).filter(has_data);
    // Several tasks may be created in the same millisecond, but the ids of this cluster ascend.
    tasks.max_by_key(|task| task.id)?.node
}

/// Checks the invariants that hold at all times.
fn check(cluster: &TestCluster) {
    let mut addresses = BTreeSet::new();
    let mut ports = BTreeSet::new();
    let mut live = BTreeMap::new();
    for task in cluster
        .state
        .tasks()
        .values()
        .filter(|t| !t.status.state.is_ended())
    {
        assert!(
            task.addresses
                .iter()
                .all(|a| addresses.insert((a.network, a.addr))),
            "an address has two holders"
        );
        for port in &task.ports {
            assert!(
                ports.insert((task.node, port.protocol, port.published)),
                "a port has two holders"
            );
        }
        if is_live(task) && task.node.is_some() && !task.is_prefetch() {
            let count = live.entry((task.service, task.slot)).or_insert(0);
            *count += 1;
            let most = if task.service.0 == OVERLAPPING { 2 } else { 1 };
            assert!(*count <= most, "a slot has {count} live tasks");
        }
    }
}

/// Checks the invariants that hold once the cluster has settled.
fn check_settled(run: &Run, history: u32) {
    let cluster = &run.cluster;
    assert_eq!(cluster.open_decision(), None);
    for id in &run.services {
        let service = &cluster.state.services()[id];
        let replicas = cluster.state.desired_tasks(service);
        let mut slots: BTreeMap<u32, Vec<Task>> = BTreeMap::new();
        for task in cluster.tasks(*id) {
            slots.entry(task.slot).or_default().push(task);
        }
        assert_eq!(
            slots.len(),
            replicas as usize,
            "{} does not have one slot per replica",
            service.spec.name
        );
        let running = cluster.running(*id);
        let finished = slots
            .values()
            .filter(|tasks| !tasks.iter().any(is_live))
            .count();
        let is_served = |slot: u32| slots[&slot].iter().any(Task::is_ready);
        let waiting = cluster
            .live(*id)
            .iter()
            .filter(|t| t.node.is_none() && !is_served(t.slot))
            .count();
        assert_eq!(
            running + finished + waiting,
            replicas as usize,
            "{}: {slots:#?}",
            service.spec.name
        );
        // Slots may have returned to the last revision that worked.
        let specs = || {
            service
                .specs()
                .take(1 + usize::from(service.proven.is_some()))
        };
        let restart = &service.spec.template.restart;
        let always = |spec: &ServiceSpec| spec.template.restart.condition == RestartCondition::Any;
        if specs().all(always) && restart.max_attempts.is_none() {
            assert_eq!(finished, 0, "{} has slots without tasks", service.spec.name);
        }
        // Only published ports, the small network and reservations limit the number of tasks.
        if specs().all(|spec| spec.ports.is_empty()) && ![2, RESERVING].contains(&id.0) {
            assert_eq!(waiting, 0, "{} has tasks without a node", service.spec.name);
        }
        // For the backoff, the attempts and the first failure.
        let kept = history.max(7) + restart.max_attempts.map_or(0, |max| max + 1) + 1;
        for tasks in slots.values() {
            let ended = tasks.iter().filter(|t| t.status.state.is_ended()).count();
            assert!(ended <= kept as usize, "{ended} ended tasks in a slot");
        }
    }
    let services: BTreeSet<_> = cluster.state.tasks().values().map(|t| t.service).collect();
    assert!(
        services.iter().all(|id| run.services.contains(id)),
        "tasks of removed services"
    );
}

impl TestCluster {
    /// Returns the decision of a pass if it has one to make.
    fn open_decision(&self) -> Option<crate::Decision> {
        let decision = crate::schedule(&self.state, self.now, &mut || 0);
        (!decision.transactions.is_empty() || decision.next.is_some()).then_some(decision)
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]
    #[test]
    fn random_events_keep_the_invariants_and_the_cluster_settles(
        policies in proptest::collection::vec(policy(), 8),
        history in 0u32..4,
        steps in proptest::collection::vec(step(), 0..80),
    ) {
        let mut run = Run::new(&policies, history);
        for step in steps {
            run.step(step);
            check(&run.cluster);
        }
        for id in run.cluster.state.nodes().keys().copied().collect::<Vec<_>>() {
            run.cluster.set_node(id, NodeState::Ready);
            run.cluster.update_node(id, |spec| *spec = NodeSpec::default());
        }
        run.cluster.settle();
        for id in run.services.clone() {
            if run.cluster.state.services()[&id].is_stopped() {
                assert_eq!(run.cluster.live(id), []);
                run.cluster.apply(vec![Op::SetStop { id, stop: None }]);
            }
        }
        run.cluster.settle();
        for volume in run.cluster.state.volumes().clone().values() {
            for lost in volume.copies.iter().filter(|copy| copy.state == CopyState::Missing) {
                super::volumes::forget(&mut run.cluster, &volume.name, lost.node.0);
            }
        }
        check(&run.cluster);
        check_settled(&run, history);
    }
}
