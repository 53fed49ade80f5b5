//! Each value survives the way to protobuf and back, and no bytes cause a panic.

use super::*;
use crate::model::*;
use crate::proto;
use crate::state::{Tables, Transaction};
use crate::wire::Sample;
use proptest::prelude::*;
use prost::Message;
use std::fmt::Debug;
use std::fs;
use std::path::Path;

fn assert_round_trip<M, P>(value: &M)
where
    M: PartialEq + Debug + TryFrom<P, Error = ConvertError>,
    P: for<'a> From<&'a M> + Message + Default,
{
    let bytes = P::from(value).encode_to_vec();
    let wire = P::decode(bytes.as_slice()).expect("the bytes are valid");
    assert_eq!(&M::try_from(wire).expect("the message is valid"), value);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn clusters_survive_the_round_trip(value in Cluster::sample()) {
        assert_round_trip::<_, proto::Cluster>(&value);
    }

    #[test]
    fn nodes_survive_the_round_trip(value in Node::sample()) {
        assert_round_trip::<_, proto::Node>(&value);
    }

    #[test]
    fn networks_survive_the_round_trip(value in Network::sample()) {
        assert_round_trip::<_, proto::Network>(&value);
    }

    #[test]
    fn services_survive_the_round_trip(value in Service::sample()) {
        assert_round_trip::<_, proto::Service>(&value);
    }

    #[test]
    fn tasks_survive_the_round_trip(value in Task::sample()) {
        assert_round_trip::<_, proto::Task>(&value);
    }

    #[test]
    fn payloads_survive_the_round_trip(value in Payload::sample()) {
        assert_round_trip::<_, proto::Payload>(&value);
    }

    #[test]
    fn stacks_survive_the_round_trip(value in Stack::sample()) {
        assert_round_trip::<_, proto::Stack>(&value);
    }

    #[test]
    fn stack_specs_survive_the_round_trip(value in StackSpec::sample()) {
        assert_round_trip::<_, proto::StackSpec>(&value);
    }

    #[test]
    fn transactions_survive_the_round_trip(value in Transaction::sample()) {
        prop_assert_eq!(decode_transaction(&encode_transaction(&value)), Ok(value));
    }

    #[test]
    fn tables_survive_the_round_trip(value in Tables::sample()) {
        let read = decode_tables(&encode_tables(&value)).expect("the message is valid");
        prop_assert_eq!(read.revision, value.revision);
        prop_assert_eq!(read.cluster, value.cluster);
        prop_assert_eq!(read.nodes, value.nodes);
        prop_assert_eq!(read.networks, value.networks);
        prop_assert_eq!(read.services, value.services);
        prop_assert_eq!(read.stacks, value.stacks);
        prop_assert_eq!(read.tasks, value.tasks);
        prop_assert_eq!(read.templates, value.templates);
        prop_assert_eq!(read.payloads, value.payloads);
    }

    #[test]
    fn random_bytes_cause_no_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = decode_transaction(&bytes);
        let _ = decode_tables(&bytes);
    }

    /// One damaged byte keeps most of the structure, so this test reaches more code than random bytes do.
    #[test]
    fn a_damaged_transaction_causes_no_panic(
        value in Transaction::sample(),
        at: prop::sample::Index,
        byte: u8,
        cut: prop::sample::Index,
    ) {
        let mut bytes = encode_transaction(&value).to_vec();
        if !bytes.is_empty() {
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = decode_transaction(&bytes);
            bytes.truncate(cut.index(bytes.len()));
            let _ = decode_transaction(&bytes);
        }
    }

    #[test]
    fn a_damaged_snapshot_causes_no_panic(
        value in Tables::sample(),
        at: prop::sample::Index,
        byte: u8,
    ) {
        let mut bytes = encode_tables(&value);
        if !bytes.is_empty() {
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = decode_tables(&bytes);
        }
    }
}

fn id() -> bytes::Bytes {
    id_bytes(7)
}

fn op(op: proto::op::Op) -> String {
    let transaction = proto::Transaction {
        at: 1,
        ops: vec![proto::Op { op: Some(op) }],
    };
    decode_transaction(&transaction.encode_to_vec())
        .expect_err("the value is invalid")
        .to_string()
}

