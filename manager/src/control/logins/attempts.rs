//! Limits of failed logins, for each client and for each name. Pure.
//!
//! A name gets attempts back faster than one client does, so a single client never locks a name. Many clients can, but
//! not for the addresses from which the user has logged in before.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

const OF_CLIENT: Rate = Rate {
    burst: 10,
    refill: Duration::from_secs(60),
};
const OF_NAME: Rate = Rate {
    burst: 30,
    refill: Duration::from_secs(15),
};
/// Maximum number of clients, and of names, with failures.
const KEYS_MAX: usize = 4_096;

/// Returns the key of a client's address. One IPv6 client usually has a whole /64.
pub fn client(address: &str) -> Option<String> {
    Some(match address.parse::<IpAddr>().ok()?.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => ipnet::Ipv6Net::new(address, 64).ok()?.trunc().to_string(),
    })
}

/// One attempt to log in.
pub struct Attempt<'a> {
    pub name: &'a str,
    /// Result of [`client`]; empty for all clients without an address.
    pub client: &'a str,
    /// The user has logged in from this client before.
    pub is_known: bool,
}

/// Recent failures.
#[derive(Default)]
pub struct Attempts {
    clients: Buckets,
    names: Buckets,
}

impl Attempts {
    /// Counts an attempt as a failure in advance, so that simultaneous ones count, too.
    ///
    /// # Errors
    /// The time until the next attempt is allowed.
    pub fn begin(&mut self, attempt: &Attempt<'_>, now: Instant) -> Result<(), Duration> {
        let mut wait = self.clients.wait(attempt.client, OF_CLIENT, now);
        if !attempt.is_known {
            wait = wait.max(self.names.wait(attempt.name, OF_NAME, now));
        }
        if !wait.is_zero() {
            return Err(wait);
        }
        self.clients.take(attempt.client, OF_CLIENT, now);
        if !attempt.is_known {
            self.names.take(attempt.name, OF_NAME, now);
        }
        Ok(())
    }

    /// Takes back the count of an attempt that has succeeded. Earlier failures stay.
    pub fn succeed(&mut self, attempt: &Attempt<'_>) {
        self.clients.give_back(attempt.client, OF_CLIENT);
        if !attempt.is_known {
            self.names.give_back(attempt.name, OF_NAME);
        }
    }
}

#[derive(Clone, Copy)]
struct Rate {
    /// Number of failures in a row.
    burst: u32,
    /// Time after which one failure is forgotten.
    refill: Duration,
}

/// Token buckets, each as the time at which it is full again.
#[derive(Default)]
struct Buckets(BTreeMap<String, Instant>);

impl Buckets {
    fn wait(&self, key: &str, rate: Rate, now: Instant) -> Duration {
        let debt = self
            .0
            .get(key)
            .map(|full| full.saturating_duration_since(now));
        debt.unwrap_or_default()
            .saturating_sub(rate.refill * (rate.burst - 1))
    }

    fn take(&mut self, key: &str, rate: Rate, now: Instant) {
        self.0.retain(|_, full| *full > now);
        if self.0.len() >= KEYS_MAX && !self.0.contains_key(key) {
            // The key with the fewest failures gives way, so that a flood of new keys frees no other.
            let fullest = self.0.iter().min_by_key(|(_, full)| **full);
            if let Some(fullest) = fullest.map(|(key, _)| key.clone()) {
                self.0.remove(&fullest);
            }
        }
        *self.0.entry(key.to_owned()).or_insert(now) += rate.refill;
    }

    fn give_back(&mut self, key: &str, rate: Rate) {
        if let Some(full) = self.0.get_mut(key) {
            *full = full.checked_sub(rate.refill).unwrap_or(*full);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stranger<'a>(name: &'a str, client: &'a str) -> Attempt<'a> {
        Attempt {
            name,
            client,
            is_known: false,
        }
    }

    #[test]
    fn a_client_waits_after_its_failures_and_successes_cost_nothing() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        for n in 0..OF_CLIENT.burst {
            let own = stranger("own", "a");
            attempts.begin(&own, now).unwrap();
            attempts.succeed(&own);
            attempts.begin(&stranger(&n.to_string(), "a"), now).unwrap();
        }
        let next = stranger("ann", "a");
        assert_eq!(attempts.begin(&next, now), Err(OF_CLIENT.refill));
        assert_eq!(attempts.begin(&stranger("ann", "b"), now), Ok(()));
        assert_eq!(attempts.begin(&next, now + OF_CLIENT.refill), Ok(()));
        assert!(attempts.begin(&next, now + OF_CLIENT.refill).is_err());
    }

    #[test]
    fn one_client_never_locks_a_name() {
        let (mut attempts, start) = (Attempts::default(), Instant::now());
        for second in 0..3_600 {
            let now = start + Duration::from_secs(second);
            while attempts.begin(&stranger("ann", "a"), now).is_ok() {}
            assert!(attempts.names.wait("ann", OF_NAME, now).is_zero());
        }
    }

    #[test]
    fn many_clients_lock_a_name_for_a_while_but_not_at_a_known_address() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        for n in 0..OF_NAME.burst {
            attempts
                .begin(&stranger("ann", &n.to_string()), now)
                .unwrap();
        }
        let mut home = stranger("ann", "home");
        assert_eq!(attempts.begin(&home, now), Err(OF_NAME.refill));
        home.is_known = true;
        assert_eq!(attempts.begin(&home, now), Ok(()));
        assert_eq!(
            attempts.begin(&stranger("ann", "new"), now + OF_NAME.refill),
            Ok(())
        );
    }

    #[test]
    fn a_flood_of_keys_is_bounded_and_frees_nobody() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        while attempts.begin(&stranger("ann", "a"), now).is_ok() {}
        for n in 0..KEYS_MAX + 10 {
            let key = n.to_string();
            attempts.begin(&stranger(&key, &key), now).unwrap();
        }
        assert_eq!(
            [attempts.clients.0.len(), attempts.names.0.len()],
            [KEYS_MAX; 2]
        );
        assert!(attempts.begin(&stranger("ann", "a"), now).is_err());
        let later = now + Duration::from_secs(3_600);
        attempts.begin(&stranger("ann", "a"), later).unwrap();
        assert_eq!([attempts.clients.0.len(), attempts.names.0.len()], [1; 2]);
    }

    #[test]
    fn the_addresses_of_one_client_have_one_key() {
        assert_eq!(client("::ffff:192.0.2.1"), client("192.0.2.1"));
        assert_eq!(client("2001:db8::1"), client("2001:db8::ffff:0:0:2"));
        assert_ne!(client("2001:db8::1"), client("2001:db8:0:1::1"));
        assert_eq!(client("unknown"), None);
    }
}
