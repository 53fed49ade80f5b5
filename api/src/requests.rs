//! Sums, latencies and filters of the requests of routes.

use crate::proto::{RequestFilter, Requests, RouteRequest};
use std::collections::BTreeMap;

/// Requests by the bucket of their latency. The proxy chooses the buckets.
pub type Latencies = BTreeMap<u32, u64>;

/// Adds the counts of `more` to `sum`.
pub fn add_latencies(sum: &mut Latencies, more: &Latencies) {
    for (bucket, count) in more {
        let own = sum.entry(*bucket).or_default();
        *own = own.saturating_add(*count);
    }
}

/// Returns the latency in microseconds within which this percentage of the requests got their response, or `None` without
/// requests. It is the middle of a bucket, so it differs from the true value by at most 9 %.
#[must_use]
pub fn percentile_us(latencies: &Latencies, percent: u8) -> Option<u64> {
    let total: u128 = latencies.values().map(|count| u128::from(*count)).sum();
    let (wanted, mut seen) = ((total * u128::from(percent)).div_ceil(100).max(1), 0);
    let (bucket, _) = latencies.iter().find(|(_, count)| {
        seen += u128::from(**count);
        seen >= wanted
    })?;
    Some((500.0 * ((f64::from(*bucket) - 0.5) / 4.0).exp2()) as u64)
}

/// Formats a latency with the precision that it has, such as "45 ms" or "7.5 s".
#[must_use]
pub fn format_latency(micros: u64) -> String {
    match micros {
        ..999_500 => format!("{} ms", rounded(micros as f64 / 1e3)),
        _ => format!("{} s", rounded(micros as f64 / 1e6)),
    }
}

/// Formats a number with one decimal below 10, and with none from there on.
#[must_use]
pub fn rounded(number: f64) -> String {
    match number {
        0.0 => "0".into(),
        ..0.05 => "<0.1".into(),
        ..10.0 => ((number * 10.0).round() / 10.0).to_string(),
        _ => format!("{number:.0}"),
    }
}

impl Requests {
    /// Adds the requests of another node or route within the same time.
    pub fn add(&mut self, other: &Self) {
        self.measured_s = self.measured_s.max(other.measured_s);
        self.count = self.count.saturating_add(other.count);
        self.errors = self.errors.saturating_add(other.errors);
        add_latencies(&mut self.latencies, &other.latencies);
    }

    /// Returns a count of this time as a rate per second, or `None` if nothing was measured.
    #[must_use]
    pub fn per_second(&self, count: u64) -> Option<f64> {
        (self.measured_s > 0).then(|| count as f64 / f64::from(self.measured_s))
    }

    /// See [`percentile_us`].
    #[must_use]
    pub fn latency_us(&self, percent: u8) -> Option<u64> {
        percentile_us(&self.latencies, percent)
    }
}

impl RequestFilter {
    /// Returns true if a request meets all conditions.
    #[must_use]
    pub fn accepts(&self, request: &RouteRequest) -> bool {
        request.at >= self.since
            && request.duration_us >= self.duration_min_us
            && request.status >= self.status_min
            && (self.status_max == 0 || request.status <= self.status_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_of_a_sum_are_those_of_all_requests() {
        let node = |bucket, count| Requests {
            count,
            measured_s: 10,
            latencies: [(bucket, count)].into(),
            ..Requests::default()
        };
        let mut sum = node(18, 90);
        sum.add(&node(56, 10));
        let shown = |percent| format_latency(sum.latency_us(percent).unwrap());
        assert_eq!(
            [shown(50), shown(90), shown(95)],
            ["10 ms", "10 ms", "7.5 s"]
        );
        assert_eq!(sum.per_second(sum.count), Some(10.0));
        let none = Requests::default();
        assert_eq!((none.latency_us(50), none.per_second(0)), (None, None));
    }
}
