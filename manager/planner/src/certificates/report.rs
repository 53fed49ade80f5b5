//! State of certificates in words for users. Pure.

use super::source::Source;
use super::{DAY_MS, Problem, backoff, own, plan, renewal, time_text};
use api::model::{
    Finding, FindingKind, Message, Route, RouteSecret, Severity, Subject, SubjectKind, Timestamp,
};
use api::proto::CertificateRow;
use api::state::State;
use api::wire::Marked;
use std::collections::BTreeMap;

/// Time before the end of a user's certificate from which the cluster warns.
const OWN_WARNING_MS: u64 = 21 * DAY_MS;

/// State of one host's certificate.
struct Standing {
    source: &'static str,
    /// 0 without a certificate.
    not_after: Timestamp,
    next_order_at: Option<Timestamp>,
    problem: Option<Problem>,
}

fn standing(state: &State, host: &str, own: Option<&Route>, now: Timestamp) -> Standing {
    let certificate = plan::certificate(state, host);
    let (source, next_order_at, mut problem) = match Source::of(state, host, own) {
        Source::Secret(secret) => return of_secret(state, secret, now),
        Source::Wildcard(wildcard) => {
            return standing(
                state,
                wildcard,
                state.https_hosts().get(wildcard).copied().flatten(),
                now,
            );
        }
        Source::Cluster => ("cluster", Some(certificate.renew_at.max(now)), None),
        Source::Acme => {
            let outlook = plan::outlook(state, host, now);
            ("acme", outlook.order_at, outlook.problem)
        }
    };
    // Each renewal is due before this time.
    let is_late = certificate.not_after <= now.plus_ms(renewal::lifetime_ms(certificate) / 8);
    if is_late && problem.is_none() && !certificate.chain_pem.is_empty() {
        problem = Some(Problem::new(
            "its renewal is late",
            "if this lasts, check the leader's clock and its log",
        ));
    }
    Standing {
        source,
        not_after: certificate.not_after,
        next_order_at,
        problem,
    }
}

fn of_secret(state: &State, secret: &RouteSecret, now: Timestamp) -> Standing {
    let name = &secret.name;
    let (not_after, cause) = match own::leaf(state, secret) {
        Ok(leaf) => {
            let ends_soon = leaf.not_after <= now.plus_ms(OWN_WARNING_MS);
            let cause = format!("the cluster can't renew the certificate in secret {name}");
            (leaf.not_after, ends_soon.then_some(cause))
        }
        Err(why) => (Timestamp(0), Some(format!("secret {name} {why}"))),
    };
    let cure = "deploy the route with a new certificate";
    Standing {
        source: "secret",
        not_after,
        next_order_at: None,
        problem: cause.map(|cause| Problem::new(cause, cure)),
    }
}

/// Returns the row for an entry of [`State::https_hosts`].
pub fn row(state: &State, host: &str, own: Option<&Route>, now: Timestamp) -> CertificateRow {
    let standing = standing(state, host, own, now);
    let problem = standing
        .problem
        .map(|it| Message::from(it.cause).joined("; ", it.cure));
    let problem = problem.unwrap_or_default();
    CertificateRow {
        source: standing.source.to_owned(),
        not_after: standing.not_after.0,
        problem: problem.wire_text(),
        problem_marks: problem.wire_marks(),
        next_order_at: standing.next_order_at.unwrap_or_default().0,
    }
}

/// Returns a fault for each host without a valid certificate, and a warning for each that will lose it. A first order
/// that has not failed is no finding.
pub fn findings(state: &State, now: Timestamp) -> Vec<Finding> {
    let mut stacks = BTreeMap::new();
    for (route, service) in state.routes().filter(|(route, _)| route.https) {
        let stack = service.and_then(|service| service.spec.stack.as_deref());
        stacks.entry(route.host.as_str()).or_insert(stack);
    }
    let mut found = Vec::new();
    for (host, own) in state.https_hosts() {
        if matches!(Source::of(state, host, own), Source::Wildcard(_)) {
            continue;
        }
        let Standing {
            not_after, problem, ..
        } = standing(state, host, own, now);
        let Some(Problem { cause, cure }) = problem else {
            continue;
        };
        let end = time_text(not_after);
        let (severity, effect) = match not_after {
            Timestamp(0) => (Severity::Fault, format!("{host} has no certificate")),
            past if past <= now => (
                Severity::Fault,
                format!("the certificate of {host} expired at {end}"),
            ),
            _ => (
                Severity::Warning,
                format!("the certificate of {host} expires at {end}"),
            ),
        };
        let subject = Subject::named(
            SubjectKind::Route,
            host,
            stacks.get(host).copied().flatten(),
        );
        let cause = format!("{effect}: {cause}");
        found.push(subject.finding(severity, FindingKind::Certificate, cause, cure));
    }
    if !stacks.is_empty() {
        found.extend(stale_contact(state));
    }
    found
}

fn stale_contact(state: &State) -> Option<Finding> {
    let email = &state.route_settings().acme_email;
    let account = plan::account(state).filter(|_| plan::has_account(state))?;
    let failure = account.failure.as_ref();
    let failure = failure.filter(|_| !email.is_empty() && account.email != *email)?;
    let Problem { cause, cure } = backoff::problem(failure);
    let cause = format!(
        "the CA's account still has the address {}: {cause}",
        account.email
    );
    Some(Subject::cluster().finding(Severity::Warning, FindingKind::Certificate, cause, cure))
}
