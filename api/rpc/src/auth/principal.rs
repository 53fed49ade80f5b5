//! The user behind a request.
//!
//! A listener takes the principal from its connection. Forwarded calls and tunnels carry it in [`PRINCIPAL_HEADER`].
//! Releases before feature level 4 ignore that header, and a cluster with such a manager has no accounts.

use super::Rights;
use api::model::{AccountRole, NodeId};
use api::proto;
use http::HeaderValue;
use percent_encoding::{NON_ALPHANUMERIC, PercentEncode, percent_decode_str, utf8_percent_encode};
use std::fmt;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Header in which a node names the principal of a call that it passes on.
pub const PRINCIPAL_HEADER: &str = "x-cluster-principal";

/// Identity of a principal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum User {
    /// Peer of a Unix socket.
    Uid(u32),
    /// Holder of a client certificate with this subject.
    Certificate(String),
    /// User of the dashboard with this name. The manager that serves a call takes the rights from the account.
    Account(String),
    /// The node's daemon, or a user of a node whose release names none.
    Node,
    /// Client that hasn't identified itself.
    Anonymous,
}

/// Interface at which a request entered the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Via {
    /// The socket of clusterctl, also over SSH.
    Socket,
    DockerApi,
    Dashboard,
    /// A request with a deploy token.
    Token,
}

/// The user behind a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    pub user: User,
    /// Name of a [`User::Uid`] on its node. Only looked up for changes.
    pub login: Option<String>,
    /// Node at which the request entered the cluster, once that is known.
    pub node: Option<NodeId>,
    pub via: Via,
    pub rights: Rights,
    /// Stacks that the rights are limited to; empty for all.
    pub stacks: Vec<String>,
}

impl Principal {
    /// Returns the principal of a Unix socket's peer. The socket's file admits only users with all rights.
    #[must_use]
    pub fn of_uid(uid: u32) -> Self {
        Self::new(User::Uid(uid), Rights::All)
    }

    /// Returns the principal of a verified client certificate in DER format.
    #[must_use]
    pub fn of_certificate(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let subject = certificate.subject().to_string();
        Some(Self::new(User::Certificate(subject), Rights::All))
    }

    /// Returns the principal of a user who has logged in to the dashboard, or has shown a deploy token.
    #[must_use]
    pub fn of_account(name: &str, role: AccountRole, stacks: &[String]) -> Self {
        Self {
            via: if role == AccountRole::Deployer {
                Via::Token
            } else {
                Via::Dashboard
            },
            stacks: stacks.to_vec(),
            ..Self::new(User::Account(name.to_owned()), role.into())
        }
    }

    /// Returns the principal of a session's user. A role of a later release counts as a viewer's.
    #[must_use]
    pub fn of_user_row(row: &proto::UserRow) -> Self {
        let role = AccountRole::try_from(row.role()).unwrap_or(AccountRole::Viewer);
        Self::of_account(&row.name, role, &row.stacks)
    }

    /// Returns the principal of a node's own calls.
    #[must_use]
    pub fn of_node(node: Option<NodeId>) -> Self {
        Self {
            node,
            ..Self::new(User::Node, Rights::All)
        }
    }

    #[must_use]
    pub fn anonymous() -> Self {
        Self::new(User::Anonymous, Rights::ReadOnly)
    }

    /// Returns the principal of a call that has passed the access check, and else an anonymous one.
    #[must_use]
    pub fn of_call<T>(call: &Request<T>) -> Self {
        let checked = call.extensions().get::<Self>();
        checked.cloned().unwrap_or_else(Self::anonymous)
    }

    fn new(user: User, rights: Rights) -> Self {
        Self {
            user,
            login: None,
            node: None,
            via: Via::Socket,
            rights,
            stacks: Vec::new(),
        }
    }

