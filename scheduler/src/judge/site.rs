//! Rules 2 and 3 for the site: ports, pages and real requests.
//!
//! These rules use the time of the last probe, and not the present time. So a new leader fails no update by an old answer.

use super::servers::{self, is_deaf, listeners, serving_since};
use super::{
    Baseline, Extent, Failure, Fault, Observations, ServiceObservation, database, reasons,
};
use api::model::{
    AnswerKind, FailedRequests, FailureCause, Message, PageReport, RELEASE_PATIENCE_MS,
    START_TIME_MS, SiteAnswer, SiteReport, Timestamp, WARM_UP_MS,
};

/// Time for which a page that had passed may give wrong answers.
const LAPSE_MS: u64 = 3_000;
/// Number of real requests for one page that fail an update, and the shortest time from the first to the last.
const FAILED_REQUESTS_MIN: u32 = 3;
const FAILED_SPAN_MIN_MS: u64 = 2_000;
/// Most programs listen within this time, so a closed port isn't worth a message yet.
const QUICK_START_MS: u64 = 2_000;

/// State of a site that has not failed.
#[derive(Default)]
pub(super) struct SiteState {
    /// Time since which the services listen and the pages have passed. `None` while one of them is wrong.
    pub passed_at: Option<Timestamp>,
    /// Start of the last round of probes. `None` if the update needs none.
    pub asked_at: Option<Timestamp>,
    pub sign: Option<Failure>,
    /// The first new tasks have not passed, so no further replica may be replaced.
    pub holds_replicas: bool,
}

/// Something that is wrong now, and fails the update if it lasts until its deadline.
#[derive(Clone)]
struct Problem {
    cause: FailureCause,
    fault: Fault,
    /// Shorter words for a wrong answer that a slow start explains.
    calm_reason: Option<Message>,
    deadline: Timestamp,
    /// Time from which users see it.
    shown_from: Timestamp,
    /// The deadline is one for the start, so `start_period` moves it.
    is_of_start: bool,
    /// A slow start doesn't explain it.
    is_error: bool,
}

impl Problem {
    /// Returns it as a sign. Only the cause `Requests` makes clients print the program's output.
    fn into_sign(mut self) -> Failure {
        if !self.is_error {
            self.cause = FailureCause::Route;
        }
        if let Some(reason) = self.calm_reason.take() {
            self.fault.reason = reason;
        }
        self.into_failure()
    }

    fn into_failure(self) -> Failure {
        Failure {
            service: self.fault.culprit,
            cause: self.cause,
            reason: self.fault.reason,
            slots: Vec::new(),
            extent: Extent::All,
        }
    }
}

/// Judges the site.
///
/// # Errors
/// The failure of the update.
pub(super) fn judge(
    baseline: &Baseline,
    observations: &Observations,
) -> Result<SiteState, Failure> {
    let report = match &observations.site {
        Some(report) if needs_probes(baseline, observations) => report,
        _ => {
            return Ok(SiteState {
                passed_at: Some(Timestamp::default()),
                ..SiteState::default()
            });
        }
    };
    let problems = problems(baseline, observations, report);
    let mut state = SiteState {
        asked_at: Some(report.asked_at),
        holds_replicas: serving_since(observations).is_some()
            && (!report.has_pages || !problems.is_empty()),
        ..SiteState::default()
    };
    if !is_current(report, observations) {
        return Ok(state);
    }

    if let Some(overdue) = problems
        .iter()
        .find(|problem| problem.deadline <= report.answered_at)
    {
        let mut failure = overdue.clone().into_failure();
        if overdue.is_of_start {
            failure.reason = reasons::after_deadline(failure.reason);
        }
        return Err(failure);
    }
    if problems.is_empty() {
        let pages = report.pages.iter().filter_map(|page| page.passed_at);
        let ports = listeners(baseline, observations)
            .filter_map(|service| report.ports_of(&service.name)?.listens_since);
        state.passed_at = Some(pages.chain(ports).max().unwrap_or_default());
    }
    state.sign = problems
        .into_iter()
        .find(|problem| problem.shown_from <= report.answered_at)
        .map(Problem::into_sign);
    Ok(state)
}

/// Returns true if the update has pages or ports that can fail it.
pub(super) fn needs_probes(baseline: &Baseline, observations: &Observations) -> bool {
    !baseline.pages.is_empty() || listeners(baseline, observations).next().is_some()
}

/// Returns true if a report describes the tasks that serve now.
pub(super) fn is_current(report: &SiteReport, observations: &Observations) -> bool {
    report.has_pages && serving_since(observations).is_some_and(|since| since <= report.asked_at)
}

/// Returns true if a page gives an answer that can fail the update (rule 1).
pub(super) fn is_wrong(
    baseline: &Baseline,
    observations: &Observations,
    page: &PageReport,
) -> bool {
    let before = page.answer_in(&baseline.pages);
    if before.works() {
        return page.answer.fails();
    }
    // A page that was only slow still had a program behind it. A candidate without one must not take its place.
    if observations.awaits_promotion
        && before.kind == AnswerKind::Silent
        && page.answer.status == 502
    {
        return true;
    }
    if is_of_new_service(observations, page) && page.answer.is_server_error() {
        return true;
    }
    // A route to a closed port is a mistake in any release that changes the route or its service.
    let is_touched = observations
        .service(&page.service)
        .is_some_and(|service| service.is_changed || before.kind == AnswerKind::Untried);
    is_touched && !page.url.is_empty() && page.answer.kind == AnswerKind::Closed
}

