//! The cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::{SECP256R1, SECP384R1, X25519};
use std::sync::Arc;

/// Returns the algorithms of ring, which also serves certificates, encrypted networks and S3.
#[must_use]
#[expect(
    deprecated,
    reason = "rustls wants post-quantum key exchange, which needs AWS-LC beside ring"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        // A client uses the first one. By default that is P-384, which is by far the slowest in ring.
        kx_groups: vec![X25519, SECP256R1, SECP384R1],
        ..rustls::crypto::ring::default_provider()
    })
}

/// Makes [`provider`] the default of this process, for libraries that take none. Does nothing if there is a default.
pub fn install_provider() {
    let _ = Arc::unwrap_or_clone(provider()).install_default();
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::NamedGroup;

    #[test]
    fn a_client_prefers_x25519() {
        assert_eq!(provider().kx_groups[0].name(), NamedGroup::X25519);
    }
}
