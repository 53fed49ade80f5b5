//! Start of the engine: takes over the containers of an earlier clusterd, or restarts them after a reboot.

use crate::record::{Record, Status};
use crate::{Container, Engine, Error, Parts, RestartPolicy, Result};
use agent::shared::Owner;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

/// File in the run folder that tells a restart of clusterd from a reboot.
const STARTED_MARKER: &str = "engine-started";

impl Engine {
    /// Starts the engine. Running containers are not affected.
    // Boxed, so that the engine is compiled with this crate.
    pub fn open(parts: Parts) -> BoxFuture<'static, Result<Self>> {
        Box::pin(Self::new(parts).recover())
    }

    async fn recover(self) -> Result<Self> {
        let names = self.dir_names();
        for id in &names {
            if Owner::of_folder(id) == Some(Owner::Engine) {
                self.load(id.clone()).await;
            }
        }
        let mut alive = self.runtime().list().await?;
        alive.retain(|found| found.pid.is_some() && found.exit.is_none());
        let (running, others): (Vec<_>, Vec<_>) =
            self.containers().into_iter().rev().partition(|container| {
                container.status().has_process()
                    && alive.iter().any(|found| found.id == container.id)
            });
        // Before any start, which could take the address of a running container.
        for container in &running {
            // Ends the pause of an interrupted commit. Fails if the container has just ended.
            let _ = self
                .runtime()
                .set_paused(&container.id, container.status() == Status::Paused);
            if let Err(error) = self.adopt_network(&container.record()).await {
                tracing::error!(container = %container.id, %error, "can't take over the container's network");
            }
        }
        self.networks().finish_adoption().await;
        running.iter().for_each(|container| self.monitor(container));
        let marker = self.parts.run_dir.join(STARTED_MARKER);
        for container in &others {
            self.resume(container, !marker.exists()).await;
        }
        fs::write(&marker, "").map_err(Error::io("write", &marker))?;
        for task in names
            .iter()
            .filter_map(|name| Owner::of_folder(name)?.task())
        {
            self.load_ended_task(task);
        }
        self.resume_docker_folders();
        Ok(self)
    }

    async fn load(&self, id: String) {
        let dir = self.dir(&id);
        match Record::load(&dir) {
            Ok(record) => drop(self.table().insert(id, Container::new(record, dir))),
            // The rest of an interrupted creation, removal or build.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.release_process(&id).await;
                let engine = self.clone();
                support::task::spawn_blocking(move || engine.remove_dir(&dir));
            }
            Err(error) => {
                tracing::error!(path = %dir.record().display(), %error, "can't read a container; its files stay as they are")
            }
        }
    }

    async fn adopt_network(&self, record: &Record) -> Result<()> {
        if record.state.sandbox.is_none() {
            return Ok(());
        }
        let held = self.runtime().held_fds(&record.id).await?;
        self.networks().adopt(&record.id, held).await
    }

    /// Continues a container that has no process.
    async fn resume(&self, container: &Arc<Container>, is_reboot: bool) {
        let record = container.record();
        self.volumes().defer_unmounts(&container.dir);
        if record.state.status.has_process() {
            self.on_exit(container, self.runtime().wait(&container.id).await.ok())
                .await;
            if container.status() != Status::Exited {
                return;
            }
        }
        // Undoes a start that the earlier daemon didn't finish.
        self.release(&container.id).await;
        if is_reboot
            && record.config.restart == RestartPolicy::Always
            && container.status() == Status::Exited
        {
            container.change(|record| record.state.status = Status::Restarting);
        }
        if container.status() == Status::Restarting {
            self.restart_later(
                container,
                &mut *container.changing.lock().await,
                Duration::ZERO,
            );
        }
    }
}
