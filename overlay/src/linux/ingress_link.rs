//! The host's VXLAN link to the other nodes, for connections to published ports, and the routes to each of them.

use super::{
    link::{delete_link, find, index, set_addr, set_fdb, set_mtu, set_neigh, vxlan_link},
    netns::Ns,
    read::{links, read_neigh},
    rtnl::{Rtnl, is_errno},
};
use crate::{
    Error, Result,
    plan::{INGRESS_IF, Mac, Vxlan, ingress_addr, ingress_mark, mac_of},
};
use ipnet::Ipv4Net;
use netlink_packet_route::{
    AddressFamily,
    route::{RouteMessage, RouteProtocol, RouteScope},
    rule::{RuleAction, RuleAttribute, RuleMessage},
};
use rtnetlink::{RouteMessageBuilder, RuleMessageBuilder};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    os::fd::{AsFd, AsRawFd},
};

/// Priority of the routing rules, by which they are recognised as the overlay's own.
const RULE_PRIORITY: u32 = 4789;
/// Marks a rule as the kernel's own. systemd-networkd deletes all others that it hasn't made.
const PROTECTED: RuleAttribute = RuleAttribute::Protocol(RouteProtocol::Kernel);

/// Creates the link for the node with the advertise address `node`, unless it exists with the same settings.
/// Its UDP socket belongs to the namespace of `underlay`. A link with other settings is deleted even if that is missing, so
/// that a tunnel which can't start leaves no plain link.
///
/// # Errors
/// The kernel's refusal, for example because another program uses the VNI.
pub async fn create_ingress_link(
    host: &Ns,
    rtnl: &Rtnl,
    underlay: Result<&Rtnl>,
    vxlan: &Vxlan,
    node: Ipv4Addr,
) -> Result<()> {
    let own = ingress_addr(node);
    let mut links = links(rtnl).await?.into_iter();
    let existing = links.find(|link| link.name == INGRESS_IF);
    let mtu = vxlan.mtu;
    let usable = existing.as_ref().filter(|link| {
        Vxlan {
            mtu,
            ..link.as_vxlan()
        } == *vxlan
            && link.mac == Some(mac_of(own))
    });
    if let Some(link) = usable {
        if link.mtu != mtu {
            set_mtu(rtnl, INGRESS_IF, mtu).await?;
        }
    } else {
        if existing.is_some() {
            delete_link(rtnl, INGRESS_IF).await?;
        }
        let message = vxlan_link(INGRESS_IF, vxlan)
            .address(mac_of(own).to_vec())
            .setns_by_fd(host.as_fd().as_raw_fd())
            .up()
            .build();
        underlay?
            .link()
            .add(message)
            .execute()
            .await
            .map_err(Error::netlink(format!(
                "creating the link for published ports (is another program using vni {}?)",
                vxlan.vni
            )))?;
    }
    set_addr(rtnl, INGRESS_IF, Ipv4Net::from(own)).await
}

