//! Routes and their certificates.

use super::{Address, Page};
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::{findings, services, text};
use api::model::SubjectKind;
use api::proto::{CertificateRow, ListRoutesRequest, RouteRow};
use maud::{Markup, html};
use tonic::Status;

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
        (findings::card(&found.unwrap_or_default()))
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
            td { (services::route_link(&row.url)) }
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
