//! The releases of a stack as a table.

use super::parts::{self, Tone};
use super::text;
use api::model::{ReleaseResult, release_description};
use api::proto::{ListReleasesReply, ReleaseRow};
use maud::{Markup, html};

pub fn badge(release: &ReleaseRow) -> Markup {
    let result = release.outcome();
    let tone = match result {
        ReleaseResult::Deploying => Tone::Busy,
        ReleaseResult::Succeeded => Tone::Good,
        ReleaseResult::Failed => Tone::Bad,
        ReleaseResult::Replaced => Tone::Idle,
    };
    parts::badge(tone, &release.label())
}

/// Returns a button that opens the dialog of a rollback.
pub fn rollback(label: &str, stack: &str, number: u32) -> Markup {
    let number = number.to_string();
    parts::action(
        label,
        &[("do", "release"), ("name", stack), ("value", &number)],
    )
}

/// Returns a card with the releases; nothing without any.
pub fn card(stack: &str, history: &ListReleasesReply, may_roll_back: bool) -> Markup {
    let rows = html! {
        @for (at, release) in history.releases.iter().enumerate() {
            tr id={ "release-" (release.number) } {
                td { (release.number) }
                td { (badge(release)) }
                td { (text::ago(release.at)) }
                td { (release.user) }
                td.image { @for image in release.new_images(history.releases[at + 1..].iter().find(|earlier| !earlier.is_undone())) { div { (image) } } }
                td.reason {
                    div { (release_description(release.restores, &release.message)) }
                    @if !release.activity.is_empty() { div.muted { (release.activity) } }
                    @if !release.reason.is_empty() { div.muted { (parts::prose(&release.reason)) } }
                    @for line in &release.aftermath { div.muted { (line) } }
                }
                td { @if may_roll_back && at > 0 && release.outcome() != ReleaseResult::Failed { (rollback("Roll back", stack, release.number)) } }
            }
        }
    };
    let columns = [
        "Release",
        "Result",
        "Deployed",
        "User",
        "New images",
        "Message",
        "",
    ];
    html! {
        @if !history.releases.is_empty() { (parts::card("releases", "Releases", &parts::table(&columns, &rows))) }
    }
}
