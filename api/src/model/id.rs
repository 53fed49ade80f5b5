//! Ids: 128 random bits, written as 25 lower-case characters in base 36, like Swarm's.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;

const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// Length of an id as text: 36^25 > 2^128.
pub const ID_LEN: usize = 25;

/// Error of a text that is not an id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an id; an id has {ID_LEN} characters of a-z and 0-9")]
pub struct IdError(String);

fn write(value: u128) -> [u8; ID_LEN] {
    let mut out = [b'0'; ID_LEN];
    let mut rest = value;
    for slot in out.iter_mut().rev() {
        let digit = usize::try_from(rest % 36).unwrap_or(0);
        *slot = DIGITS[digit];
        rest /= 36;
    }
    out
}

fn read(text: &str) -> Option<u128> {
    if text.len() != ID_LEN {
        return None;
    }
    text.bytes().try_fold(0u128, |value, byte| {
        let digit = DIGITS.iter().position(|d| *d == byte)?;
        value.checked_mul(36)?.checked_add(digit as u128)
    })
}

macro_rules! id {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u128);

        impl $name {
            /// Returns a new random id.
            #[must_use]
            pub fn random() -> Self {
                Self(rand::random())
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let digits = write(self.0);
                // All bytes are ASCII.
                f.pad(std::str::from_utf8(&digits).unwrap_or_default())
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
        impl FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                read(text).map(Self).ok_or_else(|| IdError(text.chars().take(40).collect()))
            }
        }
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
                s.collect_str(self)
            }
        }
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                String::deserialize(d)?.parse().map_err(de::Error::custom)
            }
        }
    )+};
}

id! {
    /// Id of a cluster.
    ClusterId,
    /// Id of a node, as in the node's certificate. Independent of the node's address.
    NodeId,
    /// Id of a service.
    ServiceId,
    /// Id of a task.
    TaskId,
    /// Id of a network.
    NetworkId,
    /// Id of a secret or a config.
    PayloadId,
    /// Id of one copy of a volume.
    CopyId,
}

impl NodeId {
    /// Returns the node's id in Raft. Like the node's id, it is random and never reused.
    #[must_use]
    pub fn raft_id(self) -> u64 {
        let bytes = self.0.to_be_bytes();
        let (_, low) = bytes.split_at(8);
        u64::from_be_bytes(low.try_into().unwrap_or_default())
    }
}

/// Returns true if a container id begins with 12 decimal digits. No new container may get such an id.
///
/// These characters are the container's default host name. Resolvers read a name of only digits as a number, so the container
/// couldn't look up its own address. One in 281 random ids is of this kind.
#[must_use]
pub fn gives_numeric_host_name(container_id: &str) -> bool {
    container_id
        .bytes()
        .take(12)
        .all(|byte| byte.is_ascii_digit())
}

impl TaskId {
    /// Returns the id for a new task from random bits. Changes the bits if the task's container would get a numeric host name.
    #[must_use]
    pub fn for_new_task(bits: u128) -> Self {
        let mut id = Self(bits);
        while gives_numeric_host_name(&id.container_id()) {
            // Tests take their ids from a counter, so adding 1 would give the id of the next task.
            id.0 = id.0.wrapping_add(1 << 64);
        }
        id
    }

    /// Returns the id of the task's container: 64 hexadecimal digits, like Docker's.
    #[must_use]
    pub fn container_id(self) -> String {
        let digest = Sha256::digest(write(self.0));
        digest.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_id_survives_the_way_to_text_and_back(value: u128) {
            let id = TaskId(value);
            prop_assert_eq!(id.to_string().len(), ID_LEN);
            prop_assert_eq!(id.to_string().parse::<TaskId>(), Ok(id));
        }

        #[test]
        fn a_valid_id_has_one_text_and_other_texts_are_refused(text in ".{0,40}") {
            if let Ok(id) = text.parse::<NodeId>() {
                prop_assert_eq!(id.to_string(), text);
            }
        }
    }

    #[test]
    fn the_id_of_a_tasks_container_is_the_same_in_each_release() {
        assert_eq!(
            TaskId(7).container_id(),
            "ff86ba62a7637ee4523dd3c2070096695dcb2a2a0ae122ff8674182b83257f40"
        );
    }

    #[test]
    fn an_id_above_128_bits_is_refused() {
        assert!("zzzzzzzzzzzzzzzzzzzzzzzzz".parse::<NodeId>().is_err());
    }
}