/// Adds the ways to these nodes and removes all others.
///
/// # Errors
/// The kernel's refusal.
pub async fn set_ingress_nodes(rtnl: &Rtnl, nodes: &BTreeSet<Ipv4Addr>) -> Result<()> {
    let link = index(rtnl, INGRESS_IF).await?;
    let neighbours = read_neigh(rtnl, link, AddressFamily::Inet).await?;
    let neighbours = neighbours.into_iter().filter_map(|(addr, mac)| match addr {
        IpAddr::V4(addr) => Some((addr, mac)),
        IpAddr::V6(_) => None,
    });
    let neighbours: BTreeMap<Ipv4Addr, Mac> = neighbours.collect();
    let rules = rules(rtnl).await?;
    let protected = rules
        .iter()
        .filter(|(_, rule)| rule.attributes.contains(&PROTECTED));
    let protected: BTreeSet<u32> = protected.map(|(mark, _)| *mark).collect();
    let wanted: BTreeSet<u32> = nodes.iter().map(|node| ingress_mark(*node)).collect();
    for node in nodes {
        let (addr, mark) = (ingress_addr(*node), ingress_mark(*node));
        if neighbours.get(&addr) != Some(&mac_of(addr)) {
            set_fdb(rtnl, INGRESS_IF, mac_of(addr), *node, true).await?;
            set_neigh(rtnl, INGRESS_IF, addr.into(), Some(mac_of(addr))).await?;
        }
        for route in [route_to(link, addr), route_through(link, addr, mark)] {
            let done = rtnl.route().replace(route).execute().await;
            done.map_err(Error::netlink(format!("routing to node {node}")))?;
        }
        if protected.contains(&mark) {
            continue;
        }
        let rule = RuleMessageBuilder::<Ipv4Addr>::new()
            .priority(RULE_PRIORITY)
            .fw_mark(mark)
            .table_id(mark)
            .action(RuleAction::ToTable)
            .append_attribute(PROTECTED);
        match rtnl.rule().add(rule.build()).execute().await {
            Err(e) if !is_errno(&e, libc::EEXIST) => {
                return Err(Error::netlink(format!("adding a rule for node {node}"))(e));
            }
            _ => {}
        }
    }
    for (mark, rule) in rules {
        // A rule of an earlier release precedes its replacement, so the kernel finds it first.
        if !wanted.contains(&mark) || !rule.attributes.contains(&PROTECTED) {
            delete_rule(rtnl, rule).await?;
        }
    }
    for (addr, mac) in neighbours {
        if !wanted.contains(&u32::from(addr)) {
            let routes = [route_to(link, addr), route_through(link, addr, addr.into())];
            for route in routes {
                // Missing if an earlier attempt failed.
                let _ = rtnl.route().del(route).execute().await;
            }
            set_neigh(rtnl, INGRESS_IF, addr.into(), None).await?;
            // The node's own address is not kept; the entry is found by its MAC address.
            set_fdb(rtnl, INGRESS_IF, mac, Ipv4Addr::UNSPECIFIED, false).await?;
        }
    }
    Ok(())
}

/// Removes the link with all routes and rules. Succeeds if there is none.
///
/// # Errors
/// The kernel's refusal.
pub async fn delete_ingress_link(rtnl: &Rtnl) -> Result<()> {
    for (_, rule) in rules(rtnl).await? {
        delete_rule(rtnl, rule).await?;
    }
    match find(rtnl, INGRESS_IF).await? {
        Some(_) => delete_link(rtnl, INGRESS_IF).await,
        None => Ok(()),
    }
}

/// Returns the route to a node's own address on the link.
fn route_to(link: u32, addr: Ipv4Addr) -> RouteMessage {
    RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(addr, 32)
        .output_interface(link)
        .scope(RouteScope::Link)
        .build()
}

/// Returns the default route of a node's routing table, for replies that have to return through the node.
fn route_through(link: u32, addr: Ipv4Addr, table: u32) -> RouteMessage {
    RouteMessageBuilder::<Ipv4Addr>::new_static()
        .gateway(addr)
        .output_interface(link)
        .scope(RouteScope::Universe)
        .onlink()
        .table_id(table)
        .build()
}

/// Returns the overlay's own routing rules with their marks.
async fn rules(rtnl: &Rtnl) -> Result<Vec<(u32, RuleMessage)>> {
    let dump = || {
        rtnl.rule()
            .dump()
            .match_family(AddressFamily::Inet)
            .execute()
    };
    let mut found = Vec::new();
    for rule in rtnl.list("listing routing rules", dump).await? {
        let is_own = rule
            .attributes
            .contains(&RuleAttribute::Priority(RULE_PRIORITY));
        let mark = rule.attributes.iter().find_map(|a| match a {
            RuleAttribute::FwMark(mark) => Some(*mark),
            _ => None,
        });
        if let (true, Some(mark)) = (is_own, mark) {
            found.push((mark, rule));
        }
    }
    Ok(found)
}

async fn delete_rule(rtnl: &Rtnl, rule: RuleMessage) -> Result<()> {
    match rtnl.rule().del(rule).execute().await {
        Err(e) if !is_errno(&e, libc::ENOENT) => Err(Error::netlink("deleting a routing rule")(e)),
        _ => Ok(()),
    }
}
