//! The host's table for published ports that every node accepts. A change writes only what differs, each port atomically;
//! open connections continue.

use super::{conntrack::forget_host_flows, port_rules, program, socket::NftSocket};
use crate::{
    Error, Result,
    linux::netns::Ns,
    plan::{INGRESS_TABLE, IngressRules, PortRule, rule_counts},
};
use serde_json::Value;
use std::collections::BTreeMap;

/// Approximate number of rules in one transaction, which must fit into the socket's buffer.
const RULES_MAX: usize = 4_000;

/// The table, and what was last written to it.
#[derive(Debug)]
pub struct IngressTable {
    host: Ns,
    /// Stays open, because closing it waits until the kernel has freed the old rules.
    socket: Option<NftSocket>,
    /// Number of the host's last transaction, if all since the last check of the table were its own.
    generation: Option<u32>,
    /// `None` if the table has to be written as a whole.
    rules: Option<IngressRules>,
}

impl IngressTable {
    /// Returns a handle for the host's namespace. Changes nothing yet.
    #[must_use]
    pub fn new(host: Ns) -> Self {
        Self {
            host,
            socket: None,
            generation: None,
            rules: None,
        }
    }

    /// Changes the table to these rules, and moves UDP flows that now lead elsewhere.
    ///
    /// # Errors
    /// If the rules are refused. The next call then replaces the table.
    pub fn set(&mut self, rules: IngressRules) -> Result<()> {
        let before = self.rules.take();
        match before.as_ref().map(|old| (old, rules.changed_chains(old))) {
            Some((_, Some(chains))) => self.replace_chains(&chains)?,
            Some((old, None)) => program::apply(&self.host, &rules.change_from(old))?,
            None => program::apply(&self.host, &rules.replace())?,
        }
        if rules.moves_udp(before.as_ref()) {
            forget_host_flows(&self.host, |flow, own| rules.is_stale(flow, own))?;
        }
        self.rules = Some(rules);
        Ok(())
    }

    fn replace_chains(&mut self, chains: &[(String, Vec<PortRule>)]) -> Result<()> {
        let longest = chains
            .iter()
            .map(|(_, rules)| rules.len())
            .max()
            .unwrap_or_default();
        for chains in chains.chunks(RULES_MAX.div_ceil(longest + 1)) {
            if let Err(error) = self.socket()?.commit(&port_rules::transaction(chains)) {
                // Further refusals may be queued.
                self.socket = None;
                return Err(Error::io("changing the rules of published ports")(error));
            }
            self.generation = self.generation.map(|number| number.wrapping_add(1));
        }
        Ok(())
    }

    fn socket(&mut self) -> Result<&NftSocket> {
        let socket = match self.socket.take() {
            Some(socket) => socket,
            None => self
                .host
                .run(|| NftSocket::open().map_err(Error::io("opening a netfilter socket")))?,
        };
        Ok(self.socket.insert(socket))
    }

    /// Reads the table, so that the next [`set`](Self::set) replaces one that another program has damaged. Skips
    /// that if the host's rules have had no other writer.
    ///
    /// # Errors
    /// If nft can't be run.
    pub fn resync(&mut self) -> Result<()> {
        let now = self.socket()?.read_generation().ok();
        if now.is_some() && now == self.generation {
            return Ok(());
        }
        if let Some(rules) = &self.rules {
            let listing = program::list_table(&self.host, INGRESS_TABLE)?;
            if listing.map(|listing| counts_of(&listing)) != Some(rule_counts(&rules.replace())) {
                self.rules = None;
            }
        }
        self.generation = now;
        Ok(())
    }

    /// Removes the table. Succeeds if there is none.
    ///
    /// # Errors
    /// If nft refuses.
    pub fn remove(&mut self) -> Result<()> {
        self.rules = None;
        program::apply(
            &self.host,
            &format!("table ip {INGRESS_TABLE}\ndelete table ip {INGRESS_TABLE}\n"),
        )
    }
}

/// Returns the number of rules of each chain in a listing.
fn counts_of(listing: &[Value]) -> BTreeMap<String, usize> {
    let text = |object: &Value, key| object.get(key).and_then(Value::as_str).map(str::to_owned);
    let mut counts = BTreeMap::new();
    for object in listing {
        if let Some(name) = object.get("chain").and_then(|chain| text(chain, "name")) {
            counts.entry(name).or_insert(0);
        }
        if let Some(name) = object.get("rule").and_then(|rule| text(rule, "chain")) {
            *counts.entry(name).or_insert(0) += 1;
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ingress, IngressPort, Protocol, TaskId};
    use std::{collections::BTreeSet, net::Ipv4Addr};

    #[test]
    fn netlink_and_the_nft_program_write_the_same_rules() {
        let node = |n| Ipv4Addr::new(10, 0, 0, n);
        let rules = |tasks: u8| {
            let port = |addr| IngressPort {
                target: 80,
                addr,
                tasks: (0..tasks)
                    .map(|n| (TaskId::new(n.to_string()).unwrap(), node(2 + n % 3)))
                    .collect(),
                others: BTreeSet::new(),
            };
            let ingress = Ingress {
                nodes: (1..5).map(node).collect(),
                ports: Protocol::ALL
                    .into_iter()
                    .flat_map(|p| [((p, 80), port(None)), ((p, 81), port(Some(node(1))))])
                    .collect(),
            };
            let own = crate::plan::IngressNode {
                addr: node(1),
                local_addr: node(1),
                segment_max: 1410,
            };
            IngressRules::new(own, &ingress, &BTreeMap::new(), &BTreeSet::new())
        };
        let listing_after = |steps: &[u8]| {
            let mut table = IngressTable::new(Ns::anonymous().unwrap());
            for tasks in steps {
                table.set(rules(*tasks)).unwrap();
            }
            assert_eq!(table.socket.is_some(), steps.len() > 1);
            let listing = program::list_table(&table.host, INGRESS_TABLE)
                .unwrap()
                .unwrap();
            listing
                .iter()
                .map(|object| object["rule"]["expr"].clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(listing_after(&[2, 0, 7]), listing_after(&[7]));
    }
}
