//! Removal of a container.

use crate::container::Pending;
use crate::error::blocking;
use crate::record::Status;
use crate::{Container, Engine, Error, Result};
use runtime::Signal;
use std::{fs, io};

impl Engine {
    /// Removes a container or a task. `force` kills a running one, and `with_volumes` removes its anonymous volumes.
    pub async fn remove(
        &self,
        container: &Container,
        force: bool,
        with_volumes: bool,
    ) -> Result<()> {
        let record = container.record();
        if force {
            self.kill(container, Signal::KILL).await?;
        }
        let mut pending = match container.lock().await {
            // Its end has removed it.
            Err(Error::NotFound(_)) => return Ok(()),
            lock => lock?,
        };
        if container.status().is_active() {
            return Err(Error::Conflict(format!(
                "cannot remove container \"/{}\": container is running: stop the container before removing or force remove",
                container.record().name
            )));
        }
        if record.is_task() {
            self.forget_task(container);
            return Ok(());
        }
        self.destroy(container, &mut pending, with_volumes).await
    }

    /// Removes a container that has no process. Its files are deleted in the background.
    pub(super) async fn destroy(
        &self,
        container: &Container,
        pending: &mut Pending,
        with_volumes: bool,
    ) -> Result<()> {
        let (engine, record, dir) = (self.clone(), container.record(), container.dir.clone());
        blocking(move || {
            engine.volumes().release(&dir)?;
            match fs::remove_file(dir.record()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => removed.map_err(Error::io("remove", dir.path()))?,
            }
            for name in record
                .state
                .anonymous_volumes
                .iter()
                .filter(|_| with_volumes)
            {
                if let Err(error) = engine.remove_volume(name, false) {
                    tracing::info!(%error, "an anonymous volume outlives its container");
                }
            }
            support::task::spawn_blocking(move || engine.remove_dir(&dir));
            Ok(())
        })
        .await?;
        pending.attachments.clear();
        self.forget(container);
        Ok(())
    }

    pub(super) fn forget(&self, container: &Container) {
        if self.table().remove(&container.id).is_some() {
            self.publish(container, "destroy", &[]);
        }
        container.change(|record| record.state.status = Status::Removed);
    }
}
