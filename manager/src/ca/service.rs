//! Service for nodes without a certificate. The leader serves `Issue`.

use super::renew::RenewError;
use super::{CaError, Limiter, Renewal, call_back, issue, path_check, role_of, root_digest};
use crate::fence::Fence;
use crate::statuses::propose_status;
use api::model::{
    Availability, Cluster, Meta, Node, NodeCert, NodeDescription, NodeId, NodeSpec, NodeState,
    NodeStatus, Role,
};
use api::proto::{
    CheckJoinReply, CheckJoinRequest, GetRootRequest, IssueRequest, Issued, JoinPeer,
    ProbeJoinReply, ProbeJoinRequest, RenewRequest, Renewed, Root, ca_server,
};
use api::state::{Op, State, Transaction};
use api::{convert, message};
use planner::data_path;
use planner::encryption::{self, JoinPath};
use raft_store::Handle;
use rpc::auth::{Caller, Origin};
use rpc::certificate::Certificate;
use rpc::dialer::Dialer;
use rpc::messages::refusal;
use rpc::now;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use tonic::{Code, Request, Response, Status};

/// Maximum size of a certificate request, bytes.
const CSR_MAX: usize = 16 * 1024;

/// Implementation of the service.
#[derive(Clone)]
pub(crate) struct CaService {
    handle: Handle,
    /// Root certificate, available before the state is.
    ca_pem: Arc<str>,
    fence: Fence,
    limiter: Arc<Mutex<Limiter>>,
    dialer: Dialer,
    /// Held while a node is added, because one join may turn the encryption on for the next.
    joining: Arc<tokio::sync::Mutex<()>>,
}

impl CaService {
    pub fn new(handle: Handle, ca_pem: &str, fence: Fence, dialer: Dialer) -> Self {
        Self {
            handle,
            ca_pem: ca_pem.into(),
            fence,
            limiter: Arc::default(),
            dialer,
            joining: Arc::default(),
        }
    }

    /// Returns the cluster, and the role for which a join token is valid.
    async fn check_token(&self, secret: &str, from: IpAddr) -> Result<(Cluster, Role), Status> {
        if let Some(by) = self.fence.outside() {
            return Err(Status::unavailable(format!(
                "this manager was removed from the cluster, according to the manager at {by}: join there"
            )));
        }
        self.handle
            .linearizable()
            .await
            .map_err(|e| propose_status(e, false))?;
        self.check_pace(from)?;
        let cluster = self
            .handle
            .read(|state| state.cluster().cloned())
            .ok_or_else(|| Status::failed_precondition("there is no cluster yet"))?;
        let Some(role) = role_of(secret, &cluster.tokens) else {
            self.limiter
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .wrong(from, Instant::now());
            tracing::warn!(%from, "a wrong join token");
            return Err(refusal(
                Code::PermissionDenied,
                message!(
                    "the join token is not valid: the cluster's tokens were changed, or the text is incomplete";
                    "get a new one with {command} or {command} on a manager" => join_worker_token(), join_manager_token()
                ),
            ));
        };
        Ok((Cluster::clone(&cluster), role))
    }

    /// Returns the addresses of all managers, as the leader knows them.
    fn manager_addresses(&self) -> Vec<String> {
        let managers = self.handle.managers().into_iter();
        managers
            .map(|manager| {
                if manager.leader {
                    self.handle.own_addr().to_owned()
                } else {
                    manager.peer.addr
                }
            })
            .collect()
    }

    fn join_path(&self, addr: Ipv4Addr) -> Result<JoinPath, Status> {
        self.handle
            .read(|state| encryption::join_path(state, addr))
            .map_err(|text| refusal(Code::FailedPrecondition, text))
    }

