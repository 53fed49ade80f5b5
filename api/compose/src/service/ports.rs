//! `ports:`, the published ports of a service.

use crate::field::{Field, Report};
use crate::keys::{self, PORT};
use api::model::{IngressPort, PortAccess, Protocol, PublishedPort};
use api::syntax::port::{self, Mapping};
use api::yaml::{Value, shorten};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

const IPV6: &str = "ports can't be published on an IPv6 address yet";

/// Ports of a service by their mode.
#[derive(Default)]
pub(super) struct Ports {
    /// Published on each node that runs a task.
    pub host: Vec<PublishedPort>,
    /// Published on every node.
    pub ingress: Vec<IngressPort>,
    pub access: Vec<PortAccess>,
}

/// Reads `ports:` and refuses a published port that is used for two target ports.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>, replicas: u32) -> Ports {
    let mut ports = Ports::default();
    let (mut taken, mut access) = (BTreeMap::new(), BTreeMap::new());
    for item in field.items(report, "a list of ports").unwrap_or_default() {
        let mut allow = Vec::new();
        let read = if item.is_map() {
            long(report, &item, replicas, &mut allow)
        } else {
            short(report, &item, replicas)
        };
        let Some((read, is_ingress)) = read else {
            continue;
        };
        for port in read {
            let (protocol, published, target) = (port.protocol, port.published, port.target);
            if access
                .insert((protocol, target), allow.clone())
                .is_some_and(|other| other != allow)
            {
                report.refuse_with(
                    &item,
                    format!("two ports with the target {target} differ in x-allow"),
                    "give both the same",
                );
            }
            let earlier = match published {
                0 => None,
                _ => taken.insert((protocol, published), target),
            };
            match earlier {
                None if is_ingress => ports.ingress.push(port),
                None => ports.host.push(PublishedPort {
                    protocol,
                    published,
                    target,
                }),
                Some(earlier) if earlier == target => {}
                Some(_) => {
                    let problem =
                        format!("port {published}/{} is published twice", protocol.as_str());
                    report.refuse(&item, problem);
                    break;
                }
            }
        }
    }
    let limited = access.into_iter().filter(|it| !it.1.is_empty());
    ports
        .access
        .extend(limited.map(|((protocol, target), allow)| PortAccess {
            protocol,
            target,
            allow,
        }));
    ports
}

/// The ports of one item, and whether they use the ingress mode.
type Read = Option<(Vec<IngressPort>, bool)>;

