//! The overview: the stacks, what needs attention, and the nodes with their tasks.

use super::Page;
use super::data::{NodeView, ServiceView, TaskView};
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::stacks::{self, StackView};
use crate::view::{findings, services, tasks, text};
use api::model::{Command, Finding, NodeDescription, NodeId, NodeState, Role};
use api::proto::{Disk, HistoryRequest, HistorySeries, ListServicesRequest, ListTasksRequest};
use maud::{Markup, html};
use std::collections::BTreeMap;
use tonic::Status;

/// Share of a resource from which its bar has the colour of a warning.
const HIGH_PERCENT: u64 = 90;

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
    let stacks = stack_views(session, &services).await;
    Ok(html! {
        (parts::title("Overview"))
        (stacks::card(&stacks))
        @if let Some(found) = &found {
            @if !session.is_stale && !found.iter().any(|finding| finding.needs_attention()) {
                p.notice.good id="healthy" { "Nothing needs attention." }
            }
            (findings::card(session, found))
        } @else {
            (parts::notice(Tone::Warn, &format!("The leader runs an earlier version; {} shows what needs attention.", Command::status())))
        }
        (totals(&nodes.all, &services))
        @if services.iter().any(|it| !it.service.spec.routes.is_empty()) { (parts::detail()) }
        section id="nodes" {
            h2 { "Nodes" }
            div.nodes {
                @for view in &nodes.all { (node(view, on(Some(view.node.id)), found.as_deref().unwrap_or_default())) }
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

async fn stack_views<'a>(session: &Session, services: &'a [ServiceView]) -> Vec<StackView<'a>> {
    let mut by_stack: BTreeMap<&str, Vec<&ServiceView>> = BTreeMap::new();
    for view in services {
        if let Some(stack) = &view.service.spec.stack {
            by_stack.entry(stack).or_default().push(view);
        }
    }
    let mut views = Vec::new();
    for (name, services) in by_stack {
        // A leader of an earlier version has no releases.
        let history = session.releases(name).await.unwrap_or_default();
        views.push(StackView {
            name,
            services,
            newest: history.releases.into_iter().next(),
        });
    }
    views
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

fn node(view: &NodeView, own: &[&TaskView], found: &[Finding]) -> Markup {
    let (node, id) = (&view.node, view.node.id.to_string());
    let (tone, word) = view.health(found);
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
            @if node.status.state != NodeState::Down { div.insert.load id={ "load-" (id) } data-keep {} }
            (tasks::chips(own, node.status.state == NodeState::Down))
        }
    }
}

/// Returns the inserts for the cards of the nodes that answer.
pub(super) async fn loads(session: &Session) -> Result<Markup, Status> {
    let request = HistoryRequest {
        span_s: 30,
        ..HistoryRequest::default()
    };
    let history = session.read().get_history(request).await?.into_inner();
    let nodes = session.nodes(Vec::new()).await?;
    Ok(html! {
        @for NodeView { node, .. } in &nodes.all {
            // A series has only a host name, so nodes that share theirs get none.
            @let name = nodes.word(node.id);
            @if let Some(series) = history.series.iter().find(|series| series.name == name) {
                div id={ "load-" (node.id.to_string()) } { (load(&node.description, series)) }
            }
        }
    })
}

fn load(node: &NodeDescription, series: &HistorySeries) -> Markup {
    let percent = |used: u64, total| Some(used.saturating_mul(100).checked_div(total)?.min(100));
    let last = series.points.last();
    let cpu = last.and_then(|point| percent(point.milli_cpus, node.nano_cpus / 1_000_000));
    let last = last.filter(|point| !point.lacks_memory);
    let memory = last.and_then(|point| percent(point.memory_bytes, node.memory_bytes));
    // Boot partitions are small, and no task fills them.
    let disks = series
        .disks
        .iter()
        .filter(|disk| !disk.path.starts_with("/boot"));
    let share = |disk: &Disk| Some((percent(disk.free_bytes, disk.size_bytes)?, disk.free_bytes));
    // The size includes reserved space, so a percentage would differ from that of `df`.
    let disk = disks.filter_map(share).min();
    let disk = disk.map(|(free, bytes)| (100 - free, format!("{} free", text::bytes(bytes))));
    let [cpu, memory] = [cpu, memory].map(|used| used.map(|used| (used, format!("{used} %"))));
    html! {
        @for (name, measured) in [("CPU", cpu), ("Memory", memory), ("Disk", disk)] {
            @let (used, label) = measured.unwrap_or((0, "–".into()));
            div {
                small { (name) } " " (label)
                progress class=(if used < HIGH_PERCENT { "busy" } else { "warn" }) value=(used) max="100" aria-hidden="true" {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::proto::HistoryPoint;

    #[test]
    fn a_card_shows_the_last_measurement_and_the_fullest_disk() {
        let node = NodeDescription {
            nano_cpus: 4_000_000_000,
            memory_bytes: 1_000,
            ..NodeDescription::default()
        };
        let disk = |path: &str, free_bytes| Disk {
            path: path.into(),
            size_bytes: 100,
            free_bytes,
        };
        let point = HistoryPoint {
            milli_cpus: 1_000,
            memory_bytes: 500,
            ..HistoryPoint::default()
        };
        let series = HistorySeries {
            points: vec![HistoryPoint::default(), point],
            disks: vec![disk("/", 70), disk("/boot", 1), disk("/data", 7)],
            ..HistorySeries::default()
        };
        let html = load(&node, &series).into_string();
        for part in [
            "CPU</small> 25 %",
            "Memory</small> 50 %",
            r#"7 B free<progress class="warn" value="93""#,
        ] {
            assert!(html.contains(part), "{part}: {html}");
        }
        let new = load(&node, &HistorySeries::default()).into_string();
        assert_eq!(new.matches('–').count(), 3);
    }
}
