//! Rules of the operations, and the errors of transactions that break them.

use super::*;

/// Returns a state with a node, two networks, a service with a virtual address on the first network, a running task with
/// an address there and a published port, and a pending task.
fn base() -> State {
    let mut placed = task(1, 1, CURRENT);
    placed.node = Some(NodeId(1));
    placed.status.state = TaskState::Running;
    placed.addresses = vec![address(1, [10, 0, 1, 3])];
    placed.ports = vec![port(80)];
    state(vec![
        vec![
            Op::CreateCluster(Box::new(cluster(1))),
            Op::CreateNode(Box::new(node(1))),
            Op::CreateNetwork(Box::new(network(1, "front", 1, 1))),
            Op::CreateNetwork(Box::new(network(2, "back", 2, 2))),
        ],
        vec![Op::CreateService(Box::new(service(
            1,
            spec("web", "x", &[1]),
            vip(1, [10, 0, 1, 2]),
        )))],
        vec![
            Op::CreateTask(Box::new(placed)),
            Op::CreateTask(Box::new(task(2, 1, CURRENT))),
        ],
    ])
}

fn vip(network: u128, addr: [u8; 4]) -> BTreeMap<NetworkId, Ipv4Addr> {
    [(NetworkId(network), addr.into())].into()
}

fn address(network: u128, addr: [u8; 4]) -> TaskAddress {
    TaskAddress {
        network: NetworkId(network),
        addr: addr.into(),
    }
}

fn port(published: u16) -> PublishedPort {
    PublishedPort {
        protocol: Protocol::Tcp,
        published,
        target: 80,
    }
}

fn refused(op: Op) -> (ErrorKind, String) {
    let mut state = base();
    let before = contents(&state);
    let revision = state.revision() + 1;
    let transaction = resolve(&state, revision, vec![op]);
    let error = state
        .apply(revision, transaction)
        .expect_err("the operation breaks a rule");
    assert_eq!(contents(&state), before);
    (error.kind, error.message.to_string())
}

fn assign(id: u128, node: u128, addresses: Vec<TaskAddress>, ports: Vec<PublishedPort>) -> Op {
    Op::AssignTask {
        id: TaskId(id),
        node: NodeId(node),
        addresses,
        ports,
    }
}

