//! Validation of specs from clients. All problems are reported at once.

mod container;
mod mounts;
mod payloads;
mod template;

pub use payloads::payload;

use crate::refusal::Refusal;
use api::model::{
    ClusterSpec, DOCKER_FORM_MAX, Labels, NetworkMode, NetworkSpec, ServiceSpec, StackService,
    StackSpec,
};
use ipnet::Ipv4Net;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

/// Maximum number of a service's replicas.
pub const REPLICAS_MAX: u32 = 100_000;
/// Maximum length of a service's name, as a DNS label.
const LABEL_MAX: usize = 63;
/// Maximum length of an alias, which may consist of several labels.
const ALIAS_MAX: usize = 253;
/// Maximum length of a network's or volume's name.
const OBJECT_MAX: usize = 128;
/// Maximum length of a key, a value or a path.
const TEXT_MAX: usize = 64 * 1024;
/// Maximum number of entries of a list (environment, ports, mounts, labels).
const LIST_MAX: usize = 4_096;

/// Problems found, each naming its object.
pub type Problems = Vec<String>;

/// Returns whether a text consists of letters, digits, `_`, `-` and `.`, and starts with a letter or digit.
fn is_object(text: &str, most: usize) -> bool {
    text.len() <= most
        && text
            .bytes()
            .next()
            .is_some_and(|c| c.is_ascii_alphanumeric())
        && text
            .bytes()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, b'_' | b'.' | b'-'))
}

/// Returns whether a text is a DNS label, in which underscores are allowed anywhere.
fn is_label(text: &str) -> bool {
    let is_allowed = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'_' | b'-');
    (1..=LABEL_MAX).contains(&text.len())
        && text.bytes().all(is_allowed)
        && !text.starts_with('-')
        && !text.ends_with('-')
}

fn shown(text: &str) -> String {
    text.chars().take(80).collect()
}

/// Checks the name of a stack, which becomes part of its services' names.
pub fn stack_name(text: &str, problems: &mut Problems) {
    let ends = |text: &str| !text.starts_with('_') && !text.ends_with('_');
    if !is_label(text) || !ends(text) {
        problems.push(format!(
            "stack {:?}: a name consists of 1 to {LABEL_MAX} characters a-z A-Z 0-9 _ - and begins and ends with a letter or digit",
            shown(text)
        ));
    }
}

/// Checks the full name of a service, which its containers resolve.
fn service_name(what: &str, text: &str, problems: &mut Problems) {
    if text.len() > LABEL_MAX || !text.split('.').all(is_label) {
        problems.push(format!(
            "{what} {:?}: a name consists of 1 to {LABEL_MAX} characters a-z A-Z 0-9 _ - . and begins and ends with none of - .",
            shown(text)
        ));
    }
}

/// Checks a network's or volume's name.
pub fn object(what: &str, text: &str, problems: &mut Problems) {
    if !is_object(text, OBJECT_MAX) {
        problems.push(format!(
            "{what} {:?}: a name consists of 1 to {OBJECT_MAX} characters a-z A-Z 0-9 _ . - and begins with a letter or digit",
            shown(text)
        ));
    }
}

/// Checks the labels of an object.
pub fn labels(what: &str, labels: &Labels, problems: &mut Problems) {
    bounded(what, "labels", labels.len(), problems);
    for (key, value) in labels {
        if key.is_empty() || key.contains(['=', '\0']) || value.contains('\0') {
            problems.push(format!("{what}: {key:?} is not a valid label"));
        }
        if key.len() + value.len() > TEXT_MAX {
            problems.push(format!(
                "{what}: label {:?} is too long",
                key.chars().take(40).collect::<String>()
            ));
        }
    }
}

fn bounded(what: &str, list: &str, len: usize, problems: &mut Problems) {
    if len > LIST_MAX {
        problems.push(format!(
            "{what}: {len} {list} are too many, the limit is {LIST_MAX}"
        ));
    }
}

/// Checks the name of a node, which is no host name.
pub fn node_name(name: &str) -> Result<(), Refusal> {
    match name.len() {
        ..=ALIAS_MAX => Ok(()),
        _ => Err(Refusal::invalid(format!(
            "node name {:?} is too long; use at most {ALIAS_MAX} bytes",
            shown(name)
        ))),
    }
}