    fn check_pace(&self, addr: IpAddr) -> Result<(), Status> {
        // A panic can't leave the map half changed.
        let limiter = self.limiter.lock().unwrap_or_else(PoisonError::into_inner);
        match limiter.wait(addr, Instant::now()) {
            None => Ok(()),
            Some(wait) => Err(Status::resource_exhausted(format!(
                "too many wrong join tokens from {addr}; try again in {} s",
                wait.as_secs() + 1
            ))),
        }
    }
}

/// Returns the address from which a joining machine calls.
fn source<T>(request: &Request<T>) -> IpAddr {
    let origin = request.extensions().get::<Origin>();
    origin
        .and_then(|origin| origin.addr)
        .unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}

/// Validated request of a joining node.
struct Wish {
    hostname: String,
    addr: Ipv4Addr,
    port: u16,
    availability: Availability,
    witness: bool,
}

/// Returns the port, if other nodes can use it and the address.
fn check_addr(addr: Ipv4Addr, number: u32) -> Result<u16, Status> {
    let port = u16::try_from(number).unwrap_or(0);
    if addr.is_unspecified() || addr.is_broadcast() || addr.is_multicast() || port == 0 {
        return Err(Status::invalid_argument(format!(
            "{addr}:{number} is no address that other nodes can reach"
        )));
    }
    Ok(port)
}

fn read(request: &IssueRequest) -> Result<Wish, Status> {
    let hostname = request.hostname.trim();
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_');
    if hostname.is_empty() || hostname.len() > 253 || !hostname.chars().all(good) {
        let shown: String = hostname.chars().take(60).collect();
        return Err(Status::invalid_argument(format!(
            "{shown:?} is no host name: 1 to 253 of a-z A-Z 0-9 - . _ are"
        )));
    }
    let addr = Ipv4Addr::from(request.addr);
    let port = check_addr(addr, request.port)?;
    if request.csr_pem.len() > CSR_MAX {
        return Err(Status::invalid_argument(
            "the certificate request is too long",
        ));
    }
    let availability = request.availability.map(|number| {
        convert::enumeration::<api::proto::Availability>(number).and_then(Availability::try_from)
    });
    let availability = availability.transpose();
    let availability = availability.map_err(|error| Status::invalid_argument(error.to_string()))?;
    Ok(Wish {
        availability: if request.witness {
            Availability::Drain
        } else {
            availability.unwrap_or_default()
        },
        witness: request.witness,
        hostname: hostname.to_owned(),
        addr,
        port,
    })
}

/// Returns nodes that were issued a certificate for this address and never connected: joins that were interrupted.
fn broken_off(state: &State, wish: &Wish, managers: &[NodeId]) -> Vec<NodeId> {
    state
        .nodes()
        .values()
        .filter(|node| {
            (node.addr, node.port) == (wish.addr, wish.port)
                && node.status.state == NodeState::Unknown
                && !managers.contains(&node.id)
        })
        .map(|node| node.id)
        .collect()
}

/// Returns the name of another machine that is connected with this address and port.
fn address_holder(state: &State, wish: &Wish) -> Option<String> {
    let holder = state.nodes().values().find(|node| {
        (node.addr, node.port) == (wish.addr, wish.port)
            && node.status.state == NodeState::Ready
            && node.description.hostname != wish.hostname
    });
    holder.map(|node| node.description.hostname.clone())
}

/// Refuses a node unless it and the cluster's nodes all have loopback addresses, or none has.
fn check_loopback(state: &State, addr: Ipv4Addr) -> Result<(), Status> {
    let mut nodes = state.nodes().values();
    match nodes.find(|node| node.addr.is_loopback() != addr.is_loopback()) {
        None => Ok(()),
        Some(node) if node.addr.is_loopback() => Err(refusal(
            Code::FailedPrecondition,
            message!(
                "node {} has the address {}, which no other machine reaches", node.description.hostname, node.addr;
                "run {command} there first" => node_own_address("ADDRESS")
            ),
        )),
        Some(_) => Err(Status::invalid_argument(format!(
            "other nodes can't reach this machine at {addr}; give another --advertise-addr"
        ))),
    }
}

