//! Connects a build to the node's images and containers, and to its client.

use super::display::Display;
use super::file_sync::{Blocking, DiffCopy};
use super::query::Settings;
use super::session::Session;
use crate::Api;
use crate::protocol::ApiError;
use api::message;
use api::model::{ContainerSpec, Mount, MountSource, registry_of};
use builder::{Built, Download, Error, Event, Host, Prepared, Process, ProcessMount, Step, Wanted};
use engine::StepEnd;
use images::{ImageId, ProgressFn, Reference};
use runtime::logs::Stream;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Number of pieces of output, or of progress reports, that wait for the client.
const QUEUE_LEN: usize = 64;

/// The node, for one build. Its methods block.
pub(super) struct NodeHost {
    pub api: Arc<Api>,
    pub blocking: Blocking,
    pub display: Box<dyn Display>,
    pub session: Option<Session>,
    pub settings: Settings,
    pub _work: agent::shared::BackgroundWork,
}

/// An entry of `X-Registry-Config`.
#[derive(Serialize)]
#[serde(untagged)]
enum Login {
    Password { username: String, password: String },
    Token { identitytoken: String },
}

impl NodeHost {
    /// Runs a build, and announces its image.
    pub fn build(&self, prepared: Prepared, tags: &[Reference]) -> builder::Result<Built> {
        let built = prepared.run(self, &self.blocking.cancel)?;
        let (events, id) = (self.api.engine.events(), built.id.to_string());
        for name in tags.iter().map(Reference::familiar) {
            events.publish("image", "tag", &id, &[("name", &name)]);
        }
        self.display.built(built.id, tags);
        Ok(built)
    }

    /// Returns the credentials for an image in the form of `X-Registry-Config`.
    fn credentials(&self, name: &str) -> builder::Result<String> {
        let Settings {
            credentials,
            always_pulls,
            ..
        } = &self.settings;
        // The client may have to run a credential helper, which is slow.
        let is_needed = || *always_pulls || self.api.images.describe(name).is_err();
        let session = self.session.as_ref();
        let Some(session) = session.filter(|_| credentials.is_empty() && is_needed()) else {
            return Ok(credentials.clone());
        };
        let registry = registry_of(name);
        let host = if registry == "docker.io" {
            "registry-1.docker.io"
        } else {
            registry
        };
        let found = self
            .blocking
            .wait(session.credentials(host))?
            .unwrap_or_default();
        let login = match (found.username, found.secret) {
            (username, identitytoken) if username.is_empty() => Login::Token { identitytoken },
            (username, password) => Login::Password { username, password },
        };
        let json = serde_json::to_vec(&BTreeMap::from([(registry, login)])).unwrap_or_default();
        Ok(data_encoding::BASE64URL.encode(&json))
    }
}

impl Host for NodeHost {
    fn report(&self, step: &Step<'_>, event: Event<'_>) {
        self.display.step(step, event);
    }

    fn warn(&self, text: &str) {
        self.display.warn(text);
    }

    fn secret(&self, id: &str) -> builder::Result<Option<Vec<u8>>> {
        match (self.settings.secrets.get(id), &self.session) {
            (None, Some(session)) => self.blocking.wait(session.secret(id)),
            (secret, _) => Ok(secret.cloned()),
        }
    }

    fn forward_agent(
        &self,
        id: &str,
        listener: UnixListener,
        stop: CancellationToken,
    ) -> builder::Result<bool> {
        let Some(session) = self.session.clone() else {
            return Ok(false);
        };
        if !self.blocking.wait(session.has_agent(id))? {
            return Ok(false);
        }
        let _context = self.blocking.runtime.enter();
        let listener = listener
            .set_nonblocking(true)
            .and_then(|()| tokio::net::UnixListener::from_std(listener))
            .map_err(|error| {
                Error::Host(format!("can't listen for the SSH agent {id}: {error}"))
            })?;
        support::task::spawn(
            stop.run_until_cancelled_owned(session.forward_agent(id.into(), listener)),
        );
        Ok(true)
    }

