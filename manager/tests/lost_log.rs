//! A manager whose store is missing or old decides no election with it, and gets the state again.

use crate::common::{TestManager, eventually};
use api::model::ClusterSpec;
use api::proto::raft_client::RaftClient;
use api::proto::{GetJoinTokensRequest, GetStatusRequest, HealthRequest, VoteRequest};
use raft_store::{Handle, wire};
use rpc::identity::Identity;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use tokio::net::TcpSocket;

/// Identity of a stopped manager, and the socket that keeps its port.
struct Stopped(Identity, TcpSocket);

async fn stop(boss: &mut TestManager) -> Stopped {
    let identity = boss.manager.as_ref().unwrap().identity();
    boss.kill().await;
    let socket = eventually("the port is free", async || {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(boss.addr.parse().unwrap()).ok()?;
        Some(socket)
    });
    Stopped(identity, socket.await)
}

async fn start(boss: &mut TestManager, Stopped(identity, socket): Stopped) {
    (boss.starts_on(socket.listen(64).unwrap(), identity, "")).await;
}

fn handle(boss: &TestManager) -> &Handle {
    boss.manager.as_ref().unwrap().handle()
}

/// Replaces the workers' join token, and returns its secret.
async fn write(bosses: &[&TestManager]) -> String {
    let request = GetJoinTokensRequest {
        rotate_worker: true,
        ..GetJoinTokensRequest::default()
    };
    eventually("a change is accepted", async || {
        let leader = bosses.iter().find(|boss| boss.leads())?;
        leader.control().get_join_tokens(request).await.ok()?;
        secret(leader)
    })
    .await
}

fn secret(boss: &TestManager) -> Option<String> {
    handle(boss).read(|state| Some(state.cluster()?.tokens.worker.clone()))
}

async fn all_have(bosses: &[&TestManager], wanted: &str) {
    eventually("all managers have the write and count", async || {
        let has = |boss: &&TestManager| secret(boss).is_some_and(|it| it == wanted);
        bosses.iter().all(has).then_some(())?;
        let leader = bosses.iter().find(|boss| boss.leads())?;
        let status = leader.control().get_status(GetStatusRequest {}).await;
        let managers = status.ok()?.into_inner().managers;
        managers.iter().all(|it| it.reachable).then_some(())
    })
    .await;
}

async fn three() -> [TestManager; 3] {
    let (first, founding) = TestManager::found(ClusterSpec::default()).await;
    let second = TestManager::join(&founding.tokens.manager, &first.addr, "node2").await;
    let third = TestManager::join(&founding.tokens.manager, &first.addr, "node3").await;
    [first, second, third]
}

async fn refuses(boss: &TestManager, asker: &TestManager, reason: &str) {
    let client = || RaftClient::new(asker.dialer.node(&boss.addr, boss.id));
    eventually("the manager reports why it takes no part", async || {
        let refusal = client().health(HealthRequest {}).await.err()?;
        refusal.message().contains(reason).then_some(())
    })
    .await;
}

/// Copies a manager's store while it is stopped, and returns the function that restores the copy.
async fn snapshot(boss: &mut TestManager) -> impl Fn() + use<> {
    let copy = |from: &Path, to: &Path| {
        let status = Command::new("cp").arg("-a").args([from, to]).status();
        assert!(status.unwrap().success());
    };
    let (store, saved) = (boss.store(), boss.store().with_extension("copy"));
    let stopped = stop(boss).await;
    copy(&store, &saved);
    start(boss, stopped).await;
    move || {
        fs::remove_dir_all(&store).unwrap();
        copy(&saved, &store);
    }
}

/// Writes to `a` and `b` only, and starts `b` twice with a damaged store beside `c`. These two must not elect each other.
async fn the_last_write_survives([mut a, mut b, mut c]: [TestManager; 3], damage: impl Fn()) {
    let stopped_c = stop(&mut c).await;
    let last = write(&[&a, &b]).await;
    let (stopped_a, stopped_b) = (stop(&mut a).await, stop(&mut b).await);
    damage();
    start(&mut b, stopped_b).await;
    start(&mut c, stopped_c).await;
    refuses(&b, &c, "missing or old").await;
    // The start compares the logs, so `c` has seen that `b` knows of its loss.
    let stopped_c = stop(&mut c).await;
    start(&mut c, stopped_c).await;
    let stopped_b = stop(&mut b).await;
    damage();
    start(&mut b, stopped_b).await;
    refuses(&b, &c, "missing or old").await;
    let client = || RaftClient::new(c.dialer.node(&b.addr, b.id));
    let position = wire::position(&handle(&c).position(false).await.unwrap());
    let mut request = VoteRequest {
        vote: position.vote,
        last_log: position.last_log,
        ..VoteRequest::default()
    };
    let vote = request.vote.as_mut().unwrap();
    let candidate = vote.leader.as_mut().unwrap();
    (candidate.term, candidate.node) = (candidate.term + 9, c.id.raft_id());
    vote.committed = false;
    assert!(client().vote(request).await.is_err());
    start(&mut a, stopped_a).await;
    all_have(&[&a, &b, &c], &last).await;
    for boss in [&mut a, &mut b, &mut c] {
        boss.kill().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_manager_without_its_store_helps_no_stale_one_to_lead() {
    let bosses = three().await;
    let store = bosses[1].store();
    the_last_write_survives(bosses, || fs::remove_dir_all(&store).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_manager_with_an_old_store_helps_no_stale_one_to_lead() {
    let [a, mut b, mut c] = three().await;
    let revert = snapshot(&mut b).await;
    write(&[&a, &b, &c]).await;
    let later = handle(&a).health().applied;
    all_have(&[&a, &b, &c], &write(&[&a, &b, &c]).await).await;
    // Each start compares the logs.
    let stopped = stop(&mut c).await;
    start(&mut c, stopped).await;
    eventually("another manager has stored its position", async || {
        let text = fs::read(c.store().join("confirmed")).ok()?;
        let confirmed: BTreeMap<u64, u64> = serde_json::from_slice(&text).ok()?;
        (*confirmed.get(&b.id.raft_id())? > later).then_some(())
    })
    .await;
    the_last_write_survives([a, b, c], revert).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_manager_does_not_mix_its_changes_with_those_of_a_restored_majority() {
    let [mut a, mut b, mut c] = three().await;
    let reverts = [snapshot(&mut b).await, snapshot(&mut c).await];
    write(&[&a, &b, &c]).await;
    all_have(&[&a, &b, &c], &write(&[&a, &b, &c]).await).await;
    let (stopped_a, stopped_b, stopped_c) =
        (stop(&mut a).await, stop(&mut b).await, stop(&mut c).await);
    reverts.iter().for_each(|revert| revert());
    start(&mut b, stopped_b).await;
    start(&mut c, stopped_c).await;
    for _ in 0..10 {
        write(&[&b, &c]).await;
    }
    start(&mut a, stopped_a).await;
    refuses(&a, &b, "changes that the leader lacks").await;
    for boss in [&mut a, &mut b, &mut c] {
        boss.kill().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_sends_the_state_again_to_a_follower_that_has_lost_it() {
    let [mut a, mut b, mut c] = three().await;
    all_have(&[&a, &b, &c], &write(&[&a, &b, &c]).await).await;
    let stopped = stop(&mut b).await;
    fs::remove_dir_all(b.store()).unwrap();
    start(&mut b, stopped).await;
    all_have(&[&a, &b, &c], &write(&[&a, &c]).await).await;
    a.kill().await;
    write(&[&b, &c]).await;
    b.kill().await;
    c.kill().await;
}
