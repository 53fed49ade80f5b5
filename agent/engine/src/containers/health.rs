//! Health checks of single containers. Unlike a task, an unhealthy container runs on.

use super::health_schedule;
use crate::record::{HealthState, Status};
use crate::{Container, Engine};
use agent::shared::{Prober, health_probe};
use jiff::Timestamp;

impl Engine {
    /// Runs the container's checks until the future is dropped.
    pub(super) async fn check_health(&self, container: &Container) -> ! {
        let Some(probe) = health_probe(
            &container.record().config.spec,
            &images::ImageConfig::default(),
        ) else {
            std::future::pending().await
        };
        let started = container.record().state.started.unwrap_or_default();
        // A clock that was set back must not prolong the start period.
        let age = |now: Timestamp| now.duration_since(started).unsigned_abs();
        let mut prober = Prober::default();
        loop {
            let mut state = container.record().state.health.clone().unwrap_or_default();
            tokio::time::sleep(health_schedule::delay(
                &probe,
                state.status,
                age(Timestamp::now()),
            ))
            .await;
            if container.status() == Status::Paused {
                continue;
            }
            let result = prober
                .check(self.runtime(), container.runtime_id(), &probe)
                .await;
            health_schedule::record(&probe, &mut state, result.exit_code == 0, age(result.start));
            state.add(result);
            self.set_health(container, state);
        }
    }

    /// Stores a container's health, and publishes a change of its status.
    pub(super) fn set_health(&self, container: &Container, health: HealthState) {
        let (status, mut before) = (health.status, None);
        container.change(|record| before = record.state.health.replace(health));
        if status != before.unwrap_or_default().status {
            self.publish(
                container,
                &format!("health_status: {}", status.as_str()),
                &[],
            );
        }
    }
}
