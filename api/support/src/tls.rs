//! The cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;
use std::sync::Arc;

/// Returns the algorithms of ring, which also serves certificates, encrypted networks and S3.
#[must_use]
#[expect(
    deprecated,
    reason = "rustls wants post-quantum key exchange, which needs AWS-LC beside ring"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Makes [`provider`] the default of this process, for libraries that take none. Does nothing if there is a default.
pub fn install_provider() {
    let _ = Arc::unwrap_or_clone(provider()).install_default();
}
