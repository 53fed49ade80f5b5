//! Events of the cluster, in Docker's words.

use super::local_node;
use crate::Api;
use api::convert;
use api::proto::{ClusterEvent, EventsRequest};
use engine::events::Event;
use futures_util::stream::{self, BoxStream, StreamExt};
use jiff::Timestamp;
use std::collections::BTreeMap;

/// Action that stands for [`ClusterEvent::starts_update`].
const UPDATE_STARTED: &str = "update started";

/// Past events, and a stream of all later ones.
type Subscription = (Vec<Event>, BoxStream<'static, Event>);

/// Subscribes to the events of services, nodes, secrets and configs. There are none unless this node is a manager.
pub(crate) async fn cluster_events(api: &Api, with_past: bool) -> Subscription {
    if local_node::get(api)
        .await
        .is_ok_and(|node| local_node::is_manager(&node))
    {
        match subscribe(api, with_past).await {
            Ok(events) => return events,
            Err(status) => tracing::warn!("can't read the cluster's events: {}", status.message()),
        }
    }
    (Vec::new(), stream::empty().boxed())
}

/// Reads this manager's own history, which needs no quorum and outlasts elections.
async fn subscribe(api: &Api, with_past: bool) -> tonic::Result<Subscription> {
    let mut request = EventsRequest {
        follow: false,
        after_revision: None,
        only_new: !with_past,
    };
    let mut past = Vec::new();
    if with_past {
        let mut history = api
            .control()
            .events(local_node::stale(request))
            .await?
            .into_inner();
        while let Some(event) = history.message().await? {
            request.after_revision = Some(event.revision);
            past.extend(translate(event));
        }
    }
    request.follow = true;
    let later = api
        .control()
        .events(local_node::stale(request))
        .await?
        .into_inner();
    Ok((
        past,
        later
            .flat_map(|event| stream::iter(event.map(translate).unwrap_or_default()))
            .boxed(),
    ))
}

/// Returns Docker's events for one of the cluster. The start of an update has a second one, as in Swarm.
fn translate(event: ClusterEvent) -> Vec<Event> {
    let start = event.starts_update.then(|| ClusterEvent {
        action: UPDATE_STARTED.into(),
        ..event.clone()
    });
    [event]
        .into_iter()
        .chain(start)
        .filter_map(convert_one)
        .collect()
}

fn convert_one(event: ClusterEvent) -> Option<Event> {
    let kind = ["service", "node", "secret", "config"]
        .into_iter()
        .find(|kind| *kind == event.kind)?;
    let action = match event.action.as_str() {
        // The runs of a scheduled job don't change the service.
        action if action.starts_with("run ") => return None,
        "created" | "joined" => "create",
        "removed" => "remove",
        _ => "update",
    };
    let change = match event.action.as_str() {
        state @ ("ready" | "down" | "unknown") => Some(("state.new", state)),
        "activated" => Some(("availability.new", "active")),
        "paused" => Some(("availability.new", "pause")),
        "drained" => Some(("availability.new", "drain")),
        "promoted" => Some(("desiredrole.new", "manager")),
        "demoted" => Some(("desiredrole.new", "worker")),
        UPDATE_STARTED => Some(("updatestate.new", "updating")),
        "update paused" => Some(("updatestate.new", "paused")),
        "update completed" => Some(("updatestate.new", "completed")),
        "rollback started" => Some(("updatestate.new", "rollback_started")),
        "rollback paused" => Some(("updatestate.new", "rollback_paused")),
        "rollback completed" => Some(("updatestate.new", "rollback_completed")),
        _ => None,
    };
    let mut attributes = BTreeMap::from([("name".to_owned(), event.name.clone())]);
    attributes.extend(change.map(|(key, value)| (key.to_owned(), value.to_owned())));
    Some(Event {
        kind,
        action: action.to_owned(),
        // All kinds of ids have the same text form. Events of secrets and configs have only a name.
        id: convert::service_id(&event.id).map_or(event.name, |id| id.to_string()),
        attributes,
        at: Timestamp::from_millisecond(event.at).ok()?,
    })
}
