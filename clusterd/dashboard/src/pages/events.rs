//! The events that the managers keep, the newest first.

use super::{Address, Page};
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::text;
use api::proto::{ClusterEvent, EventsRequest};
use maud::{Markup, html};
use tonic::Status;

pub(super) fn main(address: &Address) -> Markup {
    let search = html! {
        form action="events" role="search" {
            input type="search" name="search" value=(address.query.get("search")) placeholder="Search events" aria-label="Search events";
        }
    };
    html! { (parts::heading(None, "Events", &html! {}, &search)) (parts::detail()) }
}

pub(super) async fn detail(session: &Session, address: &Address) -> Result<Markup, Status> {
    let search = address.query.get("search").to_lowercase();
    let mut stream = session
        .read()
        .events(EventsRequest::default())
        .await?
        .into_inner();
    let mut events = Vec::new();
    while let Some(event) = stream.message().await? {
        if matches(&event, &search) {
            events.push(event);
        }
    }
    events.reverse();
    let (shown, pager) = parts::paged(address, &events);
    let rows = html! { @for event in shown { (row(event)) } };
    Ok(html! {
        div.card id="events" {
            @if events.is_empty() { (parts::empty(if search.is_empty() { "No events" } else { "No event matches" }, "")) }
            @else { (parts::table(&["Object", "Event", "Time", "Node", "By", "Message"], &rows)) (pager) }
        }
    })
}

/// Returns true if each word of the search, in lower case, is in some field of the event.
fn matches(event: &ClusterEvent, search: &str) -> bool {
    let fields = [
        &event.kind,
        &event.name,
        &event.action,
        &event.node,
        &event.actor,
        &event.stack,
        &event.message,
    ];
    let is_found = |word: &str| {
        fields
            .iter()
            .any(|field| field.to_lowercase().contains(word))
    };
    search.split_whitespace().all(is_found)
}

fn tone(action: &str) -> Tone {
    let has = |words: &[&str]| action.split(' ').any(|word| words.contains(&word));
    match () {
        () if has(&["failed", "rejected", "down", "unhealthy", "lost"]) => Tone::Bad,
        () if has(&["paused", "pending", "undone", "skipped"]) => Tone::Warn,
        () if has(&["running", "ready", "completed", "complete", "succeeded"]) => Tone::Good,
        () => Tone::Idle,
    }
}

fn row(event: &ClusterEvent) -> Markup {
    let name = event.name.as_str();
    let url = match event.kind.as_str() {
        _ if event.action == "removed" => None,
        "node" => Some(Page::Node.url_of(name)),
        "stack" => Some(Page::Stack.url_of(name)),
        "service" => Some(Page::Service.url_of(name)),
        "task" => name
            .rsplit_once('.')
            .map(|(service, _)| Page::Service.url_of(service)),
        "volume" => Some(Page::Volumes.url_of("")),
        _ => None,
    };
    html! {
        tr id={ "event-" (event.revision) "-" (event.kind) "-" (name) "-" (event.action) } {
            td { small.kind { (event.kind) } " " @if let Some(url) = url { a href=(url) { (name) } } @else { (name) } }
            td {
                (parts::badge(tone(&event.action), &event.action))
            }
            td { (text::ago(event.at)) }
            td { (event.node) }
            td { @if !event.actor.is_empty() { small { (event.actor) } } }
            td.reason {
                @if !event.message.is_empty() { (parts::prose(&event.message)) }
                @else if let Some(code) = event.exit_code { "exit code " (code) }
                @if event.count > 1 { " " small { (event.count) " times, first " (text::ago(event.first_at)) } }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_needs_all_of_its_words() {
        let event = ClusterEvent {
            name: "Shop_web.1".into(),
            action: "failed".into(),
            ..ClusterEvent::default()
        };
        assert!(matches(&event, "") && matches(&event, "failed shop"));
        assert!(!matches(&event, "failed blog"));
    }
}
