//! One service: its update, tasks, charts, log and settings.

use super::data::{ServiceView, TaskView};
use super::{Address, Page, jobs};
use crate::fields::link;
use crate::session::Session;
use crate::view::parts::{self, Tone, property};
use crate::view::{findings, services, tasks, text};
use api::model::{Mount, MountSource, SubjectKind, UpdateState, UpdateStatus};
use api::proto::ListTasksRequest;
use maud::{Markup, html};
use tonic::Status;

pub(super) async fn main(session: &Session, address: &Address) -> Result<Markup, Status> {
    let view = session.service(address.name()).await?;
    let (service, spec) = (&view.service, &view.service.spec);
    let name = spec.name.as_str();
    let (own, nodes, found) = tokio::try_join!(
        session.tasks(ListTasksRequest {
            service: Some(name.to_owned()),
            ..ListTasksRequest::default()
        }),
        session.nodes(Vec::new()),
        session.findings(|finding| match finding.object.kind {
            SubjectKind::Route => spec
                .routes
                .iter()
                .any(|it| [&it.url(), &it.host].contains(&&finding.object.name)),
            kind => kind == SubjectKind::Service && finding.object.name == name,
        }),
    )?;
    let parent = match &spec.stack {
        Some(stack) => (stack.as_str(), Page::Stack.url_of(stack)),
        None => ("Services", Page::Services.url_of("")),
    };
    let badges = html! {
        (services::badge(&view))
        @if !spec.job { span.muted id="replicas" { (view.running) " of " (text::count(view.wanted, "task")) } }
    };
    let buttons = html! {
        a.button href="#logs" { "Log" }
        a.button href=(link("events", &[("search", name)])) { "Events" }
        @if session.may(if spec.job { "RunJob" } else { "RestartService" }) {
            @if spec.mode.replicas().is_some() { (parts::action("Scale", &[("do", "scale"), ("name", name)])) }
            (parts::action("Restart", &[("do", "restart"), ("name", name)]))
            @if service.is_stopped() {
                (parts::action("Start", &[("do", "start"), ("name", name)]))
            } @else {
                (parts::action("Stop", &[("do", "stop"), ("name", name)]))
            }
            @if service.previous.is_some() { (parts::action("Roll back", &[("do", "rollback"), ("name", name)])) }
        }
    };
    Ok(html! {
        (parts::heading(Some(parent), name, &badges, &buttons))
        section.card.insert id="unready" data-keep {}
        (findings::card(session, &found.unwrap_or_default()))
        @if let Some(status) = &service.update && !service.is_stopped() { (update(status, view.wanted, &own)) }
        (jobs::runs(service))
        (tasks::card(address, &own, &nodes))
        (parts::detail())
        (log())
        (settings(&view))
    })
}

fn update(status: &UpdateStatus, wanted: u32, own: &[TaskView]) -> Markup {
    let (tone, title) = match status.state {
        UpdateState::Completed => return html! {},
        UpdateState::Updating => (Tone::Busy, "Updating"),
        UpdateState::Paused => (Tone::Warn, "Update paused"),
        UpdateState::RollingBack => (Tone::Busy, "Rolling back"),
        UpdateState::RollbackPaused => (Tone::Warn, "Rollback paused"),
        UpdateState::RolledBack => (Tone::Idle, "Rolled back"),
    };
    let done = own
        .iter()
        .filter(|view| !view.is_outdated && view.task.is_ready())
        .count();
    html! {
        section.card id="update" {
            header { h2 { (title) } span.muted { "started " (text::ago(status.started_at.0)) } }
            div.body {
                progress class=(tone.class()) value=(done) max=(wanted.max(1)) aria-label="Updated tasks" {}
                p { (done) " of " (text::count(wanted, "task")) " ready with the current configuration" }
                @if !status.message.is_empty() { p.muted { (parts::prose(&status.message)) } }
            }
        }
    }
}

/// Returns the place of the log, which the script fills.
pub(super) fn log() -> Markup {
    html! {
        section.card id="logs" data-keep {
            header {
                h2 { "Log" }
                form id="log-search" role="search" {
                    input type="search" name="grep" placeholder="Search (regular expression)" aria-label="Search the log";
                }
            }
            div id="log" tabindex="0" role="region" aria-label="Lines of the log" {}
        }
    }
}

fn mount(mount: &Mount) -> String {
    let source = match &mount.source {
        MountSource::Volume(name) | MountSource::Bind(name) => name.as_str(),
        MountSource::Anonymous => "anonymous volume",
        MountSource::Tmpfs(_) => "tmpfs",
    };
    format!(
        "{source} → {}{}",
        mount.target,
        if mount.read_only { " (read-only)" } else { "" }
    )
}

fn settings(view: &ServiceView) -> Markup {
    let spec = &view.service.spec;
    let (template, container) = (&spec.template, &spec.template.container);
    let amounts = |cpus: Option<u64>, memory: Option<u64>| {
        cpus.map(text::cpus)
            .into_iter()
            .chain(memory.map(text::memory))
    };
    let resources = &container.resources;
    let labels = spec.labels.iter().chain(&container.labels);
    let content = html! {
        dl {
            (property("Image", [&container.image]))
            (property("Release", Some(&view.releases).filter(|text| !text.is_empty())))
            (property("Command", container.command.as_deref().map(text::quoted)))
            (property("Mode", [spec.mode.as_str()]))
            @if !spec.routes.is_empty() {
                div { dt { "Routes" } dd { @for route in &spec.routes { div { (services::route_link(&route.url())) } } } }
            }
            (property("Ports", services::ports(spec)))
            (property("Networks", &view.networks))
            (property("Mounts", container.mounts.iter().map(mount)))
            (property("Constraints", template.placement.constraints.iter().map(ToString::to_string)))
            (property("Limits", amounts(resources.nano_cpus_max, resources.memory_bytes_max)))
            (property("Reservations", amounts(resources.nano_cpus_reserved, resources.memory_bytes_reserved)))
            (property("Labels", labels.map(|(key, value)| format!("{key}={value}"))))
            @if !container.env.is_empty() {
                div {
                    dt { "Environment" }
                    // Closed, because screens get shared.
                    dd { details id="environment" {
                        summary { (text::count(container.env.len(), "variable")) }
                        @for variable in &container.env { div { (variable) } }
                    } }
                }
            }
            div { dt { "Changed" } dd { (text::ago(view.service.meta.updated_at.0)) } }
            (property("Id", [view.service.id.to_string()]))
        }
    };
    parts::card("settings", "Settings", &content)
}
