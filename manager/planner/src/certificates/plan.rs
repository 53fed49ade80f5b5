//! Derives the due jobs from the state and the time. Pure.

use super::source::Source;
use super::{DAY_MS, Problem, backoff, limits};
use api::advice;
use api::model::{
    Certificate, DnsZone, Issuer, LEVEL_0_2, Message, PRIVATE_DOMAINS, Route, Timestamp,
};
use api::state::{Op, State};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Most records of hosts without a route. They are kept so that a stack that returns needs no new order.
pub const UNUSED_MAX: usize = 1_000;
/// Most accounts at CAs other than that of the settings.
const FORMER_ACCOUNTS_MAX: usize = 4;
/// Most records that one job signs or removes.
const BATCH_MAX: usize = 64;

/// Work of the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Job {
    /// Signs certificates with the cluster's CA.
    Sign(Vec<String>),
    /// Removes the records of [`garbage`].
    Collect,
    /// Creates the account, or updates its contact.
    Register,
    /// Starts or continues an attempt for a host.
    Order(String),
    /// Requests the renewal information for a host.
    AskRenewal(String),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Due jobs, including those that run. Orders for hosts whose certificates end first come first.
    pub jobs: Vec<Job>,
    /// Time at which another job becomes due.
    pub next_at: Option<Timestamp>,
}

impl Plan {
    /// Returns true if the time has come, and otherwise notes it.
    fn is_due(&mut self, at: Timestamp, now: Timestamp) -> bool {
        if at > now {
            self.next_at = Some(self.next_at.map_or(at, |next| next.min(at)));
        }
        at <= now
    }
}

/// Next order for a public host.
#[derive(Debug)]
pub struct Outlook {
    /// `None` until the user acts.
    pub order_at: Option<Timestamp>,
    /// Reason why a due certificate is missing.
    pub problem: Option<Problem>,
}

/// Returns a host's record, or an empty one.
pub fn certificate<'a>(state: &'a State, host: &str) -> &'a Certificate {
    static NONE: LazyLock<Certificate> = LazyLock::new(Certificate::default);
    match state.record::<Certificate>(host) {
        Some(stored) => stored.content,
        None => &NONE,
    }
}

/// Returns the record of the account at the CA of the settings.
pub fn account(state: &State) -> Option<&Issuer> {
    Some(
        state
            .record::<Issuer>(state.route_settings().directory())?
            .content,
    )
}

pub fn has_account(state: &State) -> bool {
    account(state).is_some_and(|account| !account.account_url.is_empty())
}

/// Returns true if the CA has an unfinished order for the host.
pub fn has_open_order(certificate: &Certificate, directory: &str) -> bool {
    let attempt = certificate.attempt.as_ref();
    attempt.is_some_and(|attempt| attempt.directory == directory && !attempt.order_url.is_empty())
}

pub fn outlook(state: &State, host: &str, now: Timestamp) -> Outlook {
    let (settings, certificate) = (state.route_settings(), certificate(state, host));
    let directory = settings.directory();
    let blocked = |cause: &str, cure: Message| Outlook {
        order_at: None,
        problem: Some(Problem::new(cause, cure)),
    };
    if state
        .cluster()
        .is_some_and(|cluster| cluster.recovery.is_rehearsal)
    {
        return blocked(
            "a rehearsal orders no certificates",
            advice!("when you have finished, end it with {command}" => leave_force()),
        );
    }
    if host.starts_with("*.") && state.records::<DnsZone>().next().is_none() {
        return blocked(
            "a CA can't validate a wildcard over HTTP",
            advice!(
                "give the cluster its zone with {command}, name a secret with your own certificate in the route's `certificate`, or \
                 add a route for each name" => any_dns_add()
            ),
        );
    }
    if settings.acme_email.is_empty() {
        return blocked(
            "the cluster orders no certificates until it has an email address for the CA",
            advice!("run {command}" => set_acme_email()),
        );
    }
    let is_open = has_open_order(certificate, directory);
    let mut order_at = match certificate.directory == directory && !is_open {
        true => certificate.renew_at.max(now),
        false => now,
    };
    let mut problem = None;
    if order_at <= now {
        let failure = match account(state) {
            Some(account) if account.account_url.is_empty() => account.failure.as_ref(),
            _ => None,
        };
        for failure in [certificate.failure.as_ref(), failure] {
            if let Some(failure) = backoff::relevant(state, failure) {
                order_at = order_at.max(backoff::ends_at(state, failure, now));
                // A retry clears the words, and keeps the counts.
                if !failure.cause.is_empty() {
                    problem = Some(backoff::problem(failure));
                }
            }
        }
        let wait = limits::wait(certificate, account(state), directory, now);
        if let Some((until, reason)) = wait.filter(|_| !is_open) {
            order_at = order_at.max(until);
            problem = problem.or(Some(reason));
        }
    }
    Outlook {
        order_at: Some(order_at),
        problem,
    }
}

