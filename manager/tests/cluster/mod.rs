//! Three managers over TLS: joining, writes through each of them, and access rights.

mod lost;

use crate::common::agent::Agent;
use crate::common::{BOUND, TestManager, TestWorker, description, enrol, eventually, refused};
use api::convert;
use api::model::{ClusterSpec, Role};
use api::proto::dispatch_client::DispatchClient;
use api::proto::raft_client::RaftClient;
use api::proto::*;
use manager::{Founding, LEADER_KEY};
use rpc::dialer::{Dialer, without_certificate};
use rpc::identity::Material;
use rpc::tls::{self, Tls};
use std::sync::Arc;
use tonic::{Code, Status};

fn network(name: &str) -> CreateNetworkRequest {
    CreateNetworkRequest {
        spec: Some(NetworkSpec {
            name: name.into(),
            ..NetworkSpec::default()
        }),
    }
}

async fn names(boss: &TestManager) -> Result<Vec<String>, Status> {
    let reply = boss
        .control()
        .list_networks(ListNetworksRequest::default())
        .await?
        .into_inner();
    Ok(reply
        .networks
        .into_iter()
        .filter_map(|row| row.network?.spec)
        .map(|spec| spec.name)
        .collect())
}

async fn three() -> (Vec<TestManager>, Founding) {
    let (first, founding) = TestManager::found(ClusterSpec::default()).await;
    let second = TestManager::join(&founding.tokens.manager, &first.addr, "node2").await;
    // The third joins through a follower.
    let third = TestManager::join(&founding.tokens.manager, &second.addr, "node3").await;
    (vec![first, second, third], founding)
}

