//! The requests of routes as series of a store.
//!
//! A route has one series for its requests and errors, and one for each four buckets of latency. Only those with a count are
//! stored. The series [`NODE`] has the seconds that were measured.

use super::file::{Key, NODE, Values};
use super::store::{Query, Store};
use api::proto::{AgentRequests, Requests};
use overlay::proxy::{LATENCY_BUCKETS, RouteMetrics};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The bits of a key that number the series of one route.
const PART: Key = 0x1f;
const _: () = assert!(LATENCY_BUCKETS as Key / 4 <= PART);

/// Requests by the URL of their route.
pub(super) type ByRoute = BTreeMap<String, Requests>;

fn key(url: &str) -> Key {
    let digest = Sha256::digest(url);
    let key = Key::from_le_bytes(std::array::from_fn(|at| digest[at]));
    key.max(PART + 1) & !PART
}

/// Returns the requests between two readings of the proxy's counters. Routes without any are left out.
pub(super) fn between(before: &[RouteMetrics], now: &[RouteMetrics]) -> ByRoute {
    let before: BTreeMap<_, _> = before
        .iter()
        .map(|it| ((&it.url, &it.service), it))
        .collect();
    let (zero, total) = (RouteMetrics::default(), |it: &RouteMetrics| {
        it.responses.iter().sum::<u64>()
    });
    let of_route = |now: &RouteMetrics| {
        // The counters of a new route or a new proxy began at 0.
        let then = before.get(&(&now.url, &now.service)).copied();
        let then = then
            .filter(|then| total(then) <= total(now))
            .unwrap_or(&zero);
        let latencies = now.latencies.iter().map(|(bucket, count)| {
            (
                *bucket,
                count.saturating_sub(*then.latencies.get(bucket).unwrap_or(&0)),
            )
        });
        let requests = Requests {
            count: total(now) - total(then),
            errors: now.responses[4].saturating_sub(then.responses[4]),
            latencies: latencies.filter(|(_, count)| *count > 0).collect(),
            ..Requests::default()
        };
        (requests.count > 0).then(|| (now.url.clone(), requests))
    };
    now.iter().filter_map(of_route).collect()
}

/// Returns the series of one step.
pub(super) fn series(seconds: f32, routes: &ByRoute) -> BTreeMap<Key, Values> {
    let mut series = BTreeMap::from([(NODE, Values([seconds.round(), 0.0, 0.0, 0.0]))]);
    for (url, requests) in routes {
        let key = key(url);
        series.insert(
            key,
            Values([requests.count as f32, requests.errors as f32, 0.0, 0.0]),
        );
        for (bucket, count) in requests.latencies.range(..LATENCY_BUCKETS) {
            let values = series.entry(key + 1 + Key::from(bucket / 4)).or_default();
            values.0[*bucket as usize % 4] = *count as f32;
        }
    }
    series
}

/// Returns the requests of some routes.
pub(super) fn read(store: &Store, query: &Query, urls: &[String]) -> AgentRequests {
    let routes = urls
        .iter()
        .map(|url| (key(url), (url.clone(), Requests::default())));
    let mut routes: BTreeMap<Key, (String, Requests)> = routes.collect();
    let mut points: BTreeMap<i64, Requests> = BTreeMap::new();
    store.read(query, Key::MAX, |at, key, Values(values)| {
        let point = points.entry(at).or_insert_with(|| Requests {
            at,
            ..Requests::default()
        });
        if key == NODE {
            point.measured_s = point.measured_s.saturating_add(values[0] as u32);
        } else if let Some((_, total)) = routes.get_mut(&(key & !PART)) {
            let counts = values.map(|count| count as u64);
            let mut more = Requests::default();
            match (key & PART) as u32 {
                0 => [more.count, more.errors, _, _] = counts,
                part => more.latencies.extend(
                    (4 * (part - 1)..)
                        .zip(counts)
                        .filter(|(_, count)| *count > 0),
                ),
            }
            point.add(&more);
            total.add(&more);
        }
    });
    let measured_s = points
        .values()
        .fold(0, |sum, it| it.measured_s.saturating_add(sum));
    let routes = routes.into_values();
    AgentRequests {
        points: points.into_values().collect(),
        routes: routes
            .map(|(url, total)| {
                (
                    url,
                    Requests {
                        measured_s,
                        ..total
                    },
                )
            })
            .collect(),
    }
}
