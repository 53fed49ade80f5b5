//! Leases of nodes: acknowledged heartbeats, and the managers that may acknowledge them.

use crate::common::agent::Agent;
use crate::common::{TestManager, TestWorker, eventually, refused};
use api::model::{ClusterSpec, NodeState};
use api::proto::*;
use tonic::Code;

fn patient() -> ClusterSpec {
    ClusterSpec {
        dead_after_ms: 60_000,
        ..ClusterSpec::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_a_leader_with_a_majority_acknowledges_heartbeats() {
    let (first, founding) = TestManager::found(patient()).await;
    let mut others = Vec::new();
    for hostname in ["node2", "node3"] {
        others.push(TestManager::join(&founding.tokens.manager, &first.addr, hostname).await);
    }
    let hand = TestWorker::join(&founding.tokens.worker, &first.addr, "node4", None).await;
    let (mut agent, _) = Agent::open(&hand, &first).await.unwrap();
    agent.beat(1).await;
    agent.until("acknowledged", |agent| agent.heard == 1).await;
    // Without the others it may believe that it leads, but no quorum confirms it.
    for other in &mut others {
        other.kill().await;
    }
    agent.beat(2).await;
    let handle = first.manager.as_ref().unwrap().handle();
    let asked = handle.linearizable().await;
    assert!(asked.is_err(), "it believes itself");
    assert!(
        refused(
            first
                .control()
                .list_nodes(ListNodesRequest::default())
                .await
        )
        .1
        .len()
            > 10
    );
    // Reads earlier messages and the end of the session.
    while let Ok(Ok(())) =
        tokio::time::timeout(std::time::Duration::from_millis(300), agent.next()).await
    {}
    assert_eq!(agent.heard, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_second_machine_with_one_identity_is_refused_and_reported() {
    let (boss, founding) = TestManager::found(patient()).await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "node2", None).await;
    let (mut agent, _) = Agent::open_on(&hand, &boss, b"this boot").await.unwrap();
    let (code, text) = refused(
        Agent::open_on(&hand, &boss, b"the copy's boot")
            .await
            .map(drop),
    );
    assert_eq!(code, Code::AlreadyExists);
    assert!(text.contains("two machines have the identity"), "{text}");
    assert!(text.contains("clusterctl leave --force"), "{text}");
    agent.until("told", |agent| !agent.notices.is_empty()).await;
    assert!(agent.notices[0].contains("a second machine, at 127.0.0.1"));
    assert_eq!(boss.row(&hand).await.twin, "127.0.0.1");
    // The first machine continues, and may reconnect.
    agent.beat(1).await;
    agent.until("heard", |agent| agent.heard == 1).await;
    Agent::open_on(&hand, &boss, b"this boot").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_rebooted_machine_is_accepted_once_its_old_session_is_silent() {
    let (boss, founding) = TestManager::found(patient()).await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "node2", None).await;
    let (agent, _) = Agent::open_on(&hand, &boss, b"first boot").await.unwrap();
    drop(agent);
    eventually("a session of the next boot", || async {
        Agent::open_on(&hand, &boss, b"second boot").await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn open_sessions_receive_changed_settings_and_a_silent_node_is_suspect_before_it_is_down() {
    let (boss, founding) = TestManager::found(patient()).await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "node2", None).await;
    let (mut agent, _) = Agent::open(&hand, &boss).await.unwrap();
    let update = |heartbeat_ms, dead_after_ms| UpdateClusterRequest {
        heartbeat_ms: Some(heartbeat_ms),
        dead_after_ms: Some(dead_after_ms),
        ..UpdateClusterRequest::default()
    };
    let (code, text) = refused(boss.control().update_cluster(update(1_000, 2_000)).await);
    assert_eq!(code, Code::InvalidArgument, "{text}");
    assert!(
        text.contains("at least three heartbeats, 3000 ms"),
        "{text}"
    );
    let told = boss
        .control()
        .update_cluster(update(100, 6_000))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(told.spec.unwrap().heartbeat_ms, 100);
    agent
        .until("the pace", |agent| !agent.paces.is_empty())
        .await;
    assert_eq!(
        (agent.paces[0].heartbeat_ms, agent.paces[0].silence_max_ms),
        (100, 6_350)
    );
    // It sends nothing from here on.
    eventually("suspect", || async {
        boss.row(&hand).await.suspect.then_some(())
    })
    .await;
    eventually("down", || async {
        let node = api::model::Node::try_from(boss.row(&hand).await.node.unwrap()).unwrap();
        (node.status.state == NodeState::Down).then_some(())
    })
    .await;
    assert!(!boss.row(&hand).await.suspect);
}