/// Returns the published ports of an item, or the reason why there are none. A port without a published one gets 0, for
/// which the managers choose a port.
fn publish(written: Mapping<'_>, replicas: u32) -> Result<Vec<IngressPort>, &'static str> {
    let Mapping {
        host,
        published,
        target,
        protocol,
    } = written;
    let addr = match host {
        "" | "0.0.0.0" | "::" => None,
        host => Some(host.parse::<Ipv4Addr>().map_err(|_| IPV6)?),
    };
    let port = |(published, target)| IngressPort {
        protocol,
        published,
        target,
        addr,
    };
    let targets = target.0..=target.1;
    let Some(published) = published else {
        return Ok(targets.map(|target| port((0, target))).collect());
    };
    if target.0 == target.1 {
        // Docker gives each replica a free port of the range, and those are the first ones on most nodes.
        let used = (published.0..=published.1).take(replicas.max(1) as usize);
        return Ok(used.map(|published| port((published, target.0))).collect());
    }
    if published.1 - published.0 != target.1 - target.0 {
        return Err("the two ranges differ in length");
    }
    Ok((published.0..=published.1).zip(targets).map(port).collect())
}

/// Reads the short form: `8080:80`, `8000-8002:80-82/udp`.
fn short(report: &mut Report<'_>, item: &Field<'_>, replicas: u32) -> Read {
    let text = match &item.node.value {
        Value::Number(text, Some(_)) => text,
        _ => item.text(report, "a port such as \"8080:80\", or a mapping")?,
    };
    match parse(text, replicas) {
        Ok(ports) => Some((ports, true)),
        Err((problem, cure)) => {
            report.refuse_with(item, problem, cure);
            None
        }
    }
}

fn parse(text: &str, replicas: u32) -> Result<Vec<IngressPort>, (String, String)> {
    let shown = shorten(text);
    let usage = || "write PUBLISHED:TARGET, such as \"8080:80\" or \"53:53/udp\"".to_owned();
    let written = Mapping::parse(text).map_err(|error| match error {
        port::Error::Protocol(name) => unknown_protocol(&name),
        other => (other.to_string(), usage()),
    })?;
    publish(written, replicas)
        .map_err(|reason| (format!("{shown:?}: {reason}"), cure(written).to_owned()))
}

/// Returns the cure for an item that can't be published.
fn cure(written: Mapping<'_>) -> &'static str {
    match written.host {
        "" => "write as many published ports as target ports",
        _ => "use an IPv4 address, or none for all addresses",
    }
}

fn unknown_protocol(name: &str) -> (String, String) {
    let problem = format!("the protocol {:?} is not supported", shorten(name));
    (problem, "use tcp, udp or sctp".into())
}

/// Reads the long form: `{target: 80, published: 8080, protocol: tcp, mode: host}`.
fn long(report: &mut Report<'_>, item: &Field<'_>, replicas: u32, allow: &mut Vec<String>) -> Read {
    let (mut target, mut published, mut protocol) = (None, None, Some(Protocol::Tcp));
    let (mut host, mut ingress, mut is_valid) = ("", true, true);
    let mut has_target = false;
    for key in item.fields(report, "a port")? {
        // Ignoring one of these, like other extensions, would open the port to everyone.
        let name = key.key.to_ascii_lowercase();
        if name.contains("allow") || strsim::damerau_levenshtein(&name, "x-allow") <= 2 {
            *allow = super::routes::subnets(&key, report);
            if key.key != "x-allow" {
                report.refuse_with(&key, "unknown key", "did you mean x-allow?");
            }
            continue;
        }
        if PORT.is_unset(&key) {
            continue;
        }
        match key.key {
            "target" => {
                has_target = true;
                target = key.number(report, 1, u16::MAX);
            }
            "published" => {
                published = match &key.node.value {
                    Value::Text(text) if text.is_empty() => None,
                    Value::Text(text) if text.contains('-') => port::range(text)
                        .map_err(|problem| report.refuse(&key, problem.to_string()))
                        .ok(),
                    _ => key.number(report, 1, u16::MAX).map(|port| (port, port)),
                };
                is_valid &= published.is_some() || key.is_off();
            }
            "protocol" => {
                let name = key.text(report, "tcp or udp").unwrap_or_default();
                protocol = port::protocol(name);
                if protocol.is_none() {
                    let (problem, cure) = unknown_protocol(name);
                    report.refuse_with(&key, problem, cure);
                }
            }
            "mode" => {
                ingress = key
                    .word(report, &[("host", false), ("ingress", true)])
                    .unwrap_or(ingress)
            }
            "host_ip" => {
                host = key
                    .text(report, "an address of the node")
                    .unwrap_or_default();
                if !host.is_empty() && host.parse::<IpAddr>().is_err() {
                    report.refuse(&key, format!("{:?} is not an IP address", shorten(host)));
                    is_valid = false;
                }
            }
            _ => keys::refuse(report, &key, &PORT),
        }
    }
    if !has_target {
        report.refuse_with(
            item,
            "the target is missing",
            "add target: with the port in the container",
        );
    }
    let target = target.filter(|_| is_valid)?;
    let written = Mapping {
        host,
        published,
        target: (target, target),
        protocol: protocol?,
    };
    if !ingress && (published.is_none() || !host.is_empty()) {
        report.refuse_with(
            item,
            "a port in mode: host needs a published port, on all addresses of the node",
            "add published: and remove host_ip, or remove mode",
        );
        return None;
    }
    // In mode `host`, each task takes all of the service's ports.
    match publish(written, if ingress { replicas } else { 1 }) {
        Ok(ports) => Some((ports, ingress)),
        Err(reason) => {
            report.refuse_with(item, reason, cure(written));
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn short_forms_are_read() {
        use Protocol::{Tcp, Udp};
        for (text, want) in [
            ("8080:80", vec![(Tcp, 8080, 80)]),
            ("8080:80/tcp", vec![(Tcp, 8080, 80)]),
            ("53:5353/udp", vec![(Udp, 53, 5353)]),
            (
                "8000-8002:80-82",
                vec![(Tcp, 8000, 80), (Tcp, 8001, 81), (Tcp, 8002, 82)],
            ),
            ("65535:1", vec![(Tcp, 65535, 1)]),
            ("53:53/UDP", vec![(Udp, 53, 53)]),
            ("8000-8005:80", vec![(Tcp, 8000, 80)]),
            (":8080:80", vec![(Tcp, 8080, 80)]),
            ("0.0.0.0:8080:80", vec![(Tcp, 8080, 80)]),
            ("[::]:8080:80/tcp", vec![(Tcp, 8080, 80)]),
            ("80", vec![(Tcp, 0, 80)]),
            ("0.0.0.0::80-81", vec![(Tcp, 0, 80), (Tcp, 0, 81)]),
        ] {
            let port = |(protocol, published, target)| IngressPort {
                protocol,
                published,
                target,
                addr: None,
            };
            assert_eq!(
                parse(text, 1),
                Ok(want.into_iter().map(port).collect()),
                "{text}"
            );
        }
    }

    #[test]
    fn a_range_for_one_target_has_a_port_for_each_replica() {
        for (replicas, expected) in [(0, 8000..=8000), (2, 8000..=8001), (9, 8000..=8002)] {
            let ports = parse("8000-8002:80", replicas).unwrap();
            assert!(ports.iter().map(|port| port.published).eq(expected));
        }
    }

    #[test]
    fn an_address_limits_a_port_to_it() {
        let ports = parse("127.0.0.1:8080:80", 1).unwrap();
        assert_eq!(ports[0].addr, Some(Ipv4Addr::LOCALHOST));
    }

    #[test]
    fn errors_contain_the_cause_and_the_cure() {
        for (text, want) in [
            (
                "[::1]:8080:80",
                "\"[::1]:8080:80\": ports can't be published on an IPv6 address yet; use an IPv4 address, or none for all addresses",
            ),
            (
                "5000:5000:5000:1",
                "\"5000:5000:5000:1\" is not a port mapping; write PUBLISHED:TARGET, such as \"8080:80\" or \"53:53/udp\"",
            ),
            (
                "8000-8001:80-82",
                "\"8000-8001:80-82\": the two ranges differ in length; write as many published ports as target ports",
            ),
            (
                "8080:70000",
                "\"70000\" is not a port from 1 to 65535; write PUBLISHED:TARGET, such as \"8080:80\" or \"53:53/udp\"",
            ),
            (
                "80:0",
                "\"0\" is not a port from 1 to 65535; write PUBLISHED:TARGET, such as \"8080:80\" or \"53:53/udp\"",
            ),
            (
                "a:b",
                "\"a\" is not a port from 1 to 65535; write PUBLISHED:TARGET, such as \"8080:80\" or \"53:53/udp\"",
            ),
            (
                "+1:80",
                "\"+1\" is not a port from 1 to 65535; write PUBLISHED:TARGET, such as \"8080:80\" or \"53:53/udp\"",
            ),
            (
                "82-80:82-80",
                "the range 82-80 starts with the larger port; write PUBLISHED:TARGET, such as \"8080:80\" or \"53:53/udp\"",
            ),
            (
                "80:80/dccp",
                "the protocol \"dccp\" is not supported; use tcp, udp or sctp",
            ),
        ] {
            let (problem, cure) = parse(text, 1).expect_err(text);
            assert_eq!(format!("{problem}; {cure}"), want);
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[0-9:/udptc.-]{0,20}") {
            let _ = parse(&text, 1);
        }
    }
}