pub fn plan(state: &State, now: Timestamp) -> Plan {
    let mut plan = Plan::default();
    if state.level() < LEVEL_0_2 {
        return plan;
    }
    let (hosts, settings) = (state.https_hosts(), state.route_settings());
    let (mut unsigned, mut orders, mut questions) = (Vec::new(), Vec::new(), Vec::new());
    let mut needs_account = false;
    for (&host, own) in &hosts {
        let certificate = certificate(state, host);
        match Source::of(state, host, *own) {
            Source::Secret(_) | Source::Wildcard(_) => {}
            Source::Cluster => {
                // After the leader's clock was set back, the certificate is not valid yet.
                let is_unusable = certificate.not_before > now || !permits(state, host);
                if is_unusable || plan.is_due(certificate.renew_at, now) {
                    unsigned.push(host.to_owned());
                }
            }
            Source::Acme => {
                let Some(order_at) = outlook(state, host, now).order_at else {
                    continue;
                };
                needs_account = true;
                let is_current =
                    certificate.directory == settings.directory() && certificate.renew_at > now;
                if plan.is_due(order_at, now) {
                    orders.push((certificate.not_after, host));
                } else if is_current
                    && plan.is_due(certificate.renewal_info_at.within(DAY_MS, now), now)
                {
                    questions.push(Job::AskRenewal(host.to_owned()));
                }
            }
        }
    }
    if !unsigned.is_empty() {
        unsigned.truncate(BATCH_MAX);
        plan.jobs.push(Job::Sign(unsigned));
    }
    if !garbage(state, &hosts, now).is_empty() {
        plan.jobs.push(Job::Collect);
    }
    let is_registered =
        has_account(state) && account(state).is_some_and(|it| it.email == settings.acme_email);
    if needs_account && !is_registered {
        let failure = account(state).and_then(|account| account.failure.as_ref());
        if plan.is_due(
            failure.map_or(now, |it| backoff::ends_at(state, it, now)),
            now,
        ) {
            plan.jobs.push(Job::Register);
        }
    }
    if has_account(state) {
        orders.sort_unstable();
        let orders = orders
            .into_iter()
            .map(|(_, host)| Job::Order(host.to_owned()));
        plan.jobs.extend(orders.chain(questions));
    }
    plan
}

/// Returns the removals of records that neither a route nor a limit needs. No timer waits for them.
pub fn garbage(state: &State, hosts: &BTreeMap<&str, Option<&Route>>, now: Timestamp) -> Vec<Op> {
    let is_used = |host: &str| hosts.get(host).is_some_and(Option::is_none);
    let unused = state
        .records::<Certificate>()
        .filter(|stored| !is_used(stored.name));
    let mut unused: Vec<_> = unused
        .map(|it| (useful_until(it.content), it.name))
        .collect();
    unused.sort_unstable();
    let ended = unused.partition_point(|(until, _)| *until <= now);
    unused.truncate(
        ended
            .max(unused.len().saturating_sub(UNUSED_MAX))
            .min(BATCH_MAX),
    );

    let kept = [RECORD, state.route_settings().directory()];
    let former = state
        .records::<Issuer>()
        .filter(|stored| !kept.contains(&stored.name));
    let mut former: Vec<_> = former.map(|it| (it.meta.revision, it.name)).collect();
    former.sort_unstable();
    former.truncate(former.len().saturating_sub(FORMER_ACCOUNTS_MAX));

    let certificates = unused
        .iter()
        .map(|(_, name)| Op::remove_record::<Certificate>(name));
    let accounts = former
        .iter()
        .map(|(_, name)| Op::remove_record::<Issuer>(name));
    certificates.chain(accounts).collect()
}

/// Returns the time until which a record can save an order or count for a limit.
fn useful_until(certificate: &Certificate) -> Timestamp {
    let ordered = (!certificate.directory.is_empty()).then_some(certificate.not_after);
    let limited = certificate.failure.as_ref().map(|it| it.limited_until);
    let counted = certificate.outcomes.iter().map(limits::counts_until);
    counted
        .chain(ordered)
        .chain(limited)
        .max()
        .unwrap_or_default()
}

/// Name of the root's record.
pub const RECORD: &str = "cluster";

/// Returns true for a private host that the root has to name.
pub fn is_extra(host: &str) -> bool {
    !host.contains('.') && !PRIVATE_DOMAINS.contains(&host)
}

/// Returns true if the stored root permits a private host.
pub fn permits(state: &State, host: &str) -> bool {
    let root = state.record::<Issuer>(RECORD);
    root.is_some_and(|root| !is_extra(host) || root.content.extra_hosts.iter().any(|it| it == host))
}
