//! A network as the API describes it.

use crate::protocol::time;
use crate::swarm::{nonzero, show_map, with_stack};
use api::model::Labels;
use docker_types::models::{ConfigReference, IpamConfig, Network};
use engine::networks::{Driver, NetworkInfo};
use serde::Serialize;
use std::collections::HashMap;

pub(super) const MTU_OPTION: &str = "com.docker.network.driver.mtu";
pub(super) const ENCRYPTED_OPTION: &str = "encrypted";

pub(super) fn scope(driver: Driver) -> &'static str {
    match driver {
        Driver::Overlay => "swarm",
        _ => "local",
    }
}

/// Returns the labels, with the one by which `docker stack` finds a stack's networks.
pub(super) fn labels(network: &NetworkInfo) -> Labels {
    let spec = &network.settings.spec;
    with_stack(&spec.labels, spec.stack.as_deref())
}

/// Description of a network. Clients expect `IPAM.Options` to be `null` if there are none, which [`Network`] can't write.
#[derive(Serialize)]
pub(super) struct Shown {
    #[serde(flatten)]
    pub network: Network,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Ipam {
    driver: &'static str,
    config: Vec<IpamConfig>,
    options: Option<HashMap<String, String>>,
}

/// Returns the description without containers. Options and pools are those that its client wrote, if it had any.
pub(super) fn network(network: &NetworkInfo) -> Shown {
    let spec = &network.settings.spec;
    let written: Network = serde_json::from_str(&spec.docker_form).unwrap_or_default();
    let ipam = written.ipam.unwrap_or_default();
    let mut options = HashMap::new();
    options.extend(spec.mtu.map(|mtu| (MTU_OPTION.to_owned(), mtu.to_string())));
    options.extend(
        spec.encrypted
            .then(|| (ENCRYPTED_OPTION.to_owned(), String::new())),
    );
    options.extend(network.settings.options.clone());
    options.extend(written.options.unwrap_or_default());
    let ipam = Ipam {
        driver: "default",
        config: as_written(pools(network), ipam.config.unwrap_or_default()),
        options: ipam.options,
    };
    let network = Network {
        name: Some(network.name.clone()),
        id: Some(network.id.clone()),
        created: Some(time::format(network.created)),
        scope: Some(scope(network.driver).into()),
        driver: Some(network.driver.as_str().into()),
        enable_ipv4: Some(true),
        enable_ipv6: Some(spec.ipv6),
        ipam: None,
        internal: Some(spec.internal),
        attachable: Some(spec.attachable),
        ingress: Some(false),
        config_from: Some(ConfigReference {
            network: Some(String::new()),
        }),
        config_only: Some(false),
        containers: Some(Default::default()),
        options: Some(options),
        labels: Some(show_map(&labels(network))),
        peers: None,
    };
    Shown { network, ipam }
}

fn pools(network: &NetworkInfo) -> Vec<IpamConfig> {
    let settings = &network.settings;
    let ipv4 = network.gateway.map(|gateway| IpamConfig {
        subnet: Some(gateway.trunc().to_string()),
        gateway: Some(gateway.addr().to_string()),
        ip_range: settings.spec.ip_range.map(|range| range.to_string()),
        auxiliary_addresses: nonzero(show_map(&settings.aux_addresses)),
    });
    let ipv6 = settings.spec.subnet6.map(|subnet| IpamConfig {
        subnet: Some(subnet.to_string()),
        gateway: settings.ipv6_gateway().map(|addr| addr.to_string()),
        ..IpamConfig::default()
    });
    ipv4.into_iter().chain(ipv6).collect()
}

/// Replaces the values of the pools by the written ones of the same family.
fn as_written(mut pools: Vec<IpamConfig>, written: Vec<IpamConfig>) -> Vec<IpamConfig> {
    let is_ipv6 = |pool: &IpamConfig| {
        pool.subnet
            .as_ref()
            .is_some_and(|subnet| subnet.contains(':'))
    };
    for given in written {
        if let Some(pool) = pools
            .iter_mut()
            .find(|pool| is_ipv6(pool) == is_ipv6(&given))
        {
            *pool = IpamConfig {
                subnet: given.subnet.or(pool.subnet.take()),
                gateway: given.gateway.or(pool.gateway.take()),
                ip_range: given.ip_range.or(pool.ip_range.take()),
                auxiliary_addresses: given.auxiliary_addresses,
            };
        }
    }
    pools
}
