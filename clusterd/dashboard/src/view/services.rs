//! Services as a table, and the state of one.

use super::parts::{self, Tone};
use crate::pages::Page;
use crate::pages::data::ServiceView;
use api::model::{Health, JobRunState, ServiceSpec, UpdateState};
use maud::{Markup, html};

pub fn run_tone(state: JobRunState) -> Tone {
    match state {
        JobRunState::Running => Tone::Busy,
        JobRunState::Succeeded => Tone::Good,
        JobRunState::Failed => Tone::Bad,
        JobRunState::Stopped => Tone::Idle,
    }
}

/// Returns the state of a service in a word, with the tone of its health.
pub fn state(view: &ServiceView) -> (Tone, &'static str) {
    match (view.health, activity(view)) {
        (Some(health @ Health::Fault), (Tone::Good | Tone::Idle, _)) => {
            (Tone::Bad, health.as_str())
        }
        (Some(Health::Fault), (_, word)) => (Tone::Bad, word),
        (Some(health @ Health::Warning), (Tone::Good | Tone::Idle, _)) => {
            (Tone::Warn, health.as_str())
        }
        (Some(health @ Health::Starting), (Tone::Bad | Tone::Warn, _)) => {
            (Tone::Busy, health.as_str())
        }
        (_, activity) => activity,
    }
}

fn activity(view: &ServiceView) -> (Tone, &'static str) {
    let (service, spec) = (&view.service, &view.service.spec);
    if service.is_stopped() {
        return (Tone::Idle, "stopped");
    }
    if spec.schedule.is_some() {
        return match service.runs.as_ref().and_then(|runs| runs.list.first()) {
            _ if spec.due_times().is_none() => (Tone::Idle, "suspended"),
            Some(run) => (run_tone(run.state), run.state.as_str()),
            None => (Tone::Idle, "scheduled"),
        };
    }
    match service.update.as_ref().map(|update| update.state) {
        Some(UpdateState::Updating) => (Tone::Busy, "updating"),
        Some(UpdateState::RollingBack) => (Tone::Busy, "rolling back"),
        Some(UpdateState::Paused) => (Tone::Warn, "update paused"),
        Some(UpdateState::RollbackPaused) => (Tone::Warn, "rollback paused"),
        _ if view.completed > 0 && view.completed >= view.wanted && view.running == 0 => {
            (Tone::Good, "completed")
        }
        _ if view.wanted == 0 => (Tone::Idle, "stopped"),
        _ if spec.job && view.running > 0 => (Tone::Busy, "running"),
        _ if view.running + view.completed >= view.wanted => (Tone::Good, "running"),
        _ if view.running == 0 => (Tone::Bad, "not running"),
        _ => (Tone::Warn, "degraded"),
    }
}

pub fn badge(view: &ServiceView) -> Markup {
    let (tone, word) = state(view);
    parts::badge(tone, word)
}

/// Returns the published ports, such as `8080→80/tcp`.
pub fn ports(spec: &ServiceSpec) -> Vec<String> {
    let ingress = spec
        .ingress_ports
        .iter()
        .map(|port| (port.published, port.target, port.protocol));
    let direct = spec
        .ports
        .iter()
        .map(|port| (port.published, port.target, port.protocol));
    let all = ingress.chain(direct);
    all.map(|(published, target, protocol)| {
        let only = spec.clients_note(protocol, target);
        format!("{published}→{target}/{}{only}", protocol.as_str())
    })
    .collect()
}

/// Returns a route's URL, as a link unless it has a wildcard.
pub fn route_link(url: &str) -> Markup {
    let is_web = url.starts_with("https://") || url.starts_with("http://");
    html! {
        @if is_web && !url.contains('*') { a href=(url) target="_blank" rel="noreferrer" { (url) } } @else { (url) }
    }
}

pub fn table(services: &[&ServiceView]) -> Markup {
    let rows = html! {
        @for view in services {
            @let spec = &view.service.spec;
            tr id={ "service-" (spec.name) } {
                td { (parts::named(Page::Service, &spec.name)) }
                td { (badge(view)) }
                td {
                    @if spec.schedule.is_some() { span.tag { "scheduled job" } } @else { span.meter {
                        progress class=(state(view).0.class()) value=(view.running + view.completed) max=(view.wanted.max(1)) aria-hidden="true" {}
                        (api::text::task_counts(view.running, view.wanted, view.completed))
                        @if spec.mode.replicas().is_none() { span.tag { "global" } }
                    } }
                }
                td.image {
                    (spec.template.container.image)
                    @if !view.releases.is_empty() { " " span.tag { "release " (view.releases) } }
                }
                td {
                    @for route in &spec.routes { div { (route_link(&route.url())) } }
                    @for port in ports(spec) { div { (port) } }
                }
            }
        }
    };
    html! { div.services { (parts::table(&["Service", "State", "Tasks", "Image", "Published"], &rows)) } }
}