/// Checks the size of the JSON that an object stores for Docker's API.
fn docker_form(what: &str, json: &str, problems: &mut Problems) {
    if json.len() > DOCKER_FORM_MAX {
        problems.push(format!(
            "{what}: its options without effect have more than {DOCKER_FORM_MAX} bytes; remove some"
        ));
    }
}

/// Checks a network.
pub fn network(spec: &NetworkSpec, problems: &mut Problems) {
    object("network", &spec.name, problems);
    let what = format!("network {}", spec.name);
    docker_form(&what, &spec.docker_form, problems);
    labels(&what, &spec.labels, problems);
    if let Some(subnet) = spec.subnet {
        let first = subnet.network();
        if subnet.addr() != first {
            problems.push(format!(
                "{what}: {subnet} is not a subnet; did you mean {}?",
                subnet.trunc()
            ));
        }
        if !(8..=29).contains(&subnet.prefix_len()) {
            problems.push(format!(
                "{what}: subnet {subnet} has to be between /8 and /29"
            ));
        }
        if first.is_loopback()
            || first.is_multicast()
            || first.is_link_local()
            || first.octets()[0] == 0
        {
            problems.push(format!(
                "{what}: subnet {subnet} can't be used for networks"
            ));
        }
    }
    bounded(&what, "reserved addresses", spec.reserved.len(), problems);
    let is_inside = |net: &Ipv4Net| spec.subnet.is_some_and(|subnet| subnet.contains(net));
    if let Some(range) = spec.ip_range.filter(|range| !is_inside(range)) {
        problems.push(format!(
            "{what}: the range {range} is not a part of its subnet"
        ));
    }
    if let Some(subnet) = spec.subnet6 {
        let is_usable = subnet.prefix_len() <= 96 && subnet.trunc() == subnet;
        if !is_usable || subnet.addr().is_multicast() || subnet.contains(&Ipv6Addr::LOCALHOST) {
            problems.push(format!(
                "{what}: {subnet} can't be its IPv6 subnet; use one such as fd00:1::/64, of at least a /96"
            ));
        }
    }
    if spec.ipv6 && spec.mtu.is_some_and(|mtu| mtu < 1280) {
        problems.push(format!("{what}: IPv6 needs an MTU of at least 1280 bytes"));
    }
    if let Some(mtu) = spec.mtu.filter(|mtu| !(576..=65_535).contains(mtu)) {
        problems.push(format!(
            "{what}: an MTU of {mtu} bytes is not possible; choose 576 to 65535"
        ));
    }
}

/// Checks a service, but not whether its networks exist.
pub fn service(spec: &ServiceSpec, problems: &mut Problems) {
    service_name("service", &spec.name, problems);
    let what = format!("service {}", spec.name);
    labels(&what, &spec.labels, problems);
    let replicas = spec.mode.replicas().unwrap_or_default();
    if replicas > REPLICAS_MAX {
        problems.push(format!(
            "{what}: {replicas} replicas are too many, the limit is {REPLICAS_MAX}"
        ));
    }
    if spec.max_concurrent == Some(0) {
        problems.push(format!("{what}: a job needs at least one concurrent task"));
    }
    if let Some(schedule) = &spec.schedule {
        problems.extend(
            schedule
                .times
                .check()
                .err()
                .map(|error| format!("{what}: {error}")),
        );
        if schedule.overlap == api::model::Overlap::Allow && spec.template.disconnect.exclusive {
            problems.push(format!(
                "{what}: overlap: allow runs several tasks at a time, and exclusive allows one; remove one of the two"
            ));
        }
    }
    bounded(&what, "platforms", spec.platforms.len(), problems);
    for platform in &spec.platforms {
        container::line(&what, "platform", &platform.to_string(), problems);
    }
    if let Some(form) = &spec.docker_form {
        docker_form(&what, &form.spelling, problems);
    }
    bounded(&what, "dependencies", spec.depends_on.len(), problems);
    for on in &spec.depends_on {
        service_name(&format!("{what} depends on"), &on.service, problems);
        if on.service == spec.name {
            problems.push(format!("{what}: a service can't depend on itself"));
        }
    }
    bounded(&what, "ports", spec.ports.len(), problems);
    let mut published = BTreeSet::new();
    for port in &spec.ports {
        if port.published == 0 || port.target == 0 {
            problems.push(format!(
                "{what}: port {}:{} is not valid",
                port.published, port.target
            ));
        }
        if !published.insert((port.protocol, port.published)) {
            problems.push(format!(
                "{what}: port {}/{} is published twice",
                port.published,
                port.protocol.as_str()
            ));
        }
    }
    bounded(&what, "ports", spec.ingress_ports.len(), problems);
    for port in &spec.ingress_ports {
        let key = (port.protocol, port.published);
        if port.published != 0 && !published.insert(key) {
            problems.push(format!(
                "{what}: port {}/{} is published twice",
                port.published,
                port.protocol.as_str()
            ));
        }
    }
    routes(&what, spec, problems);
    template::template(&what, &spec.template, problems);
    let publishes = !(spec.ports.is_empty() && spec.ingress_ports.is_empty());
    if spec.template.network_mode != NetworkMode::Networks && publishes {
        problems.push(format!(
            "{what}: it has no network interfaces of its own, so it can't publish ports; remove its ports or its network mode"
        ));
    }
}

