//! Routes and their certificates.

use super::{Address, Page};
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::{findings, services, text};
use api::model::{Command, Cure, SubjectKind};
use api::proto::{CertificateRow, ListRoutesRequest, RouteRow, RouteStatsRequest};
use api::requests::{format_latency, rounded};
use maud::{Markup, html};
use tonic::Status;

/// The overview shows the sites with the most requests of this many seconds.
const SITES_SPAN_S: u32 = 60;
const SITES_MAX: usize = 12;

/// Returns the main region of one route's page.
pub(super) async fn one(session: &Session, address: &Address) -> Result<Markup, Status> {
    let url = address.name();
    let found = session
        .findings(|it| it.object.kind == SubjectKind::Route && it.object.name == url)
        .await?;
    let services = session.services(Default::default()).await?;
    let holder = services
        .iter()
        .map(|it| &it.service.spec)
        .find(|it| it.routes.iter().any(|it| it.url() == url));
    let mut found = found.unwrap_or_default();
    if let Some(spec) = holder.filter(|_| session.may("RouteLogs")) {
        let listed = [
            Command::route_logs(&spec.name),
            Command::route_slow_logs(url),
        ];
        for cure in found.iter_mut().flat_map(|finding| &mut finding.cures) {
            if listed.iter().any(|command| command.line() == cure.command) {
                *cure = Cure::by_hand("the requests are listed below the charts");
            }
        }
    }
    let links = html! {
        @if let Some(spec) = holder {
            span { "Open " (services::route_link(url)) }
            a.button href=(Page::Service.url_of(&spec.name)) { "Service " (spec.name) }
        }
    };
    Ok(html! {
        (parts::heading(Some(("Routes", Page::Routes.url_of(""))), url, &html! {}, &links))
        (findings::card(session, &found))
        (parts::detail())
    })
}

/// Returns the rate and the latency of each site, for the overview.
pub(super) async fn sites(session: &Session) -> Markup {
    let request = RouteStatsRequest {
        span_s: SITES_SPAN_S,
        ..RouteStatsRequest::default()
    };
    // The main region reports a missing leader.
    let stats = session
        .read()
        .get_route_stats(request)
        .await
        .map(tonic::Response::into_inner);
    let mut routes = stats.unwrap_or_default().routes;
    routes.retain(|it| !it.service.is_empty());
    let more = routes.len().saturating_sub(SITES_MAX);
    if more > 0 {
        routes.sort_by_key(|it| std::cmp::Reverse(it.requests.as_ref().map(|it| it.count)));
    }
    let shown = |value: Option<String>| html! { td.number { (value.as_deref().unwrap_or("–")) } };
    let rows = html! {
        @for route in routes.iter().take(SITES_MAX) {
            @let requests = route.requests.clone().unwrap_or_default();
            tr id={ "site-" (route.url) } {
                td { (parts::named(Page::Route, &route.url)) }
                (shown(requests.per_second(requests.count).map(|it| format!("{}/s", rounded(it)))))
                (shown((requests.measured_s > 0).then(|| requests.errors.to_string())))
                @for percent in [50, 95] { (shown(requests.latency_us(percent).map(format_latency))) }
            }
        }
    };
    html! {
        @if !routes.is_empty() {
            section.card id="sites" {
                header { h2 { "Sites" } span.muted { "last minute" @if more > 0 { ", without the " (more) " quietest" } } }
                (parts::table(&["Site", "Requests", "Errors", "Median", "95th percentile"], &rows))
            }
        }
    }
}

pub(super) async fn detail(session: &Session, address: &Address) -> Result<Markup, Status> {
    let reply = session
        .read()
        .list_routes(ListRoutesRequest::default())
        .await?
        .into_inner();
    let found = session
        .findings(|finding| finding.object.kind == SubjectKind::Route)
        .await?;
    let (shown, pager) = parts::paged(address, &reply.routes);
    let rows = html! { @for route in shown { (row(route)) } };
    Ok(html! {
        (findings::card(session, &found.unwrap_or_default()))
        div.card id="routes" {
            @if reply.routes.is_empty() {
                (parts::empty("No routes", "`x-routes: [\"https://shop.example.com -> 80\"]` in a Compose file gives a service a URL."))
            } @else {
                (parts::table(&["URL", "Target", "Tasks", "Certificate", "Last error"], &rows))
                (pager)
            }
        }
        @if !reply.routes.is_empty() && !reply.nodes.is_empty() { p.muted { "Served by " (reply.nodes.join(", ")) } }
    })
}

fn row(row: &RouteRow) -> Markup {
    let redirect = row.route.as_ref().and_then(|route| route.redirect.as_ref());
    let tone = match row.ready_tasks {
        _ if row.wanted_tasks == 0 => Tone::Idle,
        0 => Tone::Bad,
        ready if ready < row.wanted_tasks => Tone::Warn,
        _ => Tone::Good,
    };
    html! {
        tr id={ "route-" (row.url) } {
            td { (parts::named(Page::Route, &row.url)) }
            td {
                @if let Some(redirect) = redirect { "redirect to " (redirect.to) }
                @else if row.service.is_empty() { "dashboard" }
                @else {
                    (parts::named(Page::Service, &row.service))
                    @if let Some(route) = &row.route { " " small { "port " (route.port) } }
                }
            }
            td {
                @if redirect.is_none() && !row.service.is_empty() {
                    (parts::badge(tone, &format!("{}/{} ready", row.ready_tasks, row.wanted_tasks)))
                }
            }
            td.reason { @if let Some(row) = &row.certificate { (certificate(row)) } }
            td.reason { @if let Some(error) = &row.last_error { (error.text) " " small { (text::ago(error.at)) } } }
        }
    }
}

fn certificate(row: &CertificateRow) -> Markup {
    let (tone, word) = match (row.not_after, row.problem.is_empty()) {
        (0, true) => (Tone::Busy, "ordering"),
        (0, false) => (Tone::Bad, "missing"),
        (end, _) if end <= rpc::now().0 => (Tone::Bad, "expired"),
        (_, false) => (Tone::Warn, "valid"),
        (_, true) => (Tone::Good, "valid"),
    };
    let source = match row.source.as_str() {
        "acme" => "ACME",
        "cluster" => "cluster's CA",
        other => other,
    };
    html! {
        div {
            (parts::badge(tone, word)) " "
            small { (source) @if row.not_after > 0 { ", ends " (text::ago(row.not_after)) } }
        }
        @if !row.problem.is_empty() {
            div { (parts::prose(&row.problem)) }
            @if row.next_order_at > 0 { div { small { "next order " (text::ago(row.next_order_at)) } } }
        }
    }
}
