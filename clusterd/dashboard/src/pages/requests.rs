//! The latest failed and slow requests of a route.

use crate::session::{Session, reason};
use crate::view::parts::{self, Tone};
use crate::view::text;
use api::proto::{RequestFilter, RouteLogsRequest, RouteRequests};
use api::requests::format_latency;
use maud::{Markup, html};
use tonic::Status;

const LISTED: u32 = 10;
const NOTICES_MAX: usize = 3;
/// Proxies keep requests of this duration longer than others.
const SLOW_US: u64 = 1_000_000;

/// Returns a card for each kind, so that many failures don't hide the slow requests.
pub(super) async fn cards(session: &Session, url: &str, since: i64) -> Markup {
    let filter = |status_min, duration_min_us| RequestFilter {
        since,
        status_min,
        status_max: 0,
        duration_min_us,
    };
    // A WebSocket has the status 101, and lasts long without being slow.
    let (failed, slow) = tokio::join!(
        read(session, url, filter(500, 0)),
        read(session, url, filter(200, SLOW_US))
    );
    html! {
        (parts::card("failed", "Latest failed requests (5xx)", &list(failed)))
        (parts::card("slow", "Latest slow requests (1 s or more)", &list(slow)))
    }
}

async fn read(
    session: &Session,
    url: &str,
    filter: RequestFilter,
) -> Result<RouteRequests, Status> {
    let request = RouteLogsRequest {
        target: url.to_owned(),
        follow: false,
        tail: Some(LISTED),
        // With `since`, each busy node would add a notice about the ordinary requests that it has dropped.
        filter: Some(RequestFilter { since: 0, ..filter }),
    };
    let mut replies = session.read().route_logs(request).await?.into_inner();
    // So few requests fit into one reply.
    let mut found = replies.message().await?.unwrap_or_default();
    found.requests.retain(|request| filter.accepts(request));
    Ok(found)
}

fn list(found: Result<RouteRequests, Status>) -> Markup {
    let found = match found {
        Ok(found) => found,
        Err(status) => return parts::empty("Not available", reason(&status)),
    };
    let rows = html! {
        @for request in found.requests.iter().rev() {
            tr {
                td.reason { code { (request.method) " " (request.path) } div.muted { (request.error) } }
                td { (parts::badge(if request.status < 500 { Tone::Idle } else { Tone::Bad }, &request.status.to_string())) }
                td.number { (format_latency(request.duration_us)) }
                td { (text::ago(request.at)) }
                td { (request.client) " " small { "via " (request.node) } }
            }
        }
    };
    html! {
        @if found.requests.is_empty() { p.body.muted { "None in this time" } }
        @else { (parts::table(&["Request", "Status", "Duration", "Time", "Client"], &rows)) }
        @for notice in found.notices.iter().take(NOTICES_MAX) { p.more.muted { (api::findings::sentence(notice, '.')) } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::proto::RouteRequest;

    #[test]
    fn the_newest_request_comes_first_and_stays_text() {
        let request = |path: &str| RouteRequest {
            path: path.into(),
            error: "<b>".into(),
            ..RouteRequest::default()
        };
        let found = RouteRequests {
            requests: vec![request("/old"), request("/new<b>")],
            notices: vec!["node <b> is down".into(); 50],
        };
        let html = list(Ok(found)).into_string();
        assert!(html.find("/new").unwrap() < html.find("/old").unwrap());
        assert!(!html.contains("<b>"), "{html}");
        assert_eq!(html.matches("is down").count(), NOTICES_MAX);
    }
}