async fn kill_all(bosses: &mut [TestManager]) {
    for boss in bosses {
        boss.kill().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_write_through_any_manager_is_read_through_every_other() {
    let (mut bosses, _) = three().await;
    let status = bosses[2]
        .control()
        .get_status(GetStatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(status.managers.len(), 3);
    assert!(status.managers.iter().all(|manager| manager.voter));
    let mut hostnames: Vec<_> = status
        .managers
        .iter()
        .map(|manager| manager.hostname.as_str())
        .collect();
    hostnames.sort_unstable();
    assert_eq!(hostnames, ["node1", "node2", "node3"]);
    let mut made = Vec::new();
    for (nth, boss) in bosses.iter().enumerate() {
        let name = format!("net{nth}");
        boss.control().create_network(network(&name)).await.unwrap();
        made.push(name);
        for reader in &bosses {
            assert_eq!(names(reader).await.unwrap(), made);
        }
    }
    // One connection forwards any number of calls.
    let through = bosses.iter().find(|boss| !boss.leads()).unwrap();
    for _ in 0..250 {
        assert_eq!(names(through).await.unwrap(), made);
    }
    let (code, text) = refused(bosses[1].control().create_network(network("net0")).await);
    assert_eq!(code, Code::AlreadyExists);
    assert!(text.contains("network net0 exists already"), "{text}");
    let (code, text) = refused(
        bosses[1]
            .control()
            .remove_network(RemoveNetworkRequest {
                network: "net9".into(),
            })
            .await,
    );
    assert_eq!(
        (code, text.as_str()),
        (
            Code::NotFound,
            "no network \"net9\"; did you mean \"net0\"?"
        )
    );
    kill_all(&mut bosses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_truncated_snapshot_is_refused() {
    let (mut bosses, _) = three().await;
    let log_id = |index| LogId {
        leader: Some(LeaderId { term: 99, node: 9 }),
        index,
    };
    let peer = RaftPeer {
        node_id: convert::id_bytes(9),
        addr: "10.0.0.9:2377".into(),
    };
    let first = SnapshotChunk {
        vote: Some(RaftVote {
            leader: Some(LeaderId { term: 99, node: 9 }),
            committed: true,
        }),
        meta: Some(SnapshotMeta {
            last_log: Some(log_id(1_000)),
            membership_log: Some(log_id(1)),
            membership: Some(Membership {
                configs: vec![VoterSet { ids: vec![9] }],
                nodes: [(9, peer)].into(),
            }),
        }),
        total_bytes: 100,
        data: vec![0; 10].into(),
    };
    let other = bosses[1].dialer.node(&bosses[0].addr, bosses[0].id);
    let mut raft = RaftClient::new(other);
    let cut = tokio_stream::iter([first.clone()]);
    let (code, text) = refused(raft.install_snapshot(cut).await);
    assert_eq!(code, Code::DataLoss, "{text}");
    assert!(text.contains("ended after 10 of 100 bytes"), "{text}");
    let more = SnapshotChunk {
        data: vec![0; 91].into(),
        ..SnapshotChunk::default()
    };
    let (_, text) = refused(
        raft.install_snapshot(tokio_stream::iter([first, more]))
            .await,
    );
    assert!(text.contains("longer than it says"), "{text}");
    // The forged header had no effect.
    bosses[0]
        .control()
        .create_network(network("after"))
        .await
        .unwrap();
    kill_all(&mut bosses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn users_on_a_worker_can_only_read() {
    let (mut boss, founding) = TestManager::found(ClusterSpec {
        worker_exec: false,
        ..ClusterSpec::default()
    })
    .await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "node2", None).await;
    let mut control = hand.control(&boss);
    let nodes = control
        .list_nodes(ListNodesRequest::default())
        .await
        .unwrap()
        .into_inner()
        .nodes;
    assert_eq!(nodes.len(), 2);
    control.get_status(GetStatusRequest {}).await.unwrap();
    let told = (
        Code::PermissionDenied,
        "this node is a worker: run it on a manager (node1 127.0.0.1)".to_owned(),
    );
    assert_eq!(refused(control.create_network(network("x")).await), told);
    assert_eq!(
        refused(
            control
                .get_join_tokens(GetJoinTokensRequest::default())
                .await
        ),
        told
    );
    assert_eq!(
        refused(
            control
                .remove_stack(RemoveStackRequest {
                    is_unused_copy: false,
                    stack: "s".into()
                })
                .await
        ),
        told
    );
    let exec = tokio_stream::iter([ExecInput::default()]);
    let (code, text) = refused(control.exec(exec).await.map(drop));
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("--worker-exec=true"), "{text}");
    let (code, text) = refused(
        RaftClient::new(hand.dialer.manager(&boss.addr))
            .vote(VoteRequest::default())
            .await,
    );
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("for managers only"), "{text}");
    // A client's claim about itself is ignored.
    let mut forged = tonic::Request::new(network("x"));
    let claim = format!("operator:{}", boss.id).parse().unwrap();
    forged.metadata_mut().insert("x-cluster-caller", claim);
    assert_eq!(refused(control.create_network(forged).await), told);
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn wrong_certificates_and_tokens_are_refused() {
    let (mut boss, founding) = TestManager::found(ClusterSpec::default()).await;
    // No certificate.
    let config = Arc::new(tls::joiner_config(&boss.ca_pem).unwrap());
    let nobody = without_certificate(&boss.addr, config);
    let (code, text) = refused(
        control_client::ControlClient::new(nobody)
            .get_status(GetStatusRequest {})
            .await,
    );
    assert_eq!(code, Code::Unauthenticated);
    assert!(
        text.contains("needs a certificate of this cluster"),
        "{text}"
    );
    // A certificate of another cluster, even if that one trusts this cluster's root.
    let other = Founding::new(
        ClusterSpec::default(),
        None,
        Default::default(),
        description("x"),
        [127, 0, 0, 1].into(),
        1,
        rpc::now(),
    )
    .unwrap();
    let material = Material {
        ca_pem: boss.ca_pem.clone(),
        ..other.material.clone()
    };
    let stranger = Dialer::new(Tls::new(&material).unwrap());
    let mut client = control_client::ControlClient::new(stranger.manager(&boss.addr));
    let status = client.get_status(GetStatusRequest {}).await.unwrap_err();
    let text = rpc::dialer::root_cause(&status);
    assert!(
        text.contains("it does not know the CA of this node's certificate"),
        "{text}"
    );
    assert!(rpc::dialer::was_not_sent(&status), "{text}");
    // Its own root doesn't verify this server.
    let stranger = Dialer::new(Tls::new(&other.material).unwrap());
    let mut client = control_client::ControlClient::new(stranger.manager(&boss.addr));
    let status = client.get_status(GetStatusRequest {}).await.unwrap_err();
    assert_eq!(
        rpc::dialer::root_cause(&status),
        format!(
            "{} can't be reached: its certificate is not of this cluster",
            boss.addr
        )
    );
    // A node that is called by another node's name.
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "node2", None).await;
    let mut wrong = control_client::ControlClient::new(hand.dialer.node(&boss.addr, hand.id));
    let status = wrong.get_status(GetStatusRequest {}).await.unwrap_err();
    assert!(
        rpc::dialer::root_cause(&status).contains("it is another node than"),
        "{status:?}"
    );

    // Tokens: wrong, for another role after a rotation, and repeated guesses.
    let asked = GetJoinTokensRequest {
        rotate_worker: true,
        rotate_manager: false,
    };
    let tokens = boss
        .control()
        .get_join_tokens(asked)
        .await
        .unwrap()
        .into_inner();
    assert_ne!(tokens.worker, founding.tokens.worker.to_string());
    assert_eq!(tokens.manager, founding.tokens.manager.to_string());
    let (code, text) = refused(enrol(&boss.addr, &founding.tokens.worker, "late", 9).await);
    assert_eq!(code, Code::PermissionDenied);
    assert!(
        text.contains("tokens were changed") && text.contains("clusterctl join-token worker"),
        "{text}"
    );
    enrol(&boss.addr, &tokens.worker.parse().unwrap(), "node3", 9)
        .await
        .unwrap();
    let mut last = Code::Ok;
    for _ in 0..20 {
        last = refused(enrol(&boss.addr, &founding.tokens.worker, "late", 9).await).0;
    }
    assert_eq!(last, Code::ResourceExhausted);
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_removed_node_is_unknown() {
    let (mut boss, founding) = TestManager::found(ClusterSpec::default()).await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "node2", None).await;
    hand.control(&boss)
        .get_status(GetStatusRequest {})
        .await
        .unwrap();
    boss.control()
        .remove_node(RemoveNodeRequest {
            node: "node2".into(),
            force: false,
        })
        .await
        .unwrap();
    let (code, text) = refused(hand.control(&boss).get_status(GetStatusRequest {}).await);
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("was removed from the cluster"), "{text}");
    let (_, text) = refused(
        boss.control()
            .remove_node(RemoveNodeRequest {
                node: "node1".into(),
                force: true,
            })
            .await,
    );
    assert!(text.contains("the only manager"), "{text}");
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_interrupted_join_leaves_no_node() {
    let (mut boss, founding) = TestManager::found(ClusterSpec::default()).await;
    for _ in 0..3 {
        enrol(&boss.addr, &founding.tokens.worker, "node2", 4242)
            .await
            .unwrap();
    }
    assert_eq!(boss.nodes(&[]).await.len(), 2);
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_leader_leaves_and_the_last_manager_can_not() {
    let (mut bosses, founding) = three().await;
    let at = bosses.iter().position(TestManager::leads).unwrap();
    let mut leader = bosses.remove(at);
    leader.manager.as_ref().unwrap().leave(BOUND).await.unwrap();
    leader.kill().await;
    let managers = eventually("the leader is out", async || {
        let status = bosses[0]
            .control()
            .get_status(GetStatusRequest {})
            .await
            .ok()?
            .into_inner();
        (status.managers.len() == 2).then_some(status.managers)
    })
    .await;
    assert!(managers.iter().all(|manager| manager.voter));
    // A follower leaves by itself.
    let at = bosses.iter().position(|boss| !boss.leads()).unwrap();
    let mut follower = bosses.remove(at);
    follower
        .manager
        .as_ref()
        .unwrap()
        .leave(BOUND)
        .await
        .unwrap();
    follower.kill().await;
    let last = &bosses[0];
    let (code, text) = refused(last.manager.as_ref().unwrap().leave(BOUND).await);
    assert_eq!(code, Code::FailedPrecondition);
    assert!(text.contains("the only manager"), "{text}");
    // The last manager still accepts others.
    let mut again = TestManager::join(&founding.tokens.manager, &last.addr, "node5").await;
    again.kill().await;
    kill_all(&mut bosses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_session_with_a_follower_names_the_leader() {
    let (mut bosses, founding) = three().await;
    let hand = TestWorker::join(&founding.tokens.worker, &bosses[0].addr, "node4", None).await;
    assert_eq!(hand.identity.role, Role::Worker);
    let leader = bosses
        .iter()
        .find(|boss| boss.leads())
        .unwrap()
        .addr
        .clone();
    for boss in bosses.iter().filter(|boss| !boss.leads()) {
        let hello = AgentMessage {
            message: Some(agent_message::Message::Hello(Hello::default())),
        };
        let mut client = DispatchClient::new(hand.dialer.manager(&boss.addr));
        let status = client
            .session(tokio_stream::iter([hello]))
            .await
            .unwrap_err();
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert_eq!(
            status.metadata().get(LEADER_KEY).unwrap().to_str().unwrap(),
            leader
        );
    }
    kill_all(&mut bosses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_without_a_majority_sends_no_assignments() {
    let (mut bosses, founding) = three().await;
    let at = bosses.iter().position(TestManager::leads).unwrap();
    let mut leader = bosses.remove(at);
    let hand = TestWorker::join(&founding.tokens.worker, &leader.addr, "node4", None).await;
    // The node is ready, so its next session needs no write.
    drop(Agent::open(&hand, &leader).await.unwrap());
    kill_all(&mut bosses).await;
    // The refusal comes after a timeout of the quorum or of heartbeats.
    let _ = refused(Agent::open(&hand, &leader).await.map(drop));
    leader.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_that_stops_transfers_its_lead() {
    let (mut bosses, _) = three().await;
    let at = bosses.iter().position(TestManager::leads).unwrap();
    let mut leader = bosses.remove(at);
    leader.manager.as_ref().unwrap().retire().await;
    assert!(!leader.leads());
    leader.kill().await;
    bosses[1]
        .control()
        .create_network(network("after"))
        .await
        .unwrap();
    assert_eq!(names(&bosses[0]).await.unwrap(), ["after"]);
    kill_all(&mut bosses).await;
}
