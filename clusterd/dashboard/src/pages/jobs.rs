//! Jobs and their runs.

use super::Page;
use crate::session::Session;
use crate::view::{findings, parts, services, text};
use api::model::{JobRun, Service, SubjectKind};
use api::proto::ListServicesRequest;
use maud::{Markup, html};
use std::collections::BTreeSet;
use tonic::Status;

/// Runs of each job in the list.
const RUNS_MAX: usize = 10;

pub(super) async fn main(session: &Session) -> Result<Markup, Status> {
    let mut jobs = session.services(ListServicesRequest::default()).await?;
    jobs.retain(|view| view.service.spec.job);
    let names: BTreeSet<&str> = jobs
        .iter()
        .map(|view| view.service.spec.name.as_str())
        .collect();
    let found = session
        .findings(|finding| {
            finding.object.kind == SubjectKind::Service
                && names.contains(finding.object.name.as_str())
        })
        .await?;
    let rows = html! {
        @for view in &jobs {
            @let service = &view.service;
            @let runs = service.runs.as_ref().map_or(&[][..], |runs| &runs.list);
            tr id={ "job-" (service.spec.name) } {
                td { (parts::named(Page::Service, &service.spec.name)) }
                td { (services::badge(view)) }
                td { (schedule(service)) }
                td { @if let Some(run) = runs.first() { (text::ago(run.started_at.0)) } }
                td { @if let Some(next) = service.next_run() { (text::ago(next.0)) } }
                td {
                    @for run in runs.iter().take(RUNS_MAX).rev() {
                        @let label = format!("run {}: {}", run.number, run.state.as_str());
                        span class={ "run " (services::run_tone(run.state).class()) } role="img" title=(label) aria-label=(label) {}
                    }
                }
            }
        }
    };
    Ok(html! {
        (parts::title("Jobs"))
        (findings::card(session, &found.unwrap_or_default()))
        div.card id="jobs" {
            @if jobs.is_empty() {
                (parts::empty("No jobs", "A service with `x-schedule` runs at set times, and one with `mode: replicated-job` runs once."))
            } @else {
                (parts::table(&["Job", "State", "Schedule", "Last run", "Next run", "Runs"], &rows))
            }
        }
    })
}

fn schedule(service: &Service) -> Markup {
    html! {
        @if let Some(schedule) = &service.spec.schedule {
            code { (schedule.times.cron) } " " small { (schedule.times.time_zone) }
        } @else { "once" }
    }
}

/// Returns a card with the runs of a scheduled job; nothing for other services.
pub(super) fn runs(service: &Service) -> Markup {
    let Some(runs) = service
        .runs
        .as_ref()
        .filter(|_| service.spec.schedule.is_some())
    else {
        return html! {};
    };
    let rows = html! { @for run in &runs.list { (row(run)) } };
    html! {
        section.card id="runs" {
            header {
                h2 { "Runs" }
                span.muted { (schedule(service)) @if let Some(next) = service.next_run() { " · next " (text::ago(next.0)) } }
            }
            @if runs.list.is_empty() { (parts::empty("No runs yet", "")) }
            @else { (parts::table(&["Run", "Result", "Started", "Duration", "Reason"], &rows)) }
        }
    }
}

fn row(run: &JobRun) -> Markup {
    html! {
        tr id={ "run-" (run.number) } {
            td { "#" (run.number) @if run.due.is_none() { " " span.tag { "by hand" } } }
            td { (parts::badge(services::run_tone(run.state), run.state.as_str())) }
            td { (text::ago(run.started_at.0)) }
            td { @if let Some(end) = run.ended_at { (api::text::format_duration((end.since_ms(run.started_at) / 1_000).cast_signed())) } }
            td.reason { (run.message) }
        }
    }
}
