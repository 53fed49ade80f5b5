//! Rate limits of CAs. Pure. The numbers are those of Let's Encrypt; the one for failures applies to all CAs.

use super::{DAY_MS, HOUR_MS, Problem, time_text};
use api::model::{Certificate, Issuer, LETS_ENCRYPT, OrderOutcome, Timestamp};

/// A number of events in a sliding window.
struct Limit {
    count: usize,
    window_ms: u64,
}

const CERTIFICATES_PER_HOST: Limit = Limit {
    count: 5,
    window_ms: 7 * DAY_MS,
};
const FAILURES_PER_HOST: Limit = Limit {
    count: 5,
    window_ms: HOUR_MS,
};
/// The CA allows 300. The rest is for the orders that start together.
const ORDERS_PER_ACCOUNT: Limit = Limit {
    count: 280,
    window_ms: 3 * HOUR_MS,
};
const OUTCOMES_MAX: usize = 32;
const ORDER_TIMES_MAX: usize = 300;

impl Limit {
    /// Returns the time from which another event is allowed. `times` has the oldest first.
    fn free_at(&self, times: impl DoubleEndedIterator<Item = Timestamp>) -> Option<Timestamp> {
        Some(times.rev().nth(self.count - 1)?.plus_ms(self.window_ms))
    }
}

/// Returns the time until which a limit counts the outcome.
pub fn counts_until(outcome: &OrderOutcome) -> Timestamp {
    outcome.at.plus_ms(match outcome.is_issued {
        true => CERTIFICATES_PER_HOST.window_ms,
        false => FAILURES_PER_HOST.window_ms,
    })
}

/// Adds the end of an order, and forgets those that no longer count.
pub fn note_outcome(outcomes: &mut Vec<OrderOutcome>, outcome: OrderOutcome) {
    outcomes.retain(|old| counts_until(old) > outcome.at);
    outcomes.push(outcome);
    outcomes.drain(..outcomes.len().saturating_sub(OUTCOMES_MAX));
}

/// Adds the start of an order, and forgets those that no longer count.
pub fn note_order(account: &mut Issuer, now: Timestamp) {
    let times = &mut account.ordered_at;
    times.retain(|at| at.plus_ms(ORDERS_PER_ACCOUNT.window_ms) > now);
    times.push(now);
    times.drain(..times.len().saturating_sub(ORDER_TIMES_MAX));
}

/// Returns the end and the reason of the longest wait that a limit demands before a new order.
pub fn wait(
    certificate: &Certificate,
    account: Option<&Issuer>,
    directory: &str,
    now: Timestamp,
) -> Option<(Timestamp, Problem)> {
    let outcomes = |is_issued: bool| {
        let all = certificate.outcomes.iter();
        let all = all.filter(move |it| it.is_issued == is_issued && it.directory == directory);
        all.map(move |outcome| outcome.at.or_long_ago(now))
    };
    let mut waits = vec![(
        FAILURES_PER_HOST.free_at(outcomes(false)),
        "5 orders for this name have failed within an hour",
    )];
    // Private CAs often issue certificates for a day, which need more renewals.
    if directory == LETS_ENCRYPT {
        let orders = account.into_iter().flat_map(|account| &account.ordered_at);
        waits.push((
            CERTIFICATES_PER_HOST.free_at(outcomes(true)),
            "Let's Encrypt has issued its 5 certificates a week for this name",
        ));
        waits.push((
            ORDERS_PER_ACCOUNT.free_at(orders.map(|at| at.or_long_ago(now))),
            "the cluster has used up the orders that Let's Encrypt allows in 3 hours",
        ));
    }
    let (until, cause) = waits.into_iter().max()?;
    let until = until.filter(|until| *until > now)?;
    let cure = format!("the next order follows at {}", time_text(until));
    Some((until, Problem::new(cause, cure)))
}
