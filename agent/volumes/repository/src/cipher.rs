//! restic's encryption, which rustic_core keeps private.

use std::io::Read;

use aes256ctr_poly1305aes::aead::Aead;
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key, Nonce};
use bytes::Bytes;
use rustic_core::Id;
use rustic_core::repofile::MasterKey;
use serde::Serialize;
use serde::de::DeserializeOwned;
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

    /// Returns the content of a file that holds `value` as JSON.
    pub fn seal_file(&self, value: &impl Serialize) -> Bytes {
        let json = serde_json::to_vec(value).expect("the files of a repository are valid JSON");
        self.encrypt(&json).into()
    }

    /// Decodes a file whose JSON may be compressed from at most `bytes_max`.
    pub fn open_file<T: DeserializeOwned>(&self, content: &[u8], bytes_max: u64) -> Option<T> {
        let mut json = self.decrypt(content)?;
        if let [2, compressed @ ..] = &json[..] {
            let mut plain = Vec::new();
            let decoder = zstd::Decoder::with_buffer(compressed).ok()?;
            decoder.take(bytes_max).read_to_end(&mut plain).ok()?;
            json = plain;
        }
        serde_json::from_slice(&json).ok()
    }
}

/// Returns the ID of a blob or a file with this content.
pub fn id_of(content: &[u8]) -> Id {
    Id::new(Sha256::digest(content).into())
}
