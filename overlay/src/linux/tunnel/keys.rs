//! Keys of the encrypted link. A node makes its own and gives away only the public one.

use crate::{Error, Result};
use data_encoding::BASE64;
use gotatun::x25519::{PublicKey as Point, StaticSecret};
use std::{
    fmt, fs,
    path::Path,
    time::{Duration, SystemTime},
};

/// Public key of a node.
pub type PublicKey = [u8; 32];

/// Private and public key of this node.
#[derive(Clone)]
pub struct KeyPair {
    pub(super) private: StaticSecret,
    /// The public key.
    pub public: PublicKey,
}

impl PartialEq for KeyPair {
    fn eq(&self, other: &Self) -> bool {
        self.public == other.public
    }
}

impl Eq for KeyPair {}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyPair")
            .field("public", &show_public_key(&self.public))
            .finish_non_exhaustive()
    }
}

impl KeyPair {
    /// Makes a new pair.
    #[must_use]
    pub fn random() -> Self {
        Self::from_private(rand::random())
    }

    /// Returns the pair of a private key.
    #[must_use]
    pub fn from_private(bytes: [u8; 32]) -> Self {
        let private = StaticSecret::from(bytes);
        let public = Point::from(&private).to_bytes();
        Self { private, public }
    }

    /// Reads the pair from the file at `path`, with its age. `None` if there is no valid file.
    #[must_use]
    pub fn load(path: &Path) -> Option<(Self, Duration)> {
        let bytes = fs::read(path).ok()?.try_into().ok()?;
        let made = fs::metadata(path).and_then(|file| file.modified()).ok()?;
        let age = SystemTime::now().duration_since(made).unwrap_or_default();
        Some((Self::from_private(bytes), age))
    }

    /// Writes the private key to the file at `path`, which only root can read.
    ///
    /// # Errors
    /// If the file can't be written.
    pub fn save(&self, path: &Path) -> Result<()> {
        support::atomic_file::Options::UNTIL_REBOOT
            .mode(0o600)
            .write(path, &self.private.to_bytes())
            .map_err(Error::io(format!("writing {}", path.display())))
    }
}

/// Returns a public key in the usual notation of WireGuard.
#[must_use]
pub fn show_public_key(key: &PublicKey) -> String {
    BASE64.encode(key)
}

/// Parses a public key, or returns `None` if it is invalid.
#[must_use]
pub fn parse_public_key(text: &str) -> Option<PublicKey> {
    BASE64.decode(text.as_bytes()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_pair_survives_a_restart_and_shows_only_its_public_key() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        assert!(KeyPair::load(&path).is_none());
        let keys = KeyPair::random();
        keys.save(&path).unwrap();
        let (loaded, age) = KeyPair::load(&path).unwrap();
        assert_eq!(loaded, keys);
        assert!(age < Duration::from_secs(60));
        let shown = show_public_key(&keys.public);
        assert_eq!(parse_public_key(&shown), Some(keys.public));
        assert_eq!(
            format!("{keys:?}"),
            format!("KeyPair {{ public: {shown:?}, .. }}")
        );
        assert_eq!(parse_public_key("short"), None);
    }
}
