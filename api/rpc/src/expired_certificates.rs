//! Verification of certificates that have expired or aren't valid yet, so that neither a long outage nor a wrong clock locks
//! a node out for good.
//!
//! A server accepts their holders; [`crate::auth`] then allows them only the renewal, and managers also Raft. A client
//! accepts such a server if its own certificate is in that state too, or if it calls a manager by its id.

use crate::certificate::Certificate;
use crate::identity::MANAGER_NAME;
use api::model::{Role, Timestamp};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;
use std::time::Duration;

/// Returns a time at which the certificate is valid, if `error` is only about its dates.
fn valid_time(certificate: &CertificateDer<'_>, error: &Error) -> Option<UnixTime> {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    let Error::InvalidCertificate(
        Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
    ) = error
    else {
        return None;
    };
    let end_ms = Certificate::from_der(certificate).ok()?.not_after.0;
    let seconds = u64::try_from(end_ms / 1_000).ok()?.checked_sub(1)?;
    Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
}

/// Verifier of a server: also accepts clients whose certificate is not valid now.
#[derive(Debug)]
pub struct Callers(pub Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for Callers {
    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.0.verify_client_cert(end_entity, intermediates, now) {
            Err(error) => match valid_time(end_entity, &error) {
                Some(then) => self.0.verify_client_cert(end_entity, intermediates, then),
                None => Err(error),
            },
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// Verifier of a client.
#[derive(Debug)]
pub struct Servers {
    /// Verifier that rejects expired certificates.
    pub strict: Arc<dyn ServerCertVerifier>,
    /// The client's own certificate.
    pub own: Option<Certificate>,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let judge = |at| {
            self.strict
                .verify_server_cert(end_entity, intermediates, name, ocsp, at)
        };
        let ignores_dates = || {
            let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
            let now = Timestamp(now.saturating_mul(1_000));
            let server = Certificate::from_der(end_entity);
            let is_manager = server.is_ok_and(|it| it.identity.role == Role::Manager);
            self.own.as_ref().is_some_and(|own| !own.is_valid(now))
                || (is_manager && name.to_str() != MANAGER_NAME)
        };
        match judge(now) {
            Err(error) if ignores_dates() => match valid_time(end_entity, &error) {
                Some(then) => judge(then),
                None => Err(error),
            },
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.strict
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.strict
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.strict.supported_verify_schemes()
    }
}
