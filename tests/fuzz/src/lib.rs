//! Fuzz targets: one function for each decoder of untrusted bytes. A decoder must return an error or a value and never
//! panic, and a value must be the same after encoding and decoding it again. Otherwise the target panics.
//!
//! `targets/` contains the binaries for cargo-fuzz (`make fuzz`), which searches for inputs that reach new code.
//! `tests/corpus.rs` runs the targets on the files in `corpus/TARGET` and on random changes of them, without
//! cargo-fuzz.

mod archives;
mod dockerfiles;

pub use archives::tar;
pub use dockerfiles::dockerfile;

use api::convert;
use api::model::*;
use api::proto;
use api::state::{State, Transaction};
use manager::ca;
use prost::Message;
use raft_store::{fuzzing, wire};
use std::fs;
use std::sync::LazyLock;

/// A target's name and function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: &[Target] = &[
    ("transaction", transaction),
    ("tables", tables),
    ("docker", docker),
    ("assignments", assignments),
    ("statuses", statuses),
    ("control", control),
    ("raft", raft),
    ("dockerfile", dockerfile),
    ("token", token),
    ("log", log),
    ("snapshot", snapshot),
    ("csr", csr),
    ("tar", tar),
];

/// Decodes a message and converts it to a model type. If this succeeds, checks that the value is the same after
/// encoding and decoding it again.
fn round_trip<M, T>(bytes: &[u8])
where
    M: Message + Default + for<'a> From<&'a T>,
    T: TryFrom<M> + PartialEq + std::fmt::Debug,
{
    if let Ok(read) = M::decode(bytes)
        && let Ok(value) = T::try_from(read)
    {
        let again = M::from(&value).encode_to_vec();
        let again = T::try_from(M::decode(&again[..]).unwrap());
        assert!(again.is_ok_and(|again| again == value));
    }
}

/// Decodes a transaction, as in the log.
pub fn transaction(bytes: &[u8]) {
    round_trip::<proto::Transaction, Transaction>(bytes);
}

/// Decodes the whole state, as in a snapshot or a backup.
pub fn tables(bytes: &[u8]) {
    if let Ok(tables) = convert::decode_tables(bytes) {
        let state = State::from_tables(tables);
        let written = convert::encode_tables(&state.tables());
        assert!(convert::decode_tables(&written).is_ok());
    }
}

/// Decodes a message from a manager to an agent.
pub fn assignments(bytes: &[u8]) {
    let Ok(message) = proto::ManagerMessage::decode(bytes) else {
        return;
    };
    if let Some(proto::manager_message::Message::Assignments(assignments)) = message.message {
        for assigned in assignments.tasks {
            let _ = assigned.task.map(Task::try_from);
            let _ = assigned.template.map(TaskTemplate::try_from);
        }
        for network in assignments.networks {
            let _ = convert::network_id(&network.id);
            let _ = network.subnet.parse::<ipnet::Ipv4Net>();
        }
    }
}

/// Decodes a message from an agent to a manager.
pub fn statuses(bytes: &[u8]) {
    let Ok(message) = proto::AgentMessage::decode(bytes) else {
        return;
    };
    match message.message {
        Some(proto::agent_message::Message::Hello(hello)) => {
            let _ = hello.description.map(NodeDescription::try_from);
        }
        Some(proto::agent_message::Message::Statuses(batch)) => {
            for set in batch.statuses {
                let _ = convert::task_id(&set.id);
                let _ = set.status.map(TaskStatus::try_from);
            }
        }
        _ => {}
    }
}

/// Decodes the specs in requests of users.
pub fn control(bytes: &[u8]) {
    round_trip::<proto::StackSpec, StackSpec>(bytes);
    round_trip::<proto::NetworkSpec, NetworkSpec>(bytes);
    round_trip::<proto::NodeSpec, NodeSpec>(bytes);
}

/// Decodes the Raft messages between managers.
pub fn raft(bytes: &[u8]) {
    if let Ok(message) = proto::AppendEntriesRequest::decode(bytes)
        && let Ok(request) = wire::read_append_request(&message)
    {
        let written = wire::append_request(&request).encode_to_vec();
        let again = proto::AppendEntriesRequest::decode(&written[..]).unwrap();
        assert!(wire::read_append_request(&again).is_ok());
    }
    if let Ok(message) = proto::VoteRequest::decode(bytes) {
        let _ = wire::read_vote_request(&message);
    }
    if let Ok(message) = proto::SnapshotMeta::decode(bytes) {
        let _ = wire::read_snapshot_meta(&message);
    }
    if let Ok(message) = proto::TransferLeaderRequest::decode(bytes) {
        let _ = wire::read_transfer_request(&message);
    }
}

/// Converts the JSON of a request to the Docker Engine API.
pub fn docker(bytes: &[u8]) {
    docker_api::fuzzing::request(bytes);
}

/// Parses a join token.
pub fn token(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes)
        && let Ok(token) = text.trim().parse::<JoinToken>()
    {
        assert_eq!(token.to_string().parse::<JoinToken>().unwrap(), token);
    }
}

/// Reads a snapshot file.
pub fn snapshot(bytes: &[u8]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), bytes).unwrap();
    let _ = fuzzing::snapshot(file.path());
}

/// Decodes an entry of the log on disk.
pub fn log(bytes: &[u8]) {
    let _ = fuzzing::log_entry(bytes);
}

/// Issues a certificate for a signing request. The certificate must contain the identity that the CA chose, whatever
/// the request contains.
pub fn csr(bytes: &[u8]) {
    const AT: Timestamp = Timestamp(1_750_000_000_000);
    static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| {
        let id = ClusterId(1);
        Cluster {
            id,
            meta: Meta::default(),
            spec: ClusterSpec::default(),
            ca: ca::make_root(id, AT).unwrap(),
            retiring: None,
            tokens: ca::new_secrets(),
            revoked: Default::default(),
            lock: Default::default(),
            encrypted: false,
            recovery: Default::default(),
        }
    });
    if let Ok(text) = std::str::from_utf8(bytes) {
        let node = NodeId(2);
        if let Ok(pem) = ca::issue(&CLUSTER, text, node, Role::Worker, AT) {
            let identity = rpc::identity::Identity::from_pem(&pem).unwrap();
            assert!(
                identity.node == node
                    && identity.role == Role::Worker
                    && identity.cluster == CLUSTER.id
            );
        }
    }
}
