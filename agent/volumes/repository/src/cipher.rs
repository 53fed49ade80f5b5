//! restic's encryption, which rustic_core keeps private.

use std::io::Read;

use aes256ctr_poly1305aes::aead::{Aead, AeadInPlace};
use aes256ctr_poly1305aes::{Aes256CtrPoly1305Aes, Key, Nonce};
use bytes::Bytes;
use ring::digest::{Context, SHA256};
use rustic_core::Id;
use rustic_core::repofile::MasterKey;
use serde::Serialize;
use serde::de::DeserializeOwned;

const NONCE_BYTES: usize = 16;
const TAG_BYTES: usize = 16;
/// First byte of a file whose JSON is compressed.
const COMPRESSED: u8 = 2;

#[derive(Clone)]
pub struct Cipher(Aes256CtrPoly1305Aes);

impl Cipher {
    pub fn new(key: &MasterKey) -> Self {
        let bytes = [&*key.encrypt, &*key.mac.k, &*key.mac.r].concat();
        Self(Aes256CtrPoly1305Aes::new(Key::from_slice(&bytes)))
    }

    pub fn encrypt(&self, plain: &[u8]) -> Vec<u8> {
        let nonce: [u8; NONCE_BYTES] = rand::random();
        let mut sealed = Vec::with_capacity(NONCE_BYTES + plain.len() + TAG_BYTES);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(plain);
        let tag = self.0.encrypt_in_place_detached(
            Nonce::from_slice(&nonce),
            &[],
            &mut sealed[NONCE_BYTES..],
        );
        sealed.extend_from_slice(&tag.expect("there is no associated data"));
        sealed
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

    /// Returns the content of a file that holds `value` as compressed JSON. Needs a repository of version 2.
    pub fn seal_compressed_file(&self, value: &impl Serialize) -> Bytes {
        let json = serde_json::to_vec(value).expect("the files of a repository are valid JSON");
        let mut plain = vec![COMPRESSED];
        zstd::stream::copy_encode(&json[..], &mut plain, 0).expect("a vector accepts each write");
        self.encrypt(&plain).into()
    }

    /// Decodes a file whose JSON may be compressed from at most `bytes_max`.
    pub fn open_file<T: DeserializeOwned>(&self, content: &[u8], bytes_max: u64) -> Option<T> {
        let mut json = self.decrypt(content)?;
        if let [COMPRESSED, compressed @ ..] = &json[..] {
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
    id_of_parts(&[content])
}

/// Returns the ID of a file that consists of these parts.
pub fn id_of_parts(parts: &[impl AsRef<[u8]>]) -> Id {
    // On a CPU without SHA instructions, ring is faster than the crate sha2.
    let mut hash = Context::new(&SHA256);
    for part in parts {
        hash.update(part.as_ref());
    }
    Id::new(
        hash.finish()
            .as_ref()
            .try_into()
            .expect("SHA-256 has 32 bytes"),
    )
}