#[test]
fn each_error_names_the_object_and_the_reason() {
    let one = "0000000000000000000000001";
    let nine = "0000000000000000000000009";
    let two = "0000000000000000000000002";
    let named = |id: u128, name: &str| {
        Op::CreateService(Box::new(service(id, spec(name, "x", &[]), BTreeMap::new())))
    };
    let stale = || Op::UpdateService {
        id: ServiceId(1),
        spec: Box::new(spec("web", "y", &[])),
        vips: BTreeMap::new(),
        at_revision: 1,
        update: None,
    };
    let mut bare = task(9, 1, CURRENT);
    bare.ports = vec![port(81)];
    let cases = [
        (
            Op::CreateCluster(Box::new(cluster(2))),
            ErrorKind::Taken,
            format!("cluster {one} already exists"),
        ),
        (
            Op::UpdateCluster {
                cluster: Box::new(cluster(2)),
                at_revision: CURRENT,
            },
            ErrorKind::Invalid,
            format!("this is cluster {one}, not {two}"),
        ),
        (
            Op::CreateNode(Box::new(node(1))),
            ErrorKind::Taken,
            format!("node {one} already exists"),
        ),
        (
            Op::RemoveNode(NodeId(9)),
            ErrorKind::NotFound,
            format!("node {nine} does not exist"),
        ),
        (
            Op::UpdateNode {
                id: NodeId(1),
                spec: NodeSpec::default(),
                at_revision: 0,
            },
            ErrorKind::Conflict,
            format!("node {one} has changed in the meantime (revision 0, now 1); try again"),
        ),
        (
            Op::CreateNetwork(Box::new(network(9, "front", 9, 9))),
            ErrorKind::Taken,
            "network front already exists".into(),
        ),
        (
            Op::CreateNetwork(Box::new(network(9, "new", 0, 9))),
            ErrorKind::Invalid,
            "network new: 0 is not a valid VNI".into(),
        ),
        (
            Op::CreateNetwork(Box::new(network(9, "new", 1 << 24, 9))),
            ErrorKind::Invalid,
            "network new: 16777216 is not a valid VNI".into(),
        ),
        (
            Op::CreateNetwork(Box::new(network(9, "new", 2, 9))),
            ErrorKind::Conflict,
            format!("VNI 2 is in use by network {two}"),
        ),
        (
            Op::CreateNetwork(Box::new(network(9, "new", 9, 2))),
            ErrorKind::Taken,
            "network new: subnet 10.0.2.0/24 overlaps with 10.0.2.0/24 of network back".into(),
        ),
        (
            Op::RemoveNetwork(NetworkId(1)),
            ErrorKind::InUse,
            "network front is in use by web; remove these services first".into(),
        ),
        (
            named(9, "web"),
            ErrorKind::Taken,
            "service web already exists".into(),
        ),
        (
            Op::CreateService(Box::new(service(
                9,
                spec("new", "x", &[9]),
                BTreeMap::new(),
            ))),
            ErrorKind::NotFound,
            format!("network {nine} does not exist"),
        ),
        (
            Op::CreateService(Box::new(service(
                9,
                spec("new", "x", &[1]),
                vip(1, [10, 0, 2, 2]),
            ))),
            ErrorKind::Invalid,
            "10.0.2.2 is not in 10.0.1.0/24 of network front".into(),
        ),
        (
            Op::CreateService(Box::new(service(
                9,
                spec("new", "x", &[1]),
                vip(1, [10, 0, 1, 3]),
            ))),
            ErrorKind::Conflict,
            format!("address 10.0.1.3 of network front is in use by task {one}"),
        ),
        (
            stale(),
            ErrorKind::Conflict,
            "service web has changed in the meantime (revision 1, now 2); try again".into(),
        ),
        (
            Op::RemoveService(ServiceId(9)),
            ErrorKind::NotFound,
            format!("service {nine} does not exist"),
        ),
        (
            Op::RemoveStack("x".into()),
            ErrorKind::NotFound,
            "stack x does not exist".into(),
        ),
        (
            Op::CreateTask(Box::new(task(1, 1, CURRENT))),
            ErrorKind::Taken,
            format!("task {one} already exists"),
        ),
        (
            Op::CreateTask(Box::new(task(9, 1, 99))),
            ErrorKind::Conflict,
            "service a has no template with revision 99".into(),
        ),
        (
            Op::CreateTask(Box::new(bare)),
            ErrorKind::Invalid,
            format!("task {nine} has addresses or ports but no node"),
        ),
        (
            assign(1, 1, vec![], vec![]),
            ErrorKind::Conflict,
            format!("task {one} already has a node or has ended"),
        ),
        (
            assign(2, 9, vec![], vec![]),
            ErrorKind::NotFound,
            format!("node {nine} does not exist"),
        ),
        (
            assign(2, 1, vec![address(1, [10, 0, 1, 2])], vec![]),
            ErrorKind::Conflict,
            format!("address 10.0.1.2 of network front is in use by service {one}"),
        ),
        (
            assign(2, 1, vec![], vec![port(80)]),
            ErrorKind::Conflict,
            format!("port 80/tcp of node {one} is in use by task {one}"),
        ),
        (
            Op::SetTaskDesired {
                id: TaskId(9),
                desired: TaskState::Shutdown,
            },
            ErrorKind::NotFound,
            format!("task {nine} does not exist"),
        ),
        (
            Op::RemoveTask(TaskId(1)),
            ErrorKind::InUse,
            format!("task {one} has not ended on its node"),
        ),
    ];
    for (op, kind, message) in cases {
        let shown = format!("{op:?}");
        assert_eq!(refused(op), (kind, message), "{shown}");
    }
}

