//! One build of a BuildKit client. Its calls arrive in any order, and meet in a [`Build`].
//!
//! | call | effect |
//! | --- | --- |
//! | `Control.Solve` | names the session and the image; answered after `Return` |
//! | `Control.Status` | gets the progress until then |
//! | `LLBBridge.Solve` | has the options; answered when the image is built and named |
//! | `LLBBridge.Return` | brings the client's verdict |
//!
//! A client that needs no result of its own puts the options into `Control.Solve`, and makes no calls to the bridge.

use super::file_sync::Blocking;
use super::frontend::{self, Frontend};
use super::host::NodeHost;
use super::messages::{
    Data, Detail, FrontendRequest, Progress, RpcStatus, SolveRequest, SolveResponse,
};
use super::rendezvous::PATIENCE;
use super::vertexes::Vertexes;
use super::{grpc, query};
use crate::Api;
use crate::protocol::ApiError;
use builder::{Built, DockerfileError};
use bytes::Bytes;
use futures_util::{Stream, stream};
use images::{ImageId, Reference};
use prost::Message;
use serde::Serialize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::runtime::Handle;
use tokio::sync::{SetOnce, mpsc};
use tokio_util::io::{StreamReader, SyncIoBridge};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// Number of progress messages that wait for the client.
const QUEUE_LEN: usize = 256;
/// Largest Dockerfile that is sent back with an error, which travels in a header.
const EXCERPT_BYTES_MAX: usize = 64 << 10;

pub(super) struct Build {
    /// Cancelled when `Control.Solve` has ended, for whatever reason.
    pub cancel: CancellationToken,
    request: SetOnce<SolveRequest>,
    verdict: SetOnce<Option<RpcStatus>>,
    progress: mpsc::Sender<Bytes>,
    /// Present until `Control.Status` takes it.
    unread: Mutex<Option<mpsc::Receiver<Bytes>>>,
    /// Keeps an unnamed image for the builds that use it as a context.
    built: Mutex<Option<Built>>,
}

