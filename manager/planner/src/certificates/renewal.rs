//! Times of renewals: by the CA's renewal information (ARI, RFC 9773), or else by the lifetime. Pure.

use super::pem::Leaf;
use super::{DAY_MS, HOUR_MS, MINUTE_MS};
use api::model::{Certificate, Confidential, Timestamp};
use sha2::{Digest, Sha256};

/// Certificates with a shorter lifetime are renewed after half of it, and others after two thirds.
const SHORT_LIFETIME_MS: u64 = 10 * DAY_MS;

/// Result of a request for renewal information.
#[derive(Debug, Clone, Copy)]
pub enum Advice {
    Window {
        start: Timestamp,
        end: Timestamp,
        /// The response's `Retry-After`.
        valid_ms: u64,
    },
    /// The CA has no such service.
    Unsupported,
    Failed,
}

pub fn lifetime_ms(certificate: &Certificate) -> u64 {
    certificate.not_after.since_ms(certificate.not_before)
}

/// Returns the record of a new certificate with its key.
pub fn received(pair: (String, Confidential), leaf: &Leaf, now: Timestamp) -> Certificate {
    let mut certificate = Certificate {
        chain_pem: pair.0,
        key_pem: pair.1,
        not_before: leaf.not_before,
        not_after: leaf.not_after,
        obtained_at: now,
        renewal_info_at: now,
        ..Certificate::default()
    };
    let used_ms = match lifetime_ms(&certificate) {
        short @ ..SHORT_LIFETIME_MS => short / 2,
        long => long / 3 * 2,
    };
    certificate.renew_at = bounded(&certificate, leaf.not_before.plus_ms(used_ms));
    certificate
}

/// Leaves time for retries before the end, and keeps a wrong clock or a wrong window from causing a stream of orders.
fn bounded(certificate: &Certificate, renew_at: Timestamp) -> Timestamp {
    let lifetime_ms = lifetime_ms(certificate);
    let latest = certificate.not_before.plus_ms(lifetime_ms / 6 * 5);
    let earliest = certificate
        .obtained_at
        .plus_ms((lifetime_ms / 10).min(HOUR_MS));
    renew_at.min(latest).max(earliest)
}

/// Sets the times of the renewal and of the next request for advice.
pub fn follow(certificate: &mut Certificate, advice: Advice, now: Timestamp) {
    if certificate.obtained_at.is_far_after(now) {
        certificate.obtained_at = now;
        certificate.renew_at = bounded(certificate, certificate.renew_at);
    }
    let pause_max_ms = (lifetime_ms(certificate) / 4).clamp(1_000, 12 * HOUR_MS);
    let pause_ms = match advice {
        Advice::Window {
            start,
            end,
            valid_ms,
        } if start < end => {
            // Each certificate has its own place in the window, which every leader computes alike.
            let digest = Sha256::digest(certificate.chain_pem.as_bytes());
            let offset_ms = end.since_ms(start) / 256 * u64::from(digest[0]);
            certificate.renew_at = bounded(certificate, start.plus_ms(offset_ms));
            valid_ms.max(MINUTE_MS).min(pause_max_ms)
        }
        Advice::Window { .. } | Advice::Failed => HOUR_MS.min(pause_max_ms),
        Advice::Unsupported => DAY_MS,
    };
    certificate.renewal_info_at = now.plus_ms(pause_ms);
}
