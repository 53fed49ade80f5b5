//! Allocates network addresses for tasks, and the virtual addresses of services.
//!
//! The search starts after the address of the newest task or service on the network and wraps around. It skips
//! addresses that ended tasks in the history held, while there are others. So an address is reused as late as possible,
//! since clients may still have cached who held it. All of this is read from the state, so every leader chooses the
//! same address. Only a member of a replicated database takes its predecessor's address again.
//!
//! Never allocated are the network's own address, the first host address (the gateway), the broadcast address, and those
//! that the user reserved or left out of the range.

use super::Refusal;
use api::model::{Network, NetworkId, Service, Task, Timestamp};
use api::state::{Holder, State, Table};
use ipnet::Ipv4Net;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// The free addresses of all networks, as of now in the pass.
pub(crate) struct Addresses<'a> {
    state: &'a State,
    histories: BTreeMap<NetworkId, History>,
    pools: BTreeMap<NetworkId, Pool<'a>>,
}

/// Earlier allocations on a network, as far as the state has them.
#[derive(Default)]
struct History {
    /// Time of the newest allocation, and its address.
    newest: (Timestamp, u32),
    /// Addresses of ended tasks.
    released: Vec<u32>,
    /// Addresses that services keep for their tasks.
    fixed: BTreeSet<Ipv4Addr>,
}

/// Addresses of one network.
struct Pool<'a> {
    held: Option<&'a Table<Ipv4Addr, Holder>>,
    /// Addresses that the user keeps for other purposes.
    reserved: BTreeSet<Ipv4Addr>,
    /// Allocated in this pass.
    allocated: BTreeSet<u32>,
    /// Free addresses that an ended task in the history held.
    released: BTreeSet<u32>,
    /// Number of free addresses, including the released ones.
    free: usize,
    next: u32,
    first: u32,
    last: u32,
}

/// Returns the first and the last address that tasks and services may have. The first is greater if there are none.
pub(crate) fn bounds(network: &Network) -> (u32, u32) {
    let ends = |net: Ipv4Net| (u32::from(net.network()), u32::from(net.broadcast()));
    let (base, end) = ends(network.subnet);
    let (first, last) = (base.saturating_add(2), end.saturating_sub(1));
    match network.spec.ip_range.map(ends) {
        Some((from, to)) => (first.max(from), last.min(to)),
        None => (first, last),
    }
}

impl<'a> Addresses<'a> {
    pub fn new(state: &'a State) -> Self {
        Self {
            state,
            histories: BTreeMap::new(),
            pools: BTreeMap::new(),
        }
    }

    /// Adds the addresses of services and tasks to the history. Has no effect on networks of which an address was taken
    /// before.
    pub fn add_history(
        &mut self,
        services: impl Iterator<Item = &'a Service>,
        tasks: impl Iterator<Item = &'a Task>,
    ) {
        for service in services {
            for own in service.own_addresses() {
                self.histories
                    .entry(own.network)
                    .or_default()
                    .fixed
                    .insert(own.addr);
            }
            for (network, addr) in &service.vips {
                self.add_allocation(*network, service.meta.created_at, *addr);
            }
        }
        for task in tasks {
            for held in &task.addresses {
                let history = self.add_allocation(held.network, task.meta.created_at, held.addr);
                if task.status.state.is_ended() {
                    history.released.push(held.addr.into());
                }
            }
        }
    }

    fn add_allocation(
        &mut self,
        network: NetworkId,
        at: Timestamp,
        addr: Ipv4Addr,
    ) -> &mut History {
        let history = self.histories.entry(network).or_default();
        history.newest = history.newest.max((at, addr.into()));
        history
    }

    /// Checks that a network has a free address.
    ///
    /// # Errors
    /// If all addresses are held, or the network doesn't exist.
    pub fn check(&mut self, id: NetworkId) -> Result<(), Refusal> {
        self.pool(id).map(|_| ())
    }

    /// Allocates an address on a network: `former`, which an ended task had, if that is free.
    ///
    /// # Errors
    /// If all addresses are held, or the network doesn't exist.
    pub fn take(&mut self, id: NetworkId, former: Option<Ipv4Addr>) -> Result<Ipv4Addr, Refusal> {
        let pool = self.pool(id)?;
        let Some(addr) = former.filter(|addr| pool.released.remove(&u32::from(*addr))) else {
            return Ok(pool.take());
        };
        pool.allocated.insert(addr.into());
        pool.free -= 1;
        Ok(addr)
    }

    /// Returns the pool of a network, which has a free address.
    fn pool(&mut self, id: NetworkId) -> Result<&mut Pool<'a>, Refusal> {
        let state = self.state;
        let network = state
            .networks()
            .get(&id)
            .ok_or_else(|| Refusal(format!("network {id} does not exist")))?;
        let history = self.histories.get(&id);
        let pool = self
            .pools
            .entry(id)
            .or_insert_with(|| Pool::new(state, network, history));
        if pool.free == 0 {
            let size = u64::from(pool.last).saturating_sub(u64::from(pool.first)) + 1;
            let size = if pool.first > pool.last { 0 } else { size };
            return Err(Refusal(format!(
                "network {} has no free address (of {size})",
                network.spec.name
            )));
        }
        Ok(pool)
    }
}

impl<'a> Pool<'a> {
    fn new(state: &'a State, network: &'a Network, history: Option<&History>) -> Self {
        let (first, last) = bounds(network);
        let held = state.addresses(network.id);
        let mut reserved = network.spec.reserved.clone();
        reserved.extend(history.iter().flat_map(|it| &it.fixed));
        let is_held = |addr: u32| {
            let addr = Ipv4Addr::from(addr);
            reserved.contains(&addr) || held.is_some_and(|held| held.contains_key(&addr))
        };
        let released = history.iter().flat_map(|h| &h.released).copied();
        let is_free = |addr: &u32| (first..=last).contains(addr) && !is_held(*addr);
        let free = if first > last {
            0
        } else {
            let range = Ipv4Addr::from(first)..=Ipv4Addr::from(last);
            let taken = held.map_or(0, |held| {
                let held = held.range(range.clone());
                held.filter(|(addr, _)| !reserved.contains(*addr)).count()
            });
            let taken = taken + reserved.range(range).count();
            let size = usize::try_from(last - first).unwrap_or(usize::MAX);
            size.saturating_add(1).saturating_sub(taken)
        };
        Self {
            held,
            released: released.filter(is_free).collect(),
            reserved,
            allocated: BTreeSet::new(),
            free,
            next: history.map_or(first, |h| h.newest.1.saturating_add(1)),
            first,
            last,
        }
    }

    /// Allocates the next address. The pool must have a free one, or this never returns.
    fn take(&mut self) -> Ipv4Addr {
        let skip_released = self.free > self.released.len();
        loop {
            if !(self.first..=self.last).contains(&self.next) {
                self.next = self.first;
            }
            let number = self.next;
            self.next = self.next.saturating_add(1);
            let addr = Ipv4Addr::from(number);
            let held = self.reserved.contains(&addr)
                || self.held.is_some_and(|held| held.contains_key(&addr));
            #[cfg(feature = "sabotage")]
            if api::sabotage::has(api::sabotage::Bug::AddressLeasedTwice) {
                return addr;
            }
            if held
                || self.allocated.contains(&number)
                || (skip_released && self.released.contains(&number))
            {
                continue;
            }
            self.allocated.insert(number);
            self.released.remove(&number);
            self.free = self.free.saturating_sub(1);
            return addr;
        }
    }
}
