//! Tracking of this machine's address: whether it still has the one that other nodes use, and which one replaces it.
//! Pure.
//!
//! ```text
//! the machine has it  ─► it stays
//! it doesn't have it  ─► the address of clusterd's --advertise-addr, if the machine has that
//!                     ─► the only address of the same interface
//!                     ─► the address that clusterd would choose, unless a user gave the old one
//!                     ─► unclear: a user has to decide
//! ```
//!
//! So an address that a user gave is never replaced while the machine has it, and then only by another one of the same
//! interface. Link-local addresses don't count: a machine assigns them to itself when no server assigns one. A new
//! address is used only after it has been there for a while, since a machine may boot faster than its network. Behind
//! 1:1 NAT, all this concerns the inner address.

use crate::address::{self, Candidate, Origin, decide, listed};
use anyhow::Result;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// Time for which an address with a clear reason has to be there. Shorter than the time after which a silent node
/// counts as down.
const SOON: Duration = Duration::from_millis(500);
/// Time for which another interface's address has to be there while the known one is missing.
const LATE: Duration = Duration::from_secs(60);

/// Result of a check.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The machine has the known address.
    Stays,
    /// It has this one instead, which is used after this time.
    Moved(Candidate, Duration),
    /// A user has to decide. The text says why and how.
    Unclear(String),
}

/// Returns the verdict. `flag` is the address of clusterd's option, `has` are the machine's addresses.
pub fn follow(
    known: Ipv4Addr,
    origin: &Origin,
    flag: Option<Ipv4Addr>,
    has: &[Candidate],
    default_interface: Option<&str>,
) -> Verdict {
    if known.is_loopback() || has.iter().any(|c| c.addr == known) {
        return Verdict::Stays;
    }
    if let Some(flagged) = has.iter().find(|c| Some(c.addr) == flag) {
        return Verdict::Moved(flagged.clone(), SOON);
    }
    let has: Vec<Candidate> = has
        .iter()
        .filter(|c| known.is_link_local() || !c.addr.is_link_local())
        .cloned()
        .collect();
    let same: Vec<&Candidate> = has
        .iter()
        .filter(|c| Some(&c.interface) == origin.interface.as_ref())
        .collect();
    if let [only] = same.as_slice() {
        return Verdict::Moved((*only).clone(), SOON);
    }
    match decide(None, &has, default_interface) {
        Ok(one) if !origin.given => Verdict::Moved(one, LATE),
        _ if has.is_empty() => Verdict::Unclear(format!(
            "this machine's address {known} is gone, and it has no other; bring its interface up"
        )),
        _ => Verdict::Unclear(format!(
            "this machine's address {known} is gone, and its replacement is unclear: choose one with `clusterctl node update self --addr ADDRESS`, or bring {known} back; it has {}",
            listed(&has)
        )),
    }
}

/// Returns [`follow`]'s verdict on this machine's current addresses.
///
/// # Errors
/// If the system doesn't list its addresses.
pub fn follow_now(known: Ipv4Addr, origin: &Origin, flag: Option<Ipv4Addr>) -> Result<Verdict> {
    let (has, default) = (address::candidates()?, address::default_interface());
    Ok(follow(known, origin, flag, &has, default.as_deref()))
}

/// Measures for how long a new address has been there.
#[derive(Debug, Default)]
pub struct Patience(Option<(Candidate, Instant)>);

