//! Hashes of passwords with Argon2id. Each takes a good part of a second, and its memory is freed afterwards.

use super::hex;
use api::model::PasswordHash;
use argon2::{Algorithm, Argon2, Params, Version};

/// Cost of RFC 9106's second recommended option.
const MEMORY_KIB: u32 = 64 * 1024;
const PASSES: u32 = 3;

/// Returns the hash of a new password.
pub fn hash(password: &str) -> Result<PasswordHash, argon2::Error> {
    let mut hash = blank();
    hash.digest = digest(password, &hash)?.into();
    Ok(hash)
}

/// Returns whether a password is right. Without a hash it is wrong, after the same work.
pub fn verify(password: &str, hash: Option<PasswordHash>) -> Result<bool, argon2::Error> {
    let hash = hash.unwrap_or_else(blank);
    // The time of the comparison reveals nothing, because the salt is secret.
    Ok(digest(password, &hash)? == hash.digest.text)
}

/// Returns new parameters with a digest that no password has.
fn blank() -> PasswordHash {
    PasswordHash {
        salt: hex(&rand::random::<[u8; 16]>()).into(),
        memory_kib: MEMORY_KIB,
        passes: PASSES,
        digest: String::new().into(),
    }
}

fn digest(password: &str, with: &PasswordHash) -> Result<String, argon2::Error> {
    let mut digest = [0; 32];
    let params = Params::new(with.memory_kib, with.passes, 1, Some(digest.len()))?;
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(
        password.as_bytes(),
        with.salt.text.as_bytes(),
        &mut digest,
    )?;
    Ok(hex(&digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_matches_its_salted_hash() {
        let stored = hash("correct horse").unwrap();
        assert_ne!(stored.digest, hash("correct horse").unwrap().digest);
        assert!(verify("correct horse", Some(stored.clone())).unwrap());
        assert!(!verify("correct horse ", Some(stored)).unwrap());
        assert!(!verify("", None).unwrap());
    }
}
