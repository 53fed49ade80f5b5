//! Metrics of routes: the counters of this node's proxy, and the cluster's certificates.

use super::text::{Histogram, Text};
use manager::metrics::ClusterMetrics;
use overlay::proxy::{DURATION_BOUNDS_MS, Metrics};
use std::time::Duration;

/// Names of the classes in [`overlay::proxy::RouteMetrics::responses`].
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

pub fn write(text: &mut Text, proxy: &Metrics) {
    text.single(proxy)
        .gauge(
            "clusterd_proxy_open_connections",
            "Number of open connections of clients.",
            |it| it.open_connections,
        )
        .counter(
            "clusterd_proxy_connections_total",
            "Accepted connections.",
            |it| it.accepted_connections,
        )
        .counter(
            "clusterd_proxy_refused_connections_total",
            "Connections that were closed because of a limit.",
            |it| it.refused_connections,
        )
        .counter(
            "clusterd_proxy_failed_handshakes_total",
            "Failed TLS handshakes.",
            |it| it.failed_handshakes,
        )
        .gauge(
            "clusterd_proxy_active_requests",
            "Number of requests in progress.",
            |it| it.requests_in_progress,
        )
        .counter(
            "clusterd_proxy_unrouted_requests_total",
            "Requests without a route.",
            |it| it.unrouted_requests,
        );

    let classes = proxy.routes.iter().flat_map(|route| {
        let counts = CLASSES.into_iter().zip(route.responses);
        counts
            .map(move |(class, count)| ([route.url.as_str(), route.service.as_str(), class], count))
    });
    text.table(["route", "service", "code"], classes).counter(
        "clusterd_route_requests_total",
        "Ended requests by the class of their status.",
        |count| *count,
    );

    let routes = proxy.routes.iter().map(|it| ([&it.url, &it.service], it));
    text.table(["route", "service"], routes)
        .histogram(
            "clusterd_route_request_duration_seconds",
            "Time from a request to the end of its response.",
            |it| Histogram {
                bounds_ms: &DURATION_BOUNDS_MS,
                counts: &it.durations,
                sum: Duration::from_micros(it.duration_sum_us),
            },
        )
        .counter(
            "clusterd_route_request_bytes_total",
            "Bytes in the bodies of requests.",
            |it| it.request_bytes,
        )
        .counter(
            "clusterd_route_response_bytes_total",
            "Bytes in the bodies of responses.",
            |it| it.response_bytes,
        )
        .counter(
            "clusterd_route_backend_errors_total",
            "Failed attempts at tasks, including those that were retried.",
            |it| it.backend_errors,
        )
        .gauge(
            "clusterd_route_backends",
            "Number of tasks that receive requests.",
            |it| it.backends,
        )
        .gauge(
            "clusterd_route_waiting_requests",
            "Number of requests that wait for a task.",
            |it| it.waiting,
        );
}

pub fn write_certificates(text: &mut Text, cluster: &ClusterMetrics) {
    let rows = cluster
        .certificates
        .iter()
        .map(|(host, end)| ([host], *end));
    text.table(["host"], rows).gauge(
        "clusterd_certificate_expiry_timestamp_seconds",
        "End of the host's certificate, or 0 without one.",
        |end| end.unwrap_or_default(),
    );
}
