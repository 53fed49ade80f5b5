//! Stores and messages of released versions can still be read.
//!
//! Each folder of `tests/fixtures` was written by the code of one release; `tests/record-release` adds one:
//! - `manager.tar.gz`: state directory of a manager, with every kind of object, a snapshot and log entries after it;
//! - `state.json`: its expected content;
//! - `append`, `vote`: messages to another manager.

use super::*;
use crate::{recover, wire};
use api::proto;
use api::state::Tables;
use disk_encryption::{KeyFile, KeyFileState};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use prost::Message;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");

/// Returns the folder of each recorded release.
fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir(FIXTURES).unwrap();
    let releases: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    assert!(!releases.is_empty(), "no release is recorded");
    releases
}

/// Unpacks the store of a release into `dir`, and returns the options that open it.
async fn unpack(release: &Path, dir: &Path) -> Options {
    let packed = GzDecoder::new(File::open(release.join("manager.tar.gz")).unwrap());
    tar::Archive::new(packed).unpack(dir).unwrap();
    let KeyFileState::Unlocked(key_file) = KeyFile::open(&dir.join("raft.key")).unwrap() else {
        panic!("the key file needs no unlock key");
    };
    let (store, key) = (dir.join("raft"), key_file.data_key());
    let own = recover::read(&store, key).await.unwrap().managers[0].clone();
    Options {
        dir: store,
        key: key.clone(),
        node: own.node_id,
        addr: own.addr,
        ..options(dir, 1)
    }
}

async fn read_tables(settings: &Options) -> Tables {
    let found = recover::read(&settings.dir, &settings.key).await;
    found.unwrap().state.tables()
}

/// Opens the store and adds a stack.
async fn open_and_write(settings: Options, name: &str) -> Handle {
    let handle = Handle::open(settings, Net::default().clients(1)).await;
    let handle = handle.unwrap();
    handle.linearizable().await.unwrap();
    handle.propose(stack(name)).await.unwrap();
    handle
}

