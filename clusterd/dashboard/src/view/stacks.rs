//! All stacks as a table.

use super::parts::{self, Tone};
use super::{services, text};
use crate::pages::Page;
use crate::pages::data::ServiceView;
use api::model::ReleaseResult;
use api::proto::ReleaseRow;
use maud::{Markup, html};

/// Largest number of URLs that a row shows.
const URLS_MAX: usize = 3;

pub struct StackView<'a> {
    pub name: &'a str,
    pub services: Vec<&'a ServiceView>,
    /// Absent for a stack without releases.
    pub newest: Option<ReleaseRow>,
}

/// Returns a card with the stacks; nothing without any.
pub fn card(stacks: &[StackView<'_>]) -> Markup {
    let rows = html! {
        @for stack in stacks {
            tr id={ "stack-" (stack.name) } {
                td { (parts::named(Page::Stack, stack.name)) }
                td { (state(stack)) }
                td { (addresses(stack)) }
                td { @if let Some(newest) = &stack.newest { (release(newest)) } }
            }
        }
    };
    html! {
        @if !stacks.is_empty() { (parts::card("stacks", "Stacks", &parts::table(&["Stack", "State", "URL", "Release"], &rows))) }
    }
}

/// Returns the state of the service that needs the most attention.
fn state(stack: &StackView<'_>) -> Markup {
    let worst = stack.services.iter().min_by_key(|view| {
        let (tone, _) = services::state(view);
        // A job that has completed says nothing about the site.
        (view.service.spec.job && tone >= Tone::Good, tone)
    });
    let stopped = stack
        .services
        .iter()
        .filter(|view| view.service.is_stopped())
        .count();
    html! {
        @if let Some(view) = worst { (services::badge(view)) }
        @if (1..stack.services.len()).contains(&stopped) { " " span.muted { (stopped) " stopped" } }
    }
}

/// Returns links to the routes, or else the published ports.
fn addresses(stack: &StackView<'_>) -> Markup {
    let specs = stack.services.iter().map(|view| &view.service.spec);
    let mut all: Vec<String> = specs
        .clone()
        .flat_map(|spec| spec.served_routes())
        .map(|route| route.url())
        .collect();
    if all.is_empty() {
        all = specs.flat_map(services::ports).collect();
    }
    html! {
        @for address in all.iter().take(URLS_MAX) { div { (services::route_link(address)) } }
        @if all.len() > URLS_MAX { div.muted { "and " (all.len() - URLS_MAX) " more" } }
    }
}

fn release(newest: &ReleaseRow) -> Markup {
    if let Some(running) = newest.returned_to
        && newest.is_undone()
    {
        return html! { (running) " " span.muted { "· " (newest.number) " was undone " (text::ago(newest.at)) } };
    }
    html! {
        (newest.number) " "
        @if newest.outcome() != ReleaseResult::Succeeded { (super::releases::badge(newest)) " " }
        span.muted { "· " (text::ago(newest.at)) }
    }
}
