//! The store's size on disk stays limited, however much is written.

use super::*;
use std::fs;

fn size(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).unwrap().filter_map(Result::ok);
    let sizes = entries.map(|entry| match entry.path().is_dir() {
        true => size(&entry.path()),
        // The file may have been removed meanwhile.
        false => entry.metadata().map_or(0, |file| file.len()),
    });
    sizes.sum()
}

/// Adds a stack and removes it. A slow disk can delay the confirmation, so the transaction is one that can be repeated.
async fn add_and_remove(handle: &Handle, name: String) {
    let mut both = stack(&name);
    both.ops.push(Op::RemoveStack(name));
    propose(std::slice::from_ref(handle), both).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_size_on_disk_is_limited() {
    let dir = tempfile::tempdir().unwrap();
    let net = Net::default();
    let mut settings = options(dir.path(), 1);
    settings.snapshot_every = 50;
    let handle = open_with(&net, 1, settings).await;
    handle.initialize(stack("first")).await.unwrap();
    let large = "x".repeat(10_000);
    let mut sizes = Vec::new();
    for _ in 0..6 {
        for n in 0..200 {
            add_and_remove(&handle, format!("{n}-{large}")).await;
        }
        sizes.push(size(&dir.path().join("1")));
    }
    // 24 MB were written. The entries since the snapshot before the last one are kept.
    let written = 6 * 200 * 20_000;
    assert!(sizes[5] < written / 2, "{sizes:?}");
    assert!(sizes[5] <= sizes[2] * 3 / 2, "it grows: {sizes:?}");
    let snapshots = fs::read_dir(dir.path().join("1/snapshots")).unwrap();
    assert!(snapshots.count() <= 3, "old snapshots are removed");
    let health = handle.health();
    let behind = health.applied - health.snapshot.unwrap();
    assert!(behind <= 100, "{health:?}");
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    let ago = now.unwrap().as_millis() as i64 - health.snapshot_at_ms.unwrap();
    assert!((0..600_000).contains(&ago), "{health:?}");
    handle.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_purged_by_size_too() {
    let dir = tempfile::tempdir().unwrap();
    let net = Net::default();
    let mut settings = options(dir.path(), 1);
    settings.snapshot_every = 1_000_000;
    settings.snapshot_bytes = 4 << 20;
    let handle = open_with(&net, 1, settings.clone()).await;
    handle.initialize(stack("first")).await.unwrap();
    let round = async |handle: &Handle, n: u32| {
        add_and_remove(handle, format!("{n}-{}", "x".repeat(500_000))).await;
    };
    for n in 0..60 {
        round(&handle, n).await;
    }
    // Entries from before a restart count too.
    handle.shutdown().await;
    let handle = open_with(&net, 1, settings).await;
    for n in 60..240 {
        round(&handle, n).await;
    }
    // 240 MB were written. The entries since the snapshot before the last one are kept, about 10 MB. The database's
    // file grows to several times that size, and further while a busy machine delays the purge.
    until("the log is purged", || {
        size(&dir.path().join("1")) < 200_000_000
    })
    .await;
    handle.shutdown().await;
}

/// Adds a manager to a cluster with a state of this size while another task writes. Returns the number of writes
/// meanwhile and the duration of the slowest.
async fn join_a_large_state(megabytes: usize) -> (usize, Duration) {
    let dir = tempfile::tempdir().unwrap();
    let net = Net::default();
    let mut handles = cluster(&net, dir.path(), 1).await;
    for n in 0..megabytes {
        let name = format!("{n}-{}", "x".repeat(1 << 20));
        handles[0].propose(stack(&name)).await.unwrap();
    }
    // Enough entries for a snapshot, after which the log no longer contains the large ones.
    for n in 0..600 {
        handles[0]
            .propose(stack(&format!("small {n}")))
            .await
            .unwrap();
    }
    handles.push(open(&net, dir.path(), 2).await);
    let (joined, mut until) = tokio::sync::oneshot::channel::<()>();
    let leader = handles[0].clone();
    let writer = tokio::spawn(async move {
        let (mut writes, mut slowest) = (0, Duration::ZERO);
        while until.try_recv().is_err() {
            let begun = std::time::Instant::now();
            leader
                .propose(stack(&format!("meanwhile {writes}")))
                .await
                .unwrap();
            slowest = slowest.max(begun.elapsed());
            writes += 1;
        }
        (writes, slowest)
    });
    handles[0].add_manager(NodeId(2), addr(2)).await.unwrap();
    joined.send(()).unwrap();
    let (writes, slowest) = writer.await.unwrap();
    assert!(net.snapshots() > 0, "the state was sent as a snapshot");
    let last = format!("meanwhile {}", writes - 1);
    until_has(&handles[1], &last).await;
    handles[1].read(|state| assert_eq!(state.stacks().len(), 1 + megabytes + 600 + writes));
    close(handles).await;
    (writes, slowest)
}

async fn until_has(handle: &Handle, name: &str) {
    until("the manager has caught up", || {
        handle.read(|state| has(state, name))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_continue_while_a_manager_receives_a_large_state() {
    let (writes, _) = join_a_large_state(16).await;
    assert!(writes > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "benchmark: takes minutes and some GiB; prints the slowest write and the peak memory"]
async fn a_manager_joins_500_mb() {
    let (writes, slowest) = join_a_large_state(500).await;
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.lines().find(|line| line.starts_with("VmHWM"));
    println!("{writes} writes meanwhile, the slowest {slowest:?}; {peak:?}");
}
