//! Authorisation of calls: one table of all RPCs, checked on each call before any service sees it.
//!
//! Invariants: an RPC that isn't in the table is refused. A caller's rights follow only from its certificate, or from
//! the file permissions of the local socket. The first caller named in a forwarded call is trusted only if a manager
//! forwards it. A call passes two checks: [`decide`] by the node that it comes from, and [`authorize`] by its user.

mod layer;
mod origin;
mod passwd;
mod principal;
mod rights;
mod table;

use api::{message, model::Message};
pub use layer::{Calls, guard};
pub use origin::{CALLER_HEADER, Origin, OriginKind};
pub use principal::{PRINCIPAL_HEADER, Principal, User, Via};
pub use rights::{Effect, Forbidden, HIDDEN, Rights, authorize};
pub use table::{Access, access, effect};

use crate::identity::Identity;
use crate::removed_node;
use api::model::{NodeCert, NodeId, Role};
use http::HeaderValue;
use std::net::IpAddr;

/// State of the node that a listener's access check depends on.
pub trait Policy: Send + Sync + 'static {
    /// Returns this node's identity, or `None` while it belongs to no cluster.
    fn me(&self) -> Option<Identity>;
    /// Returns whether workers may call `exec`.
    fn worker_exec(&self) -> bool;
    /// Returns whether each worker is limited to its own tasks.
    fn strict_workers(&self) -> bool;
    /// Returns the managers for an error message: `node1 192.168.205.10, ...`.
    fn managers(&self) -> String;
    /// Returns whether the node isn't a member, as far as this node knows.
    fn is_gone(&self, node: NodeId) -> bool;
    /// Returns whether the replicated state records the node's removal, which is final.
    fn is_gone_for_good(&self, _: NodeId) -> bool {
        false
    }
    /// Returns whether the node was demoted, though its certificate may still say manager.
    fn is_demoted(&self, _: NodeId) -> bool {
        false
    }
    /// Returns true for a manager that has yet to receive the replicated state, so it knows no node.
    fn has_no_state(&self) -> bool {
        false
    }
    /// Returns the node's certificate as the replicated state records it.
    fn certificate(&self, _: NodeId) -> Option<NodeCert> {
        None
    }
}

/// Caller, as its connection identifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Caller {
    /// User of the local socket, which only root and the socket's group can open.
    Local,
    /// Node with a valid certificate of the cluster's CA.
    Peer(Identity, Option<IpAddr>),
    /// Node with a certificate of the cluster's CA that has expired or isn't valid yet, and can be renewed.
    Ended(Identity, Option<IpAddr>),
    /// Holder of a certificate of the CA that identifies no node or is too old, with the reason.
    Strange(Message),
    /// Client without a certificate.
    Unknown(Option<IpAddr>),
}

/// Reason that a call is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The RPC isn't in the table.
    #[error("unknown call {0}")]
    NoSuchCall(String),
    /// The caller has no certificate.
    #[error("{0} needs a certificate of this cluster: join it first")]
    Unidentified(String),
    /// The caller's certificate identifies no node.
    #[error("{0}")]
    Strange(Message),
    /// The caller belongs to another cluster.
    #[error("the caller belongs to cluster {theirs}, this is cluster {ours}")]
    OtherCluster {
        /// Cluster of the caller.
        theirs: String,
        /// Cluster of this node.
        ours: String,
    },
    /// The caller's certificate has expired.
    #[error(
        "the certificate of node {0} has expired or is not valid yet; if the clocks of both machines are right, the node renews it by itself, and the call works again"
    )]
    Ended(NodeId),
    /// The caller was removed from the cluster.
    #[error("{}", removed_node::message(*.node))]
    Gone {
        node: NodeId,
        /// True if the replicated state records the removal.
        for_good: bool,
    },
    /// Only managers may make this call.
    #[error("{0} is for managers only")]
    ManagersOnly(String),
    /// Only the local socket accepts this call.
    #[error("{0} is available only on the node's local socket")]
    LocalOnly(String),
    /// The local socket doesn't accept this call.
    #[error("{0} is not available on the local socket")]
    NotLocal(String),
    /// A user on a worker made a call that only users on managers may make.
    #[error("this node is a worker: run it on a manager ({0})")]
    Worker(String),
    /// A user on a worker called `exec`, which the cluster's settings forbid there.
    #[error("{}", self.message())]
    WorkerExec(String),
    /// A user on a worker asked for the cluster's state, which the cluster's settings hide there.
    #[error(
        "this node is a worker, and sees only its own tasks (`--workers strict`): run it on a manager ({0})"
    )]
    StrictWorker(String),
    /// The call names a principal that this release can't read.
    #[error("this node can't read the caller's rights; upgrade its clusterd")]
    UnknownPrincipal,
    /// The call exceeds the rights of its principal.
    #[error(transparent)]
    Forbidden(#[from] Forbidden),
}

