//! The overview: what needs attention, then the nodes with their tasks.

use super::Page;
use super::data::{NodeView, ServiceView, TaskView};
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::{findings, services, tasks, text};
use api::model::{Command, NodeId, NodeState, Role};
use api::proto::{ListServicesRequest, ListTasksRequest};
use maud::{Markup, html};
use std::collections::BTreeMap;
use tonic::Status;

pub(super) async fn main(session: &Session) -> Result<Markup, Status> {
    let current = ListTasksRequest {
        running_only: true,
        ..ListTasksRequest::default()
    };
    let (found, nodes, services, tasks) = tokio::try_join!(
        session.findings(|_| true),
        session.nodes(Vec::new()),
        session.services(ListServicesRequest::default()),
        session.tasks(current),
    )?;
    let mut by_node: BTreeMap<Option<NodeId>, Vec<&TaskView>> = BTreeMap::new();
    for view in &tasks {
        by_node.entry(view.task.node).or_default().push(view);
    }
    let on = |node: Option<NodeId>| by_node.get(&node).map_or(&[][..], Vec::as_slice);
    Ok(html! {
        (parts::title("Overview"))
        @if let Some(found) = &found {
            @if !session.is_stale && !found.iter().any(|finding| finding.needs_attention()) {
                p.notice.good id="healthy" { "Nothing needs attention." }
            }
            (findings::card(found))
        } @else {
            (parts::notice(Tone::Warn, &format!("The leader runs an earlier version; {} shows what needs attention.", Command::status())))
        }
        (totals(&nodes.all, &services))
        @if services.iter().any(|it| !it.service.spec.routes.is_empty()) { (parts::detail()) }
        section id="nodes" {
            h2 { "Nodes" }
            div.nodes {
                @for view in &nodes.all { (node(view, on(Some(view.node.id)))) }
                @if !on(None).is_empty() {
                    article.card.node.waiting.warn id="waiting" {
                        header { h3 { "Waiting for a node" } span.count { (on(None).len()) } }
                        (tasks::chips(on(None), false))
                    }
                }
            }
        }
        @if services.is_empty() {
            div.card id="first-step" { (parts::empty("No services yet", &format!("{} runs a Compose file.", Command::deploy_file()))) }
        }
    })
}

fn totals(nodes: &[NodeView], all: &[ServiceView]) -> Markup {
    let is_ready = |view: &&NodeView| view.state().0 > Tone::Warn;
    let managers = || {
        nodes
            .iter()
            .filter(|view| view.node.cert.role == Role::Manager)
    };
    let healthy = all.iter().filter(|view| {
        view.health.map_or_else(
            || services::state(view).0 > Tone::Warn,
            api::model::Health::is_up,
        )
    });
    let lasting = || all.iter().filter(|view| !view.service.spec.job);
    let running: usize = lasting()
        .map(|view| view.running.min(view.wanted) as usize)
        .sum();
    let wanted: usize = lasting()
        .map(|view| view.wanted.saturating_sub(view.completed) as usize)
        .sum();
    let tiles = [
        (
            "Nodes ready",
            nodes.iter().filter(is_ready).count(),
            nodes.len(),
        ),
        (
            "Managers ready",
            managers().filter(is_ready).count(),
            managers().count(),
        ),
        ("Services up", healthy.count(), all.len()),
        ("Tasks running", running, wanted),
    ];
    html! {
        div.tiles id="totals" {
            @for (name, good, total) in tiles {
                div.card.tile {
                    span { (name) }
                    strong { (good) small { " / " (total) } }
                    progress class=(if good < total { "warn" } else { "good" }) value=(good) max=(total.max(1)) aria-hidden="true" {}
                }
            }
        }
    }
}

fn node(view: &NodeView, own: &[&TaskView]) -> Markup {
    let (node, id) = (&view.node, view.node.id.to_string());
    let (tone, word) = view.state();
    let description = &node.description;
    html! {
        article class={ "card node " (tone.class()) } id={ "node-" (id) } {
            header {
                h3 { a href=(Page::Node.url_of(&id)) { (description.hostname) } }
                span.tag { (view.role()) }
                (parts::badge(tone, word))
            }
            p.muted {
                (node.addr.to_string()) " · " (text::cpus(description.nano_cpus)) " · "
                (text::memory(description.memory_bytes)) " · " (text::count(own.len(), "task"))
            }
            (tasks::chips(own, node.status.state == NodeState::Down))
        }
    }
}
