//! The newest reason and the last output of the services that are not ready.

use super::{Address, Page};
use crate::logs;
use crate::session::{Session, within};
use crate::view::parts;
use api::model::{ServiceProgress, ServiceStage, TaskId};
use api::proto::{ListServicesRequest, LogRecord, LogsRequest};
use futures_util::{TryStreamExt, future::join_all};
use maud::{Markup, html};
use std::time::Duration;
use tonic::Status;

/// Services that are shown. Each costs a call to a node.
const SHOWN_MAX: usize = 8;
const LOG_LINES: u64 = 10;
const LOG_BOUND: Duration = Duration::from_secs(2);

/// Returns the insert for the page of a stack or a service.
pub(super) async fn card(session: &Session, address: &Address) -> Result<Markup, Status> {
    let mut request = ListServicesRequest {
        with_progress: true,
        ..ListServicesRequest::default()
    };
    match address.page {
        Page::Stack => request.stack = Some(address.name().to_owned()),
        _ => request.services.push(address.name().to_owned()),
    }
    let reply = session.read().list_services(request).await?.into_inner();
    let mut unready = Vec::from_iter(reply.services.into_iter().filter_map(|row| {
        let progress = ServiceProgress::try_from(row.progress?).ok()?;
        let has_output = explaining(&progress).is_some();
        let has_reason = progress.stage >= ServiceStage::Waiting && !progress.text.is_empty();
        (has_output || has_reason).then_some((row.service?.spec?.name, progress))
    }));
    // The cause comes before the services that wait for it.
    unready.sort_by_key(|(_, progress)| explaining(progress).is_none());
    let shown = unready.iter().take(SHOWN_MAX);
    let outputs = join_all(shown.map(|(_, progress)| output(session, progress))).await;
    Ok(html! {
        section id="unready" {
            @if !unready.is_empty() { header { h2 { "Not ready" } } }
            @for ((name, progress), lines) in unready.iter().zip(outputs) {
                div.body id={ "unready-" (name) } {
                    @if address.page == Page::Stack { h3 { (parts::named(Page::Service, name)) } }
                    p { (parts::prose(&progress.text)) }
                    @if let Some(lines) = lines.filter(|lines| !lines.is_empty()) {
                        small { "Last output of " (explaining(progress).map_or("", |(_, name)| name)) }
                        div.output { div { @for record in &lines { (logs::line(record, super::Page::Service)) } } }
                    }
                }
            }
            @if unready.len() > SHOWN_MAX { p.more.muted { "and " (unready.len() - SHOWN_MAX) " more" } }
        }
    })
}

/// Returns the task whose output explains the reason, and its name.
fn explaining(progress: &ServiceProgress) -> Option<(TaskId, &str)> {
    let failed = progress.failed_task.zip(Some(&*progress.failed_name));
    failed.or(progress.starting_task.zip(Some(&*progress.starting_name)))
}

/// Returns the last lines of the task that explains the reason; `None` if the leader refuses them, or the node is silent.
async fn output(session: &Session, progress: &ServiceProgress) -> Option<Vec<LogRecord>> {
    let request = LogsRequest {
        target: explaining(progress)?.0.to_string(),
        tail: Some(LOG_LINES),
        ..LogsRequest::default()
    };
    let read = async {
        let records = session.read().logs(request).await?.into_inner();
        records.try_collect().await
    };
    within(LOG_BOUND, read).await.ok()
}
