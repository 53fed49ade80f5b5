//! Keys about names: `hostname`, `domainname`, `extra_hosts`, `dns`, `dns_search` and `dns_opt`.

use crate::field::{Field, Report};
use crate::names;
use api::model::{ContainerSpec, HostEntry};
use api::yaml::shorten;
use std::net::IpAddr;

/// Reads one of the keys. Returns false for any other key.
pub(super) fn read(
    report: &mut Report<'_>,
    key: &Field<'_>,
    container: &mut ContainerSpec,
) -> bool {
    match key.key {
        "hostname" => container.hostname = host_name(report, key),
        "domainname" => container.domainname = host_name(report, key),
        "extra_hosts" => container.extra_hosts = extra_hosts(report, key),
        "dns" => {
            container.dns.servers = key
                .strings(report, "an IP address, or a list of them")
                .into_iter()
                .filter_map(|(item, text)| address(report, &item, &text))
                .collect();
        }
        "dns_search" => container.dns.search = strings(report, key, "a domain"),
        "dns_opt" => container.dns.options = strings(report, key, "an option such as ndots:2"),
        _ => return false,
    }
    true
}

fn strings(report: &mut Report<'_>, key: &Field<'_>, what: &str) -> Vec<String> {
    let strings = key.strings(report, &format!("{what}, or a list"));
    strings.into_iter().map(|(_, text)| text).collect()
}

fn host_name(report: &mut Report<'_>, key: &Field<'_>) -> Option<String> {
    let name = key
        .scalar(report, "a name")
        .filter(|name| !name.is_empty())?;
    if let Err(problem) = names::check_hostname(&name) {
        report.refuse(key, problem);
    }
    Some(name)
}

/// Returns an address as it was written.
fn address(report: &mut Report<'_>, field: &Field<'_>, text: &str) -> Option<String> {
    if text.parse::<IpAddr>().is_ok() {
        return Some(text.into());
    }
    report.refuse(field, format!("{:?} is not an IP address", shorten(text)));
    None
}

/// Reads `[name:address, name=address]`, or `{name: address}` where the address may be a list.
fn extra_hosts(report: &mut Report<'_>, field: &Field<'_>) -> Vec<HostEntry> {
    let mut hosts = Vec::new();
    if field.is_map() {
        for entry in field.fields(report, "a mapping").unwrap_or_default() {
            for (item, address) in entry.strings(report, "an IP address") {
                hosts.extend(host(report, &item, entry.key, &address));
            }
        }
        return hosts;
    }
    for item in field.items(report, "a list of hosts").unwrap_or_default() {
        let Some(text) = item.text(report, "a host such as name:10.0.0.1") else {
            continue;
        };
        // The address may contain colons, the name can't.
        match text.split_once('=').or_else(|| text.split_once(':')) {
            Some((name, address)) => hosts.extend(host(report, &item, name, address)),
            None => report.refuse_with(
                &item,
                format!("{:?} has no address", shorten(text)),
                "write NAME:ADDRESS",
            ),
        }
    }
    hosts
}

fn host(
    report: &mut Report<'_>,
    field: &Field<'_>,
    name: &str,
    written: &str,
) -> Option<HostEntry> {
    let (name, written) = (name.trim(), written.trim());
    if name.is_empty() || name.contains(char::is_whitespace) {
        report.refuse(
            field,
            format!("{:?} is not a valid host name", shorten(name)),
        );
        return None;
    }
    let plain = written
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
        .unwrap_or(written);
    let address = if plain == "host-gateway" {
        plain.into()
    } else {
        address(report, field, plain)?
    };
    Some(HostEntry {
        name: name.into(),
        address,
    })
}