fn routes(what: &str, spec: &ServiceSpec, problems: &mut Problems) {
    bounded(what, "routes", spec.routes.len(), problems);
    problems.extend(
        spec.routes_problem()
            .map(|problem| format!("{what}: {problem}")),
    );
    let mut urls = BTreeSet::new();
    for route in &spec.routes {
        let what = format!("{what}: route {}", shown(&route.url()).escape_debug());
        let found = route.problems().into_iter();
        problems.extend(found.map(|problem| format!("{what}: {problem}")));
        for secret in route.secrets() {
            object("secret", &secret.name, problems);
        }
        if !urls.insert(route.url()) {
            problems.push(format!("{what} is listed twice"));
        }
    }
}

fn aliases(what: &str, aliases: &[String], problems: &mut Problems) {
    bounded(what, "aliases", aliases.len(), problems);
    for alias in aliases {
        if alias.len() > ALIAS_MAX || !alias.split('.').all(is_label) {
            problems.push(format!(
                "{what}: alias {:?} is not a DNS name",
                shown(alias)
            ));
        }
    }
}

/// Finds services whose leases are so short that a lost heartbeat would stop their tasks.
pub fn leases<'a>(
    services: impl Iterator<Item = &'a ServiceSpec>,
    cluster: &ClusterSpec,
) -> Problems {
    let least_ms = cluster.lease_min_ms();
    let short = services.filter_map(|spec| {
        let lease_ms = spec.template.disconnect.lease_ms()?;
        (lease_ms < least_ms).then(|| {
            format!(
                "service {}: its tasks would stop after {lease_ms} ms without a manager, and nodes send a heartbeat every {} ms; allow for three of them with deploy.disconnect.stop_after: {least_ms}ms",
                spec.name, cluster.heartbeat_ms
            )
        })
    });
    short.collect()
}

fn is_path(text: &str) -> bool {
    text.starts_with('/')
        && text.len() <= 4_096
        && !text.contains('\0')
        && text.split('/').all(|part| part != ".." && part != ".")
}

/// Finds services that can never start because they wait for each other: for a start, or for network interfaces.
fn dependencies(spec: &StackSpec, problems: &mut Problems) {
    let mut waiting: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, service) in &spec.services {
        let on = service.spec.depends_on.iter().map(|on| on.service.as_str());
        let host = service.spec.template.host_service();
        waiting.insert(name, on.chain(host).collect());
    }
    loop {
        let left = waiting.len();
        let names: BTreeSet<&str> = waiting.keys().copied().collect();
        waiting.retain(|_, on| on.iter().any(|on| names.contains(on)));
        if waiting.is_empty() {
            return;
        }
        if waiting.len() == left {
            let names: Vec<&str> = waiting.into_keys().collect();
            let names = names.join(", ");
            problems.push(format!("these services wait for each other: {names}"));
            return;
        }
    }
}

