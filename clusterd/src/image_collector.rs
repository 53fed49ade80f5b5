//! Periodically removes the builds of deploys that no release needs, and unused images that exceed the cache's size.

mod deploy_builds;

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
    let in_use = engine.images_to_keep();
    let builds = deploy_builds::collect(store, &in_use)?.removed;
    let cached = store.collect(&in_use, &limit)?.removed;
    let builds = builds
        .iter()
        .map(|it| (it, "that an earlier deploy has built"));
    let cached = cached
        .iter()
        .map(|it| (it, "to stay within --image-cache-gb"));
    for (removed, why) in builds.chain(cached) {
        let Some(id) = removed.deleted.map(|id| id.to_string()) else {
            continue;
        };
        tracing::info!(image = id, "removed an unused image {why}");
        engine
            .events()
            .publish("image", "delete", &id, &[("name", &id)]);
    }
    // Keeps the steps of failed builds over a restart.
    store.sync()
}
