//! Runs each fuzz target on its corpus and on random changes of it, which takes seconds.
//!
//! The changes derive from a seed, which a failure prints. `make fuzz` searches further. Add every input that has
//! caused a failure to the corpus. After a change of a format, write the corpus again:
//! `cargo test -p api -p fuzz write_the_corpus -- --ignored`.

use api::convert;
use api::model::{JoinToken, ca_digest};
use api::proto;
use manager::ca;
use prost::Message;
use raft_store::fuzzing;
use std::fs;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

/// Number of changed inputs per target.
const RUNS: usize = 3_000;

fn folder(target: &str) -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/corpus")).join(target)
}

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let folder = folder(target);
    let files = fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
    let mut files: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).unwrap()).collect()
}

/// A reproducible random number generator (SplitMix64).
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % bound.max(1) as u64).unwrap()
    }
}

/// Returns a random file of the corpus with some changes, as a damaged disk or a malicious sender might cause them.
fn changed(corpus: &[Vec<u8>], rng: &mut Rng) -> Vec<u8> {
    const ODD: [u8; 8] = [0, 1, 0x7f, 0x80, 0xff, 0x08, 0x0a, 0x12];
    let mut bytes = corpus[rng.below(corpus.len())].clone();
    for _ in 0..1 + rng.below(4) {
        let (at, other) = (rng.below(bytes.len() + 1), rng.below(bytes.len() + 1));
        let (low, high) = (at.min(other), at.max(other));
        match rng.below(8) {
            0 => bytes.truncate(at),
            1 => drop(bytes.drain(low..high.min(low + 16))),
            2 => {
                let part = bytes[low..high.min(low + 64)].to_vec();
                bytes.splice(at..at, part);
            }
            3 => {
                let other_file = &corpus[rng.below(corpus.len())];
                let from = rng.below(other_file.len() + 1);
                bytes.splice(at.., other_file[from..].iter().copied());
            }
            // A very large length.
            4 => drop(bytes.splice(at..at, [0xff, 0xff, 0xff, 0xff, 0x0f])),
            5 => bytes.insert(at, ODD[rng.below(ODD.len())]),
            _ => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte = match rng.below(2) {
                        0 => *byte ^ (1 << rng.below(8)),
                        _ => ODD[rng.below(ODD.len())],
                    };
                }
            }
        }
    }
    bytes
}

/// Runs a target on its corpus and on `runs` changed inputs. If it panics, saves the input to a file.
fn run_target(target: &str, runs: usize, read: impl Fn(&[u8])) {
    let corpus = corpus(target);
    assert!(!corpus.is_empty(), "{target} has no corpus");
    let check = |what: &str, bytes: &[u8]| {
        if catch_unwind(AssertUnwindSafe(|| read(bytes))).is_err() {
            let mut file = tempfile::NamedTempFile::new().unwrap();
            file.write_all(bytes).unwrap();
            let (_, path) = file.keep().unwrap();
            panic!("{target}, {what}: the input is in {}", path.display());
        }
    };
    for (n, bytes) in corpus.iter().enumerate() {
        check(&format!("file {n} of the corpus"), bytes);
    }
    for seed in 0..runs {
        let bytes = changed(&corpus, &mut Rng(seed as u64));
        check(&format!("seed {seed}"), &bytes);
    }
}

#[test]
fn no_input_causes_a_panic() {
    // `run_target` reports panics.
    std::panic::set_hook(Box::new(|_| {}));
    for (target, read) in fuzz::TARGETS {
        // Each input needs a file or a signature.
        let is_slow = ["snapshot", "csr"].contains(target);
        run_target(target, if is_slow { RUNS / 10 } else { RUNS }, read);
    }
}

/// Writes the parts of the corpus that don't consist of model types. The tests of the crate `api` write the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes tests/fuzz/corpus"]
async fn write_the_corpus() {
    let put = |target: &str, name: &str, bytes: &[u8]| {
        fs::create_dir_all(folder(target)).unwrap();
        fs::write(folder(target).join(name), bytes).unwrap();
    };
    let key = rpc::identity::KeyRequest::generate().unwrap();
    put("csr", "node", key.csr_pem.as_bytes());
    let token = JoinToken {
        ca_digest: ca_digest(b"a certificate"),
        secret: ca::new_secret(),
    };
    put("token", "worker", token.to_string().as_bytes());
    let (vote, log_id) = (
        proto::RaftVote {
            leader: Some(proto::LeaderId { term: 3, node: 9 }),
            committed: true,
        },
        |index| proto::LogId {
            leader: Some(proto::LeaderId { term: 3, node: 9 }),
            index,
        },
    );
    let peer = |node: u128| proto::RaftPeer {
        node_id: convert::id_bytes(node),
        addr: format!("10.0.0.{node}:2377"),
    };
    let membership = proto::Membership {
        configs: vec![
            proto::VoterSet { ids: vec![1, 2] },
            proto::VoterSet { ids: vec![1, 2, 3] },
        ],
        nodes: (1..=3).map(|n| (n, peer(n.into()))).collect(),
    };
    let payloads = [
        proto::entry::Payload::Blank(proto::Blank {}),
        proto::entry::Payload::Transaction(corpus("transaction")[0].clone().into()),
        proto::entry::Payload::Membership(membership.clone()),
    ];
    let entries: Vec<proto::Entry> = (5..)
        .zip(payloads)
        .map(|(index, payload)| proto::Entry {
            id: Some(log_id(index)),
            payload: Some(payload),
        })
        .collect();
    for (n, entry) in entries.iter().enumerate() {
        // The format of the log in `codec.rs`.
        let body = entry.encode_to_vec();
        let length = u32::try_from(body.len()).unwrap().to_be_bytes();
        put("log", &n.to_string(), &[&[1], &length[..], &body].concat());
    }
    let append = proto::AppendEntriesRequest {
        vote: Some(vote),
        prev: Some(log_id(4)),
        entries,
        leader_commit: Some(log_id(4)),
    };
    put("raft", "append", &append.encode_to_vec());
    let request = proto::VoteRequest {
        vote: Some(vote),
        last_log: Some(log_id(7)),
        leader_transfer: true,
        transfer_from: None,
        confirmed: 0,
    };
    put("raft", "vote", &request.encode_to_vec());
    let meta = proto::SnapshotMeta {
        last_log: Some(log_id(7)),
        membership_log: Some(log_id(5)),
        membership: Some(membership),
    };
    put("raft", "meta", &meta.encode_to_vec());
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("snapshot");
    fuzzing::write_snapshot(&path, &meta, &corpus("tables")[0]).unwrap();
    put("snapshot", "encrypted", &fs::read(path).unwrap());
}
