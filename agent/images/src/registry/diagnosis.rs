//! Turns a failed connection into a cause and the things to check.

use std::error::Error;
use std::io;

use rustls::{AlertDescription, CertificateError, Error as TlsError};

use crate::error::root_cause;
use server_trust::UntrustedCa;

const KEYS: &str =
    "its keys: RSA of 2048 to 8192 bits, ECDSA P-256 and P-384, and Ed25519 are supported";

/// Explanation of a failed connection.
pub(super) struct Diagnosis {
    /// Replaces the HTTP client's error if that is not in words.
    pub cause: Option<String>,
    pub hint: String,
}

/// Explains the failure of a request to `server`, which is `registry` or a server that it uses.
pub(super) fn diagnose(
    error: &(dyn Error + 'static),
    registry: &str,
    server: &str,
    proxy: Option<&str>,
) -> Diagnosis {
    let file = format!("/etc/clusterd/certs.d/{registry}/ca.crt");
    let (cause, mut hint) = match tls_error(error) {
        Some(TlsError::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        )) => (
            Some("its CA signs with an unsupported key or hash, such as ECDSA P-521 or SHA-1".to_owned()),
            format!("{KEYS}; or add the server's own certificate to {file}"),
        ),
        Some(TlsError::InvalidCertificate(CertificateError::Other(other)))
            if other.0.is::<UntrustedCa>() =>
        {
            (
                Some(UntrustedCa.to_string()),
                format!("that the server's own certificate is in {file}"),
            )
        }
        Some(TlsError::InvalidCertificate(_)) => (
            None,
            format!("its certificate, and that its CA is in {file}"),
        ),
        Some(TlsError::AlertReceived(AlertDescription::HandshakeFailure)) => (
            Some("it refused the TLS handshake, as servers with an unsupported key such as ECDSA P-521 do".to_owned()),
            format!("{KEYS}; and if it demands a client certificate"),
        ),
        Some(_) => (
            None,
            "that the registry supports https, or allow plain http with clusterd's --insecure-registry".to_owned(),
        ),
        None => (
            None,
            "the name, the network and that the registry runs".to_owned(),
        ),
    };
    if server != registry {
        hint.push_str(&format!("; the request was for {server}"));
    }
    if let Some(proxy) = proxy {
        hint.push_str(&format!("; {}", proxy_note(proxy)));
    }
    Diagnosis { cause, hint }
}

/// Returns the remark for errors of requests that went to a proxy.
pub(super) fn proxy_note(proxy: &str) -> String {
    format!(
        "clusterd used the proxy {proxy}, which HTTPS_PROXY or HTTP_PROXY sets for hosts that are not in NO_PROXY"
    )
}

/// Returns the TLS error behind an error of the HTTP client, if there is one.
pub(super) fn tls_error<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e TlsError> {
    let mut cause = root_cause(error);
    while let Some(inner) = cause.downcast_ref().and_then(io::Error::get_ref) {
        cause = inner;
    }
    cause.downcast_ref()
}
