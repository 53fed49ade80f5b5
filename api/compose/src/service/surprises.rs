//! Warns about settings that are valid, and have another effect here than under Docker Compose.

use super::Scope;
use crate::field::{Field, Report};
use api::model::{ContainerSpec, NetworkMode, ServiceSpec};
use api::yaml::shorten;
use ipnet::Ipv4Net;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Address of the machine on Docker's default bridge.
const DOCKER_GATEWAY: Ipv4Addr = Ipv4Addr::new(172, 17, 0, 1);
/// Subnet of Docker's default bridge, and that of the first network of a Compose project.
const DOCKER_SUBNETS: [Ipv4Net; 2] = [
    Ipv4Net::new_assert(Ipv4Addr::new(172, 17, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 18, 0, 0), 16),
];
/// The default pool of the cluster's networks.
const OWN_POOL: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8);

/// Reports the warnings of a service. `networks` has the full names of its networks as keys.
pub(super) fn warn(
    scope: &Scope<'_, '_>,
    keys: &[Field<'_>],
    spec: &ServiceSpec,
    networks: &BTreeMap<String, Vec<String>>,
    report: &mut Report<'_>,
) {
    if spec.template.network_mode == NetworkMode::Host {
        return;
    }
    let own = &scope.networks.own;
    let subnets: Vec<Ipv4Net> = networks
        .keys()
        .filter_map(|name| own.get(name)?.subnet)
        .collect();
    let container = &spec.template.container;
    for key in keys {
        let warnings: Vec<String> = match key.key {
            "environment" => container
                .env
                .iter()
                .filter_map(|entry| entry.split_once('='))
                .filter_map(|(name, value)| {
                    docker_address(&shorten(name), value, &subnets)
                        .or_else(|| trusted_service(scope, name, value))
                })
                .collect(),
            "volumes" => data_by_host_name(container).into_iter().collect(),
            "command" => container
                .command
                .iter()
                .flatten()
                .filter_map(|argument| docker_address("an argument", argument, &subnets))
                .collect(),
            _ => continue,
        };
        for text in warnings {
            report.warn(key, text);
        }
    }
}

/// Returns a warning if a value has an address that only Docker's networks have. `subnets` are those that the file sets for the
/// service's networks.
fn docker_address(name: &str, value: &str, subnets: &[Ipv4Net]) -> Option<String> {
    let words: Vec<&str> = value
        .split(|c: char| !c.is_ascii_digit() && c != '.' && c != '/')
        .map(|word| word.trim_start_matches('/'))
        .collect();
    let is_gateway = |word: &&str| word.split('/').next() == Some("172.17.0.1");
    let listed: Vec<Ipv4Net> = words.iter().filter_map(|word| word.parse().ok()).collect();
    let has_containers = listed
        .iter()
        .any(|net| net.contains(&OWN_POOL) || subnets.iter().any(|subnet| net.contains(subnet)));
    if has_containers
        || subnets
            .iter()
            .any(|subnet| subnet.contains(&DOCKER_GATEWAY))
    {
        return None;
    }
    let of_docker = listed
        .iter()
        .find(|net| DOCKER_SUBNETS.iter().any(|subnet| net.contains(subnet)));
    if let Some(net) = of_docker {
        return Some(format!(
            "{name} has {net}, the addresses of Docker's containers, but containers have addresses in {OWN_POOL} here; add that subnet"
        ));
    }
    words.iter().any(is_gateway).then(|| {
        format!(
            "{name} has {DOCKER_GATEWAY}, the machine's address under Docker, which it doesn't have here; use host.docker.internal, \
             with extra_hosts: [\"host.docker.internal:host-gateway\"]"
        )
    })
}

/// Returns a warning if a list of trusted proxies names a service. Its requests don't come from the address of that name.
fn trusted_service(scope: &Scope<'_, '_>, name: &str, value: &str) -> Option<String> {
    if !name.contains("TRUSTED_PROX") {
        return None;
    }
    let mut words = value.split([',', ' ']);
    let service = words.find(|word| scope.services.keys.contains(word))?;
    Some(format!(
        "{} names the service {service}, but its requests don't come from the address of that name here; use tasks.{service}",
        shorten(name)
    ))
}

/// Returns a warning for RabbitMQ without a fixed name. It would not find its queues after a restart.
fn data_by_host_name(container: &ContainerSpec) -> Option<String> {
    let mut mounts = container.mounts.iter();
    let has_data = mounts.any(|mount| mount.target.starts_with("/var/lib/rabbitmq"));
    let mut variables = container.env.iter();
    let has_name = container.hostname.is_some()
        || variables.any(|entry| entry.starts_with("RABBITMQ_NODENAME="));
    (has_data && !has_name).then(|| {
        "RabbitMQ finds its data by the host name, which changes at each restart here; set hostname".to_owned()
    })
}
