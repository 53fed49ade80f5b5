//! Calls from managers to this node outside of its session: their addresses, a change of this node's address,
//! connections to its Docker API, the containers that write to a folder, and the checks of `clusterctl doctor`.

use crate::checks::{self, Ports};
use crate::{address, other_writers, tunnel};
use agent::{KnownManagers, PathTester};
use api::Streaming;
use api::proto::{
    ExamineRequest, FindWritersReply, FindWritersRequest, MachineFacts, NoteManagersReply,
    NoteManagersRequest, ProbeReport, ProbeRequest, SetAddressReply, SetAddressRequest, TunnelData,
    machine_server,
};
use futures_util::stream::BoxStream;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status};

/// Maximum number of managers in one message.
const MANAGERS_MAX: usize = 64;

/// Implementation of the service.
#[derive(Clone)]
pub struct NodeService {
    /// Managers known to this node's agent.
    pub known: Arc<KnownManagers>,
    /// Current address of this machine.
    pub addr: Ipv4Addr,
    /// Receives the new address.
    pub moves: mpsc::Sender<Ipv4Addr>,
    pub docker: Arc<docker_api::Parts>,
    pub docker_socket: PathBuf,
    pub state_dir: PathBuf,
    pub path_tester: PathTester,
}

#[tonic::async_trait]
impl machine_server::Machine for NodeService {
    type TunnelStream = tunnel::Output;
    type ProbeStream = BoxStream<'static, Result<ProbeReport, Status>>;

    async fn examine(&self, _: Request<ExamineRequest>) -> Result<Response<MachineFacts>, Status> {
        let ports = Ports::Member(self.path_tester.clone());
        let facts = checks::facts(self.state_dir.clone(), ports).await;
        let facts = facts.map_err(|error| Status::internal(format!("{error:#}")))?;
        Ok(Response::new(facts))
    }

    async fn probe(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<Self::ProbeStream>, Status> {
        self.path_tester.probe(request.get_ref()).map(Response::new)
    }

    async fn find_writers(
        &self,
        request: Request<FindWritersRequest>,
    ) -> Result<Response<FindWritersReply>, Status> {
        let sources = request.into_inner().sources;
        let writers = other_writers::find(&self.docker.engine, &self.docker_socket, sources).await;
        Ok(Response::new(FindWritersReply { writers }))
    }

    async fn tunnel(
        &self,
        request: Request<Streaming<TunnelData>>,
    ) -> Result<Response<tunnel::Output>, Status> {
        tunnel::open(&self.docker, request).map(Response::new)
    }

    async fn note_managers(
        &self,
        request: Request<NoteManagersRequest>,
    ) -> Result<Response<NoteManagersReply>, Status> {
        let managers = request.into_inner().managers;
        let is_fine = |addr: &String| crate::join::with_port(addr).is_ok_and(|read| read == *addr);
        if managers.is_empty() || managers.len() > MANAGERS_MAX || !managers.iter().all(is_fine) {
            return Err(Status::invalid_argument(format!(
                "the request has to name 1 to {MANAGERS_MAX} managers as HOST:PORT"
            )));
        }
        self.known.add(managers);
        Ok(Response::new(NoteManagersReply {}))
    }

    async fn set_address(
        &self,
        request: Request<SetAddressRequest>,
    ) -> Result<Response<SetAddressReply>, Status> {
        let SetAddressRequest { addr, is_reached } = request.into_inner();
        let to = Ipv4Addr::from(addr);
        if !is_reached {
            address::choose(Some(to)).map_err(|error| crate::daemon::refused(&error))?;
        }
        // The change starts after the answer, because this connection ends with the membership.
        self.moves
            .try_send(to)
            .map_err(|_| Status::unavailable("this node is changing its address already"))?;
        Ok(Response::new(SetAddressReply {
            before: self.addr.into(),
        }))
    }
}
