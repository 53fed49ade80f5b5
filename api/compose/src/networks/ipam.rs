//! `ipam:` of a network: its subnet, and which of its addresses tasks and services get.

use crate::field::{Field, Report};
use crate::keys::{self, IPAM, IPAM_CONFIG};
use api::model::NetworkSpec;
use api::yaml::shorten;
use ipnet::{Ipv4Net, Ipv6Net};
use std::net::{IpAddr, Ipv4Addr};

/// Reads the subnets and their parts into `spec`.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>, spec: &mut NetworkSpec) {
    for key in field.fields(report, "a mapping").unwrap_or_default() {
        if IPAM.is_unset(&key) {
            continue;
        }
        match key.key {
            "driver" => {
                if let Some(driver) = key.text(report, "default")
                    && !["default", ""].contains(&driver)
                {
                    let shown = shorten(driver);
                    report.refuse_with(
                        &key,
                        format!(
                            "the driver {shown:?} can't assign addresses here, so containers would get other ones"
                        ),
                        "remove this key to let the cluster assign them",
                    );
                }
            }
            "config" => {
                let what = "a list with one mapping";
                for item in key.items(report, what).unwrap_or_default() {
                    if let Some(subnet) = ipv6(&item) {
                        spec.subnet6 = Some(subnet.trunc());
                    } else if spec.subnet.is_none() {
                        config(report, &item, spec);
                    } else {
                        report.refuse_with(
                            &item,
                            "more than one subnet is not supported yet",
                            "use one that is large enough",
                        );
                    }
                }
            }
            _ => keys::refuse(report, &key, &IPAM),
        }
    }
}

/// Returns the subnet of an entry for IPv6. Its other keys have no effect: addresses follow from those of IPv4.
fn ipv6(item: &Field<'_>) -> Option<Ipv6Net> {
    match &item.get("subnet")?.value {
        api::yaml::Value::Text(text) => text.parse().ok(),
        _ => None,
    }
}

fn config(report: &mut Report<'_>, field: &Field<'_>, spec: &mut NetworkSpec) {
    let keys = field.fields(report, "a mapping with a subnet");
    let keys: Vec<Field<'_>> = keys.into_iter().flatten().collect();
    let keys = || keys.iter().filter(|key| !IPAM_CONFIG.is_unset(key));
    for key in keys().filter(|key| key.key == "subnet") {
        let example = "a subnet such as 10.1.0.0/24";
        let text = key.text(report, example).unwrap_or_default();
        if !text.is_empty() {
            spec.subnet = check_subnet(text)
                .map_err(|(problem, cure)| report.refuse_with(key, problem, cure))
                .ok();
        }
    }
    for key in keys().filter(|key| key.key != "subnet") {
        match key.key {
            "gateway" => {
                let text = key.text(report, "an address").unwrap_or_default();
                spec.reserved
                    .extend(reserved(report, key, text, spec.subnet));
            }
            "aux_addresses" => {
                for (entry, _, address) in key.pairs(report, "names with addresses") {
                    let text = address.unwrap_or_default();
                    spec.reserved
                        .extend(reserved(report, &entry, &text, spec.subnet));
                }
            }
            "ip_range" => {
                let text = key.text(report, "a part of the subnet").unwrap_or_default();
                spec.ip_range = range(report, key, text, spec.subnet);
            }
            _ => keys::refuse(report, key, &IPAM_CONFIG),
        }
    }
}

/// Returns an address that no task or service may get, or `None` if none would get it anyway.
fn reserved(
    report: &mut Report<'_>,
    key: &Field<'_>,
    text: &str,
    subnet: Option<Ipv4Net>,
) -> Option<Ipv4Addr> {
    match text.parse() {
        // The first address of a subnet is always reserved.
        Ok(IpAddr::V4(address)) => subnet
            .filter(|net| net.contains(&address) && net.hosts().next() != Some(address))
            .map(|_| address),
        Ok(IpAddr::V6(_)) => None,
        Err(_) => {
            report.refuse(key, format!("{:?} is not an IP address", shorten(text)));
            None
        }
    }
}

fn range(
    report: &mut Report<'_>,
    key: &Field<'_>,
    text: &str,
    subnet: Option<Ipv4Net>,
) -> Option<Ipv4Net> {
    let shown = shorten(text);
    let Ok(range) = text.parse::<Ipv4Net>() else {
        report.refuse_with(
            key,
            format!("{shown:?} is not a subnet"),
            "write an address and a prefix length, such as 10.1.0.128/25",
        );
        return None;
    };
    let Some(subnet) = subnet else {
        report.warn(
            key,
            "ignored: the cluster chooses the subnet, and uses all of it",
        );
        return None;
    };
    if !subnet.contains(&range) {
        let problem = format!("{shown:?} is not a part of the subnet {subnet}");
        report.refuse_with(key, problem, "choose a range inside the subnet");
        return None;
    }
    Some(range.trunc())
}

fn check_subnet(text: &str) -> Result<Ipv4Net, (String, String)> {
    // A /29 has addresses for the gateway, the DNS resolver and a few tasks.
    const LONGEST_PREFIX: u8 = 29;
    let shown = shorten(text);
    let Ok(net) = text.parse::<Ipv4Net>() else {
        return Err((
            format!("{shown:?} is not a subnet"),
            "write an address and a prefix length, such as 10.1.0.0/24".into(),
        ));
    };
    if net.trunc() != net {
        return Err((
            format!("{shown:?} is an address inside a subnet"),
            format!("did you mean {}?", net.trunc()),
        ));
    }
    if net.prefix_len() > LONGEST_PREFIX || net.prefix_len() < 8 {
        return Err((
            format!("{shown:?} is too large or too small"),
            format!("use a prefix length from /8 to /{LONGEST_PREFIX}"),
        ));
    }
    Ok(net)
}
