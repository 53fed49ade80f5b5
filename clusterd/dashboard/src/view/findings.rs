//! The list of what needs attention.

use super::parts::{self, Tone};
use crate::pages::Page;
use crate::session::Session;
use api::findings::{Group, groups, sentence, titled};
use api::model::{Command, Cure, Finding, Severity, SubjectKind};
use maud::{Markup, html};

/// Findings that are visible without a click, and the limit if more are faults.
const OPEN: usize = 2;
const OPEN_MAX: usize = 6;

/// Returns a card with the findings, which are sorted by severity; nothing without any.
pub fn card(session: &Session, findings: &[Finding]) -> Markup {
    let groups = groups(findings);
    let faults = groups
        .iter()
        .filter(|group| group.severity == Severity::Fault)
        .count();
    let (first, rest) = groups.split_at(groups.len().min(faults.clamp(OPEN, OPEN_MAX)));
    let urgent = groups
        .iter()
        .filter(|group| group.severity != Severity::Note)
        .count();
    html! {
        @if !findings.is_empty() {
            section.card id="findings" {
                header {
                    @if urgent == 0 { h2 { "Notes" } } @else { h2 { "Needs attention" } span.count { (urgent) } }
                }
                ul.findings { @for it in first { (group(session, it)) } }
                @if !rest.is_empty() {
                    details id="more-findings" {
                        summary { (rest.len()) " more" }
                        ul.findings { @for it in rest { (group(session, it)) } }
                    }
                }
            }
        }
    }
}

fn group(session: &Session, group: &Group<'_>) -> Markup {
    html! {
        li { (item(session, group.head, group.severity, &group.cures(usize::MAX))) }
        @for finding in group.effects() { li.consequence { (item(session, finding, finding.severity, &[])) } }
    }
}

pub fn tone(severity: Severity) -> Tone {
    match severity {
        Severity::Fault => Tone::Bad,
        Severity::Warning => Tone::Warn,
        Severity::Note => Tone::Idle,
    }
}

/// Returns the link or the button that does what a cure's command does, if the dashboard has one.
fn control(session: &Session, finding: &Finding, cure: &Cure) -> Option<Markup> {
    let name = &finding.object.name;
    let stack = &finding.object.stack;
    if cure.runs(&Command::service_logs(name)) {
        Some(html! { a.button href={ (Page::Service.url_of(name)) "#logs" } { "Open the log" } })
    } else if cure.runs(&Command::stack_rollback(stack)) && session.may("RollbackStack") {
        Some(parts::action(
            "Roll back the stack",
            &[("do", "release"), ("name", stack)],
        ))
    } else if cure.runs(&Command::service_rollback(name)) && session.may("RollbackService") {
        Some(parts::action(
            "Roll back the service",
            &[("do", "rollback"), ("name", name)],
        ))
    } else {
        None
    }
}

fn item(session: &Session, finding: &Finding, severity: Severity, cures: &[Cure]) -> Markup {
    let object = &finding.object;
    let url = match object.kind {
        SubjectKind::Node => Some(Page::Node.url_of(&object.id)),
        SubjectKind::Service => Some(Page::Service.url_of(&object.name)),
        SubjectKind::Volume => Some(Page::Volumes.url_of("")),
        // A finding about a certificate has only a host name.
        SubjectKind::Route if object.name.contains("://") => Some(Page::Route.url_of(&object.name)),
        SubjectKind::Route => Some(Page::Routes.url_of("")),
        _ => None,
    };
    html! {
        (parts::badge(tone(severity), severity.as_str()))
        div {
            @for fact in api::text::facts(&titled(finding)) { p { (parts::prose(&sentence(fact, '.'))) } }
            @for cure in cures {
                p.muted { (parts::prose(&sentence(&cure.purpose, if cure.command.is_empty() { '.' } else { ':' }))) }
                @if let Some(control) = control(session, finding, cure) { p { (control) } }
                @else if !cure.command.is_empty() { p.command { code { (cure.command) } } }
            }
        }
        @if let Some(url) = url { a href=(url) { (object.name) } }
    }
}
