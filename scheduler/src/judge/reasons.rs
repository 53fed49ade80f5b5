//! The texts of the judge's reasons, and the service that each of them names. Nothing here changes a verdict.

use super::{Baseline, Change, Fault, Observations, ServiceObservation, site};
use api::model::{AnswerKind, FailedRequests, Message, PageReport, SiteReport};
use api::proto::ClosedPort;
use api::{advice, message};

/// Adds the advice for a start that has missed its deadline.
pub(super) fn after_deadline(reason: Message) -> Message {
    if reason.advice().is_empty() {
        return reason.and(advice!(
            "correct the cause. Only if the program needs more time to start, raise healthcheck.start_period"
        ));
    }
    reason.and(advice!(
        "only if it needs more time to start, raise healthcheck.start_period"
    ))
}

/// Describes a wrong answer, with the ports that explain it.
pub(super) fn of_page(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
    page: &PageReport,
) -> Fault {
    let check = page.compared_with(&baseline.pages);
    if let Some(closed) = closed_port(report, page) {
        let text = closed.text();
        let reason = message!("route {} doesn't answer: {} {text}", page.url, page.service);
        return Fault::new(&page.service, reason);
    }

    let (then, now) = match baseline.change {
        Change::Release => ("before the release", "after it"),
        Change::Update => ("before the update", "after it"),
        Change::Rollback => ("earlier", "after the rollback"),
    };
    let answers = message!(
        "{} {} {then}, and {} {now}{}",
        check.title(),
        check.before,
        check.after,
        check.redirect_note()
    );
    for service in site::listeners(baseline, observations) {
        if let Some(ports) = of_ports(baseline, report, service) {
            return Fault::new(&service.name, answers.joined(": ", ports));
        }
    }
    let culprit = culprit(observations, &page.service);
    Fault::new(culprit, answers.and(check.usual_fix()))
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

    if let Some(port) = site::loopback_port(baseline, report, name) {
        return Some(message!(
            "{name} listens on port {port} only at an address such as 127.0.0.1. Let it listen at 0.0.0.0"
        ));
    }
    let missing = missing.first()?;
    Some(match after.open.difference(before).next() {
        Some(port) => message!("{name} listens on port {port}, and no longer on {missing}"),
        None => message!("{name} doesn't listen on port {missing}, as it did before"),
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
    site::servers(observations)
        .min_by_key(|service| (!service.is_built, service.name != front))
        .map_or(front, |service| &service.name)
}
