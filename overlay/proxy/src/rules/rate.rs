//! Limits the requests of each client, in a table of bounded size.

use crate::Rate;
use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash},
    time::Duration,
};

/// Clients in one generation. With this number, its table has 65,536 entries of 17 bytes.
const CLIENTS_MAX: usize = 57_000;

/// For each client, the time in microseconds at which it has all its requests again.
///
/// When the young generation is full, the old one is dropped. So a flood of addresses displaces only idle clients.
#[derive(Debug, Default)]
pub struct Debts {
    young: HashMap<u64, u64>,
    old: HashMap<u64, u64>,
    hasher: std::hash::RandomState,
}

impl Debts {
    /// Counts a request, or returns the time until the client may send the next one.
    pub fn admit(&mut self, client: impl Hash, rate: Rate, now_us: u64) -> Result<(), Duration> {
        let key = self.hasher.hash_one(client);
        if self.young.len() >= CLIENTS_MAX {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        let earlier = || self.old.get(&key).copied().unwrap_or(0);
        let rested_at = self.young.entry(key).or_insert_with(earlier);
        let next = now_us.max(*rested_at).saturating_add(rate.interval_us);
        let debt_max = rate.interval_us.saturating_mul(rate.burst.into());
        match (next - now_us).saturating_sub(debt_max) {
            0 => *rested_at = next,
            excess => return Err(Duration::from_micros(excess)),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate {
        interval_us: 100,
        burst: 3,
    };

    #[test]
    fn a_client_gets_its_burst_and_then_its_rate() {
        let mut debts = Debts::default();
        let waits = [0, 0, 0, 0, 60, 100, 100, 9_000].map(|at| {
            debts
                .admit("a", RATE, at)
                .err()
                .map_or(0, |it| it.as_micros())
        });
        assert_eq!(waits, [0, 0, 0, 100, 40, 0, 100, 0]);
        assert_eq!(debts.admit("b", RATE, 0), Ok(()));
    }

    #[test]
    fn a_million_addresses_need_little_memory_and_hide_no_busy_client() {
        let (mut debts, mut admitted) = (Debts::default(), 0);
        for address in 1..=1_000_000_u32 {
            assert_eq!(debts.admit(address, RATE, 0), Ok(()));
            if address % 1_000 == 0 {
                admitted += u32::from(debts.admit(0_u32, RATE, 0).is_ok());
            }
        }
        assert_eq!(admitted, RATE.burst);
        assert!(debts.young.capacity() + debts.old.capacity() <= 2 * 65_536);
    }
}
