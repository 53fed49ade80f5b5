//! Health checks of single containers. Unlike a task, an unhealthy container runs on.

use super::health_schedule;
use crate::record::{HealthResult, Status};
use crate::{Container, Engine};
use agent::shared::{Prober, health_probe};
use jiff::Timestamp;
use std::convert::Infallible;
use std::time::Duration;

/// Number of results that are kept, as in Docker.
const LOG_LEN: usize = 5;

impl Engine {
    /// Runs the container's checks until the future is dropped.
    pub(super) async fn check_health(&self, container: &Container) -> Infallible {
        let Some(probe) = health_probe(
            &container.record().config.spec,
            &images::ImageConfig::default(),
        ) else {
            return std::future::pending().await;
        };
        let started = container.record().state.started.unwrap_or_default();
        let age =
            |now: Timestamp| Duration::try_from(now.duration_since(started)).unwrap_or_default();
        let mut prober = Prober::default();
        loop {
            let mut state = container.record().state.health.clone().unwrap_or_default();
            let before = state.status;
            tokio::time::sleep(health_schedule::delay(
                &probe,
                before,
                age(Timestamp::now()),
            ))
            .await;
            if container.status() == Status::Paused {
                continue;
            }
            let start = Timestamp::now();
            let (exit_code, output) =
                match prober.check(self.runtime(), &container.id, &probe).await {
                    Ok((code, output)) => (code, String::from_utf8_lossy(&output).into_owned()),
                    Err(reason) => (-1, reason),
                };
            health_schedule::record(&probe, &mut state, exit_code == 0, age(start));
            let status = state.status;
            if state.log.len() >= LOG_LEN {
                state.log.pop_front();
            }
            state.log.push_back(HealthResult {
                start,
                end: Timestamp::now(),
                exit_code,
                output,
            });
            container.change(|record| record.state.health = Some(state));
            if status != before {
                self.publish(
                    container,
                    &format!("health_status: {}", status.as_str()),
                    &[],
                );
            }
        }
    }
}
