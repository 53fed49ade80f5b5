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
//! interface. Link-local addresses don't count: a machine assigns them to itself when no server assigns one. Nor do
//! [`Extras`]. A new
//! address is used only after it has been there for a while, since a machine may boot faster than its network. Behind
//! 1:1 NAT, all this concerns the inner address.

use crate::address::{Candidate, Origin, decide, listed};
use api::message;
use api::model::Message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// Time for which an address with a clear reason has to be there. Shorter than the time after which a silent node
/// counts as down.
const SOON: Duration = Duration::from_millis(500);
/// Time for which another interface's address has to be there while the known one is missing.
const LATE: Duration = Duration::from_secs(60);
/// Time after which a second address is no step of a change of address.
const LASTING: Duration = Duration::from_secs(30);
const EXTRAS_MAX: usize = 256;

/// Result of a check.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The machine has the known address.
    Stays,
    /// It has this one instead, which is used after this time.
    Moved(Candidate, Duration),
    /// A user has to decide. The text says why and how.
    Unclear(Message),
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
        _ if has.is_empty() => Verdict::Unclear(
            message!("this machine's address {known} is gone, and it has no other"; "bring its interface up"),
        ),
        _ => Verdict::Unclear(message!(
            "this machine's address {known} is gone, and its replacement is unclear:";
            "choose one with {command}, or bring {known} back" => node_own_address("ADDRESS");
            "it has {}", listed(&has)
        )),
    }
}

/// Further addresses that the node's interface has had for a while, such as floating ones. None replaces the node's own.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Extras {
    /// The latest one last.
    lasting: Vec<Ipv4Addr>,
    #[serde(skip)]
    new: BTreeMap<Ipv4Addr, Instant>,
}

impl Extras {
    /// Notes the machine's addresses. Returns true if one more of them has lasted.
    pub fn note(&mut self, known: Ipv4Addr, has: &[Candidate], now: Instant) -> bool {
        let own = has
            .iter()
            .find(|c| c.addr == known)
            .map(|c| c.interface.as_str());
        // An alias such as `eth0:1` is part of its interface.
        let beside = has
            .iter()
            .filter(|c| c.addr != known && own.is_some() && c.interface.split(':').next() == own);
        let beside = beside
            .map(|c| c.addr)
            .filter(|addr| !self.lasting.contains(addr))
            .take(EXTRAS_MAX);
        self.new = beside
            .map(|addr| (addr, self.new.get(&addr).copied().unwrap_or(now)))
            .collect();
        let count = self.lasting.len();
        let lasted = self
            .new
            .iter()
            .filter(|(_, since)| now.saturating_duration_since(**since) >= LASTING);
        self.lasting.extend(lasted.map(|(addr, _)| addr));
        let has_grown = self.lasting.len() > count;
        self.lasting
            .drain(..self.lasting.len().saturating_sub(4 * EXTRAS_MAX));
        has_grown
    }

    /// Returns the addresses that may be the node's own. `named` are the known one and that of clusterd's option.
    pub fn without(&self, mut has: Vec<Candidate>, named: [Option<Ipv4Addr>; 2]) -> Vec<Candidate> {
        has.retain(|c| named.contains(&Some(c.addr)) || !self.lasting.contains(&c.addr));
        has
    }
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

    #[test]
    fn a_floating_address_does_not_replace_the_own_one_but_a_new_lease_does() {
        let (own, floating, lease) = (
            at("eth0", KNOWN.octets()),
            at("eth0", [192, 0, 2, 9]),
            at("eth0", [10, 1, 1, 7]),
        );
        let (mut extras, start) = (Extras::default(), Instant::now());
        assert!(!extras.note(KNOWN, &[own.clone(), floating.clone()], start));
        assert!(extras.note(
            KNOWN,
            &[own, floating.clone(), lease.clone()],
            start + LASTING
        ));
        let stored: Extras =
            serde_json::from_str(&serde_json::to_string(&extras).unwrap()).unwrap();
        let verdict = |has| {
            follow(
                KNOWN,
                &origin("eth0", false),
                None,
                &stored.without(has, [Some(KNOWN), None]),
                Some("eth0"),
            )
        };
        assert!(matches!(
            verdict(vec![floating.clone()]),
            Verdict::Unclear(_)
        ));
        assert_eq!(
            verdict(vec![floating, lease.clone()]),
            Verdict::Moved(lease, SOON)
        );
    }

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
