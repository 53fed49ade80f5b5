//! restic's encryption, for locks and restores: rustic_core keeps its own private.

use aes256ctr_poly1305aes::aead::Aead;
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key, Nonce};
use rustic_core::Id;
use rustic_core::repofile::MasterKey;
use sha2::{Digest, Sha256};

const NONCE_BYTES: usize = 16;

#[derive(Clone)]
pub struct Cipher(Aes256CtrPoly1305Aes);

impl Cipher {
    pub fn new(key: &MasterKey) -> Self {
        let bytes = [&*key.encrypt, &*key.mac.k, &*key.mac.r].concat();
        Self(Aes256CtrPoly1305Aes::new(Key::from_slice(&bytes)))
    }

    pub fn encrypt(&self, plain: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let sealed = self.0.encrypt(Nonce::from_slice(&nonce), plain);
        [&nonce[..], &sealed.expect("the text is short")].concat()
    }

    /// Returns `None` unless the data is authentic.
    pub fn decrypt(&self, data: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = data.split_at_checked(NONCE_BYTES)?;
        self.0.decrypt(Nonce::from_slice(nonce), sealed).ok()
    }
}

/// Returns the ID of a blob or a file with this content.
pub fn id_of(content: &[u8]) -> Id {
    Id::new(Sha256::digest(content).into())
}
