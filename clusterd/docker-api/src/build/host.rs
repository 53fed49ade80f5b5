//! Connects a build to the node's images and containers, and to its client.

use super::query;
use crate::protocol::{ApiError, Request, Result, response::BodySender};
use crate::{Api, image};
use api::model::{ContainerSpec, Mount, MountSource};
use builder::{Error, Host, Process, ProcessMount};
use images::{ImageId, ProgressFn, Reference};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Number of pieces of output, or of progress reports, that wait for the client.
const QUEUE_LEN: usize = 64;

/// The node, for one build. Its methods block.
pub(super) struct NodeHost {
    api: Arc<Api>,
    runtime: Handle,
    client: BodySender,
    container: ContainerSpec,
    network: String,
    /// Value of `X-Registry-Config`.
    credentials: String,
    always_pulls: bool,
    is_quiet: bool,
    has_cache_from: bool,
}

/// Returns the last message of a failed build. `docker` exits with the code.
pub(super) fn failure(message: &str, code: Option<i32>) -> Value {
    json!({ "error": message, "errorDetail": { "message": message, "code": code.unwrap_or(1) } })
}

impl NodeHost {
    pub fn new(api: &Arc<Api>, request: &Request, client: BodySender) -> Result<Self> {
        let network = request
            .param("networkmode")
            .filter(|name| *name != "default");
        Ok(Self {
            api: api.clone(),
            runtime: Handle::current(),
            client,
            container: query::container(request)?,
            network: network.unwrap_or("bridge").into(),
            credentials: request
                .header("x-registry-config")
                .unwrap_or_default()
                .into(),
            always_pulls: request.flag("pull"),
            is_quiet: request.flag("q"),
            has_cache_from: query::is_set(request, "cachefrom"),
        })
    }

    /// Sends the result of the build, in the words that clients parse.
    pub fn report(&self, result: builder::Result<ImageId>, tags: &[Reference]) {
        let id = match result {
            Ok(id) => id,
            Err(ref error @ Error::Dockerfile { code, .. }) => {
                return self.send(&failure(&error.to_string(), code));
            }
            Err(error) => return self.send(&failure(&error.to_string(), None)),
        };
        if self.has_cache_from {
            self.print("[Warning] --cache-from has no effect: builds use the node's own cache\n");
        }
        self.send(&json!({ "aux": { "ID": id } }));
        self.print(&format!("Successfully built {}\n", id.short()));
        for name in tags.iter().map(Reference::familiar) {
            self.api
                .engine
                .events()
                .publish("image", "tag", &id.to_string(), &[("name", &name)]);
            self.print(&format!("Successfully tagged {name}\n"));
        }
        if self.is_quiet {
            self.send(&json!({ "stream": format!("{id}\n") }));
        }
    }

    fn send(&self, message: &Value) {
        self.runtime.block_on(self.client.json(message));
    }
}

impl Host for NodeHost {
    fn print(&self, text: &str) {
        if !self.is_quiet {
            self.send(&json!({ "stream": text }));
        }
    }

    fn fetch(&self, name: &str, cancel: &CancellationToken) -> builder::Result<ImageId> {
        let (sender, mut reports) = tokio::sync::mpsc::channel(QUEUE_LEN);
        let progress: ProgressFn = Arc::new(move |report| drop(sender.try_send(report)));
        self.runtime.block_on(async {
            let mut fetching = Box::pin(self.api.image(name, &self.credentials, self.always_pulls, &progress));
            loop {
                tokio::select! {
                    biased;
                    () = cancel.cancelled() => return Err(Error::Cancelled),
                    Some(report) = reports.recv(), if !self.is_quiet => {
                        self.client.json(&image::progress_message(&report)).await;
                    }
                    fetched = &mut fetching => {
                        return Ok(fetched.map_err(|error| Error::Host(ApiError::from(error).message))?.id);
                    }
                }
            }
        })
    }

    fn run(
        &self,
        process: Process,
        output: &mut dyn FnMut(&[u8]),
        cancel: &CancellationToken,
    ) -> builder::Result<i32> {
        let step = engine::Step {
            rootfs: process.rootfs,
            network: process.network.unwrap_or_else(|| self.network.clone()),
            spec: ContainerSpec {
                command: Some(process.argv),
                env: process.env,
                user: Some(process.user).filter(|user| !user.is_empty()),
                working_dir: Some(process.working_dir),
                mounts: process.mounts.into_iter().map(mount).collect(),
                ..self.container.clone()
            },
        };
        let (sender, mut pieces) = tokio::sync::mpsc::channel::<bytes::Bytes>(QUEUE_LEN);
        let (api, cancel) = (self.api.clone(), cancel.clone());
        let running = self
            .runtime
            .spawn(async move { api.engine.run_step(step, sender, &cancel).await });
        while let Some(piece) = pieces.blocking_recv() {
            output(&piece);
        }
        let ended = self
            .runtime
            .block_on(running)
            .map_err(|error| Error::Host(error.to_string()))?;
        ended.map_err(|error| Error::Host(error.to_string()))
    }
}

fn mount(mount: ProcessMount) -> Mount {
    Mount {
        source: match mount.source {
            builder::MountSource::Bind(path) => MountSource::Bind(path.to_string_lossy().into()),
            builder::MountSource::Tmpfs(options) => MountSource::Tmpfs(options),
        },
        target: mount.target,
        read_only: mount.read_only,
        options: Default::default(),
    }
}