#[test]
fn each_error_names_the_message_and_the_field() {
    use proto::op::Op;
    let absent = "missing, or of a kind that this version does not know";
    let unknown_op = proto::Transaction {
        at: 1,
        ops: vec![proto::Op { op: None }],
    };
    let error = decode_transaction(&unknown_op.encode_to_vec()).expect_err("the value is invalid");
    assert_eq!(error.to_string(), format!("Op.op: {absent}"));

    let cases = [
        (
            Op::RemoveNode(vec![1, 2, 3].into()),
            "Op.remove_node: an id has 16 bytes, not 3".into(),
        ),
        (
            Op::CreateTask(proto::Task::default()),
            "Task.id: an id has 16 bytes, not 0".into(),
        ),
        (
            Op::CreateNode(proto::Node {
                id: id(),
                ..Default::default()
            }),
            format!("Node.meta: {absent}"),
        ),
        (
            Op::UpdateNode(proto::UpdateNode {
                id: id(),
                spec: None,
                at_revision: 1,
            }),
            format!("UpdateNode.spec: {absent}"),
        ),
        (
            Op::SetTaskDesired(proto::SetTaskDesired {
                id: id(),
                desired: 99,
            }),
            "SetTaskDesired.desired: unknown value 99; the sender may run a later version".into(),
        ),
        (
            Op::SetTaskDesired(proto::SetTaskDesired {
                id: id(),
                desired: 0,
            }),
            "SetTaskDesired.desired: unknown value 0; the sender may run a later version".into(),
        ),
        (
            Op::AssignTask(proto::AssignTask {
                id: id(),
                node: id(),
                addresses: vec![],
                ports: vec![proto::PublishedPort {
                    protocol: 1,
                    published: 70_000,
                    target: 80,
                }],
            }),
            "PublishedPort.published: 70000 is not a port; ports are 1 to 65535".into(),
        ),
        (
            Op::SetNodeStatus(proto::SetNodeStatus {
                id: id(),
                addr: Some(1),
                ..Default::default()
            }),
            "SetNodeStatus.addr: needs port as well".into(),
        ),
        (
            Op::CreateNetwork(proto::Network {
                id: id(),
                meta: Some(proto::Meta::default()),
                spec: Some(proto::NetworkSpec::default()),
                vni: 1,
                subnet: "10.0.0.0/33".into(),
                containers: Vec::new(),
                proxies: Vec::new(),
            }),
            "Network.subnet: \"10.0.0.0/33\" is not an IPv4 subnet such as 10.0.0.0/20".into(),
        ),
        (
            Op::CreateService(proto::Service {
                id: id(),
                meta: Some(proto::Meta::default()),
                spec: Some((&ServiceSpec::default()).into()),
                template_revision: 1,
                vips: vec![
                    proto::TaskAddress {
                        network: id(),
                        addr: 1
                    };
                    2
                ],
                ..Default::default()
            }),
            "Service.vips: duplicate network 0000000000000000000000007".into(),
        ),
    ];
    for (wire, want) in cases {
        assert_eq!(op(wire), want);
    }
}

#[test]
fn a_constraint_that_a_user_cannot_write_is_refused() {
    let wire = |key: &str, value: &str| proto::Constraint {
        key: key.into(),
        equal: true,
        value: value.into(),
    };
    for (key, value) in [
        ("node.disk", "ssd"),
        ("node.labels.", "ssd"),
        ("node.labels.a==b", "c"),
        ("node.role", "boss"),
        ("node.id", " x"),
    ] {
        let error = Constraint::try_from(wire(key, value))
            .expect_err("the value is invalid")
            .to_string();
        assert!(error.starts_with("Constraint.key: constraint"), "{error}");
    }
    assert!(Constraint::try_from(wire("node.labels.disk", "ssd")).is_ok());
}

#[test]
fn the_debug_output_of_a_message_hides_the_payload() {
    let data = proto::PayloadData {
        value: "hunter2".into(),
    };
    let spec = proto::PayloadSpec {
        data: Some(data),
        ..Default::default()
    };
    let shown = format!("{spec:?}");
    assert!(shown.contains("7 bytes"), "{shown}");
    assert!(
        !shown.contains("hunter2") && !shown.contains("104, 117"),
        "{shown}"
    );
}

/// Managers of different releases share a log, so a value must always have the same bytes. New fields must be absent for
/// values that don't have them.
#[test]
fn recorded_messages_are_encoded_to_the_same_bytes() {
    let check = |target: &str, encode_again: fn(&[u8]) -> Vec<u8>| {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/corpus");
        for file in fs::read_dir(folder.join(target)).expect("the corpus exists") {
            let path = file.expect("the folder is readable").path();
            let recorded = fs::read(&path).expect("the file is readable");
            assert!(encode_again(&recorded) == recorded, "{}", path.display());
        }
    };
    check("transaction", |bytes| {
        let transaction = decode_transaction(bytes).expect("the transaction is valid");
        encode_transaction(&transaction).into()
    });
    check("tables", |bytes| {
        encode_tables(&decode_tables(bytes).expect("the snapshot is valid"))
    });
    check("control", |bytes| {
        let stack = proto::StackSpec::decode(bytes).expect("the bytes are valid");
        let stack = StackSpec::try_from(stack).expect("the stack is valid");
        proto::StackSpec::from(&stack).encode_to_vec()
    });
}

#[test]
fn a_subnet_prefix_above_32_is_refused() {
    let mut wire = proto::ClusterSpec::from(&ClusterSpec::default());
    for prefix in [33, 256 + 20] {
        wire.subnet_prefix = prefix;
        let error = ClusterSpec::try_from(wire.clone()).expect_err("the value is invalid");
        assert_eq!(
            error.to_string(),
            format!("ClusterSpec.subnet_prefix: {prefix} is above the maximum of 32")
        );
    }
}

#[test]
fn an_error_names_the_enum_of_an_unknown_number() {
    assert_eq!(
        enumeration::<proto::TaskState>(8),
        Ok(proto::TaskState::Running)
    );
    let error = enumeration::<proto::TaskState>(99).expect_err("the value is invalid");
    assert_eq!(
        error.to_string(),
        "TaskState: unknown value 99; the sender may run a later version"
    );
}

#[test]
fn every_task_state_survives_the_round_trip() {
    for state in TaskState::ALL {
        assert_eq!(
            TaskState::try_from(proto::TaskState::from(state)),
            Ok(state)
        );
    }
}