#[test]
fn a_network_can_be_removed_after_its_last_task_has_ended() {
    let mut state = base();
    let mut apply = |ops: Vec<Op>| {
        let revision = state.revision() + 1;
        let transaction = resolve(&state, revision, ops);
        state
            .apply(revision, transaction)
            .map(drop)
            .map_err(|e| e.message)
    };
    apply(vec![Op::RemoveService(ServiceId(1))]).expect("a service can always be removed");
    let error = apply(vec![Op::RemoveNetwork(NetworkId(1))]).expect_err("a task still runs");
    assert_eq!(
        error,
        "network front is still in use by 1 ending task(s); try again in a moment"
    );
    let status = TaskStatus {
        state: TaskState::Shutdown,
        ..TaskStatus::default()
    };
    apply(vec![Op::SetTaskStatus {
        id: TaskId(1),
        status,
    }])
    .expect("the status is valid");
    // The other task was never assigned to a node, so it uses no address.
    apply(vec![Op::RemoveNetwork(NetworkId(1))]).expect("no task uses the network");
    apply(vec![Op::RemoveTask(TaskId(1)), Op::RemoveTask(TaskId(2))])
        .expect("the tasks have ended");
}

#[test]
fn a_network_of_a_pending_task_cannot_be_removed() {
    let mut state = base();
    let update = Op::UpdateService {
        id: ServiceId(1),
        spec: Box::new(spec("web", "x", &[])),
        vips: BTreeMap::new(),
        at_revision: CURRENT,
        update: None,
    };
    let ended = TaskStatus {
        state: TaskState::Failed,
        ..TaskStatus::default()
    };
    let ops = vec![
        update,
        Op::SetTaskStatus {
            id: TaskId(1),
            status: ended,
        },
    ];
    let transaction = resolve(&state, 4, ops);
    state.apply(4, transaction).expect("the update is valid");
    let remove = |state: &mut State, revision| {
        let ops = vec![Op::RemoveNetwork(NetworkId(1))];
        state
            .apply(
                revision,
                Transaction {
                    at: Timestamp(0),
                    ops,
                },
            )
            .map(drop)
            .map_err(|e| e.to_string())
    };
    let want = "network front is in use by 1 pending task(s); try again in a moment";
    assert_eq!(remove(&mut state, 5), Err(want.into()));
    let ops = vec![Op::SetTaskDesired {
        id: TaskId(2),
        desired: TaskState::Shutdown,
    }];
    state
        .apply(
            6,
            Transaction {
                at: Timestamp(0),
                ops,
            },
        )
        .expect("the state is later");
    assert_eq!(remove(&mut state, 7), Ok(()));
}

#[test]
fn the_tasks_of_a_removed_node_are_orphaned_and_free_their_addresses_and_ports() {
    let mut state = base();
    let ops = vec![Op::RemoveNode(NodeId(1))];
    state
        .apply(
            4,
            Transaction {
                at: Timestamp(4),
                ops,
            },
        )
        .expect("a node can be removed");
    let task = &state.tasks()[&TaskId(1)];
    assert_eq!(task.status.state, TaskState::Orphaned);
    assert_eq!(task.status.message, "its node was removed from the cluster");
    assert_eq!(state.port_holder(NodeId(1), Protocol::Tcp, 80), None);
    let held = state
        .addresses(NetworkId(1))
        .expect("the service has a virtual address");
    assert_eq!(
        held.values().collect::<Vec<_>>(),
        [&Holder::Service(ServiceId(1))]
    );
}

#[test]
fn the_address_and_port_of_an_ended_task_can_be_reused() {
    let mut state = base();
    let status = TaskStatus {
        state: TaskState::Failed,
        ..TaskStatus::default()
    };
    let ops = vec![
        Op::SetTaskStatus {
            id: TaskId(1),
            status,
        },
        assign(2, 1, vec![address(1, [10, 0, 1, 3])], vec![port(80)]),
    ];
    state
        .apply(
            4,
            Transaction {
                at: Timestamp(4),
                ops,
            },
        )
        .expect("in one transaction");
    assert_eq!(
        state.port_holder(NodeId(1), Protocol::Tcp, 80),
        Some(TaskId(2))
    );
}

