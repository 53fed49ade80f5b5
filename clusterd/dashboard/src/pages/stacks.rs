//! The services of all stacks, and one stack.

use super::data::ServiceView;
use super::{Address, Page};
use crate::fields::link;
use crate::session::Session;
use crate::view::{findings, parts, releases, services, tasks, text};
use api::model::Command;
use api::proto::{ListServicesRequest, ListTasksRequest};
use maud::{Markup, html};
use std::collections::BTreeMap;
use tonic::Status;

pub(super) async fn all(session: &Session) -> Result<Markup, Status> {
    let all = session.services(ListServicesRequest::default()).await?;
    let mut stacks: BTreeMap<&str, Vec<&ServiceView>> = BTreeMap::new();
    for view in &all {
        stacks
            .entry(view.service.spec.stack.as_deref().unwrap_or_default())
            .or_default()
            .push(view);
    }
    let single = stacks.remove("");
    let deploy = html! { @if session.may("DeployStack") { a.button.primary href="deploy" { "Deploy a stack" } } };
    Ok(html! {
        (parts::heading(None, "Services", &html! {}, &deploy))
        @for (stack, members) in &stacks {
            section.card id={ "stack-" (stack) } {
                header { h2 { (parts::named(Page::Stack, stack)) } span.muted { "stack with " (text::count(members.len(), "service")) } }
                (services::table(members))
            }
        }
        @if let Some(single) = &single { (parts::card("single", "Without a stack", &services::table(single))) }
        @if all.is_empty() {
            div.card { (parts::empty("No services yet", &format!("{} runs a Compose file.", Command::deploy_file()))) }
        }
    })
}

pub(super) async fn one(session: &Session, address: &Address) -> Result<Markup, Status> {
    let name = address.name();
    let stack = Some(name.to_owned());
    let (members, own, nodes, found) = tokio::try_join!(
        session.services(ListServicesRequest {
            stack: stack.clone(),
            with_leaving: true,
            ..ListServicesRequest::default()
        }),
        session.tasks(ListTasksRequest {
            stack: stack.clone(),
            running_only: true,
            ..ListTasksRequest::default()
        }),
        session.nodes(Vec::new()),
        session.findings(|finding| finding.object.stack == name),
    )?;
    // A leader of an earlier version has none.
    let history = session.releases(name).await.unwrap_or_default();
    let source = super::source::card(session, name).await;
    let may_roll_back = session.may("RollbackStack");
    let is_back = history
        .releases
        .first()
        .is_some_and(|newest| newest.is_undone());
    let buttons = html! {
        @if let Some(number) = history.rollback_to.filter(|_| may_roll_back && !is_back) {
            (releases::rollback(&format!("Roll back to release {number}"), name, number))
        }
        @if session.may("StartServices") && members.iter().any(|view| view.service.is_stopped()) {
            (parts::action("Start", &[("do", "start-stack"), ("name", name)]))
        }
        @if session.may("StopServices") && members.iter().any(|view| !view.service.is_stopped()) {
            (parts::action("Stop", &[("do", "stop-stack"), ("name", name)]))
        }
        a.button href="#logs" { "Log" }
        a.button href=(link("events", &[("search", name)])) { "Events" }
        @if session.may("DeployStack") { a.button href=(Page::Deploy.url_of(name)) { "Deploy again" } }
    };
    let parent = Some(("Services", Page::Services.url_of("")));
    Ok(html! {
        (parts::heading(parent, name, &html! { span.tag { "stack" } }, &buttons))
        section.card.insert id="unready" data-keep {}
        (findings::card(session, &found.unwrap_or_default()))
        (parts::card("services", "Services", &services::table(&members.iter().collect::<Vec<_>>())))
        (tasks::card(address, &own, &nodes))
        (releases::card(name, &history, may_roll_back))
        @if let Some(source) = source { (source) }
        (parts::detail())
        (super::service::log())
    })
}
