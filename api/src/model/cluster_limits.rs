//! Limits of the cluster's settings, and times derived from them.

use super::ClusterSpec;
use ipnet::Ipv4Net;

/// Valid intervals between two heartbeats in milliseconds.
pub const HEARTBEAT_MS: std::ops::RangeInclusive<u32> = 50..=60_000;
/// Maximum milliseconds until a lost packet arrives after the connection is back: TCP first retries every 200 ms.
const RESENT_MS: u32 = 250;
/// Maximum number of ended tasks kept per slot.
pub const TASK_HISTORY_MAX: u32 = 1_000;
/// Valid lifetimes of certificates in milliseconds. Shorter ones could expire before a busy network has renewed them, and
/// longer ones would outlive the CA.
pub const CERT_EXPIRIES_MS: std::ops::RangeInclusive<u64> = 10_000..=10 * 365 * 24 * 3_600 * 1_000;
/// Maximum size in bytes of the JSON that an object stores for Docker's API.
pub const DOCKER_FORM_MAX: usize = 128 << 10;

impl ClusterSpec {
    /// Returns an error message for each invalid setting.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let (heartbeat, dead_after) = (self.heartbeat_ms, self.dead_after_ms);
        let mut problems = Vec::new();
        // The name is sent in headers of HTTP, and in the markup of chats.
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
        if self.name.len() > 63 || !self.name.bytes().all(is_plain) {
            problems.push(format!(
                "invalid name {:?}: use up to 63 ASCII letters, digits, -, _ and .",
                self.name
            ));
        }
        if !HEARTBEAT_MS.contains(&heartbeat) {
            problems.push(format!(
                "the heartbeat interval is {heartbeat} ms; use {} ms to {} s",
                HEARTBEAT_MS.start(),
                HEARTBEAT_MS.end() / 1_000
            ));
        }
        // A node is suspect after two missed heartbeats and down after one more.
        if dead_after < heartbeat.saturating_mul(3) {
            problems.push(format!(
                "nodes would be down after {dead_after} ms, but the heartbeat interval is {heartbeat} ms; use at least three heartbeats, {} ms",
                heartbeat.saturating_mul(3)
            ));
        }
        if self.task_history > TASK_HISTORY_MAX {
            problems.push(format!(
                "the task history is {}; use at most {TASK_HISTORY_MAX}",
                self.task_history
            ));
        }
        if !CERT_EXPIRIES_MS.contains(&self.cert_expiry_ms) {
            problems.push(format!(
                "certificates can't be valid for {} s: give --cert-expiry from 10s (for trials; an hour or more for use) \
                 to 87600h",
                self.cert_expiry_ms / 1_000
            ));
        }
        if self.docker_tuning.len() > DOCKER_FORM_MAX {
            problems.push(format!(
                "the cluster's labels and options have more than {DOCKER_FORM_MAX} bytes; remove some"
            ));
        }
        problems
    }

    /// Returns the address ranges that subnets are taken from, in the order of their use.
    pub fn address_pools(&self) -> impl Iterator<Item = Ipv4Net> {
        std::iter::once(self.address_pool).chain(self.more_address_pools.iter().copied())
    }

    /// Returns the milliseconds of silence after which a manager considers a node down, and a node its manager lost.
    ///
    /// Longer than [`ClusterSpec::dead_after_ms`], so that a shorter connection loss has no effect: the last heartbeat
    /// may arrive a whole interval before the loss, and the next one only some time after it.
    #[must_use]
    pub fn silence_max_ms(&self) -> u32 {
        self.dead_after_ms
            .saturating_add(self.heartbeat_ms)
            .saturating_add(RESENT_MS)
    }

    /// Returns the minimum lease of a task in milliseconds. It survives the loss of one heartbeat.
    #[must_use]
    pub fn lease_min_ms(&self) -> u64 {
        super::LEASE_MIN_MS.max(u64::from(self.heartbeat_ms) * 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_that_lose_healthy_nodes_are_refused() {
        let with = |heartbeat_ms, dead_after_ms| ClusterSpec {
            heartbeat_ms,
            dead_after_ms,
            ..ClusterSpec::default()
        };
        assert!(ClusterSpec::default().problems().is_empty());
        assert!(with(200, 600).problems().is_empty());
        assert!(with(1_000, 2_999).problems()[0].contains("at least three heartbeats, 3000 ms"));
        assert!(with(10, 3_000).problems()[0].contains("use 50 ms"));
        assert_eq!(with(u32::MAX, 1).problems().len(), 2);
        assert_eq!(with(1_000, 3_000).silence_max_ms(), 4_250);
    }
}
