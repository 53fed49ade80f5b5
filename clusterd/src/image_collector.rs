//! Removes unused images that exceed the cache's size, periodically.

use engine::Engine;
use images::{CacheLimit, Store};
use std::time::{Duration, SystemTime};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(60);
/// Time after its last use for which an image is kept in any case.
const GRACE: Duration = Duration::from_secs(10 * 60);

/// Collects now and after each interval, until `stop` is cancelled.
pub async fn run(store: Store, engine: Engine, cache_gb: u32, stop: CancellationToken) {
    let bytes_max = u64::from(cache_gb) * 1_000_000_000;
    while !stop.is_cancelled() {
        let (store, engine) = (store.clone(), engine.clone());
        match tokio::task::spawn_blocking(move || collect(&store, &engine, bytes_max)).await {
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
    let pruned = store.collect(&engine.images_in_use(), &limit)?;
    for id in pruned.removed.iter().filter_map(|removed| removed.deleted) {
        let id = id.to_string();
        tracing::info!(
            image = id,
            "removed an unused image to stay within --image-cache-gb"
        );
        engine
            .events()
            .publish("image", "delete", &id, &[("name", &id)]);
    }
    // Keeps the steps of failed builds over a restart.
    store.sync()
}
