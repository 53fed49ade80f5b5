//! The holder of a deploy token, and calls in its name.

use crate::response::code_of;
use crate::server::Dashboard;
use crate::session::{Client, login_of, unreadable, within};
use api::model::{Service, StackSource};
use api::proto::{
    ListReleasesRequest, ListServicesRequest, ReleaseRow, ServiceRow, SourceName,
    SourceOutputRequest,
};
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use rpc::auth::Principal;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

const CALL_BOUND: Duration = Duration::from_secs(20);
const POLL_PAUSE: Duration = Duration::from_millis(250);
/// Time without a leader after which a wait ends.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

pub(super) struct Caller {
    /// The token's only stack.
    pub stack: String,
    dashboard: Dashboard,
    principal: Principal,
    token: String,
}

impl Caller {
    /// Checks the token of a request about a stack.
    pub async fn authenticate(
        dashboard: &Dashboard,
        headers: &HeaderMap,
        stack: &str,
    ) -> Result<Self, Status> {
        let token = bearer(headers).ok_or_else(|| Status::unauthenticated(""))?;
        let principal = check(dashboard, token).await?;
        if principal.stacks != [stack] {
            return Err(Status::permission_denied(format!(
                "this token is only for stack {}",
                principal.stacks.concat()
            )));
        }
        Ok(Self {
            stack: stack.to_owned(),
            dashboard: dashboard.clone(),
            principal,
            token: token.to_owned(),
        })
    }

    pub fn client(&self) -> Client {
        self.dashboard.client(Some(self.principal.clone()), false)
    }

    /// Fails if the token has been revoked since the request began.
    pub async fn check_again(&self) -> Result<(), Status> {
        check(&self.dashboard, &self.token).await.map(drop)
    }

    /// Repeats `look` until it returns a value. Outlasts a change of the leader, and ends with the token.
    pub async fn wait_for<T, F>(&self, look: impl Fn() -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Option<T>, Status>>,
    {
        let mut answered_at = Instant::now();
        loop {
            let found = within(CALL_BOUND, async {
                self.check_again().await?;
                look().await
            });
            match found.await {
                Ok(Some(value)) => return Ok(value),
                Ok(None) => answered_at = Instant::now(),
                Err(status)
                    if code_of(&status) == StatusCode::SERVICE_UNAVAILABLE
                        && answered_at.elapsed() < OUTAGE_MAX => {}
                Err(status) => return Err(status),
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// Returns the stack's source, or an empty one.
    pub async fn source(&self) -> Result<StackSource, Status> {
        let request = SourceName {
            stack: self.stack.clone(),
        };
        let row = self
            .client()
            .list_sources(request)
            .await?
            .into_inner()
            .sources
            .pop();
        match row.and_then(|row| row.source) {
            Some(source) => source.try_into().map_err(unreadable),
            None => Ok(StackSource::default()),
        }
    }

    /// Returns the output of a run. It is lost with the manager that has run it.
    pub async fn output(&self, run: u64) -> Option<String> {
        let request = SourceOutputRequest {
            stack: self.stack.clone(),
            run,
            offset: 0,
        };
        let reply = within(CALL_BOUND, self.client().read_source_output(request))
            .await
            .ok()?;
        Some(String::from_utf8_lossy(&reply.get_ref().data).into_owned())
    }

    /// Returns the stack's releases, the newest first. There are none before its first deploy.
    pub async fn releases(&self) -> Result<Vec<ReleaseRow>, Status> {
        let request = ListReleasesRequest {
            stack: self.stack.clone(),
        };
        match self.client().list_releases(request).await {
            Err(status) if status.code() == Code::NotFound => Ok(Vec::new()),
            reply => Ok(reply?.into_inner().releases),
        }
    }

    /// Does the same, but fails if there are none.
    pub async fn existing_releases(&self) -> Result<Vec<ReleaseRow>, Status> {
        let releases = self.releases().await?;
        if releases.is_empty() {
            return Err(Status::not_found(format!(
                "stack {} has no release yet; deploy one first",
                self.stack
            )));
        }
        Ok(releases)
    }

    /// Returns the stack's services, each with its row.
    pub async fn services(&self) -> Result<Vec<(Service, ServiceRow)>, Status> {
        let reply = self
            .client()
            .list_services(ListServicesRequest::default())
            .await?;
        let mut services = Vec::new();
        for mut row in reply.into_inner().services {
            let service =
                Service::try_from(row.service.take().unwrap_or_default()).map_err(unreadable)?;
            services.push((service, row));
        }
        Ok(services)
    }

    /// Returns the full name of a service, which the request may name as the Compose file does.
    pub async fn service_name(&self, given: &str) -> Result<String, Status> {
        let names: Vec<String> = self
            .services()
            .await?
            .into_iter()
            .map(|(service, _)| service.spec.name)
            .collect();
        let candidates = [format!("{}_{given}", self.stack), given.to_owned()];
        candidates
            .into_iter()
            .find(|name| names.contains(name))
            .ok_or_else(|| {
                let list = if names.is_empty() {
                    "none".to_owned()
                } else {
                    names.join(", ")
                };
                Status::not_found(format!(
                    "stack {} has no service {given:?}; it has {list}",
                    self.stack
                ))
            })
    }
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Returns the principal of a deploy token. The session of a person is none.
async fn check(dashboard: &Dashboard, token: &str) -> Result<Principal, Status> {
    let login = match within(
        CALL_BOUND,
        dashboard.own_client(false).check_login(login_of(token)),
    )
    .await
    {
        Ok(login) => login.into_inner(),
        Err(status) if status.code() == Code::Unauthenticated => return Err(status),
        // Other errors describe the cluster, and the sender is still unknown.
        Err(_) => return Err(Status::unavailable("the managers don't answer; try again")),
    };
    let principal = Principal::of_user_row(&login.user.unwrap_or_default());
    if !principal.is_deployer() {
        return Err(Status::unauthenticated(""));
    }
    Ok(principal)
}
