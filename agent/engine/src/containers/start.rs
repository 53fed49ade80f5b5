//! Start of a container.

use crate::container::Pending;
use crate::error::blocking;
use crate::record::{HealthState, Status};
use crate::{Container, Engine, Error, Result};
use agent::shared::{SharedNamespaces, health_probe};
use jiff::Timestamp;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Exit code of a container that couldn't start, unless its program was the cause.
const NOT_STARTED: i32 = 128;

impl Engine {
    /// Starts a container. Returns false if it runs already.
    pub async fn start(&self, container: &Arc<Container>) -> Result<bool> {
        if container.record().is_task() && container.status().has_process() {
            return Ok(false);
        }
        let mut pending = container.lock_own().await?;
        match container.status() {
            Status::Paused => {
                return Err(Error::Conflict(
                    "cannot start a paused container, try unpause instead".into(),
                ));
            }
            Status::Running | Status::Restarting => return Ok(false),
            _ => {}
        }
        pending.is_restart = false;
        pending.backoff = Duration::ZERO;
        container.change(|record| record.state.restarts = 0);
        let started = self.start_locked(container, &mut pending).await;
        if started.is_err() && container.record().config.auto_remove {
            self.destroy(container, &mut pending, true).await?;
        }
        started.map(|()| true)
    }

    /// Starts the container's process and its monitor. After an error, the status is unchanged.
    pub(super) async fn start_locked(
        &self,
        container: &Arc<Container>,
        pending: &mut Pending,
    ) -> Result<()> {
        let mut exit_code = NOT_STARTED;
        let started = self.launch(container, pending, &mut exit_code).await;
        match &started {
            Ok(()) => {
                self.publish(container, "start", &[]);
                self.monitor(container);
            }
            Err(error) => {
                pending.attachments.clear();
                self.release(&container.id).await;
                container.change(|record| {
                    record.state.exit_code = exit_code;
                    record.state.exits += 1;
                    record.state.error = error.to_string();
                });
            }
        }
        container.save_or_log().await;
        started
    }

    async fn launch(
        &self,
        container: &Container,
        pending: &mut Pending,
        exit_code: &mut i32,
    ) -> Result<()> {
        let record = container.record();
        let (network, files) = tokio::join!(self.join_network(&record), self.mount(container));
        let ((network, sandbox), mut files) = (network?, files?);
        let mut launch = record.launch(&container.dir);
        if let Some(sandbox) = &sandbox {
            for link in &record.config.links {
                self.add_link(link, &record.name, sandbox, &mut launch.spec)?;
            }
        }
        let health = health_probe(&launch.spec, &launch.image).map(|_| HealthState::default());
        let pid_of = |id: &String| Ok::<_, Error>(self.find(id)?.running()?.state.pid);
        let shared = SharedNamespaces {
            pid: record.config.pid_of.as_ref().map(pid_of).transpose()?,
            ipc: record.config.ipc_of.as_ref().map(pid_of).transpose()?,
        };
        let engine = self.clone();
        let ((mut shim, mut config), held) = blocking(move || {
            launch.enter(&mut files, shared, engine.volumes())?;
            engine.provide_docker_folders(&launch.dir, &launch.spec);
            Ok((launch.configure(&files, &network)?, network.held))
        })
        .await?;
        if let Some(mounts) = config.mounts_mut()
            && record.config.without_shm
        {
            // A mount of the user at /dev/shm has another source.
            mounts.retain(|mount| mount.source().as_deref() != Some(Path::new("shm")));
        }
        shim.raw_output = true;
        shim.terminal_size = record.config.terminal_size;
        let started = self
            .runtime()
            .run_attached(shim, config, held, pending.attachments.len())
            .await;
        if let Err(runtime::Error::Start { code, .. }) = &started {
            *exit_code = *code;
        }
        let (started, attachments) = started?;
        for (client, attachment) in pending.attachments.drain(..).zip(attachments) {
            // Fails if the client has disconnected.
            let _ = client.send(attachment);
        }
        container.change(|record| {
            let state = &mut record.state;
            state.status = Status::Running;
            state.pid = started.pid;
            state.started = Timestamp::from_millisecond(started.at_ms).ok();
            state.stopped_by_user = false;
            state.oom_killed = false;
            state.error.clear();
            state.sandbox = sandbox;
            state.health = health;
        });
        Ok(())
    }
}
