//! Table of the control API's calls and the functions that implement them.

use super::{
    Control, address, alerts, certificates, findings, history, logins, restart, routes, users, backup_stream, backups, ca, claims, cluster, doctor, events, exec, images,
    jobs, logs, networks, nodes, payloads, rebalance, repositories, roles, services, stacks,
    status, tasks, tunnel, volumes, worker_view,
};
use crate::ReplyStream;
use api::proto::control_server;
use api::proto::*;
use tonic::{Request, Response, Status, Streaming};

macro_rules! delegate {
    ($($method:ident($request:ty) -> $reply:ty = $to:path),+ $(,)?) => {
        #[tonic::async_trait]
        impl control_server::Control for Control {
            type LogsStream = ReplyStream<LogRecord>;
            type ExecStream = ReplyStream<ExecOutput>;
            type TunnelStream = ReplyStream<TunnelData>;
            type BackupStream = ReplyStream<BackupOutput>;
            type LocateImageStream = ReplyStream<ImageLocation>;
            type EventsStream = ReplyStream<ClusterEvent>;
            type ExportVolumeStream = ReplyStream<DataChunk>;
            type CheckRepositoryStream = ReplyStream<RepositoryReport>;
            type BackUpVolumeStream = ReplyStream<RepositoryReport>;
            type BackUpStateStream = ReplyStream<RepositoryReport>;
            type RouteLogsStream = ReplyStream<RouteRequests>;
            type ReadFilesStream = ReplyStream<DataChunk>;

            $(async fn $method(&self, request: Request<$request>) -> Result<Response<$reply>, Status> {
                let control = self.for_caller(&request);
                $to(&control, request.into_inner()).await.map(Response::new)
            })+

            async fn logs(&self, request: Request<LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
                let control = self.for_caller(&request);
                logs::logs(&control, request.into_inner()).await.map(Response::new)
            }

            async fn events(
                &self,
                request: Request<EventsRequest>,
            ) -> Result<Response<Self::EventsStream>, Status> {
                let control = self.for_caller(&request);
                events::events(&control, request.into_inner()).await.map(Response::new)
            }

            async fn locate_image(
                &self,
                request: Request<LocateImageRequest>,
            ) -> Result<Response<Self::LocateImageStream>, Status> {
                Ok(Response::new(images::locate(&self.for_caller(&request), request)))
            }

            async fn claim_addresses(
                &self,
                request: Request<ClaimAddressesRequest>,
            ) -> Result<Response<ClaimAddressesReply>, Status> {
                claims::claim(self, request).await.map(Response::new)
            }

            async fn create_volume(&self, request: Request<CreateVolumeRequest>) -> Result<Response<VolumePlace>, Status> {
                volumes::content::create(self, request).await.map(Response::new)
            }

            async fn create_repository(&self, request: Request<RepositorySettings>) -> Result<Response<RepositoryRow>, Status> {
                repositories::objects::create(self, request).await.map(Response::new)
            }

            async fn import_volume(&self, request: Request<Streaming<DataChunk>>) -> Result<Response<VolumePlace>, Status> {
                volumes::content::import(self, request).await.map(Response::new)
            }

            async fn read_files(&self, request: Request<FilesRequest>) -> Result<Response<Self::ReadFilesStream>, Status> {
                volumes::files::read(self, request).await.map(Response::new)
            }

            async fn backup(
                &self,
                request: Request<BackupRequest>,
            ) -> Result<Response<Self::BackupStream>, Status> {
                backup_stream::backup(self, request.into_inner()).await.map(Response::new)
            }

            async fn tunnel(
                &self,
                request: Request<Streaming<TunnelData>>,
            ) -> Result<Response<Self::TunnelStream>, Status> {
                let control = self.for_caller(&request);
                tunnel::open(&control, request.into_inner()).await.map(Response::new)
            }

            async fn exec(
                &self,
                request: Request<Streaming<ExecInput>>,
            ) -> Result<Response<Self::ExecStream>, Status> {
                let control = self.for_caller(&request);
                exec::exec(&control, request.into_inner()).await.map(Response::new)
            }
        }
    };
}

