//! Managers that restart with another address: the others learn it and the cluster continues.

use crate::common::agent::Agent;
use crate::common::{TestManager, TestWorker, eventually, refused};
use api::convert;
use api::model::{ClusterSpec, NodeId};
use api::proto::machine_server::{Machine, MachineServer};
use api::proto::raft_client::RaftClient;
use api::proto::{
    GetJoinTokensRequest, GetStatusRequest, JoinRaftRequest, LeaveRaftRequest, NoteManagersReply,
    NoteManagersRequest, SetAddressReply, SetAddressRequest,
};
use bytes::Bytes;
use manager::Founding;
use tokio::sync::mpsc;
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status};

async fn three() -> (Vec<TestManager>, Founding) {
    let (first, founding) = TestManager::found(ClusterSpec::default()).await;
    let second = TestManager::join(&founding.tokens.manager, &first.addr, "node2").await;
    let third = TestManager::join(&founding.tokens.manager, &first.addr, "node3").await;
    (vec![first, second, third], founding)
}

/// Waits until a leader knows the address of each of these managers and a quorum accepts a change.
async fn all_is_well(bosses: &[TestManager]) {
    eventually("the managers find each other where they are", async || {
        let leader = bosses.iter().find(|boss| boss.leads())?;
        let status = leader.control().get_status(GetStatusRequest {}).await;
        let status = status.ok()?.into_inner();
        let is_there = |boss: &TestManager| {
            let id = convert::id_bytes(boss.id.0);
            let known = status.managers.iter().find(|m| m.node_id == id);
            known.is_some_and(|m| m.addr == boss.addr && m.reachable && m.voter)
        };
        bosses.iter().all(is_there).then_some(())
    })
    .await;
    eventually("a change is taken", async || {
        let leader = bosses.iter().find(|boss| boss.leads())?;
        let request = GetJoinTokensRequest {
            rotate_worker: true,
            ..GetJoinTokensRequest::default()
        };
        leader.control().get_join_tokens(request).await.ok()
    })
    .await;
}

