//! The user of a request, and calls to the cluster in that user's name.

use crate::server::Dashboard;
use api::model::AccountRole;
use api::proto::control_client::ControlClient;
use api::proto::{Confidential, InspectClusterRequest, ListStacksRequest, LoginSession};
use rpc::auth::Principal;
use rpc::proxy::STALE_HEADER;
use std::time::Duration;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::service::{Interceptor, interceptor::InterceptedService};
use tonic::{Code, Request, Status};

/// Largest accepted reply of a manager, bytes.
const MESSAGE_MAX: usize = 64 << 20;
/// Time without an answer of the leader after which a page shows this manager's own state.
const LEADER_BOUND: Duration = Duration::from_secs(2);

pub(crate) type Client = ControlClient;

/// Names a principal in each call.
#[derive(Clone)]
pub(crate) struct Signer {
    /// Absent for the daemon's own calls.
    principal: Option<Principal>,
    is_stale: bool,
    /// Ids of the effects to which the user consents.
    accepted: Vec<String>,
}

impl Interceptor for Signer {
    fn call(&mut self, mut call: Request<()>) -> Result<Request<()>, Status> {
        if self.is_stale {
            let yes = MetadataValue::from_static("1");
            call.metadata_mut().insert(STALE_HEADER, yes);
        }
        api::consent::accept(call.metadata_mut(), &self.accepted);
        match &self.principal {
            Some(principal) => principal.sign(call),
            None => Ok(call),
        }
    }
}

impl Dashboard {
    pub(crate) fn client(&self, principal: Option<Principal>, is_stale: bool) -> Client {
        self.signed_client(Signer {
            principal,
            is_stale,
            accepted: Vec::new(),
        })
    }

    fn signed_client(&self, signer: Signer) -> Client {
        ControlClient::new(InterceptedService::new(self.channel.clone(), signer))
            .max_decoding_message_size(MESSAGE_MAX)
    }

    /// Returns a client with the daemon's own rights. Only for logins and the cluster's name.
    pub(crate) fn own_client(&self, is_stale: bool) -> Client {
        self.client(None, is_stale)
    }
}

/// Proof of who sends a request.
#[derive(Clone)]
pub(crate) enum Credential {
    Local(Principal),
    /// Token of a login; empty without one.
    Token(String),
}

/// Returns the message that names a login.
pub(crate) fn login_of(token: &str) -> LoginSession {
    LoginSession {
        token: Some(Confidential {
            text: token.to_owned(),
        }),
        ..LoginSession::default()
    }
}

/// A checked user. It serves one request, or one update of a live page.
pub(crate) struct Session {
    pub dashboard: Dashboard,
    pub principal: Principal,
    /// Name and role of the user who has logged in; absent for `clusterctl dashboard`.
    pub account: Option<(String, AccountRole)>,
    /// No leader answers, so reads return this manager's own state.
    pub is_stale: bool,
}

impl Session {
    /// Checks a credential, and whether a leader answers.
    ///
    /// # Errors
    /// `Unauthenticated` if there is no login, or it has ended.
    pub async fn open(dashboard: &Dashboard, credential: &Credential) -> Result<Self, Status> {
        let token = match credential {
            Credential::Token(token) if token.is_empty() => {
                return Err(Status::unauthenticated("log in first"));
            }
            Credential::Token(token) => token,
            Credential::Local(principal) => {
                let mut client = dashboard.client(Some(principal.clone()), false);
                let answer = of_leader(client.list_stacks(ListStacksRequest::default())).await;
                return Ok(Self {
                    dashboard: dashboard.clone(),
                    principal: principal.clone(),
                    account: None,
                    is_stale: answer.is_none(),
                });
            }
        };
        let answer = of_leader(dashboard.own_client(false).check_login(login_of(token))).await;
        let is_stale = answer.is_none();
        let login = match answer {
            Some(answer) => answer?,
            None => {
                within(
                    LEADER_BOUND,
                    dashboard.own_client(true).check_login(login_of(token)),
                )
                .await?
            }
        };
        let user = login.into_inner().user.unwrap_or_default();
        let role = AccountRole::try_from(user.role()).map_err(unreadable)?;
        if role == AccountRole::Deployer {
            return Err(Status::unauthenticated(
                "a deploy token opens no pages; log in first",
            ));
        }
        Ok(Self {
            dashboard: dashboard.clone(),
            principal: Principal::of_account(&user.name, role, &user.stacks),
            account: Some((user.name, role)),
            is_stale,
        })
    }

    /// Returns true if the user's role includes a method of the control API.
    pub fn may(&self, method: &str) -> bool {
        self.principal.may_call(method)
    }

    /// Returns the cluster's name, or else the host name of its oldest node.
    pub async fn cluster_name(&self) -> Option<String> {
        // `GetStatus` gives the name to every user, but waits for managers that are silent.
        let mut client = self.dashboard.own_client(true);
        let reply = within(
            LEADER_BOUND,
            client.inspect_cluster(InspectClusterRequest {}),
        );
        let cluster = reply.await.ok()?.into_inner();
        let name = cluster.spec?.name;
        if !name.is_empty() {
            return Some(name);
        }
        let reply = within(
            LEADER_BOUND,
            client.list_nodes(api::proto::ListNodesRequest::default()),
        );
        let rows = reply.await.ok()?.into_inner().nodes;
        let nodes = rows
            .into_iter()
            .filter_map(|row| api::model::Node::try_from(row.node?).ok());
        Some(
            nodes
                .min_by_key(|node| node.meta.created_at)?
                .description
                .hostname,
        )
    }

    /// Returns a client for reads.
    pub fn read(&self) -> Client {
        self.dashboard
            .client(Some(self.principal.clone()), self.is_stale)
    }

    /// Returns a client whose calls need the leader.
    pub fn write(&self) -> Client {
        self.write_accepting(&[])
    }

    /// Like [`Self::write`], with the user's consent to the effects with these ids.
    pub fn write_accepting(&self, ids: &[String]) -> Client {
        self.dashboard.signed_client(Signer {
            principal: Some(self.principal.clone()),
            is_stale: false,
            accepted: ids.to_vec(),
        })
    }
}

/// Returns the result of a call; `None` if no leader answers in time.
async fn of_leader<T>(call: impl Future<Output = Result<T, Status>>) -> Option<Result<T, Status>> {
    let answer = timeout(LEADER_BOUND, call).await.ok();
    answer.filter(|answer| !matches!(answer, Err(status) if status.code() == Code::Unavailable))
}

/// Fails calls that take longer than `bound`.
pub(crate) async fn within<T>(
    bound: Duration,
    calls: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    timeout(bound, calls).await.unwrap_or_else(|_| {
        let seconds = bound.as_secs();
        Err(Status::deadline_exceeded(format!(
            "the managers did not answer within {seconds} s"
        )))
    })
}

/// Returns the error for a reply that can't be converted.
pub(crate) fn unreadable(error: impl std::fmt::Display) -> Status {
    Status::internal(format!(
        "can't read the leader's reply: {error}; upgrade clusterd on this manager"
    ))
}

/// Returns the text of a failed call for the user.
pub(crate) fn reason(status: &Status) -> &str {
    match (status.code(), status.message()) {
        (Code::Unimplemented, _) => {
            "the leader runs an earlier version; upgrade clusterd on all managers"
        }
        (code, "") => code.description(),
        (_, message) => message,
    }
}