impl Denied {
    fn message(&self) -> Message {
        match self {
            Self::Gone { node, .. } => removed_node::message(*node),
            Self::Strange(why) => why.clone(),
            Self::WorkerExec(managers) => message!(
                "this node is a worker, and the cluster is set not to let workers exec:";
                "run it on a manager ({managers}), where {command} allows it" => set_worker_exec()
            ),
            _ => self.to_string().into(),
        }
    }
}

/// Returns the principal of a call that [`decide`] has allowed, if its rights include the call. `uid` is the peer of the
/// local socket, and `claim` the header [`PRINCIPAL_HEADER`].
///
/// Root on this node and managers may name any principal. A worker may name only users of its own, and no account.
///
/// # Errors
/// The reason for the refusal.
pub fn identify(
    path: &str,
    caller: &Caller,
    uid: Option<u32>,
    claim: Option<&HeaderValue>,
    policy: &dyn Policy,
) -> Result<Principal, Denied> {
    let claimed = || {
        let read = claim.map(|claim| Principal::from_header(claim).ok_or(Denied::UnknownPrincipal));
        read.transpose()
    };
    let principal = match caller {
        Caller::Local => {
            let own = uid.map_or(Principal::of_node(None), Principal::of_uid);
            let mut principal = match uid {
                Some(0) => claimed()?.unwrap_or(own),
                _ => own,
            };
            if let (User::Uid(uid), None) = (&principal.user, principal.node)
                && matches!(
                    effect(path),
                    Effect::Maintain | Effect::RollBack | Effect::Deploy | Effect::Change
                )
            {
                principal.login = passwd::login(*uid);
            }
            principal.node = principal.node.or_else(|| Some(policy.me()?.node));
            principal
        }
        Caller::Peer(peer, _) | Caller::Ended(peer, _) => {
            let mut principal = claimed()?.unwrap_or(Principal::of_node(Some(peer.node)));
            if role(peer, policy) == Role::Worker {
                if matches!(principal.user, User::Account(_)) {
                    return Err(Denied::Worker(policy.managers()));
                }
                principal.node = Some(peer.node);
            }
            principal
        }
        Caller::Strange(_) | Caller::Unknown(_) => Principal::anonymous(),
    };
    // A join token authorises these calls.
    if access(path) != Some(Access::Anyone) {
        authorize(&principal, effect(path), path)?;
    }
    Ok(principal)
}

