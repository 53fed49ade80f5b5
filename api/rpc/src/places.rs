//! Places for incoming connections that have shown no certificate of a node yet.
//!
//! Strangers can't keep a member out, because members' addresses have places of their own. They can hardly keep another
//! stranger out, such as a joining node: a new connection always gets a place, and the oldest connection of the address
//! with the most loses its own.

use api::model::NodeId;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Number of places of all members together, and of all strangers together.
pub const PLACES: usize = 256;
/// Maximum number of places of one address among the strangers. Several nodes may join through one gateway.
pub const PLACES_PER_STRANGER: usize = 96;
/// Number of places that a member's address keeps when other members need places.
const PLACES_PER_MEMBER: usize = 8;
/// Maximum number of members whose address is known.
const MEMBERS_MAX: usize = 16_384;

/// Places of one listener.
#[derive(Debug, Default)]
pub struct Places {
    table: Mutex<Table>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct Table {
    addresses: BTreeMap<NodeId, IpAddr>,
    members: Group,
    strangers: Group,
    next_number: u64,
}

/// Occupied places by address, the oldest first.
#[derive(Debug, Default)]
struct Group(BTreeMap<IpAddr, VecDeque<(u64, CancellationToken)>>);

impl Group {
    fn is_full(&self) -> bool {
        self.0.values().map(VecDeque::len).sum::<usize>() >= PLACES
    }

    fn count(&self, addr: IpAddr) -> usize {
        self.0.get(&addr).map_or(0, VecDeque::len)
    }

    /// Returns the address with the most places, and of several the one with the oldest.
    fn largest(&self) -> Option<IpAddr> {
        let all = self.0.iter();
        let largest = all.max_by_key(|(_, held)| {
            let oldest = held.front().map(|(number, _)| *number);
            (held.len(), std::cmp::Reverse(oldest))
        });
        largest.map(|(addr, _)| *addr)
    }

    fn evict_oldest(&mut self, addr: IpAddr) {
        if let Some((number, lost)) = self.0.get(&addr).and_then(VecDeque::front).cloned() {
            lost.cancel();
            self.remove(addr, number);
        }
    }

    fn remove(&mut self, addr: IpAddr, number: u64) {
        if let Some(held) = self.0.get_mut(&addr) {
            held.retain(|(other, _)| *other != number);
            if held.is_empty() {
                self.0.remove(&addr);
            }
        }
    }
}

/// Place of one connection, until it is dropped.
#[derive(Debug)]
pub struct Place {
    places: Arc<Places>,
    addr: IpAddr,
    number: u64,
    lost: CancellationToken,
}

impl Places {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the current address of a member.
    pub fn note_member(&self, node: NodeId, addr: IpAddr) {
        let addresses = &mut self.table().addresses;
        if addresses.len() < MEMBERS_MAX || addresses.contains_key(&node) {
            addresses.insert(node, addr);
        }
    }

    /// Forgets the address of a removed node.
    pub fn forget_member(&self, node: NodeId) {
        self.table().addresses.remove(&node);
    }

    /// Returns a place for a new connection. Waits only while many members occupy all of theirs, as after a stall of a
    /// manager: evicting would then waste handshakes that are about to succeed.
    pub async fn take(self: &Arc<Self>, addr: IpAddr) -> Place {
        loop {
            let freed = self.freed.notified();
            {
                let mut table = self.table();
                if !table.addresses.values().any(|member| *member == addr) {
                    return self.occupy(&mut table, addr, false);
                }
                let members = &table.members;
                let has_too_many = |largest| members.count(largest) > PLACES_PER_MEMBER;
                if !members.is_full() || members.largest().is_some_and(has_too_many) {
                    return self.occupy(&mut table, addr, true);
                }
            }
            freed.await;
        }
    }

