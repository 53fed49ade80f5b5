//! The list of what needs attention.

use super::parts::{self, Tone};
use crate::pages::Page;
use api::findings::{Group, groups};
use api::model::{Finding, Severity, SubjectKind};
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
        li { (item(group.head, group.severity)) }
        @for finding in &group.consequences { li.consequence { (item(finding, finding.severity)) } }
    }
}

fn item(finding: &Finding, severity: Severity) -> Markup {
    let object = &finding.object;
    let tone = match severity {
        Severity::Fault => Tone::Bad,
        Severity::Warning => Tone::Warn,
        Severity::Note => Tone::Idle,
    };
    let url = match object.kind {
        SubjectKind::Node => Some(Page::Node.url_of(&object.id)),
        SubjectKind::Service => Some(Page::Service.url_of(&object.name)),
        SubjectKind::Volume => Some(Page::Volumes.url_of("")),
        SubjectKind::Route => Some(Page::Routes.url_of("")),
        _ => None,
    };
    html! {
        (parts::badge(tone, severity.as_str()))
        div {
            p { (parts::prose(&finding.cause)) }
            @if !finding.cure.is_empty() { p.muted { (parts::prose(&finding.cure)) } }
        }
        @if let Some(url) = url { a href=(url) { (object.name) } }
    }
}