#[test]
fn a_new_status_does_not_change_the_revision() {
    let mut state = base();
    let status = NodeStatus {
        state: NodeState::Ready,
        ..NodeStatus::default()
    };
    let ops = vec![
        Op::SetNodeStatus {
            id: NodeId(1),
            status,
            description: None,
            addr: Some((Ipv4Addr::LOCALHOST, 1)),
        },
        Op::UpdateNode {
            id: NodeId(1),
            spec: NodeSpec::default(),
            at_revision: 1,
        },
    ];
    state
        .apply(
            4,
            Transaction {
                at: Timestamp(4),
                ops,
            },
        )
        .expect("the node was read at revision 1");
    let node = &state.nodes()[&NodeId(1)];
    assert_eq!(
        (node.status.state, node.port, node.meta.revision),
        (NodeState::Ready, 1, 4)
    );
}

#[test]
fn objects_are_found_by_name_id_or_prefix_of_the_id() {
    let state = base();
    let one = ServiceId(1).to_string();
    assert!(matches!(state.find_service("web"), Lookup::Found(s) if s.id == ServiceId(1)));
    assert!(matches!(state.find_service(&one), Lookup::Found(_)));
    assert!(matches!(state.find_network("0000"), Lookup::Ambiguous(2)));
    assert!(matches!(state.find_network(""), Lookup::Missing));
    // The running task, not the newer one that waits.
    assert!(matches!(state.find_task("web.1"), Lookup::Found(t) if t.id == TaskId(1)));
    assert!(matches!(state.find_task("web.2"), Lookup::Missing));
    assert!(matches!(state.find_node("zzz"), Lookup::Missing));
}

#[test]
fn an_id_goes_before_a_name_that_equals_it() {
    let (mut state, one) = (State::default(), ServiceId(1).to_string());
    for (id, name) in [(1, "first"), (2, one.as_str())] {
        let mut node = node(id);
        node.description.hostname = name.into();
        state.nodes.insert(node.id, node.into());
        let (network, payload) = (network(id, name, 1, 1), payload(id, name, None, 0));
        state.indexes.network_names.insert(name.into(), network.id);
        state.networks.insert(network.id, network.into());
        let service = service(id, spec(name, "a", &[]), BTreeMap::new());
        state.indexes.service_names.insert(name.into(), service.id);
        state.services.insert(service.id, service.into());
        let ops = vec![Op::CreatePayload(payload.into())];
        let revision = state.revision() + 1;
        let transaction = resolve(&state, revision, ops);
        state.apply(revision, transaction).unwrap();
    }
    assert!(matches!(state.find_node(&one), Lookup::Found(n) if n.id.0 == 1));
    assert!(matches!(state.find_network(&one), Lookup::Found(n) if n.id.0 == 1));
    assert!(matches!(state.find_service(&one), Lookup::Found(s) if s.id.0 == 1));
    let secret = state.find_payload(PayloadKind::Secret, &one);
    assert!(matches!(secret, Lookup::Found(p) if p.id.0 == 1));
}

#[test]
fn a_node_that_is_down_gets_no_new_task() {
    let mut state = base();
    let mut apply = |op| {
        let revision = state.revision() + 1;
        let transaction = resolve(&state, revision, vec![op]);
        state.apply(revision, transaction).map(drop)
    };
    let is = |now| Op::SetNodeStatus {
        id: NodeId(1),
        status: NodeStatus {
            state: now,
            ..NodeStatus::default()
        },
        description: None,
        addr: None,
    };
    apply(is(NodeState::Down)).unwrap();
    for op in [
        assign(2, 1, vec![], vec![]),
        Op::CreateTask(Box::new(Task {
            node: Some(NodeId(1)),
            ..task(3, 1, CURRENT)
        })),
    ] {
        let error = apply(op).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Conflict);
        assert!(error.message.ends_with("is down and can't run a new task"));
    }
    apply(is(NodeState::Ready)).unwrap();
    apply(assign(2, 1, vec![], vec![])).unwrap();
}
