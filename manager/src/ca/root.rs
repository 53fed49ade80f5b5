//! Root certificates: creation, import, and cross-signing during a rotation.

use super::issue::issue;
use api::model::{
    Cluster, ClusterCa, ClusterId, ClusterSpec, JoinSecrets, Meta, NodeId, RetiringCa, Role,
    Timestamp, ca_digest,
};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SerialNumber,
};
use rpc::certificate::{BACKDATED_MS, Certificate};
use rpc::identity::KeyRequest;
use rpc::tls::{TlsError, only_certificate, verify_chain};
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Validity of a root, milliseconds: 20 years.
const ROOT_VALID_MS: u64 = 20 * 365 * 24 * 3_600 * 1_000;
/// Start of 2026. An earlier time comes from a wrong clock, and doesn't shorten a root's life.
pub(crate) const EARLIEST: Timestamp = Timestamp(1_767_225_600_000);

/// Reason that a certificate can't be created.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// The request is damaged.
    #[error("the certificate request can't be read or is not signed by its own key")]
    Request(#[source] rcgen::Error),
    /// The CA's certificate or key is damaged.
    #[error("the cluster's CA can't be used")]
    Root(#[source] rcgen::Error),
    /// TLS can't use the CA's certificate.
    #[error("the cluster's CA can't be used")]
    Unusable(#[from] TlsError),
    /// Signing failed.
    #[error("the certificate can't be signed")]
    Sign(#[source] rcgen::Error),
    /// An imported CA can't be used.
    #[error("this CA can't be the cluster's: {0}")]
    Unfit(String),
}

pub(crate) fn at(time: Timestamp) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(time.since_ms(Timestamp(0)))
}

/// Returns a start of validity that allows for clocks that are behind.
pub(crate) fn backdated(now: Timestamp) -> SystemTime {
    (at(now) - Duration::from_millis(BACKDATED_MS)).max(SystemTime::UNIX_EPOCH)
}

pub(crate) fn serial() -> SerialNumber {
    let mut bytes = rand::random::<[u8; 16]>();
    // DER requires a positive number without a leading zero.
    bytes[0] = (bytes[0] & 0x7f) | 0x40;
    SerialNumber::from_slice(&bytes)
}

/// Creates a cluster's root: ECDSA P-256, self-signed.
///
/// # Errors
/// If the system provides no randomness.
pub fn make_root(cluster: ClusterId, now: Timestamp) -> Result<ClusterCa, CaError> {
    let key = rpc::identity::new_key().map_err(CaError::Sign)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    // The time in its name distinguishes it from the previous root.
    params
        .distinguished_name
        .push(DnType::CommonName, format!("{cluster} CA {}", now.0));
    params
        .distinguished_name
        .push(DnType::OrganizationName, cluster.to_string());
    // Allows one CA below it: the next root, while both are trusted.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.serial_number = Some(serial());
    params.not_before = backdated(now).into();
    params.not_after = at(now.max(EARLIEST).plus_ms(ROOT_VALID_MS)).into();
    let certificate = params.self_signed(&key).map_err(CaError::Sign)?;
    Ok(ClusterCa {
        cert_pem: certificate.pem(),
        key_pem: key.serialize_pem(),
    })
}

/// Returns the digest of a root for join tokens.
///
/// # Errors
/// If the text isn't a certificate.
pub fn root_digest(cert_pem: &str) -> Result<String, CaError> {
    Ok(ca_digest(&only_certificate(cert_pem)?))
}

/// Returns the expiry of a root.
pub(super) fn root_ends(cert_pem: &str) -> Result<Timestamp, CaError> {
    let der = only_certificate(cert_pem)?;
    let (_, parsed) = X509Certificate::from_der(&der).map_err(|e| CaError::Unfit(e.to_string()))?;
    let seconds = parsed.validity().not_after.timestamp();
    Ok(Timestamp(seconds.saturating_mul(1_000)))
}

/// Signs the new root's name and key with the old root. A node that trusts only the old root then accepts certificates
/// of the new one, so the new root can be used before all nodes trust it.
///
/// # Errors
/// If either is damaged.
pub fn cross_sign(old: &ClusterCa, new: &ClusterCa, now: Timestamp) -> Result<RetiringCa, CaError> {
    let old_key = KeyPair::from_pem(&old.key_pem).map_err(CaError::Root)?;
    let old_issuer = Issuer::from_ca_cert_pem(&old.cert_pem, old_key).map_err(CaError::Root)?;
    let new_key = KeyPair::from_pem(&new.key_pem).map_err(CaError::Root)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = subject_of(&new.cert_pem)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.serial_number = Some(serial());
    // TLS checks these dates, unlike a root's, and this certificate is never renewed.
    params.not_before = SystemTime::UNIX_EPOCH.into();
    params.not_after = at(root_ends(&old.cert_pem)?.min(root_ends(&new.cert_pem)?)).into();
    params.use_authority_key_identifier_extension = true;
    let cross = params
        .signed_by(&new_key, &old_issuer)
        .map_err(CaError::Sign)?;
    Ok(RetiringCa {
        cert_pem: old.cert_pem.clone(),
        cross_pem: cross.pem(),
        since: now,
    })
}

/// Checks an imported CA and returns it in the form that a cluster stores.
///
/// # Errors
/// The broken rule and its cure.
pub fn bring(
    cert_pem: &str,
    key_pem: &str,
    expiry_ms: u64,
    now: Timestamp,
) -> Result<ClusterCa, CaError> {
    let unfit = |text: String| CaError::Unfit(text);
    let der = only_certificate(cert_pem)
        .map_err(|e| unfit(format!("{e}; give one certificate in PEM, the CA's own")))?;
    let (_, parsed) = X509Certificate::from_der(&der)
        .map_err(|e| unfit(format!("its certificate can't be read: {e}")))?;
    let key = KeyPair::from_pem(key_pem).map_err(|e| {
        unfit(format!(
            "its key can't be read ({e}); give it unencrypted as PKCS #8 (`openssl pkcs8 -topk8 -nocrypt -in KEY`): \
             ECDSA P-256 or P-384, Ed25519, or RSA"
        ))
    })?;
    if key.subject_public_key_info() != parsed.public_key().raw {
        return Err(unfit(
            "the key is not the certificate's; give the pair".into(),
        ));
    }
    if !parsed.is_ca() {
        return Err(unfit(
            "its certificate is no CA's (basic constraints say CA:FALSE, or nothing)".into(),
        ));
    }
    if let Ok(Some(usage)) = parsed.key_usage()
        && !usage.value.key_cert_sign()
    {
        return Err(unfit(
            "its certificate may not sign others (key usage lacks keyCertSign)".into(),
        ));
    }
    let validity = parsed.validity();
    let (from, until) = (
        validity.not_before.timestamp().saturating_mul(1_000),
        validity.not_after.timestamp().saturating_mul(1_000),
    );
    if now.0 < from {
        return Err(unfit(format!(
            "its certificate isn't valid before {}, which is in the future by this machine's clock",
            validity.not_before
        )));
    }
    if now.0 >= until {
        return Err(unfit(format!(
            "its certificate expired at {}",
            validity.not_after
        )));
    }
    if Timestamp(until) < now.plus_ms(expiry_ms) {
        return Err(unfit(format!(
            "its certificate expires at {}, before a node certificate issued today would; use a CA that is valid for longer, or a shorter --cert-expiry",
            validity.not_after
        )));
    }
    let ca = ClusterCa {
        cert_pem: block(cert_pem),
        key_pem: key.serialize_pem(),
    };
    prove(&ca, now).map_err(|why| {
        unfit(format!(
            "a certificate that it signs is not accepted ({why}); check its path length, name constraints and algorithm"
        ))
    })?;
    Ok(ca)
}

/// Returns the certificate without other content of its file.
fn block(pem: &str) -> String {
    const END: &str = "-----END CERTIFICATE-----";
    let from = pem.find("-----BEGIN CERTIFICATE-----").unwrap_or(0);
    let rest = &pem[from..];
    let until = rest.find(END).map_or(rest.len(), |at| at + END.len());
    format!("{}\n", &rest[..until])
}

/// Returns a root's exact name, by which chains are built.
fn subject_of(cert_pem: &str) -> Result<DistinguishedName, CaError> {
    let der = only_certificate(cert_pem)?;
    let (_, parsed) = X509Certificate::from_der(&der).map_err(|e| CaError::Unfit(e.to_string()))?;
    let mut name = DistinguishedName::new();
    for attribute in parsed.subject().iter_attributes() {
        let unfit = || CaError::Unfit("a part of its name isn't text".into());
        let oid: Vec<u64> = attribute.attr_type().iter().ok_or_else(unfit)?.collect();
        let value = attribute.attr_value();
        let text = std::str::from_utf8(value.data).map_err(|_| unfit())?;
        let value = match value.header.tag() {
            Tag::PrintableString => {
                DnValue::PrintableString(text.try_into().map_err(CaError::Root)?)
            }
            Tag::Ia5String => DnValue::Ia5String(text.try_into().map_err(CaError::Root)?),
            _ => DnValue::Utf8String(text.to_owned()),
        };
        name.push(DnType::from_oid(&oid), value);
    }
    Ok(name)
}

/// Issues a test certificate and verifies it with TLS.
fn prove(ca: &ClusterCa, now: Timestamp) -> Result<(), String> {
    let cluster = Cluster {
        id: ClusterId(0),
        meta: Meta::default(),
        spec: ClusterSpec::default(),
        ca: ca.clone(),
        retiring: None,
        tokens: JoinSecrets {
            worker: String::new(),
            manager: String::new(),
        },
        revoked: BTreeMap::new(),
        lock: Default::default(),
        encrypted: false,
        recovery: Default::default(),
    };
    let request = KeyRequest::generate().map_err(|e| e.to_string())?;
    let pem = issue(&cluster, &request.csr_pem, NodeId(0), Role::Manager, now)
        .map_err(|e| e.to_string())?;
    let certificate = Certificate::from_pem(&pem).map_err(|e| e.to_string())?;
    let judged_at = Timestamp(certificate.not_after.0 - 1_000).min(now);
    verify_chain(&ca.cert_pem, &pem, judged_at).map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::ExtendedKeyUsagePurpose;

    const NOW: Timestamp = Timestamp(1_750_000_000_000);
    const DAY: u64 = 24 * 3_600 * 1_000;

    /// Returns a typical company CA with a change.
    fn made(change: impl FnOnce(&mut CertificateParams)) -> (String, String) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let name = DnValue::PrintableString("Our CA".try_into().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.not_before = at(NOW).into();
        params.not_after = at(NOW.plus_ms(365 * DAY)).into();
        change(&mut params);
        let certificate = params.self_signed(&key).unwrap();
        (certificate.pem(), key.serialize_pem())
    }

    fn refusal(cert: &str, key: &str) -> String {
        bring(cert, key, 90 * DAY, NOW)
            .expect_err("it was taken")
            .to_string()
    }

    #[test]
    fn an_imported_ca_works_and_can_be_rotated() {
        let (cert, key) = made(|_| {});
        let text = format!("subject=Our CA\n{cert}\n");
        let ours = bring(&text, &key, 90 * DAY, NOW).unwrap();
        assert_eq!(ours.cert_pem, cert);
        // Cross-signing works with a CA of the cluster in either direction.
        let own = make_root(ClusterId(1), NOW).unwrap();
        for (old, new) in [(&ours, &own), (&own, &ours)] {
            let cross = cross_sign(old, new, NOW).unwrap();
            let cluster = Cluster {
                id: ClusterId(1),
                meta: Meta::default(),
                spec: ClusterSpec::default(),
                ca: new.clone(),
                retiring: Some(cross),
                tokens: JoinSecrets {
                    worker: String::new(),
                    manager: String::new(),
                },
                revoked: BTreeMap::new(),
                lock: Default::default(),
                encrypted: false,
                recovery: Default::default(),
            };
            let csr = KeyRequest::generate().unwrap().csr_pem;
            let pem = issue(&cluster, &csr, NodeId(2), Role::Worker, NOW).unwrap();
            verify_chain(&old.cert_pem, &pem, NOW).unwrap();
            verify_chain(&new.cert_pem, &pem, NOW).unwrap();
        }
    }

    #[test]
    fn an_invalid_ca_is_refused_with_the_reason() {
        let (cert, key) = made(|_| {});
        let (other, _) = made(|_| {});
        for (cert, key, why) in [
            ("", key.as_str(), "holds no certificate"),
            (&format!("{cert}{other}"), &key, "found 2"),
            (&cert, "", "can't be read"),
            (&other, &key, "the key is not the certificate's"),
        ] {
            let text = refusal(cert, key);
            assert!(text.contains(why), "{text}");
        }
        type Change = fn(&mut CertificateParams);
        let cases: [(Change, &str); 6] = [
            (|p| p.is_ca = IsCa::ExplicitNoCa, "is no CA's"),
            (
                |p| p.key_usages = vec![KeyUsagePurpose::DigitalSignature],
                "keyCertSign",
            ),
            (
                |p| p.not_before = at(NOW.plus_ms(DAY)).into(),
                "in the future",
            ),
            (|p| p.not_after = at(NOW).into(), "expired at"),
            (
                |p| p.not_after = at(NOW.plus_ms(DAY)).into(),
                "valid for longer",
            ),
            (
                |p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning],
                "",
            ),
        ];
        for (change, why) in cases {
            let (cert, key) = made(change);
            match why {
                // Extended key usages of a root are ignored, since it is trusted directly.
                "" => drop(bring(&cert, &key, 90 * DAY, NOW).unwrap()),
                _ => {
                    let text = refusal(&cert, &key);
                    assert!(text.contains(why), "{text}");
                }
            }
        }
    }
}
