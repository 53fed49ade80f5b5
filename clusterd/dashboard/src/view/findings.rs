//! The list of what needs attention.

use super::parts::{self, Tone};
use crate::pages::Page;
use api::findings::{Group, groups, sentence, titled};
use api::model::{Cure, Finding, Severity, SubjectKind};
use maud::{Markup, html};

/// Findings that are visible without a click.
const OPEN_MAX: usize = 6;

/// Returns a card with the findings, which are sorted by severity; nothing without any.
pub fn card(findings: &[Finding]) -> Markup {
    let groups = groups(findings);
    let (first, rest) = groups.split_at(groups.len().min(OPEN_MAX));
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
                ul.findings { @for it in first { (group(it)) } }
                @if !rest.is_empty() {
                    details id="more-findings" {
                        summary { (rest.len()) " more" }
                        ul.findings { @for it in rest { (group(it)) } }
                    }
                }
            }
        }
    }
}

fn group(group: &Group<'_>) -> Markup {
    html! {
        li { (item(group.head, group.severity, &group.cures(usize::MAX))) }
        @for finding in group.effects() { li.consequence { (item(finding, finding.severity, &[])) } }
    }
}

pub fn tone(severity: Severity) -> Tone {
    match severity {
        Severity::Fault => Tone::Bad,
        Severity::Warning => Tone::Warn,
        Severity::Note => Tone::Idle,
    }
}

fn item(finding: &Finding, severity: Severity, cures: &[Cure]) -> Markup {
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
                @if !cure.command.is_empty() { p.command { code { (cure.command) } } }
            }
        }
        @if let Some(url) = url { a href=(url) { (object.name) } }
    }
}