impl Patience {
    /// Returns the new address once it has been there long enough.
    pub fn over(&mut self, verdict: &Verdict, now: Instant) -> Option<Candidate> {
        let Verdict::Moved(to, bound) = verdict else {
            self.0 = None;
            return None;
        };
        match &self.0 {
            Some((seen, since)) if seen == to => {
                (now.saturating_duration_since(*since) >= *bound).then(|| to.clone())
            }
            _ => {
                self.0 = Some((to.clone(), now));
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: Ipv4Addr = Ipv4Addr::new(10, 1, 1, 1);

    fn at(interface: &str, addr: [u8; 4]) -> Candidate {
        Candidate {
            interface: interface.into(),
            addr: addr.into(),
        }
    }

    fn origin(interface: &str, given: bool) -> Origin {
        Origin {
            interface: Some(interface.into()).filter(|name: &String| !name.is_empty()),
            given,
            local: None,
        }
    }

    #[test]
    fn an_existing_address_stays() {
        let has = [at("eth0", [10, 2, 2, 2]), at("eth1", [10, 1, 1, 1])];
        for origin in [
            origin("eth0", false),
            origin("eth1", true),
            origin("", false),
        ] {
            let flag = Some(Ipv4Addr::new(10, 2, 2, 2));
            assert_eq!(
                follow(KNOWN, &origin, flag, &has, Some("eth0")),
                Verdict::Stays
            );
        }
    }

    #[test]
    fn the_next_address_comes_from_the_same_interface() {
        // Two networks, one of which is the same on each virtual machine.
        let has = [at("eth0", [10, 0, 2, 15]), at("eth1", [10, 1, 1, 9])];
        assert_eq!(
            follow(KNOWN, &origin("eth1", true), None, &has, Some("eth0")),
            Verdict::Moved(has[1].clone(), SOON)
        );
        // The interface comes up late: an address that a user gave isn't replaced by one of another network.
        let early = &has[..1];
        assert!(matches!(
            follow(KNOWN, &origin("eth1", true), None, early, Some("eth0")),
            Verdict::Unclear(text) if text.contains("10.1.1.1 is gone") && text.contains("10.0.2.15 (eth0)")
        ));
        // An address that clusterd chose is replaced after the longer time.
        assert_eq!(
            follow(KNOWN, &origin("eth1", false), None, early, Some("eth0")),
            Verdict::Moved(has[0].clone(), LATE)
        );
    }

    #[test]
    fn the_option_decides_when_the_known_address_is_gone() {
        let has = [at("eth0", [10, 2, 2, 2]), at("eth0", [10, 3, 3, 3])];
        let flag = Some(Ipv4Addr::new(10, 3, 3, 3));
        assert_eq!(
            follow(KNOWN, &origin("eth0", true), flag, &has, None),
            Verdict::Moved(has[1].clone(), SOON)
        );
        assert!(matches!(
            follow(KNOWN, &origin("eth0", false), None, &has, None),
            Verdict::Unclear(text) if text.contains("node update self --addr")
        ));
    }

    #[test]
    fn link_local_addresses_are_not_used() {
        let has = [at("eth0", [169, 254, 7, 7])];
        assert!(matches!(
            follow(KNOWN, &origin("eth0", false), None, &has, None),
            Verdict::Unclear(text) if text.contains("bring its interface up")
        ));
        assert!(matches!(
            follow(KNOWN, &origin("eth0", false), None, &[], None),
            Verdict::Unclear(_)
        ));
    }

    #[test]
    fn a_new_address_is_used_after_a_while() {
        let (one, two) = (at("eth0", [10, 2, 2, 2]), at("eth0", [10, 3, 3, 3]));
        let moved = |to: &Candidate| Verdict::Moved(to.clone(), SOON);
        let begin = Instant::now();
        let mut patience = Patience::default();
        let mut look = |verdict, ms| patience.over(&verdict, begin + Duration::from_millis(ms));
        assert_eq!(look(moved(&one), 0), None);
        assert_eq!(look(moved(&one), 400), None);
        // Another address restarts the time.
        assert_eq!(look(moved(&two), 600), None);
        assert_eq!(look(moved(&two), 1_000), None);
        assert_eq!(look(moved(&two), 1_100), Some(two.clone()));
        assert_eq!(look(Verdict::Stays, 1_200), None);
        assert_eq!(look(moved(&two), 2_500), None);
    }
}