    fn open_folder(&self, wanted: &Wanted<'_>) -> builder::Result<Box<dyn Download + '_>> {
        let session = self.session.as_ref();
        let session = session.ok_or_else(|| Error::Host("the build has no session".into()))?;
        Ok(Box::new(DiffCopy::open(
            session,
            self.blocking.clone(),
            wanted,
        )?))
    }

    fn fetch(&self, name: &str, cancel: &CancellationToken) -> builder::Result<ImageId> {
        let own = name.parse::<Reference>().ok();
        let is_in = |list: &[Reference]| {
            let mut pairs = own
                .iter()
                .flat_map(|own| list.iter().map(move |it| (own, it)));
            pairs.any(|(own, it)| {
                (it.registry(), it.repository()) == (own.registry(), own.repository())
            })
        };
        let refusal = |reason: &str| {
            let (command, name) = (&self.settings.allow_command, name.replace('\'', ""));
            Error::Host(format!(
                "the image {name} {reason}; an administrator admits it with `{command} --allow 'image:{name}'`"
            ))
        };
        let (foreign, given) = (
            self.settings.foreign_images.as_deref(),
            self.settings.given_images.as_deref(),
        );
        // The start of an id names any image of the node.
        let is_id = name.starts_with("sha256:") || name.bytes().all(|b| b.is_ascii_hexdigit());
        if foreign.is_some_and(|it| is_id || is_in(it)) {
            return Err(refusal("belongs to another stack"));
        }
        // So does a digest, behind any name.
        let needs_registry = given.map_or(foreign.is_some() && name.contains('@'), |it| !is_in(it));
        let (sender, mut reports) = mpsc::channel(QUEUE_LEN);
        let progress: ProgressFn = Arc::new(move |report| drop(sender.try_send(report)));
        let (api, credentials) = (self.api.clone(), self.credentials(name)?);
        let (image, renew) = (
            name.to_owned(),
            self.settings.always_pulls || needs_registry,
        );
        let fetching = async move { api.image(&image, &credentials, renew, &progress).await };
        let runtime = &self.blocking.runtime;
        let mut fetching =
            runtime.spawn(cancel.clone().run_until_cancelled_owned(Box::pin(fetching)));
        let fetched = loop {
            let next = runtime.block_on(async {
                tokio::select! {
                    biased;
                    Some(report) = reports.recv() => Ok(report),
                    fetched = &mut fetching => Err(fetched),
                }
            });
            match next {
                Ok(report) => self.display.pull(name, &report),
                Err(fetched) => break fetched.map_err(|error| Error::Host(error.to_string()))?,
            }
        };
        self.display.pulled(name);
        let fetched = fetched.ok_or(Error::Cancelled)?;
        match fetched.map_err(|error| ApiError::from(error).message) {
            Ok(image) => Ok(image.id),
            Err(reason) if needs_registry => Err(refusal(&format!(
                "doesn't come from its registry ({reason})"
            ))),
            Err(reason) => Err(Error::Host(reason)),
        }
    }

    fn check_address(&self, address: IpAddr) -> Result<(), String> {
        let address = address.to_canonical();
        let is_closed = self.settings.given_images.is_some();
        let is_own = || UdpSocket::bind((address, 0)).is_ok();
        match address {
            IpAddr::V4(it) if it.is_link_local() => Err(format!(
                "{address} is a link-local address, such as those of metadata services; use RUN wget"
            )),
            // The node also reaches its own programs and all its containers.
            _ if self.settings.lacks_power
                && ((is_closed && !api::model::is_public_address(address)) || is_own()) =>
            {
                Err(format!(
                    "a commit may add files only from public addresses of other machines, and not from {address}; use RUN wget"
                ))
            }
            _ => Ok(()),
        }
    }

    fn run(
        &self,
        process: Process,
        output: &dyn Fn(Event<'_>),
        cancel: &CancellationToken,
    ) -> builder::Result<i32> {
        let network = process.network.or_else(|| self.settings.network.clone());
        if self.settings.lacks_power
            && !matches!(network.as_deref(), None | Some("none" | "bridge"))
        {
            return Err(Error::Host(
                message!(
                    "a commit may not choose the network of its build";
                    "an administrator admits that with {command}" => any_stack_power()
                )
                .to_string(),
            ));
        }
        let step = engine::Step {
            rootfs: process.rootfs,
            network: network.unwrap_or_else(|| "bridge".into()),
            spec: ContainerSpec {
                command: Some(process.argv),
                env: process.env,
                user: Some(process.user).filter(|user| !user.is_empty()),
                working_dir: Some(process.working_dir),
                mounts: process.mounts.into_iter().map(mount).collect(),
                ..self.settings.container.clone()
            },
        };
        let (sender, mut pieces) = mpsc::channel(QUEUE_LEN);
        let (api, stop, runtime) = (self.api.clone(), cancel.clone(), &self.blocking.runtime);
        let running = runtime.spawn(async move { api.engine.run_step(step, sender, &stop).await });
        while let Some((stream, data)) = pieces.blocking_recv() {
            let (is_stderr, data) = (stream == Stream::Stderr, data.as_slice());
            output(Event::Output { is_stderr, data });
        }
        match runtime.block_on(running) {
            Ok(Ok(StepEnd::Exited(code))) => Ok(code),
            Ok(Ok(StepEnd::OutOfMemory(code))) => Err(Error::OutOfMemory { code }),
            Ok(Ok(StepEnd::DiskAlmostFull)) => {
                let node = &self.api.hostname;
                let problem = message!(
                    "the command was stopped before it filled the disk of node {node}";
                    "enlarge the disk, or see what takes its space with {command}" => df(node)
                );
                Err(Error::Host(problem.to_string()))
            }
            _ if cancel.is_cancelled() => Err(Error::Cancelled),
            Ok(Err(error)) => Err(Error::Host(error.to_string())),
            Err(error) => Err(Error::Host(error.to_string())),
        }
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
