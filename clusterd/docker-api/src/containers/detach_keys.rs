//! The keys that detach a client from a terminal.

use crate::protocol::{ApiError, Result};

/// Finds the keys in a client's input.
pub(super) struct DetachKeys {
    keys: Vec<u8>,
    /// Input that is the beginning of the keys.
    held: Vec<u8>,
}

impl DetachKeys {
    /// Parses a list such as `ctrl-a,d`. An empty one stands for `ctrl-p,ctrl-q`.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = || {
            ApiError::invalid(format!(
                "invalid detach keys {text:?}; write them like ctrl-a,d"
            ))
        };
        Ok(Self {
            keys: api::syntax::detach_keys::parse(text).ok_or_else(invalid)?,
            held: Vec::new(),
        })
    }

    /// Returns the input for the process, and true if the keys are complete.
    pub fn scan(&mut self, input: &[u8]) -> (Vec<u8>, bool) {
        let mut passed = Vec::with_capacity(input.len());
        for byte in input {
            self.held.push(*byte);
            while !self.keys.starts_with(&self.held) {
                passed.push(self.held.remove(0));
            }
            if self.held == self.keys {
                return (passed, true);
            }
        }
        (passed, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_key_is_held_back_until_the_next_one_decides() {
        let mut keys = DetachKeys::parse("").unwrap();
        assert_eq!(keys.scan(b"a\x10"), (b"a".to_vec(), false));
        assert_eq!(keys.scan(b"b\x10\x10"), (b"\x10b\x10".to_vec(), false));
        assert_eq!(keys.scan(b"\x11c"), (Vec::new(), true));
        assert!(DetachKeys::parse("ctrl-").is_err());
    }
}
