//! Certificates by host name.

use crate::{
    Certificate, Problem,
    rules::host::{HostMap, Pattern},
};
use rustls::{
    InconsistentKeys,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};
use sha2::{Digest, Sha256};
use std::{
    collections::HashMap,
    sync::{Arc, LazyLock},
};

#[derive(Debug, Default)]
pub(crate) struct Certificates {
    by_name: HostMap<Arc<Loaded>>,
    /// By the hash of their table entries, so that a new table parses only new keys.
    by_hash: HashMap<[u8; 32], Arc<Loaded>>,
}

#[derive(Debug)]
pub(crate) struct Loaded {
    names: Vec<Pattern>,
    pub key: Arc<CertifiedKey>,
}

impl Certificates {
    pub fn new(entries: &[Certificate], previous: &Self, problems: &mut Vec<Problem>) -> Self {
        let mut this = Self::default();
        for entry in entries {
            let texts = entry
                .names
                .iter()
                .chain([&entry.chain_pem, &entry.key_pem.0]);
            let hasher = texts.fold(Sha256::new(), |h, t| h.chain_update(t).chain_update([0]));
            let hash: [u8; 32] = hasher.finalize().into();
            let known = previous.by_hash.get(&hash).cloned();
            match known.map_or_else(|| entry.load().map(Arc::new), Ok) {
                Ok(loaded) => {
                    for name in &loaded.names {
                        this.by_name.get_or_insert_with(name, || loaded.clone());
                    }
                    this.by_hash.insert(hash, loaded);
                }
                Err(problem) => problems.push(problem),
            }
        }
        this
    }

    /// Returns the certificate for a name in normal form.
    pub fn find(&self, host: &str) -> Option<&Loaded> {
        self.by_name.matches(host).next().map(|loaded| &**loaded)
    }
}

/// Returns a certificate that no client trusts, for load balancers and CDNs that check none.
pub(crate) fn provisional() -> Option<Arc<CertifiedKey>> {
    static KEY: LazyLock<Option<Arc<CertifiedKey>>> = LazyLock::new(|| {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).ok()?;
        let params = rcgen::CertificateParams::new(["provisional.invalid".to_owned()]).ok()?;
        let certificate = params.self_signed(&key).ok()?;
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let certified =
            CertifiedKey::from_der(vec![certificate.into()], key, &support::tls::provider());
        certified.ok().map(Arc::new)
    });
    KEY.clone()
}

impl Certificate {
    /// Checks that the proxy can use the certificate. Its dates and the names in it are not read.
    ///
    /// # Errors
    /// If a name, the chain or the key is invalid, or the key belongs to another certificate.
    pub fn check(&self) -> Result<(), Problem> {
        self.load().map(drop)
    }

    fn load(&self) -> Result<Loaded, Problem> {
        let problem = |reason| Problem::Certificate {
            names: self.names.clone(),
            reason,
        };
        let names = self.names.iter().map(|name| Pattern::parse(name));
        Ok(Loaded {
            names: names.collect::<Result<_, _>>().map_err(problem)?,
            key: Arc::new(self.certified_key().map_err(problem)?),
        })
    }

    fn certified_key(&self) -> Result<CertifiedKey, String> {
        // The errors of the PEM parser may quote the key.
        let chain = CertificateDer::pem_slice_iter(self.chain_pem.as_bytes());
        let chain = chain.collect::<Result<Vec<_>, _>>().unwrap_or_default();
        if chain.is_empty() {
            return Err("the chain has no certificate in PEM format".into());
        }
        let key = PrivateKeyDer::from_pem_slice(self.key_pem.0.as_bytes())
            .map_err(|_| "the key is not in PEM format, or has a passphrase")?;
        CertifiedKey::from_der(chain, key, &support::tls::provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                "the key does not belong to the first certificate of the chain".into()
            }
            error => error.to_string(),
        })
    }
}
