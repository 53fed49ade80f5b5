//! An address, a VNI and a published port of a node have at most one holder, and are free once it has ended. The
//! indexes of the state agree with that.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::model::{NetworkId, NodeId, Protocol, Service, Task};
use api::state::{Event, Holder};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    Address(NetworkId, Ipv4Addr),
    Port(NodeId, Protocol, u16),
    Vni(u32),
}

#[derive(Debug, Default)]
pub struct State {
    holders: BTreeMap<Resource, u128>,
}

fn of_task(task: &Task) -> Vec<Resource> {
    if task.status.state.is_ended() {
        return Vec::new();
    }
    let addresses = task
        .addresses
        .iter()
        .map(|held| Resource::Address(held.network, held.addr));
    let ports = task.node.into_iter().flat_map(|node| {
        task.ports
            .iter()
            .map(move |port| Resource::Port(node, port.protocol, port.published))
    });
    addresses.chain(ports).collect()
}

fn of_service(service: &Service) -> Vec<Resource> {
    let vips = service.vips.iter();
    vips.map(|(network, addr)| Resource::Address(*network, *addr))
        .collect()
}

impl State {
    fn change(&mut self, holder: u128, old: &[Resource], new: &[Resource]) -> Result<(), String> {
        for resource in old {
            self.holders.remove(resource);
        }
        for resource in new {
            if let Some(other) = self.holders.insert(*resource, holder) {
                return Err(format!(
                    "{resource:?} has two holders: {other:x} and {holder:x}"
                ));
            }
        }
        Ok(())
    }

    /// Checks that the indexes of the state have the same holders.
    fn compare(&self, state: &api::state::State, resources: &[Resource]) -> Result<(), String> {
        for resource in resources {
            let indexed = match resource {
                Resource::Address(network, addr) => state
                    .addresses(*network)
                    .and_then(|held| held.get(addr))
                    .map(|holder| match holder {
                        Holder::Task(id) => id.0,
                        Holder::Container(id) => id.0,
                        Holder::Service(id) => id.0,
                    }),
                Resource::Port(node, protocol, port) => {
                    state.port_holder(*node, *protocol, *port).map(|id| id.0)
                }
                Resource::Vni(vni) => state.vni_holder(*vni).map(|id| id.0),
            };
            let held = self.holders.get(resource).copied();
            if indexed != held {
                return Err(format!(
                    "the holder of {resource:?} is {held:x?}, but the index has {indexed:x?}"
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "resources have one holder"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        let Observation::Applied {
            outcome: Ok(events),
            state,
            ..
        } = observation
        else {
            return Ok(());
        };
        if !first {
            return Ok(());
        }
        let mut touched = Vec::new();
        for event in events {
            let (holder, old, new) = match event {
                Event::Task(id, old, new) => (
                    id.0,
                    old.as_deref().map(of_task),
                    new.as_deref().map(of_task),
                ),
                Event::Service(id, old, new) => (
                    id.0,
                    old.as_deref().map(of_service),
                    new.as_deref().map(of_service),
                ),
                Event::Network(id, old, new) => (
                    id.0,
                    old.as_ref().map(|network| vec![Resource::Vni(network.vni)]),
                    new.as_ref().map(|network| vec![Resource::Vni(network.vni)]),
                ),
                _ => continue,
            };
            let (old, new) = (old.unwrap_or_default(), new.unwrap_or_default());
            self.change(holder, &old, &new)?;
            touched.extend(old);
            touched.extend(new);
        }
        self.compare(state, &touched)
    }
}