    fn occupy(self: &Arc<Self>, table: &mut Table, addr: IpAddr, is_member: bool) -> Place {
        table.next_number += 1;
        let (number, lost) = (table.next_number, CancellationToken::new());
        let group = match is_member {
            true => &mut table.members,
            false => &mut table.strangers,
        };
        if !is_member && group.count(addr) >= PLACES_PER_STRANGER {
            group.evict_oldest(addr);
        } else if group.is_full()
            && let Some(largest) = group.largest()
        {
            group.evict_oldest(largest);
        }
        let held = group.0.entry(addr).or_default();
        held.push_back((number, lost.clone()));
        Place {
            places: self.clone(),
            addr,
            number,
            lost,
        }
    }
}

impl Place {
    /// Returns when a newer connection has taken the place. The holder has to close its connection then.
    pub async fn lost(&self) {
        self.lost.cancelled().await;
    }

    /// Exchanges the place for one among the strangers, which a connection without a certificate keeps until its end.
    #[must_use]
    pub fn into_strangers(self) -> Self {
        let (places, addr) = (self.places.clone(), self.addr);
        drop(self);
        places.occupy(&mut places.table(), addr, false)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut table = self.places.table();
        table.members.remove(self.addr, self.number);
        table.strangers.remove(self.addr, self.number);
        drop(table);
        self.places.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn addr(n: usize) -> IpAddr {
        std::net::Ipv4Addr::from(0x7f00_0000 + u32::try_from(n).unwrap()).into()
    }

    fn take(places: &Arc<Places>, n: usize) -> Place {
        places.take(addr(n)).now_or_never().expect("no wait")
    }

    fn kept(held: &[Place]) -> usize {
        let kept = held.iter().filter(|place| !place.lost.is_cancelled());
        kept.count()
    }

    #[test]
    fn an_address_displaces_only_its_own_oldest_connections() {
        let places = Arc::default();
        let other = take(&places, 1);
        let flood: Vec<_> = (0..2 * PLACES).map(|_| take(&places, 2)).collect();
        assert_eq!((kept(&[other]), kept(&flood)), (1, PLACES_PER_STRANGER));
        assert!(!flood.last().unwrap().lost.is_cancelled());
    }

    #[test]
    fn a_full_group_displaces_the_address_with_the_most() {
        let places = Arc::default();
        let joiner = take(&places, 1);
        let flood: Vec<_> = (0..4 * PLACES).map(|n| take(&places, 2 + n % 64)).collect();
        assert_eq!((kept(&[joiner]), kept(&flood)), (1, PLACES - 1));
    }

    #[test]
    fn strangers_at_any_number_of_addresses_displace_no_member() {
        let places: Arc<Places> = Arc::default();
        places.note_member(NodeId(1), addr(1));
        let member = take(&places, 1);
        let without_certificate = take(&places, 1).into_strangers();
        let flood: Vec<_> = (0..4 * PLACES).map(|n| take(&places, 2 + n)).collect();
        assert_eq!((kept(&[member]), kept(&[without_certificate])), (1, 0));
        assert_eq!(kept(&flood), PLACES);
        drop(flood);
        assert!(places.table().strangers.0.is_empty());
    }

    #[test]
    fn one_member_keeps_no_other_out() {
        let places: Arc<Places> = Arc::default();
        (1..=2).for_each(|n| places.note_member(NodeId(n as u128), addr(n)));
        let mut flood: Vec<_> = (0..PLACES).map(|_| take(&places, 1)).collect();
        let other = take(&places, 2);
        flood.extend((0..PLACES).map(|_| take(&places, 1)));
        assert_eq!((kept(&[other]), kept(&flood)), (1, PLACES - 1));
    }

    #[test]
    fn members_wait_for_each_other() {
        let places: Arc<Places> = Arc::default();
        (0..=PLACES).for_each(|n| places.note_member(NodeId(n as u128), addr(n)));
        let mut held: Vec<_> = (0..PLACES).map(|n| take(&places, n)).collect();
        let mut last = Box::pin(places.take(addr(PLACES)));
        assert!((&mut last).now_or_never().is_none());
        assert_eq!(kept(&held), PLACES);
        held.pop();
        assert!(last.now_or_never().is_some());
    }
}
