//! The texts of the judge's reasons, and the service that each of them names. Nothing here changes a verdict.

use super::{Baseline, Change, Fault, Observations, Role, ServiceObservation, servers};
use api::model::{AnswerKind, FailedRequests, Message, PageReport, SiteReport};
use api::proto::ClosedPort;
use api::{advice, message};

/// Adds the advice for a start that has missed its deadline.
pub(super) fn after_deadline(reason: Message) -> Message {
    let advice = if reason.advice().is_empty() {
        advice!(
            "correct the cause, or raise healthcheck.start_period if the program only needs more time"
        )
    } else {
        advice!("raise healthcheck.start_period if the program only needs more time")
    };
    reason.and(advice)
}

/// Describes a wrong answer, with the ports that explain it.
pub(super) fn of_page(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
    page: &PageReport,
) -> Fault {
    if let Some(reason) = of_closed_route(report, page) {
        return Fault::new(&page.service, reason);
    }
    let check = page.compared_with(&baseline.pages);
    let comparison = match baseline.change {
        _ if check.is_inherited => format!("in an earlier version, and {} now", check.after),
        Change::Release => format!("before the release, and {} after it", check.after),
        Change::Update => format!("before the update, and {} after it", check.after),
    };
    let answers = if check.before.kind == AnswerKind::Untried || check.before == check.after {
        message!("{} {}{}", check.title(), check.after, check.redirect_note())
    } else {
        message!(
            "{} {} {comparison}{}",
            check.title(),
            check.before,
            check.redirect_note()
        )
    };
    match missing_port(baseline, observations, report) {
        Some(port) => Fault::new(&port.culprit, answers.joined(": ", port.reason)),
        None => {
            let culprit = culprit(observations, &page.service);
            Fault::new(culprit, answers.and(check.usual_fix()))
        }
    }
}

/// Describes a wrong answer that is also a part of a good release's start.
pub(super) fn of_starting_page(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
    page: &PageReport,
) -> Message {
    if let Some(reason) = of_closed_route(report, page) {
        return reason;
    }
    let title = page.compared_with(&baseline.pages).title();
    let answer = message!("{title} {}", page.answer);
    match missing_port(baseline, observations, report) {
        Some(port) => answer.joined(": ", port.reason),
        None => answer,
    }
}

fn missing_port(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
) -> Option<Fault> {
    servers::listeners(baseline, observations).find_map(|service| {
        let reason = of_ports(baseline, report, service)?;
        Some(Fault::new(&service.name, reason))
    })
}

fn of_closed_route(report: &SiteReport, page: &PageReport) -> Option<Message> {
    let text = closed_port(report, page)?.text();
    Some(message!(
        "route {} doesn't answer: {} {text}",
        page.url,
        page.service
    ))
}

/// Returns the ports of a task that refuses the connections of its route.
fn closed_port(report: &SiteReport, page: &PageReport) -> Option<ClosedPort> {
    if page.url.is_empty() || page.answer.kind != AnswerKind::Closed {
        return None;
    }
    let ports = &report.ports_of(&page.service)?.ports;
    let port = u32::from(page.target_port);
    Some(ClosedPort {
        port,
        open_ports: ports.open.iter().copied().collect(),
        has_other_address: ports.loopback.contains(&port) || ports.open.contains(&port),
        ..ClosedPort::default()
    })
}

/// Describes a port that a service had before, and lacks now. `None` if it has them all.
pub(super) fn of_ports(
    baseline: &Baseline,
    report: &SiteReport,
    service: &ServiceObservation,
) -> Option<Message> {
    let name = &service.name;
    let before = &baseline.ports_of(name)?.open;
    let after = &report.ports_of(name)?.ports;
    let missing = before - &after.open;

    if let Some(port) = servers::loopback_port(baseline, report, name) {
        return Some(message!(
            "{name} listens on port {port} only at an address such as 127.0.0.1. Let it listen at 0.0.0.0"
        ));
    }
    let missing = missing.first()?;
    Some(match after.open.difference(before).next() {
        Some(port) => message!("{name} listens on port {port}, and no longer on {missing}"),
        None => message!("{name} doesn't listen on port {missing}, although it did before"),
    })
}

pub(super) fn of_requests(observations: &Observations, failed: &FailedRequests) -> Fault {
    let reason = message!(
        "the new version has failed requests that worked before: {}",
        failed.text()
    );
    Fault::new(culprit(observations, &failed.service), reason)
}

/// Returns the changed service that most likely causes the errors of a route to the service `front`.
fn culprit<'a>(observations: &'a Observations, front: &'a str) -> &'a str {
    servers::changed(observations)
        .min_by_key(|service| {
            (
                service.role == Role::Worker,
                !service.is_built,
                service.name != front,
            )
        })
        .map_or(front, |service| &service.name)
}