#[tonic::async_trait]
impl ca_server::Ca for CaService {
    async fn get_root(&self, _: Request<GetRootRequest>) -> Result<Response<Root>, Status> {
        let known = self
            .handle
            .read(|state| state.cluster().map(|c| c.token_root_pem().to_owned()));
        Ok(Response::new(Root {
            cert_pem: known.unwrap_or_else(|| self.ca_pem.to_string()),
            at: now().0,
            level: self.handle.read(State::level),
        }))
    }

    async fn check_join(
        &self,
        request: Request<CheckJoinRequest>,
    ) -> Result<Response<CheckJoinReply>, Status> {
        let from = source(&request);
        let request = request.into_inner();
        // Only someone who may join can make the leader connect anywhere.
        let (cluster, _) = self.check_token(&request.secret, from).await?;
        self.handle
            .read(|state| check_loopback(state, request.addr.into()))?;
        let addr = call_back::reached_addr(&request, from).await?;
        let peers = match self.join_path(addr)? {
            JoinPath::Plain => Vec::new(),
            JoinPath::Encrypted(_) => self.handle.read(path_check::peers),
        };
        let peers = peers.iter().map(|node| JoinPeer {
            hostname: node.description.hostname.clone(),
            addr: node.addr.into(),
            port: node.port.into(),
        });
        Ok(Response::new(CheckJoinReply {
            addr: addr.into(),
            managers: self.manager_addresses(),
            encrypted_peers: peers.collect(),
            data_path_port: cluster.spec.data_path_port.into(),
        }))
    }

    async fn probe_join(
        &self,
        request: Request<ProbeJoinRequest>,
    ) -> Result<Response<ProbeJoinReply>, Status> {
        let from = source(&request);
        let request = request.into_inner();
        self.check_token(&request.secret, from).await?;
        check_addr(request.addr.into(), request.port)?;
        self.handle
            .read(|state| check_loopback(state, request.addr.into()))?;
        let peers = self.handle.read(path_check::peers);
        let reply = path_check::exchange(&self.dialer, &peers, &request).await;
        Ok(Response::new(reply))
    }

