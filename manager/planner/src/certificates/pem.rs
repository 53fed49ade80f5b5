//! Reads certificates and keys in PEM. Pure. Errors complete a sentence whose subject is the text's source.

use api::model::Timestamp;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;
use zeroize::Zeroizing;

/// Returns the text without byte order marks, which `cat` also leaves in the middle.
fn without_marks(pem: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(String::from_utf8_lossy(pem).replace('\u{feff}', ""))
}

/// Returns all certificates, and at least one.
pub fn chain(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = without_marks(pem);
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match all {
        Ok(all) if all.is_empty() => Err("contains no certificate in PEM".into()),
        Ok(all) => Ok(all),
        // The parser's error may quote a line of a key.
        Err(_) => Err("contains damaged PEM".into()),
    }
}

/// Returns the first private key.
pub fn key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let text = without_marks(pem);
    if text.contains("ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err("contains an encrypted key (`openssl pkey -in KEY` decrypts it)".into());
    }
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes());
    key.map_err(|_| "contains no private key in PEM".into())
}

/// Returns the position of the key's certificate in the chain.
pub fn position_of_key(
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'_>,
) -> Result<Option<usize>, String> {
    let key = rustls::crypto::ring::sign::any_supported_type(key).map_err(
        |_| "contains a key that is not RSA with 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519",
    )?;
    Ok(chain.iter().position(|certificate| {
        let pair = CertifiedKey::new(vec![certificate.clone()], key.clone());
        pair.keys_match().is_ok()
    }))
}

/// Facts of a server's certificate.
#[derive(Debug)]
pub struct Leaf {
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// DNS names among the subject alternative names, in lower case.
    pub names: Vec<String>,
}

impl Leaf {
    /// Reads the first certificate of a chain.
    pub fn of(chain: &[CertificateDer<'_>]) -> Result<Self, String> {
        let first = chain.first().ok_or("contains no certificate")?;
        let (_, parsed) = x509_parser::parse_x509_certificate(first)
            .map_err(|error| format!("contains a damaged certificate ({error})"))?;
        let names = parsed.subject_alternative_name().ok().flatten();
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let names = names.filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        });
        let validity = parsed.validity();
        Ok(Self {
            not_before: Timestamp(validity.not_before.timestamp().saturating_mul(1_000)),
            not_after: Timestamp(validity.not_after.timestamp().saturating_mul(1_000)),
            names: names.collect(),
        })
    }

    /// Returns true if clients accept the certificate for the host. A wildcard host needs the same wildcard.
    pub fn covers(&self, host: &str) -> bool {
        let wildcard = host.split_once('.').map(|(_, rest)| format!("*.{rest}"));
        let fits = |name: &String| name == host || Some(name) == wildcard.as_ref();
        self.names.iter().any(fits)
    }
}
