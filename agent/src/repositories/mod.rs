//! gRPC service through which this node works with repositories, for the leader.
//!
//! - `link` runs operations in the repository's process, and `loans` lets it reach the folder of another node.
//! - `save` makes a backup, and `restore` fills and switches copies. `snapshots` has the layout of a snapshot.
//! - `dump` saves and reads the output of a command, and `archive` the log of a database.
//! - `load` turns a dump into files, in a container of `isolated`.
//! - `state` saves and reads the snapshots of the cluster's state, and `state_layers` the layers of its images.
//!
//! Invariant: the node has a repository's secrets in memory only, and only during a call or while it archives a log there.

mod archive;
pub(crate) mod caches;
mod dump;
mod isolated;
mod link;
mod load;
mod loans;
mod restore;
mod save;
mod snapshots;
mod state;
mod state_layers;

pub use state::StateSnapshot;

use crate::node::context::NodeContext;
use crate::volumes::project_files::blocking;
use api::Streaming;
use api::proto::repositories_server::Repositories;
use api::proto::{
    ArchiveRequest, CheckRequest, CheckedRepository, DataChunk, Done, FillRequest,
    FlushArchiveRequest, FlushedArchive, FolderFingerprint, FolderLoan, LogArchive, OpenRequest,
    OpenedRepository, PruneRequest, PrunedRepository, ReadDumpRequest, RepositoryAccess,
    RepositoryFolder, RepositoryReport, SaveRequest, SaveStateInput, Snapshots, SwitchRequest,
    Switched,
};
use futures_util::stream::{BoxStream, StreamExt};
use link::{Link, Reporter};
use repository::{Check, List, Open, Prune, Reads};
use rpc::chunks::Chunks;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, watch};
use tokio::time::sleep;
use tokio_stream::wrappers::{ReceiverStream, WatchStream};
use tonic::{Request, Response, Status};

type Reply<T> = Result<Response<T>, Status>;
type Reports = ReceiverStream<Result<RepositoryReport, Status>>;

/// Number of backups that a node runs at a time, and the same for restores. Each needs some hundred MB of memory.
const AT_ONCE: usize = 2;
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// The service.
#[derive(Clone)]
pub struct RepositoryService(Arc<Worker>);

struct Worker {
    node: Arc<NodeContext>,
    backups: Semaphore,
    /// Separate, so that no restore waits for a backup.
    restores: Semaphore,
    /// Separate, so that no restore waits for the copy of a stack.
    clones: Semaphore,
    loans: loans::Loans,
    archives: archive::Archives,
}

impl RepositoryService {
    pub(crate) fn new(node: Arc<NodeContext>) -> Self {
        isolated::Isolated::collect(&node);
        Self(Arc::new(Worker {
            node,
            backups: Semaphore::new(AT_ONCE),
            restores: Semaphore::new(AT_ONCE),
            clones: Semaphore::new(1),
            loans: loans::Loans::default(),
            archives: archive::Archives::default(),
        }))
    }

    /// Runs work until its caller disconnects, and returns its progress and its last report.
    fn reported<F>(&self, work: impl FnOnce(Arc<Worker>, Reporter) -> F) -> Response<Reports>
    where
        F: Future<Output = Result<RepositoryReport, Status>> + Send + 'static,
    {
        let (reports, stream) = mpsc::channel(1);
        let (progress, mut latest) = watch::channel(RepositoryReport::default());
        let work = work(self.0.clone(), Reporter(progress.clone()));
        support::task::spawn(async move {
            let forward = async {
                while latest.changed().await.is_ok() {
                    let report = latest.borrow_and_update().clone();
                    let _ = reports.send(Ok(report)).await;
                    sleep(REPORT_INTERVAL).await;
                }
            };
            let result = tokio::select! {
                result = work => result,
                () = reports.closed() => return,
                () = forward => return,
            };
            drop(progress);
            let last = result.map(|last| RepositoryReport {
                is_done: true,
                ..last
            });
            // Fails if the caller has disconnected.
            let _ = reports.send(last).await;
        });
        Response::new(ReceiverStream::new(stream))
    }
}

/// Waits until fewer than [`AT_ONCE`] others run.
async fn turn<'s>(limit: &'s Semaphore, reporter: &Reporter) -> Option<SemaphorePermit<'s>> {
    if limit.available_permits() == 0 {
        reporter.show("waiting for other work of the node");
    }
    limit.acquire().await.ok()
}

fn invalid(error: impl ToString) -> Status {
    Status::invalid_argument(error.to_string())
}

#[tonic::async_trait]
impl Repositories for RepositoryService {
    type CheckStream = Reports;
    type PruneStream = Reports;
    type ReadDumpStream = Chunks;
    type SaveStream = Reports;
    type SaveStateStream = Reports;
    type FillStream = Reports;
    type ArchiveStream = BoxStream<'static, Result<LogArchive, Status>>;
    type LendFolderStream = ReceiverStream<Result<Done, Status>>;
    type UseFolderStream = Chunks;

    async fn open(&self, request: Request<OpenRequest>) -> Reply<OpenedRepository> {
        let OpenRequest { access, create } = request.into_inner();
        let link = Link::new(&self.0.node, access)?;
        let opened = link.ask(Open { create }).await?;
        Ok(Response::new(OpenedRepository {
            id: opened.id,
            is_new: opened.created,
            key: opened.key.0,
            region: opened.region,
        }))
    }

    async fn fingerprint(&self, request: Request<RepositoryFolder>) -> Reply<FolderFingerprint> {
        let config = loans::folder(&request.get_ref().location)?.join("config");
        let unreadable = |error| Status::not_found(format!("no repository there: {error}"));
        let bytes = blocking(move || std::fs::read(config).map_err(unreadable)).await?;
        let digest = data_encoding::HEXLOWER.encode(&Sha256::digest(bytes));
        Ok(Response::new(FolderFingerprint { digest }))
    }