async fn end(bosses: &mut [TestManager]) {
    for boss in bosses {
        boss.kill().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_a_leader_and_a_single_manager_can_change_their_address() {
    let (mut bosses, _) = three().await;
    let follower = bosses.iter().position(|boss| !boss.leads()).unwrap();
    bosses[follower].comes_back_elsewhere().await;
    all_is_well(&bosses).await;
    let leader = bosses.iter().position(TestManager::leads).unwrap();
    bosses[leader].comes_back_elsewhere().await;
    all_is_well(&bosses).await;
    end(&mut bosses).await;

    let (mut only, _) = TestManager::found(ClusterSpec::default()).await;
    only.comes_back_elsewhere().await;
    all_is_well(std::slice::from_ref(&only)).await;
    only.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn managers_with_new_addresses_find_each_other_by_one_hint() {
    let (mut bosses, _) = three().await;
    let identities: Vec<_> = bosses
        .iter()
        .map(|boss| boss.manager.as_ref().unwrap().identity())
        .collect();
    end(&mut bosses).await;
    for (boss, identity) in bosses.iter_mut().zip(identities) {
        boss.starts_elsewhere(identity, "").await;
    }
    let first = bosses[0].addr.clone();
    for boss in &bosses[1..] {
        boss.manager.as_ref().unwrap().hint(first.clone());
    }
    all_is_well(&bosses).await;
    end(&mut bosses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_copy_of_a_manager_neither_replaces_nor_removes_it() {
    let (mut bosses, _) = three().await;
    let at = bosses.iter().position(|boss| !boss.leads()).unwrap();
    let identity = bosses[at].manager.as_ref().unwrap().identity();
    bosses[at].kill().await;
    bosses[at].starts_elsewhere(identity, "this one").await;
    all_is_well(&bosses).await;
    let real = &bosses[at];
    let leader = bosses.iter().find(|boss| boss.leads()).unwrap();
    let mut as_real = RaftClient::new(real.dialer.node(&leader.addr, leader.id));
    let join = |instance: &'static str| JoinRaftRequest {
        level: api::model::LEVEL,
        addr: "127.0.0.1:9".into(),
        instance: Bytes::from_static(instance.as_bytes()),
    };
    let leave = |node: NodeId, instance: &'static str| LeaveRaftRequest {
        node_id: convert::id_bytes(node.0),
        instance: Bytes::from_static(instance.as_bytes()),
    };
    for refusal in [
        refused(as_real.join_raft(join("a copy")).await),
        refused(as_real.leave_raft(leave(real.id, "a copy")).await),
    ] {
        assert_eq!(refusal.0, Code::AlreadyExists, "{}", refusal.1);
        assert!(refusal.1.contains("cloned disk"), "{}", refusal.1);
    }
    // Only the manager itself or a user may remove a manager.
    let (code, text) = refused(as_real.leave_raft(leave(leader.id, "this one")).await);
    assert_eq!(code, Code::PermissionDenied);
    assert!(text.contains("node demote"), "{text}");
    all_is_well(&bosses).await;
    end(&mut bosses).await;
}

/// Receives the addresses that a worker is sent outside of a session.
struct Ear(mpsc::Sender<Vec<String>>);

#[tonic::async_trait]
impl Machine for Ear {
    type TunnelStream = tonic::codegen::BoxStream<api::proto::TunnelData>;
    type ProbeStream = tonic::codegen::BoxStream<api::proto::ProbeReport>;

    async fn examine(
        &self,
        _: Request<api::proto::ExamineRequest>,
    ) -> Result<Response<api::proto::MachineFacts>, Status> {
        Err(Status::unimplemented("this test examines no machine"))
    }

    async fn probe(
        &self,
        _: Request<api::proto::ProbeRequest>,
    ) -> Result<Response<Self::ProbeStream>, Status> {
        Err(Status::unimplemented("this test sends no probe"))
    }

    async fn find_writers(
        &self,
        _: Request<api::proto::FindWritersRequest>,
    ) -> Result<Response<api::proto::FindWritersReply>, Status> {
        Err(Status::unimplemented("this test has no containers"))
    }

    async fn tunnel(
        &self,
        _: tonic::Request<api::Streaming<api::proto::TunnelData>>,
    ) -> Result<tonic::Response<Self::TunnelStream>, tonic::Status> {
        Err(tonic::Status::unimplemented("this test opens no tunnel"))
    }

    async fn note_managers(
        &self,
        request: Request<NoteManagersRequest>,
    ) -> Result<Response<NoteManagersReply>, Status> {
        let _ = self.0.try_send(request.into_inner().managers);
        Ok(Response::new(NoteManagersReply {}))
    }

    async fn set_address(
        &self,
        _: Request<SetAddressRequest>,
    ) -> Result<Response<SetAddressReply>, Status> {
        Err(Status::failed_precondition("it has no such address"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_worker_without_a_session_receives_the_managers_new_addresses() {
    let (mut boss, founding) = TestManager::found(ClusterSpec::default()).await;
    let (tx, mut heard) = mpsc::channel(4);
    let routes = Routes::new(MachineServer::new(Ear(tx)));
    let worker = &founding.tokens.worker;
    let hand = TestWorker::join(worker, &boss.addr, "node2", Some(routes)).await;
    let (agent, _) = Agent::open(&hand, &boss).await.unwrap();
    drop(agent);
    boss.comes_back_elsewhere().await;
    let managers = tokio::time::timeout(crate::common::BOUND, heard.recv());
    assert_eq!(managers.await.unwrap().unwrap(), [boss.addr.clone()]);
    // The caller receives the node's answer about its addresses.
    let asked = api::proto::SetNodeAddressRequest {
        node: "node2".into(),
        addr: "10.1.2.3".into(),
    };
    let (_, text) = refused(boss.control().set_node_address(asked).await);
    assert!(text.contains("node2: it has no such address"), "{text}");
    boss.kill().await;
}
