//! Chooses advertise addresses. Pure.

use super::facts::Facts;
use crate::ssh::Destination;
use anyhow::{Result, bail, ensure};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Starts of the names of bridges that each machine has for its own containers and guests.
const LOCAL_BRIDGES: [&str; 8] = [
    "docker", "br-", "virbr", "lxc", "lxd", "cni", "podman", "clg",
];

/// The `--advertise-addr` option.
#[derive(Debug, clap::Args)]
pub struct AdvertiseArg {
    /// Interface on which all machines reach each other, or with HOST= one machine's interface or address; behind 1:1 NAT,
    /// the outer address [default: in a private network that the machines share, or else that of the default route]
    #[arg(long, value_name = "[HOST=]INTERFACE|IP")]
    advertise_addr: Vec<String>,
}

impl AdvertiseArg {
    /// Returns the address or interface that the option gives each machine.
    ///
    /// # Errors
    /// If a value names no machine or no interface of it, or gives two machines one address.
    pub fn of_each(
        &self,
        hosts: &[Destination],
        machines: &[&Facts],
    ) -> Result<Vec<Option<String>>> {
        let general = self
            .advertise_addr
            .iter()
            .rfind(|value| !value.contains('='));
        let mut values = vec![general.cloned(); machines.len()];
        for (host, value) in self
            .advertise_addr
            .iter()
            .filter_map(|text| text.split_once('='))
        {
            let is_named = |(to, facts): (&Destination, &&Facts)| {
                [to.host(), &facts.name, &facts.hostname].contains(&host)
            };
            let Some(index) = hosts.iter().zip(machines).position(is_named) else {
                bail!("--advertise-addr names {host:?}, which is none of the machines");
            };
            values[index] = Some(value.to_owned());
        }
        for (index, facts) in machines.iter().enumerate() {
            let Some(value) = &values[index] else {
                continue;
            };
            match value.parse::<Ipv4Addr>() {
                Ok(_) => ensure!(
                    !values[..index].contains(&values[index]),
                    "several machines can't advertise {value}; use --advertise-addr HOST={value}, or the name of an interface"
                ),
                // Without `ip`, the machine's addresses are unknown.
                Err(_) => ensure!(
                    facts.addresses.is_empty()
                        || facts.addresses.iter().any(|(name, _)| name == value),
                    "{} has no interface {value:?} with an IPv4 address; give it another with --advertise-addr {}=INTERFACE",
                    facts.name,
                    facts.name
                ),
            }
        }
        Ok(values)
    }
}

/// Returns the first machine's address in a private network that all machines share, apart from that of its default route.
///
/// Without one, clusterd takes the default route's address. Machines that join take that of their route to the manager.
pub fn private_address(first: &Facts, others: &[&Facts]) -> Option<Ipv4Addr> {
    let is_default = |interface: &str| {
        let mut routes = first.routes.iter();
        routes.any(|(name, net)| name == interface && net.prefix_len() == 0)
    };
    let is_shared = |interface: &str, own: Ipv4Net| {
        // Some providers give each machine a /32, and a route to the network.
        let routed = first
            .routes
            .iter()
            .filter(|(name, net)| name == interface && net.contains(&own.addr()));
        let networks: Vec<Ipv4Net> = routed.map(|(_, net)| *net).chain([own]).collect();
        others.iter().all(|other| {
            usable(other).any(|(_, theirs)| {
                theirs.addr() != own.addr()
                    && networks.iter().any(|net| net.contains(&theirs.addr()))
            })
        })
    };
    usable(first)
        .find(|(interface, own)| !is_default(interface) && is_shared(interface, *own))
        .map(|(_, own)| own.addr())
}

fn usable(facts: &Facts) -> impl Iterator<Item = &(String, Ipv4Net)> {
    facts.addresses.iter().filter(|(interface, net)| {
        net.addr().is_private()
            && interface != "lo"
            && !LOCAL_BRIDGES
                .iter()
                .any(|start| interface.starts_with(start))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the choice among two machines, in whose probes `N` stands for 1 and 2.
    fn chosen(probe: &str) -> Option<String> {
        let [a, b] = ["1", "2"].map(|n| {
            Facts::sample(
                n,
                &format!(
                    "route default via 1.1.1.1 dev eth0\n{}",
                    probe.replace('N', n)
                ),
            )
        });
        private_address(&a, &[&b]).map(|addr| addr.to_string())
    }

    #[test]
    fn a_shared_private_network_is_preferred() {
        for (probe, expected) in [
            ("addr 2: eth0 inet 203.0.113.N/24 brd", None),
            ("addr 2: eth0 inet 192.168.1.N/24", None),
            (
                "addr 2: eth0 inet 10.10.0.N/16\naddr 3: eth1 inet 10.114.0.N/20",
                Some("10.114.0.1"),
            ),
            (
                "addr 3: ens10 inet 10.0.0.N/32\nroute 10.0.0.0/16 via 10.0.0.254 dev ens10",
                Some("10.0.0.1"),
            ),
            ("addr 3: eth1 inet 10.N.0.1/24", None),
            ("addr 3: eth1 inet 10.0.2.15/24", None),
            ("addr 3: docker0 inet 172.17.0.N/16", None),
        ] {
            assert_eq!(chosen(probe).as_deref(), expected, "{probe}");
        }
    }

    #[test]
    fn the_option_applies_to_all_machines_or_to_one() {
        let hosts = ["root@a", "b"].map(|text| Destination::parse(text).unwrap());
        let [a, b] =
            ["root@a", "b"].map(|name| Facts::sample(name, "addr 3: eth1 inet 10.0.0.1/24"));
        let values = |given: &[&str]| {
            let advertise_addr = given.iter().map(|text| (*text).to_owned()).collect();
            let values = AdvertiseArg { advertise_addr }.of_each(&hosts, &[&a, &b]);
            values.ok().map(|values| {
                values
                    .into_iter()
                    .map(Option::unwrap_or_default)
                    .collect::<Vec<_>>()
            })
        };
        assert_eq!(values(&[]).unwrap(), ["", ""]);
        assert_eq!(values(&["a=1.2.3.4", "eth1"]).unwrap(), ["1.2.3.4", "eth1"]);
        for wrong in ["1.2.3.4", "eth2", "c=eth1", "a="] {
            assert_eq!(values(&[wrong]), None, "{wrong}");
        }
    }
}
