//! Identities of nodes, as their certificates hold them, and the names that certificates are valid for.
//!
//! The subject holds the node's id (CN), its role (OU) and its cluster (O), and no address: a node keeps its identity
//! when its address changes.

use api::model::{ClusterId, NodeId, Role};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::x509::AttributeTypeAndValue;

/// Name that each manager's certificate is valid for.
pub const MANAGER_NAME: &str = "manager.cluster.internal";

/// Returns the name that this node's certificate is valid for.
#[must_use]
pub fn node_name(node: NodeId) -> String {
    format!("{node}.node.cluster.internal")
}

/// Identity that a certificate states. Trust it only after the CA's signature has been verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub role: Role,
}

/// Reason a certificate identifies no node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The bytes aren't a certificate.
    #[error("the certificate can't be read: {0}")]
    Unreadable(String),
    /// A field of the subject isn't what a node's certificate has there.
    #[error("the certificate is not a node's: its {field} is {value:?}")]
    Field {
        /// Name of the field.
        field: &'static str,
        /// Its value, cut to 40 characters.
        value: String,
    },
}

impl Identity {
    /// Reads a DER certificate.
    ///
    /// # Errors
    /// If it isn't a certificate, or not a node's.
    pub fn from_der(der: &[u8]) -> Result<Self, IdentityError> {
        let (_, certificate) =
            X509Certificate::from_der(der).map_err(|e| IdentityError::Unreadable(e.to_string()))?;
        let subject = certificate.subject();
        let cluster = text(subject.iter_organization());
        let node = text(subject.iter_common_name());
        let role = text(subject.iter_organizational_unit());
        Ok(Self {
            cluster: cluster
                .parse()
                .map_err(|_| field("organization", &cluster))?,
            node: node.parse().map_err(|_| field("common name", &node))?,
            role: match role.as_str() {
                "worker" => Role::Worker,
                "manager" => Role::Manager,
                other => return Err(field("organizational unit", other)),
            },
        })
    }

    /// Reads a PEM certificate.
    ///
    /// # Errors
    /// If it isn't a certificate, or not a node's.
    pub fn from_pem(pem: &str) -> Result<Self, IdentityError> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes())
            .map_err(|e| IdentityError::Unreadable(e.to_string()))?;
        Self::from_der(&der)
    }
}

fn text<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> String {
    values
        .next()
        .and_then(|value| value.as_str().ok())
        .unwrap_or_default()
        .to_owned()
}

fn field(field: &'static str, value: &str) -> IdentityError {
    IdentityError::Field {
        field,
        value: value.chars().take(40).collect(),
    }
}

/// Certificates and key that a node authenticates with, PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Material {
    /// The cluster's root certificate.
    pub ca_pem: String,
    /// The node's certificate.
    pub cert_pem: String,
    /// The node's private key, PKCS #8.
    pub key_pem: String,
}

impl std::fmt::Debug for Material {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Material")
            .field("cert_pem", &self.cert_pem)
            .finish_non_exhaustive()
    }
}

/// New private key and its certificate signing request. The key never leaves the node.
pub struct KeyRequest {
    /// Certificate signing request, PEM. All its fields are empty: the CA sets them.
    pub csr_pem: String,
    /// Private key, PKCS #8, PEM.
    pub key_pem: String,
}

/// Generates an ECDSA P-256 key. rcgen's default is P-384, which makes each handshake several times slower.
///
/// # Errors
/// If the system provides no randomness.
pub fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

impl KeyRequest {
    /// Generates an ECDSA P-256 key.
    ///
    /// # Errors
    /// If the system provides no randomness.
    pub fn generate() -> Result<Self, rcgen::Error> {
        Self::of(&new_key()?)
    }

    /// Makes a request for an existing private key, PEM.
    ///
    /// # Errors
    /// If the text isn't a private key.
    pub fn for_key(key_pem: &str) -> Result<Self, rcgen::Error> {
        Self::of(&KeyPair::from_pem(key_pem)?)
    }

    fn of(key: &KeyPair) -> Result<Self, rcgen::Error> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        Ok(Self {
            csr_pem: params.serialize_request(key)?.pem()?,
            key_pem: key.serialize_pem(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_request_is_p_256() {
        let request = KeyRequest::generate().unwrap();
        let key = KeyPair::from_pem(&request.key_pem).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}
