//! Calls over a node's socket, signed as the dashboard signs them.

use anyhow::{Context, Result};
use api::Streaming;
use api::proto::SourceName;
use api::proto::control_client::ControlClient;
use api::proto::*;
use cluster_tests::Node;
use cluster_tests::blackbox::calls::control;
use rpc::auth::Principal;
use tonic::{Code, Request, Response, Status};

pub const PASSWORD: &str = "correct horse";

/// Returns the code of a call's result.
pub fn code<T>(result: Result<T, Status>) -> Code {
    result.map_or_else(|status| status.code(), |_| Code::Ok)
}

pub async fn log_in(
    node: Node<'_>,
    name: &str,
    password: &str,
    client: &str,
) -> Result<Result<LoginSession, Status>> {
    let request = LogInRequest {
        name: name.into(),
        password: Some(Confidential {
            text: password.into(),
        }),
        client: client.into(),
        code: None,
    };
    let session = control(node.socket()?).log_in(request).await;
    Ok(session.map(Response::into_inner))
}

/// A user who has logged in.
pub struct Caller {
    pub session: LoginSession,
    pub principal: Principal,
    client: ControlClient,
}

impl Caller {
    pub async fn log_in(node: Node<'_>, name: &str) -> Result<Self> {
        let session = log_in(node, name, PASSWORD, "192.0.2.1").await??;
        Ok(Self {
            principal: Principal::of_user_row(session.user.as_ref().context("no user")?),
            session,
            client: control(node.socket()?),
        })
    }

    pub async fn of_token(node: Node<'_>, token: String) -> Result<Self> {
        let mut client = control(node.socket()?);
        let request = LoginSession {
            token: Some(Confidential { text: token }),
            ..LoginSession::default()
        };
        let session = client.check_login(request).await?.into_inner();
        Ok(Self {
            principal: Principal::of_user_row(session.user.as_ref().context("no user")?),
            session,
            client,
        })
    }

    pub fn client(&self) -> ControlClient {
        self.client.clone()
    }

    pub fn signed<T>(&self, message: T) -> Request<T> {
        self.principal
            .sign(Request::new(message))
            .expect("a header")
    }

    /// Returns the code with which a node checks the session.
    pub async fn check(&self, node: Node<'_>) -> Result<Code> {
        let checked = control(node.socket()?)
            .check_login(self.session.clone())
            .await;
        Ok(code(checked))
    }

    pub async fn scale(&self, service: &str, replicas: u32) -> Result<Response<Service>, Status> {
        let service = service.into();
        let request = ScaleServiceRequest { service, replicas };
        self.client().scale_service(self.signed(request)).await
    }

    pub async fn restart(&self, service: &str) -> Result<Response<Service>, Status> {
        let service = service.into();
        let request = RestartServiceRequest { service };
        self.client().restart_service(self.signed(request)).await
    }

    pub async fn stop(
        &self,
        service: &str,
    ) -> Result<Response<api::proto::SelectedServices>, Status> {
        let request = api::proto::StopServicesRequest {
            services: vec![service.into()],
            ..Default::default()
        };
        self.client().stop_services(self.signed(request)).await
    }

    pub async fn start(
        &self,
        service: &str,
    ) -> Result<Response<api::proto::SelectedServices>, Status> {
        let request = api::proto::StartServicesRequest {
            services: vec![service.into()],
            stack: None,
        };
        self.client().start_services(self.signed(request)).await
    }

    pub async fn roll_back(&self, service: &str) -> Result<Response<Service>, Status> {
        let service = service.into();
        let request = RollbackServiceRequest { service };
        self.client().rollback_service(self.signed(request)).await
    }

    pub async fn logs(&self, target: &str) -> Result<Streaming<LogRecord>, Status> {
        let request = LogsRequest {
            target: target.into(),
            follow: true,
            ..LogsRequest::default()
        };
        Ok(self.client().logs(self.signed(request)).await?.into_inner())
    }

    pub async fn events(&self, follow: bool) -> Result<Streaming<ClusterEvent>, Status> {
        let request = EventsRequest {
            follow,
            ..EventsRequest::default()
        };
        Ok(self
            .client()
            .events(self.signed(request))
            .await?
            .into_inner())
    }

    /// Returns the text of the lists that the user may read. Each must succeed.
    pub async fn read_all(&self) -> Result<String> {
        let mut client = self.client();
        let mut replies = Vec::new();
        macro_rules! read {
            ($($method:ident($request:ident),)+) => {$(
                let reply = client.$method(self.signed($request::default())).await;
                replies.push(format!("{:?}", reply.context(stringify!($method))?.into_inner()));
            )+};
        }
        read! {
            get_status(GetStatusRequest),
            list_nodes(ListNodesRequest),
            list_stacks(ListStacksRequest),
            list_services(ListServicesRequest),
            list_tasks(ListTasksRequest),
            list_networks(ListNetworksRequest),
            list_volumes(ListVolumesRequest),
            list_routes(ListRoutesRequest),
            get_route_stats(RouteStatsRequest),
            list_findings(ListFindingsRequest),
            list_sources(SourceName),
        }
        if !self.principal.is_limited() {
            read! {
                measure_disks(MeasureDisksRequest),
                inspect_cluster(InspectClusterRequest),
                get_ca(GetCaRequest),
                list_backups(ListBackupsRequest),
                list_repositories(ListRepositoriesRequest),
            }
        }
        let releases = api::proto::ListReleasesRequest {
            stack: "shop".into(),
        };
        replies.push(format!(
            "{:?}",
            client.list_releases(self.signed(releases)).await?
        ));
        replies.push(format!("{:?}", drain(self.events(false).await?).await));
        Ok(replies.join("\n"))
    }
}

/// Returns the messages of a stream, and the code with which it has ended.
pub async fn drain<T: grpc::Payload>(mut stream: Streaming<T>) -> (Vec<T>, Code) {
    let mut messages = Vec::new();
    loop {
        match stream.message().await {
            Ok(Some(message)) => messages.push(message),
            end => return (messages, code(end)),
        }
    }
}
