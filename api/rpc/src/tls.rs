//! TLS between nodes: TLS 1.3 and HTTP/2 only, with certificates of the cluster's CA on both sides.
//!
//! A server also accepts clients without a certificate, because joining nodes request theirs from it. [`crate::auth`]
//! decides which calls such clients may make.

use crate::certificate::Certificate;
use crate::expired_certificates::{Callers, Servers};
use crate::identity::Material;
use crate::places::Places;
use crate::revoked::Revoked;
use api::model::Timestamp;
use arc_swap::ArcSwap;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use std::sync::Arc;
use std::time::Duration;
use support::tls::provider;

/// Reason that certificates and keys can't be used for TLS.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A text isn't the PEM it should be.
    #[error("the {what} isn't valid PEM: {cause}")]
    Pem {
        /// Part of the material.
        what: &'static str,
        /// Parser's message.
        cause: String,
    },
    /// The certificate, its key and the root don't belong together.
    #[error("the certificate, its key and the root don't belong together")]
    Unfit(#[source] rustls::Error),
    /// The text holds another number of certificates than one.
    #[error("expected one certificate, found {0}")]
    NotOne(usize),
    /// The root didn't sign the certificate.
    #[error("the certificate wasn't signed by this CA")]
    NotVouched(#[source] rustls::Error),
    /// The root certificate can't be used to verify clients.
    #[error("the root certificate can't be used: {0}")]
    Root(String),
}

fn certificates(what: &'static str, pem: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match found {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err(TlsError::Pem {
            what,
            cause: "it holds no certificate".into(),
        }),
        Err(error) => Err(TlsError::Pem {
            what,
            cause: error.to_string(),
        }),
    }
}

fn key(pem: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|e| TlsError::Pem {
        what: "private key",
        cause: e.to_string(),
    })
}

fn roots(ca_pem: &str) -> Result<Arc<RootCertStore>, TlsError> {
    let mut store = RootCertStore::empty();
    for root in certificates("root certificate", ca_pem)? {
        store.add(root).map_err(|e| TlsError::Root(e.to_string()))?;
    }
    Ok(Arc::new(store))
}

/// Returns the first certificate of a PEM text as DER.
///
/// # Errors
/// If there is none.
pub fn first_certificate(pem: &str) -> Result<CertificateDer<'static>, TlsError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|e| TlsError::Pem {
        what: "certificate",
        cause: e.to_string(),
    })
}

/// Returns the only certificate of a PEM text as DER.
///
/// # Errors
/// If there is none, or more than one.
pub fn only_certificate(pem: &str) -> Result<CertificateDer<'static>, TlsError> {
    let mut found = certificates("certificate", pem)?;
    match (found.pop(), found.len()) {
        (Some(certificate), 0) => Ok(certificate),
        (_, others) => Err(TlsError::NotOne(others + 1)),
    }
}

/// Verifies that these roots signed a node's certificate, directly or through the intermediates that follow it, and
/// that it is valid at that time.
///
/// # Errors
/// If it isn't.
pub fn verify_chain(roots_pem: &str, chain_pem: &str, at: Timestamp) -> Result<(), TlsError> {
    let chain = certificates("certificate", chain_pem)?;
    let Some((certificate, between)) = chain.split_first() else {
        return Err(TlsError::NotOne(0));
    };
    let at = UnixTime::since_unix_epoch(Duration::from_millis(at.since_ms(Timestamp(0))));
    strict_callers(roots_pem)?
        .verify_client_cert(certificate, between, at)
        .map(drop)
        .map_err(TlsError::NotVouched)
}

fn strict_callers(roots_pem: &str) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    WebPkiClientVerifier::builder_with_provider(roots(roots_pem)?, provider())
        .allow_unauthenticated()
        .build()
        .map_err(|e| TlsError::Root(e.to_string()))
}

/// Returns the configuration of a server.
///
/// # Errors
/// If the material is damaged or its parts don't belong together.
pub fn server_config(material: &Material) -> Result<ServerConfig, TlsError> {
    let verifier = Arc::new(Callers(strict_callers(&material.ca_pem)?));
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(TlsError::Unfit)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(
            certificates("certificate", &material.cert_pem)?,
            key(&material.key_pem)?,
        )
        .map_err(TlsError::Unfit)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// Returns the configuration of a client that shows the node's certificate.
///
/// # Errors
/// If the material is damaged or its parts don't belong together.
pub fn client_config(material: &Material) -> Result<ClientConfig, TlsError> {
    let strict = WebPkiServerVerifier::builder_with_provider(roots(&material.ca_pem)?, provider())
        .build()
        .map_err(|e| TlsError::Root(e.to_string()))?;
    let own = Certificate::from_pem(&material.cert_pem).ok();
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(TlsError::Unfit)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Servers { strict, own }))
        .with_client_auth_cert(
            certificates("certificate", &material.cert_pem)?,
            key(&material.key_pem)?,
        )
        .map_err(TlsError::Unfit)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// Returns the configuration of a joining node, which has no certificate yet but knows the root.
///
/// # Errors
/// If the root is damaged.
pub fn joiner_config(ca_pem: &str) -> Result<ClientConfig, TlsError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(TlsError::Unfit)?
        .with_root_certificates(roots(ca_pem)?)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// Returns a configuration that accepts any server certificate. Only for fetching the root, which the caller then
/// compares with the digest in the join token.
///
/// # Errors
/// If the crypto provider doesn't support TLS 1.3.
pub fn unverified_config() -> Result<ClientConfig, TlsError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(TlsError::Unfit)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Anyone(provider())))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// Accepts any certificate, but verifies that the server holds its key.
#[derive(Debug)]
struct Anyone(Arc<CryptoProvider>);

impl ServerCertVerifier for Anyone {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("TLS 1.2 is not spoken here".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.0.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

/// TLS configuration of this node, which can be replaced while it runs. New connections use the new one.
#[derive(Debug)]
pub struct Tls {
    server: ArcSwap<ServerConfig>,
    client: ArcSwap<ClientConfig>,
    revoked: Arc<Revoked>,
    places: Arc<Places>,
}

impl Tls {
    /// Creates it from the node's certificates and key.
    ///
    /// # Errors
    /// If they are damaged or don't belong together.
    pub fn new(material: &Material) -> Result<Arc<Self>, TlsError> {
        let server = ArcSwap::from_pointee(server_config(material)?);
        let client = ArcSwap::from_pointee(client_config(material)?);
        Ok(Arc::new(Self {
            server,
            client,
            revoked: Arc::default(),
            places: Arc::default(),
        }))
    }

    /// Replaces the certificates and key.
    ///
    /// # Errors
    /// If they are damaged or don't belong together. The old ones stay in use then.
    pub fn reload(&self, material: &Material) -> Result<(), TlsError> {
        let (server, client) = (server_config(material)?, client_config(material)?);
        self.server.store(Arc::new(server));
        self.client.store(Arc::new(client));
        Ok(())
    }

    /// Returns the removed nodes, with which there are no connections.
    #[must_use]
    pub fn revoked(&self) -> &Arc<Revoked> {
        &self.revoked
    }

    /// Returns the places for incoming connections.
    #[must_use]
    pub fn places(&self) -> &Arc<Places> {
        &self.places
    }

    /// Returns the configuration for the next incoming connection.
    #[must_use]
    pub fn server(&self) -> Arc<ServerConfig> {
        self.server.load_full()
    }

    /// Returns the configuration for the next outgoing connection.
    #[must_use]
    pub fn client(&self) -> Arc<ClientConfig> {
        self.client.load_full()
    }
}
