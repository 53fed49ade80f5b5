//! Periodically removes the builds of deploys that no release needs, and unused images that exceed the cache's size.

mod deploy_builds;
mod tight_disk;

pub use tight_disk::NodeCaches;

use engine::Engine;
use images::{CacheLimit, Pruned, Store};
use std::path::Path;
use std::time::{Duration, SystemTime};
use support::disk_space::Share;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(60);
/// Time after its last use for which an image is kept in any case.
const GRACE: Duration = Duration::from_secs(10 * 60);
const DEFAULT_CACHE: Share = Share {
    percent: 10,
    bytes_max: 10_000_000_000,
};

/// Returns the size of the cache in bytes, for the setting `--image-cache-gb`.
pub fn cache_bytes(gigabytes: Option<u32>, state_dir: &Path) -> u64 {
    match gigabytes {
        Some(gigabytes) => u64::from(gigabytes) * 1_000_000_000,
        None => DEFAULT_CACHE.of(state_dir),
    }
}

/// Collects now and after each interval, until `stop` is cancelled.
pub async fn run(store: Store, engine: Engine, bytes_max: u64, stop: CancellationToken) {
    while !stop.is_cancelled() {
        let (store, engine) = (store.clone(), engine.clone());
        match support::task::spawn_blocking(move || collect(&store, &engine, bytes_max)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(error = error.full(), "can't remove unused images"),
            Err(error) => tracing::error!(%error, "the removal of unused images failed"),
        }
        stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await;
    }
}

fn collect(store: &Store, engine: &Engine, bytes_max: u64) -> images::Result<()> {
    let limit = CacheLimit {
        bytes_max,
        grace: GRACE,
        now: SystemTime::now(),
    };
    let in_use = engine.images_to_keep();
    let builds = deploy_builds::collect(store, &in_use, deploy_builds::GRACE)?;
    announce(engine, &builds, "that an earlier deploy has built");
    let cached = store.collect(&in_use, &limit)?;
    announce(engine, &cached, "to stay within --image-cache-gb");
    // Keeps the steps of failed builds over a restart.
    store.sync()
}

/// Logs the removal of images, and publishes it as events.
fn announce(engine: &Engine, pruned: &Pruned, why: &str) {
    for removed in &pruned.removed {
        let Some(id) = removed.deleted.map(|id| id.to_string()) else {
            continue;
        };
        tracing::info!(image = id, "removed an unused image {why}");
        engine
            .events()
            .publish("image", "delete", &id, &[("name", &id)]);
    }
}
