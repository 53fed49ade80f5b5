//! A user's request to end the backoff of a host. Pure.

use super::backoff::RETRY_AFTER_MAX_MS;
use super::source::Source;
use super::{backoff, limits, plan, time_text};
use crate::refusal::Refusal;
use api::message;
use api::model::{AcmeFailure, Timestamp};
use api::state::{Op, State};

/// Returns the operations that make a host's failed attempt due. The limits of the CA still apply. With `is_forced`, the
/// order follows whatever the result of the probe.
pub fn retry(
    state: &State,
    host: &str,
    is_forced: bool,
    now: Timestamp,
) -> Result<Vec<Op>, Refusal> {
    let Some(own) = state.https_hosts().get(host).copied() else {
        return Err(Refusal::not_found(message!(
            "no https route has the host {host:?}";
            "{command} lists the routes" => route_ls()
        )));
    };
    let refused = |why: String| Refusal::first(format!("no order for {host}: {why}"));
    match Source::of(state, host, own) {
        Source::Acme => {}
        Source::Wildcard(wildcard) => return retry(state, wildcard, is_forced, now),
        Source::Cluster => {
            return Err(refused(
                "the cluster's own CA signs and renews its certificate".into(),
            ));
        }
        Source::Secret(secret) => {
            return Err(refused(format!(
                "its certificate comes from secret {}; deploy the route with a new one",
                secret.name
            )));
        }
    }
    let outlook = plan::outlook(state, host, now);
    if let (None, Some(problem)) = (outlook.order_at, outlook.problem) {
        return Err(refused(problem.to_string()));
    }
    let directory = state.route_settings().directory();
    let (old, account) = (plan::certificate(state, host), plan::account(state));
    if !plan::has_open_order(old, directory) {
        if old.directory == directory && old.renew_at > now {
            return Err(refused(format!(
                "its certificate is valid until {}, and its renewal is due at {}",
                time_text(old.not_after),
                time_text(old.renew_at)
            )));
        }
        if let Some((_, problem)) = limits::wait(old, account, directory, now) {
            return Err(refused(problem.to_string()));
        }
    }
    let ended = |failure: Option<&AcmeFailure>| match backoff::relevant(state, failure) {
        Some(failure) if failure.limited_until.within(RETRY_AFTER_MAX_MS, now) > now => {
            Err(refused(format!(
                "the CA accepts none before {}: {}",
                time_text(failure.limited_until),
                failure.cause
            )))
        }
        failure => Ok(failure.map(|failure| AcmeFailure {
            cause: String::new(),
            cure: Default::default(),
            retry_at: now,
            ..failure.clone()
        })),
    };
    let mut certificate = old.clone();
    certificate.failure = ended(old.failure.as_ref())?;
    certificate.is_forced |= is_forced;
    let mut ops = Vec::new();
    if certificate != *old {
        ops.push(state.put_record(host, certificate));
    }
    if let Some(account) = account.filter(|it| it.account_url.is_empty() && it.failure.is_some()) {
        let mut account = account.clone();
        account.failure = ended(account.failure.as_ref())?;
        ops.push(state.put_record(directory, account));
    }
    Ok(ops)
}