impl Default for Build {
    fn default() -> Self {
        let (progress, unread) = mpsc::channel(QUEUE_LEN);
        Self {
            cancel: CancellationToken::new(),
            request: SetOnce::new(),
            verdict: SetOnce::new(),
            progress,
            unread: Mutex::new(Some(unread)),
            built: Mutex::default(),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Build {
    /// Answers `Control.Solve`.
    pub async fn solve(
        self: Arc<Self>,
        api: Arc<Api>,
        request: SolveRequest,
    ) -> Result<SolveResponse, Status> {
        let first = self.request.set(request.clone());
        first.map_err(|_| Status::already_exists("another build has the same id"))?;
        let _end = self.cancel.clone().drop_guard();
        if request
            .definition
            .as_ref()
            .is_some_and(|graph| !graph.ops.is_empty())
        {
            return Err(only_dockerfiles());
        }
        let failure = if request.frontend.is_empty() {
            self.verdict.wait().await.clone()
        } else {
            let SolveRequest {
                frontend,
                options,
                inputs,
                ..
            } = request.clone();
            self.clone()
                .run(
                    api,
                    FrontendRequest {
                        frontend,
                        options,
                        inputs,
                    },
                )
                .await?;
            None
        };
        let built = lock(&self.built).take();
        if let Some(status) = failure {
            return Err(to_status(&status));
        }
        let mut exported = std::collections::BTreeMap::new();
        if let Some(built) = built {
            let names = request.exporter_options.get("name").cloned();
            exported.extend(names.map(|names| ("image.name".into(), names)));
            for key in ["containerimage.digest", "containerimage.config.digest"] {
                exported.insert(key.into(), built.id.to_string());
            }
        }
        Ok(SolveResponse { exported })
    }

    /// Answers `LLBBridge.Return`.
    pub fn conclude(&self, error: Option<RpcStatus>) {
        // Only the first verdict counts.
        let _ = self.verdict.set(error);
    }

    /// Returns the encoded messages of `Control.Status`.
    pub fn progress(self: Arc<Self>) -> Result<impl Stream<Item = Bytes> + use<>, Status> {
        let unread = lock(&self.unread).take();
        let unread =
            unread.ok_or_else(|| Status::already_exists("the build's progress has a reader"))?;
        Ok(stream::unfold(
            (self, unread),
            |(build, mut unread)| async {
                let message = tokio::select! {
                    biased;
                    message = unread.recv() => message?,
                    () = build.cancel.cancelled() => return None,
                };
                Some((message, (build, unread)))
            },
        ))
    }

    /// Queues progress, and blocks while the reader is behind. Without a reader, a full queue drops it.
    fn report(&self, blocking: &Blocking, progress: &Progress) {
        if let Err(mpsc::error::TrySendError::Full(message)) =
            self.progress.try_send(grpc::encode(progress))
            && lock(&self.unread).is_none()
        {
            let sending = self.progress.send(message);
            blocking
                .runtime
                .block_on(blocking.cancel.run_until_cancelled(sending));
        }
    }

    /// Builds and names the image. Dropping the future cancels the build.
    pub async fn run(
        self: Arc<Self>,
        api: Arc<Api>,
        call: FrontendRequest,
    ) -> Result<ImageId, Status> {
        // The second frontend only selects another parser, as `# syntax=` does.
        if !["dockerfile.v0", "gateway.v0"].contains(&call.frontend.as_str()) {
            return Err(only_dockerfiles());
        }
        let request = tokio::time::timeout(PATIENCE, self.request.wait()).await;
        let request =
            request.map_err(|_| Status::not_found("the client has not started the build"))?;
        let refused = |error: ApiError| Status::unknown(error.message);
        let Frontend {
            mut options,
            settings,
            upload,
        } = frontend::parse(&call.options, &call.inputs).map_err(refused)?;
        check_policy(request, upload.is_some())?;
        let session = api.buildkit.sessions.get(&request.session).await?;
        let tags = tags(request).map_err(refused)?;
        (options.tags, options.project) = (tags.clone(), session.project.clone());
        let upload = match upload {
            Some(path) => Some(session.upload(&path).await?),
            None => None,
        };
        let blocking = Blocking {
            runtime: Handle::current(),
            cancel: self.cancel.child_token(),
        };
        let _cancel_on_reset = blocking.cancel.clone().drop_guard();
        let (build, waiter) = (self.clone(), blocking.clone());
        let display = Vertexes::new(&request.id, move |progress| {
            build.report(&waiter, &progress)
        });
        let host = NodeHost {
            _work: api.engine.volumes().begin_background_work(),
            api,
            blocking,
            display: Box::new(display),
            session: Some(session),
            settings,
        };
        let built = support::task::spawn_blocking(move || {
            let builder = &host.api.builder;
            let prepared = match upload {
                Some(pieces) => builder.prepare(&mut reader(pieces), options)?,
                None => builder.prepare_from_folders(&host, options)?,
            };
            host.build(prepared, &tags)
        });
        let built = built
            .await
            .map_err(|error| Status::internal(error.to_string()))?;
        let built = built.map_err(|error| failure(&error))?;
        Ok(lock(&self.built).insert(built).id)
    }
}

fn only_dockerfiles() -> Status {
    Status::unknown(
        "clusterd builds only Dockerfiles; for other input, use a builder of `docker buildx create`",
    )
}

/// Refuses a build whose sources a policy restricts. For a context from standard input, buildx names a session also without one.
fn check_policy(request: &SolveRequest, is_upload: bool) -> Result<(), Status> {
    if request.policy.is_empty() && (request.policy_session.is_empty() || is_upload) {
        return Ok(());
    }
    Err(Status::unknown(
        "clusterd does not apply source policies such as Dockerfile.rego; use a builder of `docker buildx create`, or --policy disabled=true",
    ))
}

/// Returns the names of the image. Refuses other outputs than an image on the node.
fn tags(request: &SolveRequest) -> Result<Vec<Reference>, ApiError> {
    let others = request.exporters.iter().map(|exporter| &exporter.name);
    let mut kinds = others.chain([&request.exporter]);
    if let Some(kind) = kinds.find(|kind| !["", "moby", "image"].contains(&kind.as_str())) {
        return Err(ApiError::unsupported(format!(
            "clusterd does not support --output type={kind}; build an image, and use `docker cp` or `docker save`"
        )));
    }
    let names = request.exporter_options.get("name").into_iter();
    let names = names.flat_map(|names| names.split(','));
    names
        .filter(|name| !name.is_empty())
        .map(query::tag)
        .collect()
}

/// Returns the bytes of an upload, for a blocking thread.
fn reader(messages: grpc::Messages) -> impl std::io::Read + Send {
    let pieces = stream::try_unfold(messages, |mut messages| async {
        let piece = messages
            .next::<Data>()
            .await
            .map_err(std::io::Error::other)?;
        std::io::Result::Ok(piece.map(|piece| (piece.data, messages)))
    });
    SyncIoBridge::new(StreamReader::new(Box::pin(pieces)))
}

fn to_status(status: &RpcStatus) -> Status {
    let code = Some(Code::from(status.code)).filter(|code| *code != Code::Ok);
    let details = status.encode_to_vec().into();
    Status::with_details(code.unwrap_or(Code::Unknown), &status.message, details)
}

/// BuildKit's `errdefs.Source`, from which a client prints the lines around an error.
#[derive(Serialize)]
struct Excerpt<'a> {
    info: SourceFile<'a>,
    ranges: [Range; 1],
}

#[derive(Serialize)]
struct SourceFile<'a> {
    filename: &'a str,
    /// Content in Base64.
    data: String,
}

#[derive(Serialize)]
struct Range {
    start: Position,
    end: Position,
}

#[derive(Clone, Copy, Serialize)]
struct Position {
    line: usize,
}

fn failure(error: &builder::Error) -> Status {
    match error {
        builder::Error::Dockerfile {
            file,
            content,
            error: DockerfileError::Line { line, problem, .. },
            ..
        } if content.len() <= EXCERPT_BYTES_MAX => {
            let at = Position { line: *line };
            let excerpt = Excerpt {
                info: SourceFile {
                    filename: file,
                    data: data_encoding::BASE64.encode(content.as_bytes()),
                },
                ranges: [Range { start: at, end: at }],
            };
            to_status(&RpcStatus {
                code: Code::Unknown.into(),
                message: problem.clone(),
                details: vec![Detail {
                    type_url: "github.com/moby/buildkit/errdefs.Source+json".into(),
                    value: serde_json::to_vec(&excerpt).unwrap_or_default().into(),
                }],
            })
        }
        _ => Status::unknown(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_with_a_source_policy_is_refused() {
        // The fields 15 and 12 of BuildKit's message.
        let [session, rules] =
            [b"\x7a\x01s", b"\x62\x01r"].map(|bytes| SolveRequest::decode(&bytes[..]).unwrap());
        assert!(check_policy(&session, false).is_err() && check_policy(&rules, true).is_err());
        assert!(check_policy(&session, true).is_ok());
        assert!(check_policy(&SolveRequest::default(), false).is_ok());
    }
}
