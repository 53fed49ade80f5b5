//! Reads the credentials of basic authentication, and verifies passwords against the hashes of `htpasswd`.

use super::crypt;
use data_encoding::{BASE64, BASE64_NOPAD};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use support::htpasswd::{Hash, Method};

/// The longest password that `htpasswd` accepts. The cost of SHA-crypt grows with the length.
const PASSWORD_BYTES_MAX: usize = 255;

/// Returns true for the right password. Blocks for up to seconds.
pub fn verify(hash: &Hash, password: &[u8]) -> bool {
    let salt = hash.salt.as_bytes();
    let actual = match hash.method {
        Method::Bcrypt => return bcrypt::verify(password, &hash.expected).unwrap_or(false),
        Method::Md5(magic) => crypt::md5(password, salt, magic),
        Method::Sha1 => BASE64.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password).as_ref()),
        Method::Sha256(rounds) => crypt::sha256(password, salt, rounds),
        Method::Sha512(rounds) => crypt::sha512(password, salt, rounds),
    };
    // Takes the same time wherever the first difference is. `parse` has checked the length.
    let pairs = actual.bytes().zip(hash.expected.bytes());
    pairs.fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

/// Returns the user name and password in the value of an `Authorization` header.
pub fn credentials(value: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (scheme, encoded) = str::from_utf8(value).ok()?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let encoded = encoded.trim().trim_end_matches('=');
    let mut name = BASE64_NOPAD.decode(encoded.as_bytes()).ok()?;
    let password = name.split_off(name.iter().position(|&b| b == b':')? + 1);
    name.pop();
    (password.len() <= PASSWORD_BYTES_MAX).then_some((name, password))
}

#[cfg(test)]
mod tests {
    use super::*;
    use support::htpasswd::parse;

    /// Made by OpenSSL and libxcrypt. Each user's name is also the password.
    const FILE: &str = include_str!("../../tests/htpasswd");

    #[test]
    fn hashes_of_other_programs_are_verified() {
        let users = parse(FILE).unwrap();
        assert_eq!(users.len(), 12);
        for (name, hash) in users {
            assert!(verify(&hash, name.as_bytes()), "{name}");
            assert!(!verify(&hash, b""), "{name}");
        }
    }

    #[test]
    fn credentials_are_decoded() {
        let read = |scheme, text: &str| {
            credentials(format!("{scheme} {}", BASE64.encode(text.as_bytes())).as_bytes())
        };
        assert_eq!(read("bAsic", "a:b:c"), Some(("a".into(), "b:c".into())));
        assert_eq!(read("Bearer", "a:b"), None);
        assert_eq!(read("Basic", "a"), None);
        assert_eq!(read("Basic", &format!("a:{}", "x".repeat(256))), None);
    }
}