    /// Returns the same user at another interface.
    #[must_use]
    pub fn through(self, via: Via) -> Self {
        Self { via, ..self }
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

    /// Returns the header's value: `RIGHTS;NODE;USER`, followed by any of `;login=NAME`, `;via=NAME` and `;stack=NAME`.
    #[must_use]
    pub fn to_header(&self) -> HeaderValue {
        let node = self.node.map(|node| node.to_string()).unwrap_or_default();
        let user = match &self.user {
            User::Uid(uid) => format!("uid={uid}"),
            User::Certificate(subject) => format!("certificate={}", encode(subject)),
            User::Account(name) => format!("account={}", encode(name)),
            User::Node => "node=".to_owned(),
            User::Anonymous => "anonymous=".to_owned(),
        };
        let mut text = format!("{};{node};{user}", self.rights.as_str());
        text.extend(
            self.login
                .iter()
                .map(|name| format!(";login={}", encode(name))),
        );
        text.push_str(match self.via {
            Via::Socket => "",
            Via::DockerApi => ";via=docker",
            Via::Dashboard => ";via=dashboard",
            Via::Token => ";via=token",
        });
        text.extend(
            self.stacks
                .iter()
                .map(|name| format!(";stack={}", encode(name))),
        );
        // The text is printable ASCII. An empty value would be refused by the receiver.
        HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static(""))
    }

    /// Reads the header's value. Returns `None` for rights, users and limits of a later release, too.
    #[must_use]
    pub fn from_header(value: &HeaderValue) -> Option<Self> {
        let mut parts = value.to_str().ok()?.split(';');
        let rights = parts.next()?;
        let rights = Rights::EACH
            .into_iter()
            .find(|known| known.as_str() == rights)?;
        let node = match parts.next()? {
            "" => None,
            id => Some(id.parse().ok()?),
        };
        let user = match parts.next()?.split_once('=')? {
            ("uid", uid) => User::Uid(uid.parse().ok()?),
            ("certificate", subject) => User::Certificate(decode(subject)?),
            ("account", name) => User::Account(decode(name)?),
            ("node", "") => User::Node,
            ("anonymous", "") => User::Anonymous,
            _ => return None,
        };
        let mut principal = Self {
            node,
            ..Self::new(user, rights)
        };
        for part in parts {
            match part.split_once('=')? {
                ("login", name) => principal.login = Some(decode(name)?),
                ("via", "docker") => principal.via = Via::DockerApi,
                ("via", "dashboard") => principal.via = Via::Dashboard,
                ("via", "token") => principal.via = Via::Token,
                ("stack", name) => principal.stacks.push(decode(name)?),
                _ => return None,
            }
        }
        Some(principal)
    }
}

fn encode(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

fn decode(text: &str) -> Option<String> {
    Some(percent_decode_str(text).decode_utf8().ok()?.into_owned())
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            User::Uid(uid) => write!(f, "user {uid}"),
            User::Certificate(subject) => write!(f, "the client {subject:?}"),
            User::Account(name) => return write!(f, "user {name}"),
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
    use proptest::sample::select;

    proptest! {
        #[test]
        fn a_principal_survives_the_header(
            rights in select(Rights::EACH.to_vec()),
            via in select(vec![Via::Socket, Via::DockerApi, Via::Dashboard]),
            stacks in proptest::collection::vec(any::<String>(), 0..3),
            login in any::<Option<String>>(),
            (name, uid, node) in any::<(String, u32, Option<u64>)>(),
        ) {
            let node = node.map(|id| NodeId(id.into()));
            for user in [User::Uid(uid), User::Certificate(name.clone()), User::Account(name), User::Node, User::Anonymous] {
                let principal = Principal { user, login: login.clone(), node, via, rights, stacks: stacks.clone() };
                prop_assert_eq!(Principal::from_header(&principal.to_header()), Some(principal));
            }
        }
    }

    #[test]
    fn unknown_rights_are_not_read_as_any_known_ones() {
        for text in [
            "",
            "all",
            "auditor;;uid=0",
            "all;x;uid=0",
            "all;;token=1",
            "all;;uid=0;until=1",
            "viewer;;account=ann;stack=%ff",
        ] {
            assert_eq!(
                Principal::from_header(&HeaderValue::from_static(text)),
                None,
                "{text}"
            );
        }
    }
}