    async fn list(&self, request: Request<RepositoryAccess>) -> Reply<Snapshots> {
        let link = Link::new(&self.0.node, Some(request.into_inner()))?;
        let all = link.ask(List::default()).await?;
        Ok(Response::new(Snapshots {
            snapshots: all.iter().map(snapshots::describe).collect(),
            troubles: Vec::new(),
        }))
    }

    async fn check(&self, request: Request<CheckRequest>) -> Reply<Reports> {
        let CheckRequest {
            access,
            read_data,
            is_scheduled,
        } = request.into_inner();
        let reads = if read_data {
            Reads::All
        } else if is_scheduled {
            Reads::DailyPart
        } else {
            Reads::NextPart
        };
        Ok(self.reported(|worker, reporter| async move {
            let link = Link::new(&worker.node, access)?;
            let checked = link.run(Check { reads }, &reporter).await?;
            Ok(RepositoryReport {
                checked: Some(CheckedRepository {
                    snapshots: checked.snapshots,
                    bytes: checked.bytes,
                    bytes_read: checked.bytes_read,
                }),
                ..RepositoryReport::default()
            })
        }))
    }

    async fn prune(&self, request: Request<PruneRequest>) -> Reply<Reports> {
        let PruneRequest { access, request } = request.into_inner();
        let request = request.unwrap_or_default();
        let prune = Prune {
            remove: request.snapshots,
            remove_damaged: request.damaged,
        };
        Ok(self.reported(|worker, reporter| async move {
            let pruned = Link::new(&worker.node, access)?
                .run(prune, &reporter)
                .await?;
            Ok(RepositoryReport {
                pruned: Some(PrunedRepository {
                    removed: pruned.removed,
                    bytes_before: pruned.bytes_before,
                    bytes_after: pruned.bytes_after,
                }),
                ..RepositoryReport::default()
            })
        }))
    }

    async fn read_dump(&self, request: Request<ReadDumpRequest>) -> Reply<Chunks> {
        let ReadDumpRequest {
            access,
            snapshot,
            name,
        } = request.into_inner();
        dump::read(Arc::new(Link::new(&self.0.node, access)?), snapshot, &name).map(Response::new)
    }

    async fn save(&self, request: Request<SaveRequest>) -> Reply<Reports> {
        Ok(self.reported(|worker, reporter| async move {
            let _turn = turn(&worker.backups, &reporter).await;
            let saved = save::run(
                (&worker.node, &worker.archives),
                request.into_inner(),
                &reporter,
            )
            .await?;
            Ok(RepositoryReport {
                saved: Some(saved),
                ..RepositoryReport::default()
            })
        }))
    }

    async fn save_state(&self, request: Request<Streaming<SaveStateInput>>) -> Reply<Reports> {
        Ok(self.reported(|worker, reporter| async move {
            let saved = state::save(&worker.node, request.into_inner(), &reporter).await?;
            Ok(RepositoryReport {
                saved: Some(saved),
                ..RepositoryReport::default()
            })
        }))
    }

    async fn fill(&self, request: Request<FillRequest>) -> Reply<Reports> {
        Ok(self.reported(|worker, reporter| async move {
            let limit = if request.get_ref().for_clone().is_none() {
                &worker.restores
            } else {
                &worker.clones
            };
            let _turn = turn(limit, &reporter).await;
            restore::fill(&worker.node, request.into_inner(), &reporter).await?;
            Ok(RepositoryReport::default())
        }))
    }

    async fn switch(&self, request: Request<SwitchRequest>) -> Reply<Switched> {
        let kept = restore::switch(&self.0.node.volumes, request.into_inner()).await?;
        Ok(Response::new(Switched { kept }))
    }

    async fn archive(&self, request: Request<ArchiveRequest>) -> Reply<Self::ArchiveStream> {
        let (reports, stop) = self
            .0
            .archives
            .start(&self.0.node, request.into_inner())
            .await?;
        let reports = WatchStream::new(reports).take_until(stop.cancelled_owned());
        Ok(Response::new(
            reports.map(|report| Ok((&report).into())).boxed(),
        ))
    }

    async fn flush_archive(&self, request: Request<FlushArchiveRequest>) -> Reply<FlushedArchive> {
        let FlushArchiveRequest { name, examine } = request.into_inner();
        self.0.archives.wait_for_start(&name).await;
        if examine {
            self.0.archives.examine(&name);
        }
        let at = self
            .0
            .archives
            .flush(&name)
            .await
            .ok_or_else(|| Status::aborted("the WAL can't be uploaded now"))?;
        Ok(Response::new(FlushedArchive { at }))
    }

    async fn catch_up_standby(
        &self,
        request: Request<api::proto::CatchUpRequest>,
    ) -> Reply<FlushedArchive> {
        let at = archive::standby::catch_up(&self.0.node, request.into_inner()).await?;
        Ok(Response::new(FlushedArchive { at }))
    }

    async fn end_archive(&self, request: Request<ArchiveRequest>) -> Reply<Done> {
        archive::end(&self.0.node, request.into_inner()).await?;
        Ok(Response::new(Done {}))
    }

    async fn lend_folder(&self, request: Request<FolderLoan>) -> Reply<Self::LendFolderStream> {
        self.0.loans.lend(request.into_inner()).map(Response::new)
    }

    async fn use_folder(&self, request: Request<Streaming<DataChunk>>) -> Reply<Chunks> {
        self.0.loans.serve(request).await.map(Response::new)
    }
}
