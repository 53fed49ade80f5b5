//! Certificates of routes, and their issuers.

use super::Confidential;
use crate::wire::Proto;

/// Certificate that the cluster obtains and renews. Its record has the name of its host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Certificate {
    /// The certificate, followed by those of intermediate CAs. Empty until the first one is issued.
    pub chain_pem: String,
    /// Its private key.
    pub key_pem: Confidential,
}

impl Certificate {
    /// Returns the token and the answer of each HTTP-01 challenge that all nodes have to answer now.
    #[must_use]
    pub fn challenges(&self) -> Vec<(String, String)> {
        Vec::new()
    }
}

/// The cluster's CA for private names, or an account at an ACME server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Issuer {
    /// Root certificate.
    pub cert_pem: String,
    /// Its private key.
    pub key_pem: Confidential,
}
