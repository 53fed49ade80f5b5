//! Certificates over TLS: renewal, expiry, revocation, another root, and unauthorised requests.

use crate::common::agent::Agent;
use crate::common::{TestManager, TestWorker, enrol, eventually, refused};
use api::model::ClusterSpec;
use api::proto::ca_client::CaClient;
use api::proto::raft_client::RaftClient;
use api::proto::*;
use manager::Founding;
use rpc::certificate::Certificate;
use rpc::identity::{KeyRequest, Material};
use rpc::tls::verify_chain;
use tonic::{Code, Status};

async fn renew(hand: &TestWorker, boss: &TestManager, csr_pem: String) -> Result<Renewed, Status> {
    let mut client = CaClient::new(hand.dialer.manager(&boss.addr));
    let renewed = client.renew(RenewRequest { csr_pem }).await?;
    Ok(renewed.into_inner())
}

fn known_key(hand: &TestWorker) -> String {
    let key = hand.material.lock().unwrap().key_pem.clone();
    KeyRequest::for_key(&key).unwrap().csr_pem
}

/// Uses the renewed certificate, as a node does.
fn adopt(hand: &TestWorker, renewed: &Renewed) {
    let mut material = hand.material.lock().unwrap();
    *material = Material {
        ca_pem: renewed.roots_pem.clone(),
        cert_pem: renewed.cert_pem.clone(),
        key_pem: material.key_pem.clone(),
    };
    hand.dialer.tls().reload(&material).unwrap();
    hand.dialer.forget_all();
}

fn end_of(pem: &str) -> api::model::Timestamp {
    Certificate::from_pem(pem).unwrap().not_after
}

