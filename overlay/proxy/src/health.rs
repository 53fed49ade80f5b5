//! The routes whose requests keep failing.

use crate::{Symptom, active::ActiveRoute, lock, rules::streak::Streak, shared::Shared};
use futures_util::future::join_all;
use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// Maximum number of failing routes that are reported.
const ROUTES_MAX: usize = 64;
/// Time to connect to a back end that has failed. The daemon waits 2 s for the whole answer.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// The latest failures of a route. They last while the route and its back ends stay the same.
#[derive(Debug, Default)]
pub(crate) struct Health {
    /// True if there is a streak. Spares successful requests the lock.
    has_failed: AtomicBool,
    streak: Mutex<Option<Streak>>,
}

impl Health {
    pub fn note_success(&self) {
        if self.has_failed.load(Relaxed) {
            let mut streak = lock(&self.streak);
            *streak = None;
            self.has_failed.store(false, Relaxed);
        }
    }

    /// Notes the failure of a request that began at `start`.
    pub fn note_failure(&self, symptom: Symptom, start: Instant) {
        let mut streak = lock(&self.streak);
        *streak = Some(Streak::after(*streak, symptom, start, Instant::now()));
        self.has_failed.store(true, Relaxed);
    }

    fn verdict(&self, span_min: Duration) -> Option<Symptom> {
        lock(&self.streak)
            .as_ref()?
            .verdict(span_min, Instant::now())
    }
}

/// Returns the URLs of the failing routes. Ends the streaks of those whose back ends accept connections again.
pub(crate) async fn failing_routes(shared: &Shared) -> Vec<(String, Symptom)> {
    let table = shared.active.load_full();
    let routes = table
        .routes
        .values()
        .filter(|route| !route.pools.is_empty());
    let failing =
        routes.filter_map(|route| Some((route, route.health.verdict(shared.limits.failing)?)));
    let checked = failing.take(ROUTES_MAX).map(|(route, symptom)| async move {
        if symptom == Symptom::NoConnection && accepts(shared, route).await {
            route.health.note_success();
            return None;
        }
        Some((route.url.to_string(), symptom))
    });
    join_all(checked).await.into_iter().flatten().collect()
}

/// Connects to the back end whose turn it is.
async fn accepts(shared: &Shared, route: &ActiveRoute) -> bool {
    let pool = &route.pools[route.counters.next_turn() % route.pools.len()];
    let connecting = timeout(CONNECT_TIMEOUT, shared.connector.connect(&pool.backend));
    matches!(connecting.await, Ok(Ok(_)))
}
