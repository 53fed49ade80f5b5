//! Metrics for Prometheus: `--metrics-addr`.
//!
//! Each scrape reads the current values, so an object that is gone leaves no series, and nothing runs between scrapes. Each
//! node reports its own parts. Only the leader reports the cluster's objects, so that sums over all nodes are right.
//!
//! `server` answers requests, and `text` writes the format. The other modules each describe one group of metrics; a change of
//! them belongs in `docs/reference/metrics.md`, too.

mod cluster;
mod consensus;
mod data;
mod machine;
mod routes;
mod server;
mod tasks;
mod text;
mod volume_sizes;

pub use server::Listener;

use agent::TaskMeters;
use agent::shared::Volumes;
use api::proto::DaemonInfo;
use futures_util::future::BoxFuture;
use std::time::Duration;
use text::Text;
use tokio::task::JoinError;
use volume_sizes::VolumeSizes;

/// Timeout of the proxy's answer.
const PROXY_BOUND: Duration = Duration::from_secs(2);

/// The parts of a node that run at the time of a scrape.
pub struct Sources {
    pub info: DaemonInfo,
    pub volumes: Volumes,
    pub tasks: Option<TaskMeters>,
    pub proxy: Option<BoxFuture<'static, Option<overlay::proxy::Metrics>>>,
    pub manager: Option<BoxFuture<'static, manager::metrics::Metrics>>,
}

/// Returns all metrics in Prometheus's text format.
async fn scrape(sources: Sources, sizes: VolumeSizes) -> Result<String, JoinError> {
    let Sources {
        info,
        volumes,
        tasks,
        proxy,
        manager,
    } = sources;
    let (proxy, manager) = tokio::join!(
        async { tokio::time::timeout(PROXY_BOUND, proxy?).await.ok()? },
        async { Some(manager?.await) },
    );
    support::task::spawn_blocking(move || {
        let mut text = Text::default();
        machine::write(&mut text, &info);
        if let Some(tasks) = tasks {
            tasks::write(&mut text, &info.hostname, &tasks.read());
        }
        data::write_sizes(&mut text, &info.hostname, &sizes.get(&volumes));
        if let Some(proxy) = proxy {
            routes::write(&mut text, &proxy);
        }
        if let Some(manager) = manager {
            consensus::write(&mut text, &manager, !info.manager.is_empty());
            if let Some(objects) = &manager.cluster {
                cluster::write(&mut text, objects);
                data::write(&mut text, objects);
                routes::write_certificates(&mut text, objects);
            }
        }
        text.finish()
    })
    .await
}