delegate! {
    get_status(GetStatusRequest) -> ClusterStatus = status::get,
    diagnose(DiagnoseRequest) -> Diagnosis = doctor::diagnose,
    get_join_tokens(GetJoinTokensRequest) -> JoinTokens = status::join_tokens,
    update_cluster(UpdateClusterRequest) -> ClusterInfo = cluster::update,
    inspect_cluster(InspectClusterRequest) -> ClusterInfo = cluster::inspect,
    get_unlock_key(GetUnlockKeyRequest) -> GetUnlockKeyReply = cluster::unlock_key,
    list_nodes(ListNodesRequest) -> ListNodesReply = worker_view::list_nodes,
    update_node(UpdateNodeRequest) -> Node = nodes::update,
    remove_node(RemoveNodeRequest) -> RemoveNodeReply = nodes::remove,
    set_node_address(SetNodeAddressRequest) -> SetNodeAddressReply = address::set,
    set_node_role(SetNodeRoleRequest) -> SetNodeRoleReply = roles::set,
    get_ca(GetCaRequest) -> CaStatus = ca::get,
    rotate_ca(RotateCaRequest) -> CaStatus = ca::rotate,
    list_networks(ListNetworksRequest) -> ListNetworksReply = worker_view::list_networks,
    create_network(CreateNetworkRequest) -> Network = networks::create,
    remove_network(RemoveNetworkRequest) -> RemoveNetworkReply = networks::remove,
    list_stacks(ListStacksRequest) -> ListStacksReply = stacks::list,
    deploy_stack(DeployStackRequest) -> DeployStackReply = images::review::deploy_stack,
    remove_stack(RemoveStackRequest) -> RemoveStackReply = stacks::remove,
    list_services(ListServicesRequest) -> ListServicesReply = services::list,
    scale_service(ScaleServiceRequest) -> Service = services::scale,
    remove_service(RemoveServiceRequest) -> RemoveServiceReply = services::remove,
    put_service(PutServiceRequest) -> Service = images::review::put_service,
    rollback_service(RollbackServiceRequest) -> Service = services::rollback,
    run_job(RunJobRequest) -> JobRun = jobs::run,
    rebalance(RebalanceRequest) -> RebalanceReply = rebalance::rebalance,
    list_tasks(ListTasksRequest) -> ListTasksReply = tasks::list,
    note_backup(NoteBackupRequest) -> NoteBackupReply = backups::note,
    list_backups(ListBackupsRequest) -> Backups = backups::list,
    set_backup_schedule(SetBackupScheduleRequest) -> Backups = backups::set_schedule,
    back_up_state(BackUpStateRequest) -> ReplyStream<RepositoryReport> = repositories::state::start,
    resume_restore(ResumeRestoreRequest) -> RemainingRestores = repositories::resume::resume,
    list_blobs(ListPayloadsRequest) -> ListPayloadsReply = payloads::list,
    read_config(ReadConfigRequest) -> PayloadData = payloads::read_config,
    create_blob(CreatePayloadRequest) -> PayloadRow = payloads::create,
    update_blob(UpdatePayloadRequest) -> PayloadRow = payloads::update,
    remove_blob(RemovePayloadRequest) -> RemovePayloadReply = payloads::remove,
    list_volumes(ListVolumesRequest) -> ListVolumesReply = volumes::list,
    remove_volume(RemoveVolumeRequest) -> RemoveVolumeReply = volumes::remove,
    forget_volume(VolumePlace) -> VolumePlace = volumes::content::forget,
    export_volume(VolumePlace) -> ReplyStream<DataChunk> = volumes::content::export,
    move_volume(VolumePlace) -> MoveStatus = volumes::moves::start,
    get_move(VolumePlace) -> MoveStatus = volumes::moves::get,
    cancel_move(VolumePlace) -> MoveStatus = volumes::moves::cancel,
    promote_volume(PromoteVolumeRequest) -> MoveStatus = volumes::standby::promote,
    sync_volume(SyncVolumeRequest) -> SyncVolumeReply = volumes::standby::sync,
    plan_drain(PlanDrainRequest) -> DrainPlan = volumes::moves::plan_drain,
    update_repository(RepositorySettings) -> RepositoryRow = repositories::objects::update,
    list_repositories(ListRepositoriesRequest) -> ListRepositoriesReply = repositories::objects::list,
    check_repository(CheckRepositoryRequest) -> ReplyStream<RepositoryReport> = repositories::objects::check,
    remove_repository(RemoveRepositoryRequest) -> Done = repositories::objects::remove,
    back_up_volume(BackUpVolumeRequest) -> ReplyStream<RepositoryReport> = repositories::backup::start,
    list_snapshots(ListSnapshotsRequest) -> Snapshots = repositories::snapshots::list,
    restore_volume(RestoreVolumeRequest) -> RestoreStatus = repositories::restore::start,
    get_restore(VolumePlace) -> RestoreStatus = repositories::restore::get,
    cancel_restore(VolumePlace) -> RestoreStatus = repositories::restore::cancel,
    find_files(Digests) -> Digests = volumes::files::find,
    put_files(Streaming<DataChunk>) -> Done = volumes::files::put,
    list_needed(ListNeededRequest) -> Needed = volumes::files::list_needed,
    list_routes(ListRoutesRequest) -> ListRoutesReply = routes::list,
    route_logs(RouteLogsRequest) -> ReplyStream<RouteRequests> = routes::logs,
    get_route_ca(GetRouteCaRequest) -> RouteCa = certificates::ca,
    retry_certificate(RetryCertificateRequest) -> CertificateRow = certificates::retry,
    restart_service(RestartServiceRequest) -> Service = restart::restart,
    list_findings(ListFindingsRequest) -> Findings = findings::list,
    add_user(AddUserRequest) -> UserRow = users::add,
    list_users(ListUsersRequest) -> ListUsersReply = users::list,
    remove_user(RemoveUserRequest) -> Done = users::remove,
    log_in(LogInRequest) -> LoginSession = logins::log_in,
    check_login(LoginSession) -> LoginSession = logins::check,
    log_out(LoginSession) -> Done = logins::log_out,
    add_alert(AddAlertRequest) -> AlertRow = alerts::add,
    list_alerts(ListAlertsRequest) -> ListAlertsReply = alerts::list,
    test_alert(AlertName) -> AlertRow = alerts::test,
    remove_alert(AlertName) -> Done = alerts::remove,
    get_history(HistoryRequest) -> History = history::get,
}
