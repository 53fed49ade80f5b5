//! The source of a stack, and the output of one of its runs.

use super::{Address, Page};
use crate::fields::link;
use crate::session::Session;
use crate::view::parts::{self, Tone};
use crate::view::text;
use api::model::{RunResult, StackSource};
use api::proto::{SourceName, SourceOutputRequest};
use maud::{Markup, html};
use tonic::Status;

/// Returns the card of a stack's source; nothing without one.
pub(super) async fn card(session: &Session, stack: &str) -> Option<Markup> {
    let mut listed = session
        .read()
        .list_sources(SourceName {
            stack: stack.into(),
        })
        .await
        .ok()?
        .into_inner();
    let source = StackSource::try_from(listed.sources.pop()?.source?).ok()?;
    let rows = html! {
        @for run in &source.runs {
            @let tone = match run.result { _ if run.is_cancelled || run.is_rolled_back => Tone::Idle, RunResult::Running => Tone::Busy, RunResult::Succeeded => Tone::Good, RunResult::Failed => Tone::Bad };
            tr id={ "run-" (run.number) } {
                td { (run.number) }
                td { (parts::badge(tone, &run.long_label())) }
                td { (text::ago(run.at.0)) }
                td.reason { div { (run.title()) } div.muted { (parts::prose(&run.reason)) } }
                td { @if session.may("ReadSourceOutput") { a href=(link(Page::Run.path(), &[("name", stack), ("run", &run.number.to_string())])) { "Output" } } }
            }
        }
    };
    let subject = if source.settings.uploads {
        "Uploads".to_owned()
    } else {
        format!("Commits of {}", source.settings.url)
    };
    let title = format!(
        "{subject}{}",
        if source.is_paused { " (paused)" } else { "" }
    );
    Some(parts::card(
        "source",
        &title,
        &parts::table(&["Run", "Result", "Started", "Commit", ""], &rows),
    ))
}

pub(super) fn main(address: &Address) -> Markup {
    let (stack, title) = (address.name(), format!("Run {}", address.query.get("run")));
    html! {
        (parts::heading(Some((stack, Page::Stack.url_of(stack))), &title, &html! {}, &html! {}))
        (parts::detail())
    }
}

pub(super) async fn detail(session: &Session, address: &Address) -> Result<Markup, Status> {
    let request = SourceOutputRequest {
        stack: address.name().into(),
        run: address.query.get("run").parse().unwrap_or_default(),
        offset: 0,
    };
    let data = session
        .read()
        .read_source_output(request)
        .await?
        .into_inner()
        .data;
    Ok(parts::card(
        "output",
        "Output",
        &html! { pre { (String::from_utf8_lossy(&data)) } },
    ))
}
