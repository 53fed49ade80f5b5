//! Health checks of single containers. Unlike a task, an unhealthy container runs on.

use crate::record::{HealthResult, HealthStatus, Status};
use crate::{Container, Engine};
use agent::shared::{Health, Prober, Verdict, health_probe};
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
        let (mut health, mut prober) = (Health::new(probe, rpc::now()), Prober::default());
        loop {
            tokio::time::sleep(Duration::from_millis(health.delay_ms(rpc::now()))).await;
            if container.status() == Status::Paused {
                continue;
            }
            let start = Timestamp::now();
            let (exit_code, output) = match prober
                .check(self.runtime(), &container.id, health.probe())
                .await
            {
                Ok((code, output)) => (code, String::from_utf8_lossy(&output).into_owned()),
                Err(reason) => (-1, reason),
            };
            let mut state = container.record().state.health.clone().unwrap_or_default();
            let before = state.status;
            let status = match health.on_result(exit_code == 0, rpc::now()) {
                Verdict::Healthy => HealthStatus::Healthy,
                Verdict::Unhealthy => HealthStatus::Unhealthy,
                Verdict::Failing => before,
            };
            state.status = status;
            state.failures = health.failures();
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
