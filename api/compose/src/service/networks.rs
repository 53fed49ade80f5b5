//! `networks:` of a service: the networks it joins and its aliases on each.

use super::Scope;
use crate::field::{Field, Report};
use crate::keys::{self, SERVICE_NETWORK};
use crate::names;
use api::yaml::shorten;
use ipnet::Ipv4Net;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Settings of a service on one network.
#[derive(Debug, Default)]
pub(super) struct Membership {
    pub aliases: Vec<String>,
    /// Address at which other containers reach the service.
    pub address: Option<Ipv4Addr>,
}

/// Reads `networks:` of a service, by the network's key.
pub(super) fn read(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    report: &mut Report<'_>,
) -> BTreeMap<String, Membership> {
    let mut out = BTreeMap::new();
    if field.is_list() {
        for item in field
            .items(report, "a list of networks")
            .unwrap_or_default()
        {
            let Some(key) = item.text(report, "the name of a network") else {
                continue;
            };
            check_declared(scope, &item, key, report);
            if out.insert(key.to_owned(), Membership::default()).is_some() {
                report.refuse(
                    &item,
                    format!("the network {:?} is listed twice", shorten(key)),
                );
            }
        }
        return out;
    }
    for entry in field
        .fields(report, "a list or a mapping of networks")
        .unwrap_or_default()
    {
        check_declared(scope, &entry, entry.key, report);
        let membership = if entry.is_null() {
            Membership::default()
        } else {
            read_attachment(scope, &entry, report)
        };
        out.insert(entry.key.to_owned(), membership);
    }
    out
}

fn check_declared(scope: &Scope<'_, '_>, field: &Field<'_>, key: &str, report: &mut Report<'_>) {
    let predefined = scope.networks.predefined(key).is_some();
    if scope.networks.has(key) || predefined || key == "default" {
        return;
    }
    let cure = match keys::nearest(key, scope.networks.keys()) {
        Some(near) => format!("did you mean {near}?"),
        None => "declare it under networks:".into(),
    };
    report.refuse_with(
        field,
        format!("the network {:?} is not declared", shorten(key)),
        cure,
    );
}

fn read_attachment(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    report: &mut Report<'_>,
) -> Membership {
    let mut aliases: Vec<String> = Vec::new();
    let mut chosen = None;
    for key in field
        .fields(report, "a mapping or no value")
        .unwrap_or_default()
    {
        if SERVICE_NETWORK.is_unset(&key) {
            continue;
        }
        match key.key {
            "ipv4_address" => chosen = address(scope, field.key, &key, report),
            "aliases" => {
                for item in key.items(report, "a list of names").unwrap_or_default() {
                    let Some(alias) = item.text(report, "a name") else {
                        continue;
                    };
                    if let Err(problem) = names::check_alias(alias) {
                        report.refuse(&item, problem);
                    } else if !aliases.iter().any(|known| known == alias) {
                        aliases.push(alias.into());
                    }
                }
            }
            _ => keys::refuse(report, &key, &SERVICE_NETWORK),
        }
    }
    Membership {
        aliases,
        address: chosen,
    }
}

/// Returns a fixed address, if the file also says which addresses the network has. Otherwise it matters only if another
/// setting refers to it.
fn address(
    scope: &Scope<'_, '_>,
    network: &str,
    key: &Field<'_>,
    report: &mut Report<'_>,
) -> Option<Ipv4Addr> {
    let text = key.text(report, "an IPv4 address").unwrap_or_default();
    let Ok(address) = text.parse::<Ipv4Addr>() else {
        report.refuse(key, format!("{:?} is not an IPv4 address", shorten(text)));
        return None;
    };
    let full = scope.networks.full_name(network, scope.input.stack);
    let subnet = scope.networks.own.get(&full).and_then(|spec| spec.subnet);
    match subnet {
        Some(subnet) if !is_usable(subnet, address) => {
            report.refuse_with(
                key,
                format!("{address} can't be used in the subnet {subnet}"),
                "choose another one inside it, but neither its first nor its last address",
            );
        }
        Some(_) => return Some(address),
        None if scope.services.mention(address) => report.refuse_with(
            key,
            format!("the cluster chooses the addresses of this network, so {address} would lead nowhere where other settings use it"),
            "write the service's name there and remove this key, or give the network a subnet under ipam:",
        ),
        None => report.warn(
            key,
            "ignored: the cluster chooses the address; other services find this one by its name",
        ),
    }
    None
}

/// Returns true for the addresses of a subnet except its own, the first, which is the gateway's, and the broadcast address.
fn is_usable(subnet: Ipv4Net, address: Ipv4Addr) -> bool {
    let first = u32::from(subnet.network()).saturating_add(2);
    (first..u32::from(subnet.broadcast())).contains(&address.into())
}
