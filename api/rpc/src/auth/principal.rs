//! The user behind a request, and the one check of a user's rights for both protocols: gRPC and Docker's API.
//!
//! A listener takes the principal from its connection. Forwarded calls and tunnels carry it in [`PRINCIPAL_HEADER`].

use api::model::NodeId;
use http::HeaderValue;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::fmt;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Header in which a node names the principal of a call that it passes on.
pub const PRINCIPAL_HEADER: &str = "x-cluster-principal";

/// Consequence of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Changes nothing.
    Read,
    /// Changes nothing, but returns files or credentials.
    Reveal,
    /// Changes something, or runs a process.
    Change,
}

/// Operations that a principal may request. The role of its node limits them further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rights {
    /// Only those with [`Effect::Read`].
    ReadOnly,
    All,
}

/// Identity of a principal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum User {
    /// Peer of a Unix socket.
    Uid(u32),
    /// Holder of a client certificate with this subject.
    Certificate(String),
    /// The node's daemon, or a user of a node whose release names none.
    Node,
    /// Client that hasn't identified itself.
    Anonymous,
}

/// The user behind a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    pub user: User,
    /// Node at which the request entered the cluster, once that is known.
    pub node: Option<NodeId>,
    pub rights: Rights,
}

/// Refusal of an operation that exceeds a principal's rights.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{principal} has read-only access, which doesn't include {operation}; ask an administrator of the cluster"
)]
pub struct Forbidden {
    principal: Principal,
    operation: String,
}

/// Checks that a principal may request an operation. `operation` names it in the refusal.
///
/// # Errors
/// If the effect exceeds the principal's rights.
pub fn authorize(
    principal: &Principal,
    effect: Effect,
    operation: impl fmt::Display,
) -> Result<(), Forbidden> {
    match (principal.rights, effect) {
        (Rights::All, _) | (Rights::ReadOnly, Effect::Read) => Ok(()),
        (Rights::ReadOnly, Effect::Reveal | Effect::Change) => Err(Forbidden {
            principal: principal.clone(),
            operation: operation.to_string(),
        }),
    }
}

impl Principal {
    /// Returns the principal of a Unix socket's peer. The socket's file admits only users with all rights.
    #[must_use]
    pub fn of_uid(uid: u32) -> Self {
        Self::with_all_rights(User::Uid(uid), None)
    }

    /// Returns the principal of a verified client certificate in DER format.
    #[must_use]
    pub fn of_certificate(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let subject = certificate.subject().to_string();
        Some(Self::with_all_rights(User::Certificate(subject), None))
    }

    /// Returns the principal of a node's own calls.
    #[must_use]
    pub fn of_node(node: Option<NodeId>) -> Self {
        Self::with_all_rights(User::Node, node)
    }

    #[must_use]
    pub fn anonymous() -> Self {
        Self {
            user: User::Anonymous,
            node: None,
            rights: Rights::ReadOnly,
        }
    }

    /// Returns the principal of a call that has passed the access check, and else an anonymous one.
    #[must_use]
    pub fn of_call<T>(call: &Request<T>) -> Self {
        let checked = call.extensions().get::<Self>();
        checked.cloned().unwrap_or_else(Self::anonymous)
    }

    fn with_all_rights(user: User, node: Option<NodeId>) -> Self {
        Self {
            user,
            node,
            rights: Rights::All,
        }
    }

    /// Names this principal in an outgoing call.
    ///
    /// # Errors
    /// If the header can't be written. The call would then have the rights of its sender.
    pub fn sign<T>(&self, mut call: Request<T>) -> Result<Request<T>, Status> {
        let value = MetadataValue::try_from(self.to_header().as_bytes())
            .map_err(|error| Status::internal(format!("can't name the caller: {error}")))?;
        call.metadata_mut().insert(PRINCIPAL_HEADER, value);
        Ok(call)
    }

    /// Returns the header's value: `RIGHTS;NODE;USER`.
    #[must_use]
    pub fn to_header(&self) -> HeaderValue {
        let rights = match self.rights {
            Rights::ReadOnly => "read-only",
            Rights::All => "all",
        };
        let node = self.node.map(|node| node.to_string()).unwrap_or_default();
        let user = match &self.user {
            User::Uid(uid) => format!("uid={uid}"),
            User::Certificate(subject) => format!(
                "certificate={}",
                utf8_percent_encode(subject, NON_ALPHANUMERIC)
            ),
            User::Node => "node=".to_owned(),
            User::Anonymous => "anonymous=".to_owned(),
        };
        // The text is printable ASCII. An empty value would be refused by the receiver.
        HeaderValue::try_from(format!("{rights};{node};{user}"))
            .unwrap_or(HeaderValue::from_static(""))
    }

    /// Reads the header's value. Returns `None` for rights and users of a later release, too.
    #[must_use]
    pub fn from_header(value: &HeaderValue) -> Option<Self> {
        let mut parts = value.to_str().ok()?.splitn(3, ';');
        let rights = match parts.next()? {
            "read-only" => Rights::ReadOnly,
            "all" => Rights::All,
            _ => return None,
        };
        let node = match parts.next()? {
            "" => None,
            id => Some(id.parse().ok()?),
        };
        let user = match parts.next()?.split_once('=')? {
            ("uid", uid) => User::Uid(uid.parse().ok()?),
            ("certificate", subject) => {
                User::Certificate(percent_decode_str(subject).decode_utf8().ok()?.into_owned())
            }
            ("node", "") => User::Node,
            ("anonymous", "") => User::Anonymous,
            _ => return None,
        };
        Some(Self { user, node, rights })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            User::Uid(uid) => write!(f, "user {uid}"),
            User::Certificate(subject) => write!(f, "the client {subject:?}"),
            User::Node => f.write_str("clusterd"),
            User::Anonymous => f.write_str("an anonymous client"),
        }?;
        self.node
            .map_or(Ok(()), |node| write!(f, " on node {node}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_principal_survives_the_header(subject in any::<String>(), uid: u32, node: Option<u64>) {
            for user in [User::Uid(uid), User::Certificate(subject), User::Node, User::Anonymous] {
                for rights in [Rights::ReadOnly, Rights::All] {
                    let node = node.map(|id| NodeId(id.into()));
                    let principal = Principal { user: user.clone(), node, rights };
                    prop_assert_eq!(Principal::from_header(&principal.to_header()), Some(principal));
                }
            }
        }
    }

    #[test]
    fn unknown_rights_are_not_read_as_any_known_ones() {
        for text in ["", "all", "viewer;;uid=0", "all;x;uid=0", "all;;token=1"] {
            assert_eq!(
                Principal::from_header(&HeaderValue::from_static(text)),
                None,
                "{text}"
            );
        }
    }
}
