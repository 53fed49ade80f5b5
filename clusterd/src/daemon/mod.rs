//! Calls that clusterctl makes to this node itself, through the local socket.

mod images;
mod recover;

use crate::node::Node;
use crate::{dashboard, tunnel};
use api::Streaming;
use api::model::Message;
use api::proto::{
    DaemonInfo, DashboardData, DiagnoseRequest, Diagnosis, ForceNewClusterRequest, GetInfoRequest,
    ImageProgress, InitReply, InitRequest, JoinProgress, JoinRequest, LeaveReply, LeaveRequest,
    ListImagesReply, ListImagesRequest, LoadImageInput, PullImageRequest, RecoverProgress,
    RemoveImageReply, RemoveImageRequest, RestoreInput, TunnelData, UnlockReply, UnlockRequest,
    UpdateSelfReply, UpdateSelfRequest, daemon_server,
};
use rpc::messages::refusal;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status};
use zeroize::Zeroizing;

/// Queue length for the steps of a join.
const STEPS: usize = 16;

type Steps<T> = ReceiverStream<Result<T, Status>>;

/// Implementation of the service.
#[derive(Clone)]
pub struct Daemon(pub Arc<Node>);

/// Returns the status for an error with all its causes.
pub(crate) fn refused(error: &anyhow::Error) -> Status {
    let text = format!("{error:#}");
    let own = error.downcast_ref::<Message>();
    match own.and_then(|own| Some(own.clone().after(text.strip_suffix(own.as_str())?))) {
        Some(message) => refusal(Code::FailedPrecondition, message),
        None => Status::failed_precondition(text),
    }
}

#[tonic::async_trait]
impl daemon_server::Daemon for Daemon {
    type TunnelStream = tunnel::Output;
    type DashboardStream = dashboard::Output;
    type JoinStream = Steps<JoinProgress>;
    type RestoreStream = Steps<RecoverProgress>;
    type ForceNewClusterStream = Steps<RecoverProgress>;
    type LoadImageStream = Steps<ImageProgress>;
    type PullImageStream = Steps<ImageProgress>;

    async fn get_info(&self, _: Request<GetInfoRequest>) -> Result<Response<DaemonInfo>, Status> {
        Ok(Response::new(self.0.info()))
    }

    async fn diagnose(&self, _: Request<DiagnoseRequest>) -> Result<Response<Diagnosis>, Status> {
        let diagnosis = self.0.diagnose().await.map_err(|error| refused(&error))?;
        Ok(Response::new((&diagnosis).into()))
    }

    async fn tunnel(
        &self,
        request: Request<Streaming<TunnelData>>,
    ) -> Result<Response<tunnel::Output>, Status> {
        tunnel::open(self.0.docker(), request).map(Response::new)
    }

    async fn dashboard(
        &self,
        request: Request<Streaming<DashboardData>>,
    ) -> Result<Response<dashboard::Output>, Status> {
        self.0.check_unlocked()?;
        dashboard::open(self.0.dashboard(), &self.0.info(), request).map(Response::new)
    }

    async fn init(&self, request: Request<InitRequest>) -> Result<Response<InitReply>, Status> {
        // A separate task: a caller that disconnects must not leave half a cluster.
        let node = self.0.clone();
        let made = support::task::spawn(async move { node.init(request.into_inner()).await });
        let made = made
            .await
            .map_err(|e| Status::internal(format!("clusterd failed: {e}")))?;
        made.map(Response::new).map_err(|error| refused(&error))
    }

    async fn join(
        &self,
        request: Request<JoinRequest>,
    ) -> Result<Response<Self::JoinStream>, Status> {
        let (tx, rx) = mpsc::channel(STEPS);
        let node = self.0.clone();
        support::task::spawn(async move {
            let outcome = node.join(request.into_inner(), &tx).await;
            let last = match outcome {
                Ok((done, message)) => Ok(JoinProgress {
                    message,
                    done: Some(done),
                }),
                Err(error) => Err(refused(&error)),
            };
            // The caller may be gone.
            let _ = tx.send(last).await;
        });
        Ok(Response::new(ReceiverStream::new(rx)))
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveReply>, Status> {
        let node = self.0.clone();
        let left =
            support::task::spawn(async move { node.leave(request.into_inner().force).await });
        let left = left
            .await
            .map_err(|e| Status::internal(format!("clusterd failed: {e}")))?;
        let (left, node, leave_result) = left.map_err(|error| refused(&error))?;
        let mut advice = Vec::from_iter(leave_result.advice.map(str::to_owned));
        if !left.confirmed && !leave_result.was_removed {
            advice.push(format!(
                "No manager could be told. If there are others, run this there once one is back: {}",
                api::model::Command::node_rm_force(&node.to_string()).line()
            ));
        }
        let (problems, advice) = (left.problems, advice.join("\n"));
        Ok(Response::new(LeaveReply { problems, advice }))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockReply>, Status> {
        let key = Zeroizing::new(request.into_inner().key);
        let node = self.0.clone();
        // A separate task: a caller that disconnects must not leave half a manager.
        let unlocked = support::task::spawn(async move { node.unlock(&key).await });
        let unlocked = unlocked
            .await
            .map_err(|e| Status::internal(format!("clusterd failed: {e}")))?;
        unlocked
            .map(|()| Response::new(UnlockReply {}))
            .map_err(|error| refused(&error))
    }

    async fn restore(
        &self,
        request: Request<Streaming<RestoreInput>>,
    ) -> Result<Response<Self::RestoreStream>, Status> {
        recover::restore(self.0.clone(), request.into_inner())
            .await
            .map(Response::new)
    }

    async fn force_new_cluster(
        &self,
        _: Request<ForceNewClusterRequest>,
    ) -> Result<Response<Self::ForceNewClusterStream>, Status> {
        Ok(Response::new(recover::force_new_cluster(self.0.clone())))
    }

    async fn update_self(
        &self,
        request: Request<UpdateSelfRequest>,
    ) -> Result<Response<UpdateSelfReply>, Status> {
        // A separate task: a caller that disconnects must not interrupt the change.
        let (node, request) = (self.0.clone(), request.into_inner());
        let done =
            support::task::spawn(
                async move { node.update_self(&request.addr, &request.manager).await },
            );
        let addr = done
            .await
            .map_err(|e| Status::internal(format!("clusterd failed: {e}")))?
            .map_err(|error| refused(&error))?;
        Ok(Response::new(UpdateSelfReply {
            addr: addr.to_string(),
        }))
    }

    async fn load_image(
        &self,
        request: Request<Streaming<LoadImageInput>>,
    ) -> Result<Response<Self::LoadImageStream>, Status> {
        self.0.check_unlocked()?;
        Ok(Response::new(images::load(
            self.0.images(),
            self.0.events(),
            request.into_inner(),
        )))
    }

    async fn pull_image(
        &self,
        request: Request<PullImageRequest>,
    ) -> Result<Response<Self::PullImageStream>, Status> {
        self.0.check_unlocked()?;
        images::pull(self.0.fetcher(), request.into_inner()).map(Response::new)
    }

    async fn list_images(
        &self,
        _: Request<ListImagesRequest>,
    ) -> Result<Response<ListImagesReply>, Status> {
        self.0.check_unlocked()?;
        Ok(Response::new(images::list(&self.0.images())))
    }

    async fn remove_image(
        &self,
        request: Request<RemoveImageRequest>,
    ) -> Result<Response<RemoveImageReply>, Status> {
        self.0.check_unlocked()?;
        let in_use = self.0.images_in_use();
        images::remove(self.0.images(), request.into_inner(), in_use)
            .await
            .map(Response::new)
    }
}
