//! A network as the API describes it.

use crate::protocol::time;
use api::model::Labels;
use engine::networks::{Driver, NetworkInfo};
use serde_json::{Value, json};

pub(super) const MTU_OPTION: &str = "com.docker.network.driver.mtu";

pub(super) fn scope(driver: Driver) -> &'static str {
    match driver {
        Driver::Overlay => "swarm",
        _ => "local",
    }
}

/// Returns the labels, with the one by which `docker stack` finds a stack's networks.
pub(super) fn labels(network: &NetworkInfo) -> Labels {
    let spec = &network.settings.spec;
    let mut labels = spec.labels.clone();
    labels.extend(
        spec.stack
            .clone()
            .map(|stack| ("com.docker.stack.namespace".to_owned(), stack)),
    );
    labels
}

/// Returns the description without containers.
pub(super) fn network(network: &NetworkInfo) -> Value {
    let spec = &network.settings.spec;
    let mut options = network.settings.options.clone();
    options.extend(spec.mtu.map(|mtu| (MTU_OPTION.to_owned(), mtu.to_string())));
    if spec.encrypted {
        options.insert("encrypted".into(), String::new());
    }
    json!({
        "Name": network.name,
        "Id": network.id,
        "Created": time::format(network.created),
        "Scope": scope(network.driver),
        "Driver": network.driver,
        "EnableIPv6": spec.ipv6,
        "IPAM": {"Driver": "default", "Options": null, "Config": pools(network)},
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Ingress": false,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": false,
        "Containers": {},
        "Options": options,
        "Labels": labels(network),
    })
}

fn pools(network: &NetworkInfo) -> Vec<Value> {
    let Some(gateway) = network.gateway else {
        return Vec::new();
    };
    let settings = &network.settings;
    let mut pool = json!({"Subnet": gateway.trunc(), "Gateway": gateway.addr()});
    if let Some(range) = settings.spec.ip_range {
        pool["IPRange"] = json!(range);
    }
    if !settings.aux_addresses.is_empty() {
        pool["AuxiliaryAddresses"] = json!(settings.aux_addresses);
    }
    let mut pools = vec![pool];
    pools.extend(
        settings
            .spec
            .subnet6
            .map(|subnet| json!({"Subnet": subnet})),
    );
    pools
}
