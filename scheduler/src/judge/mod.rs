//! The one judge of updates: releases, `service update` and `docker stack deploy`.
//!
//! [`judge`] is a pure function of what worked before, what has been observed since, and the time. A release is judged as a whole,
//! and any other update as a set of one service. Agents, probes and proxies only report observations.
//!
//! # The rules
//!
//! 1. **Baseline.** Before the update changes anything, the leader measures each service, port and page. A page is a route's
//!    `health_path` or its own path, after its redirects. What was broken then can't fail the update: a page with a wrong answer, a
//!    failing service that stays unchanged, and a worker that was already crashing, if others change too. A new route only has to
//!    accept connections, unless its service is new too: then a server error counts, with 30 s in place of rule 2's 15 s. A page that was too slow only must not answer 502 on a candidate. The baseline describes the version that
//!    a rollback would bring back. So while a version runs that has neither passed nor been rolled back, what that has broken still
//!    counts, and a manual rollback must bring back the pages of its target.
//! 2. **Starting.** From the start of its process, a changed service has `start_period` plus 60 s to listen, and to stop refusing
//!    connections, timing out, and answering 502 or 504. Once it listens, even if only on a loopback address, its pages have
//!    `start_period` plus 15 s to stop giving other wrong answers. A page gets the latest deadline of the changed services. A health
//!    check sets its own deadline, and a job may run for any time. A job, a new service and an unchanged one may also crash and
//!    restart within the 60 s. While a changed database is starting, the other services' clocks stand, and a task that starts
//!    meanwhile may crash. The database's own clock never stands; see `database.rs`. `monitor`, 5 s by default, begins when all
//!    tasks are ready, the pages have passed, and candidates have been promoted. After an excused crash, it also waits for the
//!    end of the database's start. No further replica is replaced while a page is wrong. A web server's wrong answer doesn't count
//!    while it may come from an earlier replica of the application behind it. An automatic update has to pass `monitor` twice: before
//!    it lets visitors and workers in, and after that.
//! 3. **Failure.** A job fails, a deadline passes, or one of these happens before the end of `monitor`:
//!    - A changed task crashes or becomes unhealthy. Exit code 0 is no crash, unless the service has a route or a published port,
//!      or listened before.
//!    - For 3 s, a page that had passed gives a wrong answer: a 5xx status other than 503, a 400, a redirect loop, a reset, or none.
//!      A new 401, 403, 404 or 503 only warns.
//!    - Three real GET requests in a row, over at least 2 s, get a 5xx status other than 503, and the same path and query had worked
//!      before. Other pages neither add to that nor hide it. Other methods only warn.
//!
//!    A task that lacks a node or an image for 30 s fails a release too, but that release keeps trying, and nothing is rolled back.
//!    The same goes for a global service on no node, and for a new published port that a program of a node holds.
//! 4. **Rollback.** The unit that was changed is rolled back once, to what served before, even if that had a broken worker. If a
//!    migration has run, only workers have failed, and the site passes, then only these workers are rolled back. A migration is a
//!    changed job that another service waits for.
//! 5. **Exception.** A service stays on the new version if its image and the files in its volumes have both changed, or if it has
//!    written to a new volume. The first test doesn't apply to an image that the stack builds without a `VOLUME` there, and neither
//!    applies with `failure_action: rollback`. The nodes compare the files for `planner::staying`.
//! 6. **After success**, problems are findings.
//!
//! `failure_action` only chooses what follows a verdict. Failed replicas within `max_failure_ratio` are left out of it.
//!
//! | File | Job |
//! | --- | --- |
//! | `evidence.rs`, `verdict.rs` | the judge's arguments, and its result |
//! | `tasks.rs`, `site.rs`, `servers.rs`, `database.rs` | rules 2 and 3 |
//! | `baseline.rs`, `observe.rs`, `report.rs` | collect the evidence: from before the update, from the tasks, and from the probes |
//! | `reasons.rs` | texts for users |
//! | `tests.rs` | a table of cases |

pub mod baseline;
mod database;
mod evidence;
pub mod observe;
mod reasons;
pub mod report;
mod servers;
mod site;
mod tasks;
#[cfg(test)]
mod tests;
mod verdict;

pub use evidence::*;
pub use verdict::*;

use api::model::Timestamp;
use tasks::Readiness;

