//! `/events`.

use crate::protocol::{Filters, Request, Response, Result, response};
use crate::{Api, swarm};
use docker_types::system::{self, Actor};
use engine::events::Event;
use futures_util::{StreamExt, stream};
use jiff::Timestamp;
use std::sync::Arc;
use std::time::Duration;
use tokio_stream::wrappers::BroadcastStream;

/// Kinds of objects that a filter can name.
const KINDS: [&str; 8] = [
    "container",
    "image",
    "network",
    "volume",
    "service",
    "node",
    "secret",
    "config",
];

pub(super) async fn stream(api: &Api, request: &Request) -> Result<Response> {
    let filters = request.filters(&[&KINDS[..], &["type", "event", "label", "scope"]].concat())?;
    let (since, until) = (request.time("since")?, request.time("until")?);
    let (mut past, later) = api.engine.events().subscribe();
    let with_past = since.or(until).is_some();
    past.retain(|_| with_past);
    let (cluster_past, cluster_later) = swarm::cluster_events(api, with_past).await;
    past.extend(cluster_past.into_iter().map(Arc::new));
    past.sort_by_key(|event| event.at);
    let later = stream::select(
        BroadcastStream::new(later),
        cluster_later.map(Arc::new).map(Ok),
    );
    let mut events = stream::iter(past).map(Ok).chain(later);
    let (body, response) = response::stream(response::JSON);
    support::task::spawn(async move {
        loop {
            let left = until.map_or(Duration::MAX, |until| {
                until
                    .duration_since(Timestamp::now())
                    .try_into()
                    .unwrap_or_default()
            });
            let next = tokio::select! {
                biased;
                () = body.closed() => return,
                next = events.next() => next,
                () = tokio::time::sleep(left) => return,
            };
            // A client that has missed events is disconnected, so that it reads the state anew.
            let Some(Ok(event)) = next else { return };
            let is_in_time = since.is_none_or(|since| event.at >= since)
                && until.is_none_or(|until| event.at <= until);
            if is_in_time && matches(&filters, &event) {
                body.json(&describe(&event)).await;
            }
        }
    });
    Ok(response)
}

fn scope(event: &Event) -> &'static str {
    match event.kind {
        "service" | "node" | "secret" | "config" => "swarm",
        _ => "local",
    }
}

fn matches(filters: &Filters, event: &Event) -> bool {
    let attribute = |key| event.attributes.get(key).map_or("", String::as_str);
    let names = |kind: &str, value: &str| match (kind, event.kind) {
        ("image", "container" | "image") => {
            let image = attribute(if event.kind == "image" {
                "name"
            } else {
                "image"
            });
            value == event.id
                || value == image
                || image
                    .rsplit_once(':')
                    .is_some_and(|(repository, _)| repository == value)
        }
        _ => kind == event.kind && (event.id.starts_with(value) || attribute("name") == value),
    };
    filters.any("type", |kind| kind == event.kind)
        && filters.any("scope", |wanted| wanted == scope(event))
        && filters.any("event", |action| {
            action == event.action || event.action.split(':').next() == Some(action)
        })
        && filters.labels(&event.attributes)
        && KINDS
            .iter()
            .all(|kind| filters.any(kind, |value| names(kind, value)))
}

fn describe(event: &Event) -> system::Event {
    let has_old_fields = matches!(event.kind, "container" | "image");
    system::Event {
        kind: event.kind.into(),
        action: event.action.clone(),
        actor: Actor {
            id: event.id.clone(),
            attributes: event.attributes.clone(),
        },
        scope: scope(event).into(),
        time: event.at.as_second(),
        time_nano: i64::try_from(event.at.as_nanosecond()).unwrap_or(0),
        status: has_old_fields.then(|| event.action.clone()),
        id: has_old_fields.then(|| event.id.clone()),
        from: has_old_fields.then(|| event.attributes.get("image").cloned().unwrap_or_default()),
    }
}