async fn founded(expiry_ms: u64) -> (TestManager, Founding) {
    let spec = ClusterSpec {
        cert_expiry_ms: expiry_ms,
        ..ClusterSpec::default()
    };
    TestManager::found(spec).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_expired_certificate_allows_only_its_renewal() {
    let (mut boss, founding) = founded(3_000).await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "worker", None).await;
    hand.control(&boss)
        .get_status(GetStatusRequest {})
        .await
        .unwrap();
    let first = hand.material.lock().unwrap().cert_pem.clone();
    // The connection was opened before the expiry. The manager's own certificate expires, too.
    eventually("the certificate ends", || async {
        // One second later: TLS accepts a certificate in its last second.
        (rpc::now() >= end_of(&first).plus_ms(1_000)).then_some(())
    })
    .await;
    let (code, text) = refused(hand.control(&boss).get_status(GetStatusRequest {}).await);
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("has expired"), "{text}");
    hand.dialer.forget_all();
    let (_, text) = refused(hand.control(&boss).get_status(GetStatusRequest {}).await);
    assert!(text.contains("has expired"), "{text}");
    // A key other than the one it joined with is refused.
    let stolen = KeyRequest::generate().unwrap();
    let (code, text) = refused(renew(&hand, &boss, stolen.csr_pem).await);
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("another key"), "{text}");
    let (code, _) = refused(renew(&hand, &boss, "nonsense".into()).await);
    assert_eq!(code, Code::InvalidArgument);

    let renewed = renew(&hand, &boss, known_key(&hand)).await.unwrap();
    assert!(end_of(&renewed.cert_pem) > end_of(&first));
    adopt(&hand, &renewed);
    // The manager still has its expired certificate, which only nodes with an expired one accept.
    let (code, text) = refused(hand.control(&boss).get_status(GetStatusRequest {}).await);
    assert_eq!(code, Code::Unavailable);
    assert!(
        text.contains("has expired") || text.contains("connect"),
        "{text}"
    );
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_certificate_gives_no_more_rights_than_the_role_in_the_state() {
    let (mut boss, founding) = founded(3_600_000).await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "worker", None).await;
    type Wanted = api::proto::Role;
    let role = |role: Wanted| SetNodeRoleRequest {
        node: hand.id.to_string(),
        role: role.into(),
    };
    // A worker can't promote a node, nor itself, nor join the consensus.
    let (code, _) = refused(
        hand.control(&boss)
            .set_node_role(role(Wanted::Manager))
            .await,
    );
    assert_eq!(code, Code::PermissionDenied);
    let renewed = renew(&hand, &boss, known_key(&hand)).await.unwrap();
    assert_eq!(renewed.role, "worker");
    let mut raft = RaftClient::new(hand.dialer.manager(&boss.addr));
    let request = JoinRaftRequest {
        addr: "127.0.0.1:1".into(),
        ..JoinRaftRequest::default()
    };
    let (code, _) = refused(raft.join_raft(request.clone()).await);
    assert_eq!(code, Code::PermissionDenied);

    let (mut agent, _) = Agent::open(&hand, &boss).await.unwrap();
    agent
        .until("its standing", |agent| agent.standing.is_some())
        .await;
    boss.control()
        .set_node_role(role(Wanted::Manager))
        .await
        .unwrap();
    agent
        .until("the promotion", |agent| {
            agent.standing.as_ref().is_some_and(|s| s.role == "manager")
        })
        .await;
    let renewed = renew(&hand, &boss, known_key(&hand)).await.unwrap();
    assert_eq!(renewed.role, "manager");
    adopt(&hand, &renewed);
    let (code, text) = refused(raft.join_raft(request.clone()).await);
    assert_eq!(
        code,
        Code::PermissionDenied,
        "the old connection is a worker's: {text}"
    );

    // After the demotion, the certificate says manager and the state says worker.
    boss.control()
        .set_node_role(role(Wanted::Worker))
        .await
        .unwrap();
    let mut raft = RaftClient::new(hand.dialer.manager(&boss.addr));
    let (code, text) = refused(raft.join_raft(request).await);
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("for managers only"), "{text}");
    let (code, text) = refused(
        hand.control(&boss)
            .remove_network(RemoveNetworkRequest::default())
            .await,
    );
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("this node is a worker"), "{text}");
    // The only manager can't be demoted.
    let own = SetNodeRoleRequest {
        node: boss.id.to_string(),
        role: Wanted::Worker.into(),
    };
    let (_, text) = refused(boss.control().set_node_role(own).await);
    assert!(text.contains("stays a manager"), "{text}");
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn every_manager_closes_a_removed_nodes_connections() {
    let (mut first, founding) = founded(3_600_000).await;
    let mut second = TestManager::join(&founding.tokens.manager, &first.addr, "node2").await;
    let hand = TestWorker::join(&founding.tokens.worker, &first.addr, "worker", None).await;
    let (mut agent, _) = Agent::open(&hand, &first).await.unwrap();
    for boss in [&first, &second] {
        hand.control(boss)
            .get_status(GetStatusRequest {})
            .await
            .unwrap();
    }
    first
        .control()
        .remove_node(RemoveNodeRequest {
            node: hand.id.to_string(),
            force: true,
        })
        .await
        .unwrap();
    while agent.next().await.is_ok() {}
    for boss in [&first, &second] {
        eventually("no call is served any more", || async {
            hand.control(boss)
                .get_status(GetStatusRequest {})
                .await
                .err()
        })
        .await;
        hand.dialer.forget_all();
        let asked = hand.control(boss).get_status(GetStatusRequest {}).await;
        let (code, text) = refused(asked);
        assert_eq!(code, Code::PermissionDenied);
        assert!(text.contains("was removed from the cluster"), "{text}");
        refused(renew(&hand, boss, known_key(&hand)).await);
    }
    second.kill().await;
    first.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_ca_is_rotated_while_sessions_are_open_and_nodes_join() {
    let (mut boss, founding) = founded(3_600_000).await;
    let hand = TestWorker::join(&founding.tokens.worker, &boss.addr, "worker", None).await;
    let (mut agent, _) = Agent::open(&hand, &boss).await.unwrap();
    let old = boss.ca_pem.clone();
    let begun = boss
        .control()
        .rotate_ca(RotateCaRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(begun.laggards.len(), 2);
    // A repeated request changes nothing.
    let again = boss
        .control()
        .rotate_ca(RotateCaRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(again.digest, begun.digest);
    agent
        .until("the new root", |agent| {
            let standing = agent.standing.as_ref();
            standing.is_some_and(|s| s.issuer == begun.digest && s.held_issuer != s.issuer)
        })
        .await;
    // A node that joins during the rotation, with an old token, gets a certificate of the new root.
    let (issued, joined) = enrol(&boss.addr, &founding.tokens.worker, "late", 9)
        .await
        .unwrap();
    verify_chain(&begun.cert_pem, &issued.cert_pem, rpc::now()).unwrap();
    verify_chain(&old, &issued.cert_pem, rpc::now()).unwrap();
    assert!(
        joined.ca_pem.contains(old.trim()),
        "what vouches for the token stays"
    );

    let renewed = renew(&hand, &boss, known_key(&hand)).await.unwrap();
    verify_chain(&begun.cert_pem, &renewed.cert_pem, rpc::now()).unwrap();
    adopt(&hand, &renewed);
    let (agent, _) = Agent::open(&hand, &boss).await.unwrap();
    let left = boss
        .control()
        .get_ca(GetCaRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        left.laggards.len(),
        1,
        "the manager itself is left: {left:?}"
    );
    assert!(!left.retiring_digest.is_empty());
    // The manager's own agent has a session, too.
    let manager = TestWorker::of(&boss, &founding.material);
    let renewed = renew(&manager, &boss, known_key(&manager)).await.unwrap();
    assert_eq!(renewed.role, "manager");
    adopt(&manager, &renewed);
    let (_own, _) = Agent::open(&manager, &boss).await.unwrap();
    eventually("the old root is gone", || async {
        let ca = boss
            .control()
            .get_ca(GetCaRequest {})
            .await
            .unwrap()
            .into_inner();
        ca.retiring_digest.is_empty().then_some(())
    })
    .await;
    let tokens = boss
        .control()
        .get_join_tokens(GetJoinTokensRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert!(tokens.worker.contains(&begun.digest), "{}", tokens.worker);
    drop(agent);
    boss.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn another_clusters_certificate_and_an_invalid_ca_are_refused() {
    let (mut boss, _) = founded(3_600_000).await;
    let (mut other, theirs) = founded(3_600_000).await;
    let stranger = TestWorker::join(&theirs.tokens.worker, &other.addr, "stranger", None).await;
    let (code, _) = refused(renew(&stranger, &boss, known_key(&stranger)).await);
    assert_eq!(code, Code::Unavailable);
    // This client trusts the cluster, but not the other way round.
    let forged = Material {
        ca_pem: format!("{}{}", boss.ca_pem, other.ca_pem),
        ..stranger.material.lock().unwrap().clone()
    };
    stranger.dialer.tls().reload(&forged).unwrap();
    stranger.dialer.forget_all();
    refused(renew(&stranger, &boss, known_key(&stranger)).await);
    refused(
        stranger
            .control(&boss)
            .get_status(GetStatusRequest {})
            .await,
    );

    let own = stranger.material.lock().unwrap().clone();
    let request = RotateCaRequest {
        ca_cert_pem: own.cert_pem,
        ca_key_pem: own.key_pem,
    };
    let (code, text) = refused(boss.control().rotate_ca(request).await);
    assert_eq!(code, Code::InvalidArgument);
    assert!(text.contains("is no CA's"), "{text}");
    let half = RotateCaRequest {
        ca_cert_pem: own.ca_pem,
        ca_key_pem: String::new(),
    };
    let (_, text) = refused(boss.control().rotate_ca(half).await);
    assert!(text.contains("give both"), "{text}");
    other.kill().await;
    boss.kill().await;
}