    async fn issue(&self, request: Request<IssueRequest>) -> Result<Response<Issued>, Status> {
        let from = source(&request);
        let request = request.into_inner();
        let wish = read(&request)?;
        let (cluster, role) = self.check_token(&request.secret, from).await?;
        if wish.witness && role != Role::Manager {
            return Err(refusal(
                Code::FailedPrecondition,
                message!(
                    "a witness is a manager, and this is the token for workers";
                    "get the other one with {command} on a manager" => join_manager_token()
                ),
            ));
        }
        if let Some(refusal) = data_path::refuse_join(&cluster.spec, request.level) {
            return Err(refusal);
        }
        if let Some(refusal) = self
            .handle
            .read(|state| data_path::refuse_unguarded(state, request.level))
        {
            return Err(refusal);
        }
        self.handle.read(|state| check_loopback(state, wish.addr))?;
        if let Some(holder) = self.handle.read(|state| address_holder(state, &wish)) {
            return Err(Status::already_exists(format!(
                "the address {} belongs to node {holder}; give this machine's own address with --advertise-addr",
                wish.addr
            )));
        }
        let gateway_pool = cluster.spec.gateway_pool;
        let (id, at) = (NodeId::random(), now());
        let cert_pem =
            issue(&cluster, &request.csr_pem, id, role, at).map_err(|e| ca_status(&e))?;
        let issuer = root_digest(&cluster.ca.cert_pem).map_err(|e| ca_status(&e))?;
        let cert = Certificate::from_pem(&cert_pem)
            .map_err(|e| Status::internal(e.to_string()))?
            .record(issuer);
        let managers = self.handle.managers();
        let voters: Vec<NodeId> = managers
            .iter()
            .map(|manager| manager.peer.node_id)
            .collect();
        let _joining = self.joining.lock().await;
        let mut ops: Vec<Op> = self
            .handle
            .read(|state| broken_off(state, &wish, &voters))
            .into_iter()
            .map(Op::RemoveNode)
            .collect();
        if let JoinPath::Encrypted(start) = self.join_path(wish.addr)? {
            ops.extend(start);
        }
        ops.push(Op::CreateNode(Box::new(new_node(id, cert, &wish))));
        self.handle
            .propose(Transaction { at, ops })
            .await
            .map_err(|e| propose_status(e, true))?;
        tracing::info!(node = %id, role = role.as_str(), hostname = %wish.hostname, addr = %wish.addr, "a node has joined");
        Ok(Response::new(Issued {
            node_id: convert::id_bytes(id.0),
            cluster_id: convert::id_bytes(cluster.id.0),
            role: role.as_str().into(),
            cert_pem,
            managers: self.manager_addresses(),
            roots_pem: cluster.roots_pem(),
            data_path_port: cluster.spec.data_path_port.into(),
            gateway_pool: gateway_pool.map(|p| p.to_string()).unwrap_or_default(),
        }))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<Renewed>, Status> {
        // First caller, however many managers forwarded the call.
        let asks = request
            .extensions()
            .get::<Origin>()
            .and_then(|origin| origin.node);
        let asks = asks.or_else(|| match request.extensions().get::<Caller>() {
            Some(Caller::Peer(peer, _) | Caller::Ended(peer, _)) => Some(peer.node),
            _ => None,
        });
        let node =
            asks.ok_or_else(|| Status::unauthenticated("the caller needs a node's certificate"))?;
        let csr_pem = request.into_inner().csr_pem;
        if csr_pem.len() > CSR_MAX {
            return Err(Status::invalid_argument(
                "the certificate request is too long",
            ));
        }
        self.handle
            .linearizable()
            .await
            .map_err(|e| propose_status(e, false))?;
        let managers: BTreeSet<NodeId> = self
            .handle
            .managers()
            .into_iter()
            .map(|manager| manager.peer.node_id)
            .collect();
        let (state, at) = (self.handle.read(State::clone), now());
        let renewal = Renewal::decide(&state, &managers, node, &csr_pem, at).map_err(|error| {
            let text = error.to_string();
            match error {
                RenewError::Gone(_) | RenewError::OtherKey(_) => {
                    tracing::warn!(%node, "no new certificate: {text}");
                    Status::permission_denied(text)
                }
                RenewError::NoCluster => Status::failed_precondition(text),
                RenewError::Ca(error) => ca_status(&error),
            }
        })?;
        if let Some(cert) = renewal.first_seen {
            let ops = vec![Op::SetNodeCert { id: node, cert }];
            self.handle
                .propose(Transaction { at, ops })
                .await
                .map_err(|e| propose_status(e, true))?;
        }
        tracing::info!(%node, role = renewal.role.as_str(), "a node's certificate was renewed");
        Ok(Response::new(Renewed {
            role: renewal.role.as_str().into(),
            cert_pem: renewal.cert_pem,
            roots_pem: renewal.roots_pem,
        }))
    }
}

fn ca_status(error: &CaError) -> Status {
    match error {
        CaError::Request(_) => Status::invalid_argument(error.to_string()),
        _ => Status::internal(error.to_string()),
    }
}

fn new_node(id: NodeId, cert: NodeCert, wish: &Wish) -> Node {
    Node {
        id,
        meta: Meta::default(),
        spec: NodeSpec {
            role: cert.role,
            availability: wish.availability,
            witness: wish.witness,
            ..NodeSpec::default()
        },
        description: NodeDescription {
            hostname: wish.hostname.clone(),
            ..NodeDescription::default()
        },
        status: NodeStatus::default(),
        addr: wish.addr,
        port: wish.port,
        cert,
    }
}
