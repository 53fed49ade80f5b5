//! A worker can neither start a diagnosis nor direct its probes.

use crate::common::{TestManager, TestWorker, refused};
use api::Streaming;
use api::model::ClusterSpec;
use api::proto::machine_client::MachineClient;
use api::proto::machine_server::{Machine, MachineServer};
use api::proto::*;
use tokio::sync::mpsc;
use tonic::codegen::BoxStream;
use tonic::service::Routes;
use tonic::{Code, Request, Response, Status};

type Reply<T> = Result<Response<T>, Status>;

/// Passes on the requests for probes that a node receives.
struct Recorder(mpsc::Sender<ProbeRequest>);

#[tonic::async_trait]
impl Machine for Recorder {
    type TunnelStream = BoxStream<TunnelData>;
    type ProbeStream = BoxStream<ProbeReport>;

    async fn examine(&self, _: Request<ExamineRequest>) -> Reply<MachineFacts> {
        Ok(Response::new(MachineFacts::default()))
    }

    async fn probe(&self, request: Request<ProbeRequest>) -> Reply<Self::ProbeStream> {
        self.0.try_send(request.into_inner()).unwrap();
        Err(Status::internal("this test sends no probe"))
    }

    async fn find_writers(
        &self,
        _: Request<api::proto::FindWritersRequest>,
    ) -> Result<Response<api::proto::FindWritersReply>, Status> {
        Err(Status::unimplemented("this test has no containers"))
    }

    async fn tunnel(&self, _: Request<Streaming<TunnelData>>) -> Reply<Self::TunnelStream> {
        Err(Status::unimplemented("this test opens no tunnel"))
    }

    async fn note_managers(&self, _: Request<NoteManagersRequest>) -> Reply<NoteManagersReply> {
        Ok(Response::new(NoteManagersReply {}))
    }

    async fn set_address(&self, _: Request<SetAddressRequest>) -> Reply<SetAddressReply> {
        Err(Status::unimplemented("this test changes no address"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_managers_start_probes_and_only_to_nodes_that_have_answered() {
    let (mut boss, founding) = TestManager::found(ClusterSpec::default()).await;
    let (tx, mut requests) = mpsc::channel(4);
    let routes = Routes::new(MachineServer::new(Recorder(tx)));
    let token = &founding.tokens.worker;
    let present = TestWorker::join(token, &boss.addr, "node2", Some(routes)).await;
    let absent = TestWorker::join(token, &boss.addr, "node3", None).await;

    let (code, _) = refused(absent.control(&boss).diagnose(DiagnoseRequest {}).await);
    assert_eq!(code, Code::PermissionDenied);
    let addr = format!("127.0.0.1:{}", present.port);
    let mut other = MachineClient::new(absent.dialer.node(&addr, present.id));
    let (code, _) = refused(other.probe(ProbeRequest::default()).await);
    assert_eq!(code, Code::PermissionDenied);
    assert!(requests.is_empty());

    boss.control().diagnose(DiagnoseRequest {}).await.unwrap();
    let peers = requests.try_recv().unwrap().peers;
    let to_addr = |peer: &ProbePeer| format!("127.0.0.1:{}", peer.port);
    assert_eq!(
        peers.iter().map(to_addr).collect::<Vec<_>>(),
        [boss.addr.as_str()]
    );
    boss.kill().await;
}