/// Returns the origin of a call if it is allowed. `claim` is the first caller that the call's header names.
///
/// # Errors
/// The reason for the refusal.
pub fn decide(
    path: &str,
    caller: &Caller,
    claim: Option<&str>,
    policy: &dyn Policy,
) -> Result<Origin, Denied> {
    let Some(access) = access(path) else {
        return Err(Denied::NoSuchCall(path.to_owned()));
    };
    let me = policy.me();
    let origin = match caller {
        Caller::Local => {
            if !matches!(
                access,
                Access::Local
                    | Access::OwnNode
                    | Access::Read
                    | Access::ReadOwn
                    | Access::Exec
                    | Access::Inspect
                    | Access::Tunnel
                    | Access::Operate
            ) {
                return Err(Denied::NotLocal(path.to_owned()));
            }
            match me {
                Some(me) if me.role == Role::Worker => {
                    // The managers decide what a worker's user may do.
                    return Ok(Origin::worker(me.node));
                }
                Some(me) => Origin::operator(Some(me.node)),
                None => Origin::operator(None),
            }
        }
        Caller::Strange(why) => return Err(Denied::Strange(why.clone())),
        Caller::Unknown(addr) => match access {
            Access::Anyone => return Ok(Origin::outside(*addr)),
            _ => return Err(Denied::Unidentified(path.to_owned())),
        },
        Caller::Peer(peer, addr) | Caller::Ended(peer, addr) => {
            if let Some(me) = me
                && me.cluster != peer.cluster
            {
                let (theirs, ours) = (peer.cluster.to_string(), me.cluster.to_string());
                return Err(Denied::OtherCluster { theirs, ours });
            }
            if policy.is_gone(peer.node) {
                let node = peer.node;
                let for_good = policy.is_gone_for_good(node);
                let may_be_ahead = access == Access::AnyManager && !for_good;
                if !may_be_ahead {
                    return Err(Denied::Gone { node, for_good });
                }
            }
            if matches!(caller, Caller::Ended(..)) {
                // Only a leader can renew certificates, so its election depends on no clock. Managers have the CA's key anyway.
                let record = policy.certificate(peer.node);
                let known = record.map(|record| record.role);
                let by_manager =
                    known.or(policy.has_no_state().then_some(peer.role)) == Some(Role::Manager);
                let is_raft = access == Access::Manager && path.starts_with("/clusterd.v1.Raft/");
                if access != Access::Renew && !(by_manager && is_raft) {
                    return Err(Denied::Ended(peer.node));
                }
            }
            match (role(peer, policy), claim.and_then(Origin::parse)) {
                // A follower forwards the calls of a demoted manager as an operator's.
                (Role::Manager, Some(first)) => match first.node {
                    Some(node) if policy.is_demoted(node) => Origin::worker(node),
                    _ => first,
                },
                _ if access == Access::Anyone => Origin::outside(*addr),
                (Role::Manager, None) => Origin::operator(Some(peer.node)),
                (Role::Worker, _) => Origin::worker(peer.node),
            }
        }
    };
    let is_manager = match caller {
        Caller::Peer(peer, _) | Caller::Ended(peer, _) => role(peer, policy) == Role::Manager,
        _ => false,
    };
    let by_worker = origin.kind == OriginKind::Worker;
    match access {
        Access::Anyone | Access::Node | Access::Renew | Access::ReadOwn | Access::OwnNode => {
            Ok(origin)
        }
        Access::Read if by_worker && policy.strict_workers() => {
            Err(Denied::StrictWorker(policy.managers()))
        }
        Access::Exec if by_worker && !policy.worker_exec() => {
            Err(Denied::WorkerExec(policy.managers()))
        }
        Access::Inspect | Access::Tunnel | Access::Operate if by_worker => {
            Err(Denied::Worker(policy.managers()))
        }
        Access::Read | Access::Inspect | Access::Tunnel | Access::Operate | Access::Exec => {
            Ok(origin)
        }
        Access::Manager | Access::AnyManager if is_manager => Ok(origin),
        Access::Manager | Access::AnyManager => Err(Denied::ManagersOnly(path.to_owned())),
        Access::Local if *caller == Caller::Local => Ok(origin),
        Access::Local => Err(Denied::LocalOnly(path.to_owned())),
    }
}

/// Returns the caller's role: the one in its certificate, unless the caller was demoted.
fn role(peer: &Identity, policy: &dyn Policy) -> Role {
    match peer.role {
        Role::Manager if policy.is_demoted(peer.node) => Role::Worker,
        role => role,
    }
}

#[cfg(test)]
mod role_tests;
#[cfg(test)]
mod tests;
