//! Ids and names of containers.

use crate::{Error, Result};
use api::model::gives_numeric_host_name;

const NAME_LEN_MAX: usize = 253;
const ADJECTIVES: &str = "amber bold brisk calm clever eager fair gentle happy keen lively merry nimble proud quiet rapid steady tidy vivid witty";
const ANIMALS: &str = "badger bison crane dolphin falcon gecko heron ibex koala lemur lynx marten newt otter panda raven seal tapir walrus yak";

/// Returns 64 random hex digits, whose first 12 can be a host name.
pub(crate) fn random_id() -> String {
    loop {
        let id = data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>());
        if !gives_numeric_host_name(&id) {
            return id;
        }
    }
}

/// Returns a free name such as `calm_otter`.
pub(crate) fn random_name(is_taken: impl Fn(&str) -> bool) -> String {
    let pick = |words: &'static str| {
        let words: Vec<_> = words.split(' ').collect();
        words[rand::random_range(..words.len())]
    };
    let mut name = format!("{}_{}", pick(ADJECTIVES), pick(ANIMALS));
    while is_taken(&name) {
        name.push(rand::random_range('0'..='9'));
    }
    name
}

/// Returns a valid name without its leading slash.
pub(crate) fn checked(name: &str) -> Result<&str> {
    let name = name.strip_prefix('/').unwrap_or(name);
    let is_valid = name.len() <= NAME_LEN_MAX
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    is_valid.then_some(name).ok_or_else(|| {
        Error::Invalid(format!("Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed, up to {NAME_LEN_MAX} characters"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_id_gives_a_numeric_host_name() {
        for _ in 0..10_000 {
            let id = random_id();
            assert!(id[..12].parse::<u64>().is_err(), "{id}");
        }
    }
}