fn is_of_new_service(observations: &Observations, page: &PageReport) -> bool {
    observations
        .service(&page.service)
        .is_some_and(|service| service.is_new)
}

/// Returns true if a page's answer may come from an earlier version, so that a wrong one says nothing about the update.
pub(super) fn may_be_of_earlier_version(observations: &Observations, page: &PageReport) -> bool {
    observations
        .service(&page.service)
        .is_some_and(|service| service.leads_to_earlier_version)
        && page.answer.is_response()
}

/// Returns true if a program gives a page's wrong answer although it listens, so that a slow start doesn't explain it.
pub(super) fn is_error(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
    page: &PageReport,
) -> bool {
    if page.answer.may_be_starting() {
        return servers::listens_on_loopback(baseline, observations, report);
    }
    servers::all_listen_as_before(baseline, observations, report)
}

/// Returns the problems of a site, those of the pages first, since visitors see them.
fn problems(baseline: &Baseline, observations: &Observations, report: &SiteReport) -> Vec<Problem> {
    let pages = report
        .pages
        .iter()
        .filter(|page| is_wrong(baseline, observations, page))
        .filter(|page| !may_be_of_earlier_version(observations, page))
        .map(|page| of_page(baseline, observations, report, page));
    let ports = listeners(baseline, observations)
        .filter(|service| is_deaf(service, report))
        .filter_map(|service| of_deaf_service(baseline, observations, report, service));
    let requests = report
        .failed_requests
        .iter()
        .filter_map(|failed| of_requests(baseline, observations, report, failed));
    pages.chain(ports).chain(requests).collect()
}

fn of_page(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
    page: &PageReport,
) -> Problem {
    let databases_until = database::others_starting_until(observations, &page.service);
    let wrong_since = page.wrong_since.unwrap_or(report.answered_at);
    let start_period_ms = servers::changed(observations)
        .map(|service| service.start_period_ms)
        .max()
        .unwrap_or(0);

    let is_error = is_error(baseline, observations, report, page);
    // A first start may fill a database or wait for one. So it gets more time, and may still pass after its failure.
    let is_first_start = is_of_new_service(observations, page)
        && page.answer.is_response()
        && !page.answer_in(&baseline.pages).works();
    let deadline = match (page.passed_at, page.erring_since) {
        (Some(_), _) => wrong_since.max(databases_until).plus_ms(LAPSE_MS),
        (None, Some(erring_since)) if is_error => {
            let start = erring_since.max(databases_until);
            let warm_up_ms = if is_first_start {
                RELEASE_PATIENCE_MS
            } else {
                WARM_UP_MS
            };
            start.plus_ms(start_period_ms).plus_ms(warm_up_ms)
        }
        (None, _) => {
            let slots = servers::changed(observations).flat_map(|service| &service.slots);
            let starts = slots.filter_map(|slot| slot.started_at);
            let start = starts.fold(observations.started_at.max(databases_until), Timestamp::max);
            start.plus_ms(start_period_ms).plus_ms(START_TIME_MS)
        }
    };
    Problem {
        cause: if page.answer.is_response() && !is_first_start {
            FailureCause::Requests
        } else {
            FailureCause::Route
        },
        fault: reasons::of_page(baseline, observations, report, page),
        calm_reason: (!is_error)
            .then(|| reasons::of_starting_page(baseline, observations, report, page)),
        deadline,
        shown_from: wrong_since.plus_ms(if is_error { 0 } else { QUICK_START_MS }),
        is_of_start: page.passed_at.is_none(),
        is_error,
    }
}

fn of_deaf_service(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
    service: &ServiceObservation,
) -> Option<Problem> {
    let start = database::clock_start(observations, service)?;
    Some(Problem {
        cause: FailureCause::Route,
        fault: Fault::new(&service.name, reasons::of_ports(baseline, report, service)?),
        calm_reason: None,
        deadline: start.plus_ms(service.start_time_ms()),
        shown_from: service.last_ready_at()?.plus_ms(QUICK_START_MS),
        is_of_start: true,
        is_error: false,
    })
}

/// Returns true if the real requests for one page fail an update, unless a database is starting.
pub fn are_decisive(failed: &FailedRequests) -> bool {
    failed.method == "GET"
        && failed.count >= FAILED_REQUESTS_MIN
        && failed.span_ms >= FAILED_SPAN_MIN_MS
}

fn of_requests(
    baseline: &Baseline,
    observations: &Observations,
    report: &SiteReport,
    failed: &FailedRequests,
) -> Option<Problem> {
    let may_be_starting = SiteAnswer::with_status(failed.status).may_be_starting()
        && !servers::all_listen_as_before(baseline, observations, report);
    if !are_decisive(failed) || may_be_starting {
        return None;
    }
    // Errors during the start of a database count only if one more follows after it.
    let databases_until = database::others_starting_until(observations, &failed.service);
    let last_chance = databases_until.plus_ms(LAPSE_MS);
    let deadline = if failed.last_at >= databases_until {
        Timestamp::default()
    } else if report.answered_at < last_chance {
        last_chance
    } else {
        return None;
    };
    Some(Problem {
        cause: FailureCause::Requests,
        fault: reasons::of_requests(observations, failed),
        calm_reason: None,
        deadline,
        shown_from: Timestamp::default(),
        is_of_start: false,
        is_error: true,
    })
}
