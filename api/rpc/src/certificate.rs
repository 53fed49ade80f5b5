//! Validity of a node's certificate, and the time of its renewal.
//!
//! Reads no clock: the time is an argument.

use crate::identity::{Identity, IdentityError};
use api::model::{NodeCert, Timestamp, ca_digest};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Time before its creation from which a certificate is valid, milliseconds. It allows for clocks that are behind.
pub const BACKDATED_MS: u64 = 3_600 * 1_000;
/// Time after its expiry for which any certificate of a node can still be renewed, milliseconds: 90 days.
pub const GRACE_MS: u64 = 90 * 24 * 3_600 * 1_000;

/// A node's certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// Node that it identifies.
    pub identity: Identity,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// SHA-256 of the public key, lower-case hex.
    pub key_digest: String,
}

impl Certificate {
    /// Reads a DER certificate.
    ///
    /// # Errors
    /// If it isn't a certificate, or not a node's.
    pub fn from_der(der: &[u8]) -> Result<Self, IdentityError> {
        let identity = Identity::from_der(der)?;
        let (_, parsed) =
            X509Certificate::from_der(der).map_err(|e| IdentityError::Unreadable(e.to_string()))?;
        let validity = parsed.validity();
        let ms = |seconds: i64| Timestamp(seconds.saturating_mul(1_000));
        Ok(Self {
            identity,
            not_before: ms(validity.not_before.timestamp()),
            not_after: ms(validity.not_after.timestamp()),
            key_digest: ca_digest(parsed.public_key().raw),
        })
    }

    /// Reads the first certificate of a PEM text.
    ///
    /// # Errors
    /// If there is none, or it isn't a node's.
    pub fn from_pem(pem: &str) -> Result<Self, IdentityError> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes())
            .map_err(|e| IdentityError::Unreadable(e.to_string()))?;
        Self::from_der(&der)
    }

    /// Returns the time at which the node renews the certificate: after 50 to 80 % of its life. `random` selects the
    /// point, so that nodes that joined together don't renew together.
    #[must_use]
    pub fn renew_at(&self, random: u32) -> Timestamp {
        renew_at(self.not_before, self.not_after, random)
    }

    /// Returns false if the certificate has expired, or comes from a clock that is ahead of `now`.
    #[must_use]
    pub fn is_valid(&self, now: Timestamp) -> bool {
        (self.not_before..self.not_after).contains(&now)
    }

    /// Returns whether its holder may ask for a new one. After [`GRACE_MS`] that holds only for the newest certificate of a
    /// member, so a forgotten copy of a disk opens nothing. `record` is the node's certificate in the replicated state.
    #[must_use]
    pub fn is_renewable(&self, now: Timestamp, record: Option<&NodeCert>) -> bool {
        now.since_ms(self.not_after) <= GRACE_MS
            || record.is_some_and(|record| record.not_after <= self.not_after)
    }

    /// Returns the record that the replicated state keeps.
    #[must_use]
    pub fn record(&self, issuer: String) -> NodeCert {
        NodeCert {
            role: self.identity.role,
            key_digest: self.key_digest.clone(),
            issuer,
            not_after: self.not_after,
        }
    }
}

/// Returns the point between 50 and 80 % of the time from creation to expiry.
#[must_use]
pub fn renew_at(not_before: Timestamp, not_after: Timestamp, random: u32) -> Timestamp {
    let made = not_before.plus_ms(BACKDATED_MS);
    // Another CA's certificate may not be backdated.
    let made = if made < not_after { made } else { not_before };
    let life = u128::from(not_after.since_ms(made));
    let parts = 500 + u128::from(random) * 300 / u128::from(u32::MAX);
    made.plus_ms(u64::try_from(life * parts / 1_000).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_certificate_is_renewed_after_50_to_80_percent_of_its_life() {
        let day = 24 * 3_600 * 1_000;
        let made = Timestamp(1_750_000_000_000);
        let before = Timestamp(made.0 - 3_600_000);
        let end = made.plus_ms(90 * day);
        assert_eq!(renew_at(before, end, 0), made.plus_ms(45 * day));
        assert_eq!(renew_at(before, end, u32::MAX), made.plus_ms(72 * day));
        // Backdating doesn't count: a life of ten seconds isn't half over at its creation.
        let end = made.plus_ms(10_000);
        assert_eq!(renew_at(before, end, 0), made.plus_ms(5_000));
    }

    #[test]
    fn long_after_its_expiry_only_the_newest_certificate_of_a_member_is_renewed() {
        let der = crate::testing::certificate(api::model::NodeId(1), 2026);
        let held = Certificate::from_der(&der).unwrap();
        let (own, late) = (
            held.record(String::new()),
            held.not_after.plus_ms(GRACE_MS + 1),
        );
        let newer = NodeCert {
            not_after: late,
            ..own.clone()
        };
        assert!(held.is_renewable(held.not_after.plus_ms(GRACE_MS), Some(&newer)));
        assert!(held.is_renewable(late, Some(&own)));
        assert!(!held.is_renewable(late, Some(&newer)) && !held.is_renewable(late, None));
    }

    proptest! {
        #[test]
        fn a_certificate_is_renewed_before_it_expires(from: u32, life: u32, random: u32) {
            let from = Timestamp(i64::from(from) * 1_000);
            let end = from.plus_ms(u64::from(life) * 1_000);
            let at = renew_at(from, end, random);
            prop_assert!(at <= end && at >= from);
        }
    }
}