/// Checks a service that doesn't use interfaces of its own.
fn interfaces(what: &str, spec: &StackSpec, part: &StackService, problems: &mut Problems) {
    let mode = &part.spec.template.network_mode;
    if *mode != NetworkMode::Networks && !part.networks.is_empty() {
        problems.push(format!(
            "{what}: it has no network interfaces of its own, so it can't join networks; remove its networks or its network mode"
        ));
    }
    let Some(host) = part.spec.template.host_service() else {
        return;
    };
    let shared = match mode {
        NetworkMode::Service(_) => "network",
        _ => "namespaces",
    };
    match spec.services.get(host).map(|other| other.spec.template.host_service()) {
        None => problems.push(format!(
            "{what}: service {host}, whose {shared} it uses, doesn't belong to the stack"
        )),
        Some(Some(first)) => problems.push(format!(
            "{what}: service {host} itself uses the {shared} of service {first}; use that of {first} for both"
        )),
        Some(None) => {}
    }
}

/// Checks a service that is deployed without a Compose file. It refers to networks, secrets and configs by name.
pub fn single(part: &StackService, problems: &mut Problems) {
    if let Some(stack) = &part.spec.stack {
        stack_name(stack, problems);
    }
    service(&part.spec, problems);
    let what = format!("service {}", part.spec.name);
    payloads::files(
        &what,
        part.payloads.iter(),
        &part.spec.template.container,
        problems,
    );
    if !part.spec.template.networks.is_empty() || !part.spec.template.payloads.is_empty() {
        problems.push(format!(
            "{what}: it has to refer to networks, secrets and configs by name, not by id"
        ));
    }
    for names in part.networks.values() {
        aliases(&what, names, problems);
    }
}

/// Checks a stack's parts, and the references between them.
pub fn stack(spec: &StackSpec, problems: &mut Problems) {
    stack_name(&spec.name, problems);
    let owner = Some(spec.name.as_str());
    for (key, part) in &spec.networks {
        network(part, problems);
        if *key != part.name || part.stack.as_deref() != owner {
            problems.push(format!(
                "network {key}: it doesn't belong to stack {}",
                spec.name
            ));
        }
    }
    for external in &spec.external_networks {
        object("network", external, problems);
        if spec.networks.contains_key(external) {
            problems.push(format!(
                "network {external}: it can't be the stack's own and external"
            ));
        }
    }
    payloads::of_stack(spec, problems);
    dependencies(spec, problems);
    bounded("the stack", "volumes", spec.volumes.len(), problems);
    for (volume, volume_labels) in &spec.volumes {
        if let Some(name) = container::example("the stack", volume, problems) {
            object("volume", &name, problems);
        }
        labels(&format!("volume {volume}"), volume_labels, problems);
    }
    for (key, part) in &spec.services {
        service(&part.spec, problems);
        let what = format!("service {key}");
        if *key != part.spec.name || part.spec.stack.as_deref() != owner {
            problems.push(format!("{what}: it doesn't belong to stack {}", spec.name));
        }
        let of_routes = part.spec.routes.iter().flat_map(|route| route.secrets());
        let sources = part.payloads.iter().map(|file| file.source.clone());
        let sources = sources.chain(of_routes.map(|secret| secret.key()));
        for source in sources.filter(|source| !payloads::has(spec, source)) {
            problems.push(format!("{what}: {source} doesn't belong to the stack"));
        }
        payloads::files(
            &what,
            part.payloads.iter(),
            &part.spec.template.container,
            problems,
        );
        if !part.spec.template.networks.is_empty() || !part.spec.template.payloads.is_empty() {
            problems.push(format!(
                "{what}: a stack's services refer to networks, secrets and configs by name, not by id"
            ));
        }
        interfaces(&what, spec, part, problems);
        for (network, names) in &part.networks {
            if !spec.networks.contains_key(network) && !spec.external_networks.contains(network) {
                problems.push(format!(
                    "{what}: network {network} doesn't belong to the stack"
                ));
            }
            aliases(&what, names, problems);
        }
    }
}

#[cfg(test)]
mod tests;