/// Returns the verdict on an update at this moment.
#[must_use]
pub fn judge(baseline: &Baseline, observations: &Observations, now: Timestamp) -> Verdict {
    let failures: Vec<Failure> = observations
        .services
        .iter()
        .filter_map(|service| tasks::failure(observations, service, now))
        .collect();
    match failures.first() {
        None => judge_site_and_time(baseline, observations, now),
        Some(first) if may_keep_site(baseline, observations, &failures) => {
            judge_without_workers(baseline, observations, first, &failures, now)
        }
        Some(first) => Verdict::Failed(first.clone()),
    }
}

/// Judges an update in which no task has failed.
fn judge_site_and_time(
    baseline: &Baseline,
    observations: &Observations,
    now: Timestamp,
) -> Verdict {
    let site = match site::judge(baseline, observations) {
        Ok(site) => site,
        Err(failure) => return Verdict::Failed(failure),
    };
    if let Some(failure) = tasks::lasting_obstacle(observations, now) {
        return Verdict::Failed(failure);
    }

    let mut held_services = Vec::new();
    if site.holds_replicas {
        held_services.extend(servers::servers(observations).map(|service| service.name.clone()));
    }
    let wait = |awaited| {
        Verdict::Starting(Wait {
            awaited,
            sign: site.sign.clone(),
            is_troubled: tasks::is_troubled(observations),
            held_services: held_services.clone(),
        })
    };
    let Some(ready) = tasks::readiness(observations, now) else {
        return wait(Awaited::Tasks);
    };
    let Some(passed_at) = site.passed_at else {
        return wait(Awaited::Site);
    };
    if observations.awaits_promotion && !observations.is_gated {
        return wait(Awaited::Promotion);
    }
    let serves_since = passed_at.max(observations.promoted_at);
    let end = end_of_monitor(&ready, serves_since.or_long_ago(now));
    if now < end {
        return wait(Awaited::Monitor { end });
    }
    // A page may have begun to hang during `monitor`.
    if site.asked_at.is_some_and(|asked_at| asked_at < end) {
        return wait(Awaited::LastProbe);
    }
    if observations.awaits_promotion {
        return wait(Awaited::Promotion);
    }
    Verdict::Passed
}

fn end_of_monitor(ready: &Readiness, serves_since: Timestamp) -> Timestamp {
    let begin = ready.since.max(serves_since);
    begin.plus_ms(ready.monitor_ms).max(ready.stable_at)
}

/// Returns true if the site keeps its new version, should it pass: the earlier version may not fit the migrated database.
fn may_keep_site(baseline: &Baseline, observations: &Observations, failures: &[Failure]) -> bool {
    let has_site =
        observations.site.is_some() && baseline.pages.iter().any(|page| page.before.works());
    baseline.can_roll_back
        && has_site
        && !observations.migrations.is_empty()
        && failures
            .iter()
            .all(|failure| observations.role_of(&failure.service) == Some(Role::Worker))
}

/// Judges the rest of a release whose workers have failed after a migration. The release fails in any case.
fn judge_without_workers(
    baseline: &Baseline,
    observations: &Observations,
    first: &Failure,
    failures: &[Failure],
    now: Timestamp,
) -> Verdict {
    let workers: Vec<String> = failures
        .iter()
        .map(|failure| failure.service.clone())
        .collect();
    let mut rest = observations.clone();
    rest.services
        .retain(|service| !workers.contains(&service.name));

    match judge_site_and_time(baseline, &rest, now) {
        Verdict::Starting(mut wait) => {
            wait.is_troubled = true;
            wait.held_services.extend(workers);
            Verdict::Starting(wait)
        }
        Verdict::Passed => Verdict::Failed(Failure {
            extent: Extent::Workers(workers),
            ..first.clone()
        }),
        Verdict::Failed(failure) if failure.extent == Extent::KeepsTrying => {
            Verdict::Failed(first.clone())
        }
        Verdict::Failed(failure) => Verdict::Failed(failure),
    }
}

impl Evidence {
    /// Returns the verdict at this moment.
    #[must_use]
    pub fn verdict(&self, now: Timestamp) -> Verdict {
        judge(&self.baseline, &self.observations, now)
    }

    /// Returns the next time at which `verdict` may change without a new observation.
    #[must_use]
    pub fn next_change(&self, verdict: &Verdict, now: Timestamp) -> Option<Timestamp> {
        let mut times = tasks::deadlines(&self.observations);
        if let Verdict::Starting(wait) = verdict
            && let Awaited::Monitor { end } = wait.awaited
        {
            times.push(end);
        }
        times.into_iter().filter(|at| *at > now).min()
    }
}
