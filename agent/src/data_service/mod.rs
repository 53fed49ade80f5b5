//! gRPC service through which volumes, project files and spare images reach and leave this node.

mod export;
mod pacing;
pub(crate) mod standby;
mod transfer;

use crate::node::context::NodeContext;
use crate::volumes::VolumeRecord;
use crate::volumes::project_files::blocking;
use api::Streaming;
use api::convert::{self, ConvertError};
use api::model::TaskId;
use api::proto::data_server::Data;
use api::proto::{
    ContainerSpec, CopyName, CreateVolumeRequest, DataChunk, Digests, Done, ExportVolumeRequest,
    FilesRequest, PullVolumeRequest, StandbyChange, StandbyInstants, StandbyNames, StandbyRound,
    VolumeReport,
};
use rpc::chunks::{self, ChunkReader, Chunks};
use std::sync::Arc;
use tonic::{Request, Response, Status};

type Reply<T> = Result<Response<T>, Status>;

/// The service.
#[derive(Clone)]
pub struct DataService(pub(crate) Arc<NodeContext>);

fn invalid(error: ConvertError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn done<T>(_: T) -> Response<Done> {
    Response::new(Done {})
}

#[tonic::async_trait]
impl Data for DataService {
    type ExportVolumeStream = Chunks;
    type PullVolumeStream = transfer::Reports;
    type SendVolumeStream = Chunks;
    type PullStandbyStream = transfer::Reports;
    type SendStandbyStream = Chunks;
    type ReadFilesStream = Chunks;

    async fn create_volume(&self, request: Request<CreateVolumeRequest>) -> Reply<Done> {
        let CreateVolumeRequest {
            place,
            labels,
            driver_opts,
            driver,
        } = request.into_inner();
        let record = VolumeRecord {
            created_at: rpc::now().0,
            labels,
            driver_opts,
            plugin: driver,
            ..VolumeRecord::default()
        };
        let volumes = self.0.volumes.clone();
        blocking(move || volumes.create(&place.unwrap_or_default().name, &record))
            .await
            .map(done)
    }

    async fn export_volume(&self, request: Request<ExportVolumeRequest>) -> Reply<Chunks> {
        export::start(self.0.clone(), request.into_inner()).map(Response::new)
    }

    async fn import_volume(&self, request: Request<Streaming<DataChunk>>) -> Reply<VolumeReport> {
        let mut input = request.into_inner();
        let (place, _) = chunks::read_header(&mut input).await?;
        let (volumes, archive) = (self.0.volumes.clone(), ChunkReader::new(input));
        let archive = pacing::SpaceGuard::new(archive, volumes.clone(), volumes.dir().to_owned());
        let report = blocking(move || volumes.import(&place.name, archive)).await?;
        Ok(Response::new((&report).into()))
    }

    async fn pull_volume(&self, request: Request<PullVolumeRequest>) -> Reply<transfer::Reports> {
        Ok(Response::new(transfer::pull(
            self.0.clone(),
            request.into_inner(),
        )))
    }

    async fn send_volume(&self, request: Request<Streaming<DataChunk>>) -> Reply<Chunks> {
        transfer::send(&self.0.volumes, request)
            .await
            .map(Response::new)
    }

    async fn discard_copy(&self, request: Request<CopyName>) -> Reply<Done> {
        let CopyName { name, id } = request.into_inner();
        let (volumes, id) = (
            self.0.volumes.clone(),
            convert::copy_id(&id).map_err(invalid)?,
        );
        blocking(move || volumes.discard(&name, id)).await.map(done)
    }

    async fn pull_standby(&self, request: Request<StandbyRound>) -> Reply<transfer::Reports> {
        let reports = standby::pull(self.0.clone(), request.into_inner());
        Ok(Response::new(reports))
    }

    async fn send_standby(&self, request: Request<Streaming<DataChunk>>) -> Reply<Chunks> {
        standby::send(&self.0, request).await.map(Response::new)
    }

    async fn inspect_standby(&self, request: Request<StandbyNames>) -> Reply<StandbyInstants> {
        let instants = standby::inspect(&self.0, request.into_inner().names).await;
        instants.map(Response::new)
    }

    async fn change_standby(&self, request: Request<StandbyChange>) -> Reply<Done> {
        standby::change(&self.0, request.into_inner())
            .await
            .map(done)
    }

    async fn find_files(&self, request: Request<Digests>) -> Reply<Digests> {
        let mut found = request.into_inner();
        found
            .digests
            .retain(|digest| self.0.project_files.open(digest).is_ok());
        Ok(Response::new(found))
    }

    async fn put_files(&self, request: Request<Streaming<DataChunk>>) -> Reply<Done> {
        let mut input = request.into_inner();
        let (place, _) = chunks::read_header(&mut input).await?;
        self.0.project_files.put(&place.name, input).await.map(done)
    }

    async fn read_files(&self, request: Request<FilesRequest>) -> Reply<Chunks> {
        let mut file = self.0.project_files.open(&request.get_ref().digest)?;
        Ok(Response::new(chunks::produce(move |output| {
            output.buffered(|output| std::io::copy(&mut file, output).map(drop))
        })))
    }

    async fn fetch_files(&self, request: Request<FilesRequest>) -> Reply<Done> {
        self.0
            .project_files
            .fetch(&request.get_ref().digest)
            .await
            .map(done)
    }

    async fn fetch_image(&self, request: Request<ContainerSpec>) -> Reply<Done> {
        let spec = request.into_inner().try_into().map_err(invalid)?;
        // No task has this id, so the leader sends credentials only while it waits for this call.
        let fetched = self.0.images.for_task(&spec, TaskId(0)).await;
        fetched
            .map(done)
            .map_err(|error| Status::unavailable(error.to_string()))
    }
}
