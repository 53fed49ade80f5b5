//! Join tokens: `CLSTR-1-<digest of the CA>-<secret>`.
//!
//! With the digest, a new node can check the cluster's certificate authority at the first contact, which prevents
//! man-in-the-middle attacks. The secret determines the role of the new node.

use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;

const PREFIX: &str = "CLSTR";
const VERSION: &str = "1";
const DIGEST_LEN: usize = 64;
/// Length of the secret: 128 random bits in the format of an id.
const SECRET_LEN: usize = super::ID_LEN;

/// Token with which a new node joins the cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// SHA-256 of the root certificate (DER) in lower-case hex.
    pub ca_digest: String,
    /// Secret, which the manager checks.
    pub secret: String,
}

/// Error of a text that is not a join token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The prefix is missing.
    #[error(
        "not a join token: it must begin with {PREFIX}-{VERSION}-; get one with {} on a manager",
        super::Command::join_worker_token()
    )]
    NotAToken,
    /// Unknown version.
    #[error(
        "the join token has version {0:?}, but this clusterd only supports version {VERSION}; upgrade clusterd"
    )]
    Version(String),
    /// A part has the wrong length.
    #[error(
        "the join token is incomplete: its {part} has {len} characters instead of {want}; copy the whole token from {} on a manager",
        super::Command::join_worker_token()
    )]
    Truncated {
        /// Name of the part.
        part: &'static str,
        /// Its length in characters.
        len: usize,
        /// The expected length.
        want: usize,
    },
    /// The named part has an invalid character.
    #[error("the join token has invalid characters in its {0}; copy it again")]
    Characters(&'static str),
}

/// Returns the SHA-256 of a DER certificate in lower-case hex.
#[must_use]
pub fn ca_digest(der: &[u8]) -> String {
    use std::fmt::Write;
    Sha256::digest(der)
        .iter()
        .fold(String::with_capacity(DIGEST_LEN), |mut out, byte| {
            let _ = write!(out, "{byte:02x}"); // writing to a String cannot fail
            out
        })
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}-{VERSION}-{}-{}", self.ca_digest, self.secret)
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({}, ..)", self.ca_digest)
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let mut parts = text.trim().split('-');
        if parts.next() != Some(PREFIX) {
            return Err(TokenError::NotAToken);
        }
        match parts.next() {
            Some(VERSION) => {}
            Some(other) => return Err(TokenError::Version(other.chars().take(20).collect())),
            None => return Err(TokenError::NotAToken),
        }
        let digest = part(parts.next().unwrap_or(""), "digest", DIGEST_LEN, |b| {
            b.is_ascii_digit() || (b'a'..=b'f').contains(&b)
        })?;
        let secret = part(parts.next().unwrap_or(""), "secret", SECRET_LEN, |b| {
            b.is_ascii_digit() || b.is_ascii_lowercase()
        })?;
        match parts.next() {
            Some(_) => Err(TokenError::Characters("secret")),
            None => Ok(Self {
                ca_digest: digest,
                secret,
            }),
        }
    }
}

fn part(
    text: &str,
    part: &'static str,
    want: usize,
    ok: impl Fn(u8) -> bool,
) -> Result<String, TokenError> {
    if !text.bytes().all(ok) {
        return Err(TokenError::Characters(part));
    }
    if text.len() != want {
        return Err(TokenError::Truncated {
            part,
            len: text.len(),
            want,
        });
    }
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token() -> JoinToken {
        JoinToken {
            ca_digest: ca_digest(b"a certificate"),
            secret: super::super::TaskId(7).to_string(),
        }
    }

    #[test]
    fn a_token_survives_the_way_to_text_and_back() {
        assert_eq!(token().to_string().parse(), Ok(token()));
    }

    #[test]
    fn an_incomplete_token_is_refused() {
        let text = token().to_string();
        for len in 0..text.len() {
            assert!(
                text[..len].parse::<JoinToken>().is_err(),
                "{len} characters were accepted"
            );
        }
        let error = text[..text.len() - 1].parse::<JoinToken>().unwrap_err();
        assert!(error.to_string().contains("incomplete"), "{error}");
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in ".{0,120}") {
            let _ = text.parse::<JoinToken>();
        }
    }
}
