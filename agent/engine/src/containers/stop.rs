//! Signals, stops and pauses, and waiting for a container's end.

use crate::record::{Record, Status};
use crate::{Container, Engine, Error, Result};
use api::model::STOP_GRACE_MS;
use runtime::Signal;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum wait for a killed container to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);

/// Condition of [`Container::wait`].
#[derive(Debug, Clone, Copy)]
pub enum WaitFor {
    NotRunning,
    NextExit,
    Removed,
}

impl Container {
    /// Returns a future of the exit code. The condition counts from this call on.
    pub fn wait(&self, condition: WaitFor) -> impl Future<Output = i32> + use<> {
        let mut records = self.record.subscribe();
        let exits = records.borrow().state.exits;
        async move {
            let is_met = |record: &Arc<Record>| match condition {
                _ if record.state.status == Status::Removed => true,
                WaitFor::NotRunning => {
                    record.state.exits != exits || !record.state.status.is_active()
                }
                WaitFor::NextExit => record.state.exits != exits,
                WaitFor::Removed => false,
            };
            // A container is dropped only after its removal, which meets each condition.
            records
                .wait_for(is_met)
                .await
                .map_or(-1, |record| record.state.exit_code)
        }
    }
}

impl Engine {
    /// Sends the stop signal, and kills the container after the grace period. Returns false if it didn't run.
    pub async fn stop(
        &self,
        container: &Container,
        signal: Option<Signal>,
        grace: Option<Duration>,
    ) -> Result<bool> {
        let record = container.record();
        let grace = grace.unwrap_or(Duration::from_millis(
            record.config.spec.stop_grace_ms.unwrap_or(STOP_GRACE_MS),
        ));
        let Some(ended) = self
            .signal(container, signal.unwrap_or(stop_signal(&record)), true)
            .await?
        else {
            return Ok(false);
        };
        if timeout(grace, ended).await.is_err() {
            self.kill(container, Signal::KILL).await?;
        }
        // The monitor holds the lock until it has saved the end, or has removed the container.
        drop(container.changing.lock().await);
        self.publish(container, "stop", &[]);
        Ok(true)
    }

    /// Sends a signal, and waits for the end after SIGKILL. Returns false if the container didn't run.
    pub async fn kill(&self, container: &Container, signal: Signal) -> Result<bool> {
        let record = container.record();
        let stops = [Signal::KILL, stop_signal(&record)].contains(&signal);
        let Some(ended) = self.signal(container, signal, stops).await? else {
            return Ok(false);
        };
        if signal == Signal::KILL && timeout(KILL_TIMEOUT, ended).await.is_err() {
            return Err(Error::Failed(format!(
                "container {} still runs after SIGKILL; it may wait for a disk or a network share",
                record.name
            )));
        }
        Ok(true)
    }

    /// Stops a container if it runs, and starts it.
    pub async fn restart(
        &self,
        container: &Arc<Container>,
        signal: Option<Signal>,
        grace: Option<Duration>,
    ) -> Result<()> {
        if container.record().is_task() {
            return self.restart_task(container, signal, grace).await;
        }
        container.lock().await?.is_restart = true;
        let stopped = self.stop(container, signal, grace).await;
        let started = self.start(container).await;
        container.changing.lock().await.is_restart = false;
        stopped.and(started)?;
        self.publish(container, "restart", &[]);
        Ok(())
    }

    /// Pauses or continues a container's processes.
    pub async fn set_paused(&self, container: &Container, paused: bool) -> Result<()> {
        let _lock = container.lock_own().await?;
        let (status, action, refusal) = match paused {
            true => (Status::Paused, "pause", "already paused"),
            false => (Status::Running, "unpause", "not paused"),
        };
        let record = container.running()?;
        if record.state.status == status {
            return Err(Error::Conflict(format!(
                "container {} is {refusal}",
                record.name
            )));
        }
        self.runtime().set_paused(&container.id, paused)?;
        container.change(|record| record.state.status = status);
        container.save_or_log().await;
        self.publish(container, action, &[]);
        Ok(())
    }

    /// Sends a signal to an active container, and returns a future of its end. `stops` suspends the restart policy.
    async fn signal(
        &self,
        container: &Container,
        signal: Signal,
        stops: bool,
    ) -> Result<Option<impl Future<Output = i32> + use<>>> {
        container.stop_requested.fetch_or(stops, Ordering::Relaxed);
        let _lock = match container.lock().await {
            Err(Error::NotFound(_)) => return Ok(None),
            lock => lock?,
        };
        let status = container.status();
        if !status.is_active() {
            return Ok(None);
        }
        // The service's restart policy applies to a task, whoever has stopped it.
        if stops && !container.record().is_task() {
            container.change(|record| {
                record.state.stopped_by_user = true;
                record.state.status = if status.has_process() {
                    Status::Running
                } else {
                    Status::Exited
                };
            });
            container.save_or_log().await;
        }
        // Before the signal: the end of a task is recorded without the lock.
        let ended = container.wait(WaitFor::NotRunning);
        if status.has_process() {
            if stops && status == Status::Paused {
                self.runtime().set_paused(&container.id, false)?;
            }
            match self.runtime().signal(container.runtime_id(), signal).await {
                // The supervisor has just removed the task's container.
                Err(runtime::Error::NotFound(_)) => return Ok(None),
                sent => sent?,
            }
            self.publish(
                container,
                "kill",
                &[("signal", &signal.number().to_string())],
            );
        }
        Ok(Some(ended))
    }
}

fn stop_signal(record: &Record) -> Signal {
    record
        .config
        .spec
        .stop_signal
        .as_deref()
        .and_then(|name| name.parse().ok())
        .unwrap_or(Signal::TERM)
}