fn sha256(text: &str) -> String {
    let digest = Sha256::digest(text);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Converts the state to JSON, with digests of the cluster's secrets and the contents of secrets and configs.
fn to_json(tables: &Tables) -> Value {
    let cluster = tables.cluster.as_deref().unwrap();
    let payloads = tables.payloads.iter().map(|payload| {
        let mut value = serde_json::to_value(&**payload).unwrap();
        let data: &[u8] = payload.spec.data.as_bytes();
        value["spec"]["data"] = std::str::from_utf8(data).unwrap().into();
        value
    });
    json!({
        "revision": tables.revision,
        "cluster": {
            "id": cluster.id,
            "meta": cluster.meta,
            "spec": cluster.spec,
            "ca_cert_sha256": sha256(&cluster.ca.cert_pem),
            "ca_key_sha256": sha256(&cluster.ca.key_pem),
            "worker_token_sha256": sha256(&cluster.tokens.worker),
            "manager_token_sha256": sha256(&cluster.tokens.manager),
            "lock_version": cluster.lock.version,
        },
        "nodes": tables.nodes,
        "networks": tables.networks,
        "services": tables.services,
        "stacks": tables.stacks,
        "tasks": tables.tasks,
        "templates": tables.templates,
        "payloads": payloads.collect::<Vec<_>>(),
        "volumes": tables.volumes,
        "repositories": Vec::from_iter(tables.repositories.iter().map(|it| (&it.name, &it.meta))),
        "records": Vec::from_iter(tables.records.iter().map(|it| (it.body.kind().as_str(), &it.name, &it.meta))),
    })
}

/// Checks that `found` contains everything that `expected` does. Fields that were added since the release are ignored.
fn assert_contains(found: &Value, expected: &Value, path: &str) {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => {
            for (name, expected) in expected {
                let found = found.get(name).unwrap_or(&Value::Null);
                assert_contains(found, expected, &format!("{path}.{name}"));
            }
        }
        (Value::Array(found), Value::Array(expected)) => {
            assert_eq!(found.len(), expected.len(), "length of {path}");
            for (at, (found, expected)) in found.iter().zip(expected).enumerate() {
                assert_contains(found, expected, &format!("{path}[{at}]"));
            }
        }
        _ => assert_eq!(found, expected, "{path}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_stores_open_whole_and_accept_writes() {
    for release in releases() {
        println!("{}", release.display());
        let dir = tempfile::tempdir().unwrap();
        let settings = unpack(&release, dir.path()).await;
        let expected = fs::read(release.join("state.json")).unwrap();
        let expected: Value = serde_json::from_slice(&expected).unwrap();
        let found = read_tables(&settings).await;
        assert_contains(&to_json(&found), &expected, "state");

        for name in ["written", "written again"] {
            let handle = open_and_write(settings.clone(), name).await;
            handle.shutdown().await;
        }
        let mut tables = read_tables(&settings).await;
        assert!(tables.stacks.iter().any(|stack| stack.name == "written"));
        tables
            .stacks
            .retain(|stack| !stack.name.starts_with("written"));
        tables.revision = found.revision;
        assert_contains(&to_json(&tables), &expected, "state after the writes");
    }
}

fn log_id(index: u64) -> proto::LogId {
    let leader = Some(proto::LeaderId { term: 3, node: 9 });
    proto::LogId { leader, index }
}

fn append() -> proto::AppendEntriesRequest {
    use proto::entry::Payload;
    let peer = proto::RaftPeer {
        node_id: api::convert::id_bytes(7),
        addr: addr(7),
    };
    let membership = proto::Membership {
        configs: vec![proto::VoterSet { ids: vec![7] }],
        nodes: [(7, peer)].into(),
    };
    let transaction = api::convert::encode_transaction(&stack("sent"));
    let payloads = [
        Payload::Blank(proto::Blank {}),
        Payload::Transaction(transaction),
        Payload::Membership(membership),
    ];
    let entry = |(index, payload)| proto::Entry {
        id: Some(log_id(index)),
        payload: Some(payload),
    };
    proto::AppendEntriesRequest {
        vote: Some(proto::RaftVote {
            leader: Some(proto::LeaderId { term: 3, node: 9 }),
            committed: true,
        }),
        prev: Some(log_id(4)),
        entries: (5..).zip(payloads).map(entry).collect(),
        leader_commit: Some(log_id(4)),
    }
}

fn vote() -> proto::VoteRequest {
    proto::VoteRequest {
        vote: append().vote,
        last_log: Some(log_id(7)),
        leader_transfer: true,
        transfer_from: None,
        confirmed: 0,
    }
}

#[test]
fn released_messages_are_decoded() {
    for release in releases() {
        let bytes = fs::read(release.join("append")).unwrap();
        let sent = proto::AppendEntriesRequest::decode(&bytes[..]).unwrap();
        let decoded = wire::read_append_request(&sent).unwrap();
        assert_eq!(wire::append_request(&decoded), append());
        let bytes = fs::read(release.join("vote")).unwrap();
        let sent = proto::VoteRequest::decode(&bytes[..]).unwrap();
        let decoded = wire::read_vote_request(&sent).unwrap();
        // The server takes the leader of such a transfer from its own vote.
        assert_eq!(sent, vote());
        assert_eq!(
            wire::vote_request(&decoded),
            proto::VoteRequest {
                leader_transfer: false,
                ..vote()
            }
        );
    }
}

/// Adds a snapshot and later entries to the store that a lab has recorded, and writes the other files of the release.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes tests/fixtures"]
async fn complete_release() {
    let release = Path::new(FIXTURES).join(std::env::var("RELEASE").expect("RELEASE"));
    let dir = tempfile::tempdir().unwrap();
    let settings = unpack(&release, dir.path()).await;
    let frequent = Options {
        snapshot_every: 10,
        ..settings.clone()
    };
    let handle = open_and_write(frequent, "first").await;
    let has_snapshot = || {
        let mut files = fs::read_dir(settings.dir.join("snapshots")).unwrap();
        files.any(|file| file.unwrap().path().extension() == Some("snap".as_ref()))
    };
    while !has_snapshot() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    handle.shutdown().await;
    let handle = open_and_write(settings.clone(), "after-the-snapshot").await;
    handle.shutdown().await;

    let file = File::create(release.join("manager.tar.gz")).unwrap();
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::best()));
    archive.append_dir_all(".", dir.path()).unwrap();
    archive.into_inner().unwrap().finish().unwrap();
    let tables = read_tables(&settings).await;
    for kind in (1..).map_while(|number| api::proto::RecordKind::try_from(number).ok()) {
        let mut kinds = tables
            .records
            .iter()
            .map(|record| format!("{:?}", record.body.kind()));
        assert!(
            kinds.any(|found| found == format!("{kind:?}")),
            "the store has no {kind:?}"
        );
    }
    let state = to_json(&tables);
    fs::write(release.join("state.json"), format!("{state:#}\n")).unwrap();
    fs::write(release.join("append"), append().encode_to_vec()).unwrap();
    fs::write(release.join("vote"), vote().encode_to_vec()).unwrap();
}
