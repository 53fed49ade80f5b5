//! Waits for a container's end, and then restarts, removes or keeps it.

use crate::container::Pending;
use crate::record::{HealthStatus, State, Status};
use crate::{Container, Engine, files, restart};
use jiff::Timestamp;
use runtime::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

/// Exit code of a container whose end nobody has recorded, as in Docker.
const LOST: i32 = 255;

impl Engine {
    pub(super) fn monitor(&self, container: &Arc<Container>) {
        let (engine, container) = (self.clone(), container.clone());
        support::task::spawn(async move {
            let exit = tokio::select! {
                exit = engine.runtime().wait(&container.id) => exit,
                never = engine.check_health(&container) => match never {},
            };
            engine.on_exit(&container, exit.ok()).await;
        });
    }

    /// Records the end of a container. `exit` is absent after a reboot.
    pub(super) async fn on_exit(&self, container: &Arc<Container>, exit: Option<ExitStatus>) {
        let mut pending = container.changing.lock().await;
        self.release(&container.id).await;
        container.change(|record| {
            let state = &mut record.state;
            record_exit(state, exit);
            if !state.stopped_by_user
                && record
                    .config
                    .restart
                    .restarts(state.exit_code, state.restarts)
            {
                state.status = Status::Restarting;
            }
        });
        let ran_for = self.publish_exit(container);
        if container.record().config.auto_remove && !pending.is_restart {
            if let Err(error) = self.destroy(container, &mut pending, true).await {
                tracing::error!(container = %container.id, %error, "can't remove a container that has ended");
            }
            return;
        }
        container.save_or_log().await;
        if container.status() == Status::Restarting {
            self.restart_later(container, &mut pending, ran_for);
        } else if !pending.is_restart {
            files::unmount(container).await;
        }
    }

    /// Publishes the end of a container, and returns how long it has run.
    pub(super) fn publish_exit(&self, container: &Container) -> Duration {
        let state = &container.record().state;
        let ran_for = state
            .finished
            .zip(state.started)
            .map(|(end, start)| end.duration_since(start).unsigned_abs());
        let ran_for = ran_for.unwrap_or_default();
        if state.oom_killed {
            self.publish(container, "oom", &[]);
        }
        self.publish(
            container,
            "die",
            &[
                ("exitCode", &state.exit_code.to_string()),
                ("execDuration", &ran_for.as_secs().to_string()),
            ],
        );
        ran_for
    }

    /// Starts a restarting container after its backoff. Tries again if that fails: after a reboot, a network of the cluster
    /// or a linked container may not be there yet.
    pub(super) fn restart_later(
        &self,
        container: &Arc<Container>,
        pending: &mut Pending,
        ran_for: Duration,
    ) {
        pending.backoff = restart::backoff(pending.backoff, ran_for);
        let (engine, container, delay) = (self.clone(), container.clone(), pending.backoff);
        let exits = container.record().state.exits;
        support::task::spawn(async move {
            tokio::time::sleep(delay).await;
            let mut pending = container.changing.lock().await;
            let record = container.record();
            if record.state.status != Status::Restarting || record.state.exits != exits {
                return;
            }
            if !record
                .config
                .restart
                .restarts(record.state.exit_code, record.state.restarts)
            {
                container.change(|record| record.state.status = Status::Exited);
                return container.save_or_log().await;
            }
            container.change(|record| record.state.restarts += 1);
            if let Err(error) = engine.start_locked(&container, &mut pending).await {
                tracing::warn!(container = %record.name, %error, "can't restart the container");
                engine.restart_later(&container, &mut pending, Duration::ZERO);
            }
        });
    }
}

pub(super) fn record_exit(state: &mut State, exit: Option<ExitStatus>) {
    state.status = Status::Exited;
    state.pid = 0;
    state.sandbox = None;
    state.exits += 1;
    state.exit_code = LOST;
    state.finished = Some(Timestamp::now());
    if let Some(health) = &mut state.health {
        health.status = HealthStatus::Unhealthy;
    }
    if let Some(exit) = exit {
        state.exit_code = exit.code;
        state.oom_killed = exit.oom_killed;
        state.error = exit.message.unwrap_or_default();
        state.finished = Timestamp::from_millisecond(exit.finished_at_ms).ok();
    }
}
