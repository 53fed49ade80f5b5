//! A store on a file system that other programs fill. Needs root, to mount it.

use super::*;
use api::model::{Meta, Payload, PayloadId, PayloadKind, PayloadSpec};
use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Command;

/// Small tmpfs.
struct Disk(tempfile::TempDir);

impl Disk {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=64m", "tmpfs"]);
        let mounted = mount.arg(dir.path()).status().unwrap();
        assert!(mounted.success(), "this test needs root");
        Self(dir)
    }

    fn filler(&self) -> PathBuf {
        self.0.path().join("filler")
    }

    /// Takes all free space.
    fn fill(&self) {
        let file = File::options()
            .append(true)
            .create(true)
            .open(self.filler());
        let mut file = file.unwrap();
        while file.write_all(&[0; 4096]).is_ok() {}
    }

    fn slices(&self) -> usize {
        fs::read_dir(self.0.path().join("1/reserve")).map_or(0, Iterator::count)
    }

    async fn wait_for_reserve(&self) {
        let complete = async {
            while self.slices() < 8 {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, complete).await.unwrap();
    }

    async fn open(&self) -> Handle {
        let options = Options {
            reserve_bytes: Options::RESERVE_BYTES,
            snapshot_every: 20,
            ..options(self.0.path(), 1)
        };
        let open = Handle::open_when_there_is_room(options, || Net::default().clients(1));
        open.await.unwrap()
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("-l").arg(self.0.path()).status());
    }
}

fn secret() -> Transaction {
    let payload = Payload {
        id: PayloadId(1),
        meta: Meta::default(),
        version: 0,
        spec: PayloadSpec {
            kind: PayloadKind::Secret,
            name: "key".into(),
            stack: None,
            labels: Default::default(),
            data: vec![1].into(),
            is_template: false,
        },
    };
    Transaction {
        at: Timestamp(1),
        ops: vec![Op::CreatePayload(Box::new(payload))],
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_store_uses_its_reserve_then_waits_and_loses_nothing() {
    let disk = Disk::new();
    let mut handle = disk.open().await;
    handle.initialize(stack("first")).await.unwrap();
    disk.wait_for_reserve().await;
    let mut acknowledged = Vec::new();
    for n in 0.. {
        disk.fill();
        if n == 30 {
            handle.shutdown().await;
            disk.fill();
            handle = disk.open().await;
        }
        let name = format!("{n}-{}", "x".repeat(20_000));
        match handle.propose(stack(&name)).await {
            Ok(_) => acknowledged.push(name),
            Err(ProposeError::Unavailable(_)) if disk.slices() <= 2 => break,
            Err(error) => panic!("write {n}: {error}"),
        }
    }
    assert!(acknowledged.len() > 60, "{}", acknowledged.len());
    let refused = handle.propose(secret()).await.unwrap_err().to_string();
    assert!(refused.contains("is full"), "{refused}");

    // The store closes and opens while it waits for space.
    handle.shutdown().await;
    disk.fill();
    let handle = disk.open().await;
    fs::remove_file(disk.filler()).unwrap();
    disk.wait_for_reserve().await;
    handle.propose(secret()).await.unwrap();
    handle.read(|state| assert!(acknowledged.iter().all(|name| has(state, name))));
    handle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_without_a_reserve_opens_once_there_is_space() {
    let disk = Disk::new();
    let handle = open(&Net::default(), disk.0.path(), 1).await;
    handle.initialize(stack("first")).await.unwrap();
    handle.shutdown().await;
    drop(handle);
    disk.fill();
    let without = Handle::open(options(disk.0.path(), 1), Net::default().clients(1)).await;
    assert!(without.unwrap_err().to_string().contains("No space"));
    let mut opening = Box::pin(disk.open());
    let early = tokio::time::timeout(Duration::from_secs(1), &mut opening).await;
    assert!(early.is_err());
    fs::remove_file(disk.filler()).unwrap();
    let handle = opening.await;
    handle.linearizable().await.unwrap();
    assert!(handle.read(|state| has(state, "first")));
    disk.wait_for_reserve().await;
    handle.shutdown().await;
}
