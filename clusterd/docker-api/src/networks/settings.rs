//! Reads the request to create a network. Pure.

use super::show::{self, ENCRYPTED_OPTION, MTU_OPTION};
use crate::protocol::{ApiError, Result};
use crate::swarm::{nonzero, read_map, show_map};
use api::model::NetworkSpec;
use docker_types::models::{Ipam, IpamConfig, Network, NetworkCreateRequest};
use engine::networks::{Driver, NetworkSettings};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// Returns the driver, the settings, and a warning for each setting that is only stored.
pub(super) fn read(body: NetworkCreateRequest) -> Result<(Driver, NetworkSettings, Vec<String>)> {
    let driver = driver(&body)?;
    check_kind(&body)?;
    let mut settings = NetworkSettings {
        spec: NetworkSpec {
            name: body.name,
            labels: read_map(body.labels),
            internal: body.internal.unwrap_or_default(),
            attachable: body.attachable.unwrap_or_default(),
            ipv6: body.enable_ipv6.unwrap_or_default(),
            ..NetworkSpec::default()
        },
        ..NetworkSettings::default()
    };
    let mut warnings = Vec::new();
    let ipam = body.ipam.unwrap_or_default();
    let pools: Vec<_> = ipam
        .config
        .into_iter()
        .flatten()
        .map(without_empty)
        .collect();
    for pool in &pools {
        match parse("subnet", pool.subnet.as_deref())? {
            Some(IpNet::V6(subnet)) => add_ipv6_pool(&mut settings, subnet.trunc(), pool)?,
            Some(IpNet::V4(subnet)) => add_ipv4_pool(&mut settings, Some(subnet.trunc()), pool)?,
            None => add_ipv4_pool(&mut settings, None, pool)?,
        }
    }
    let options = read_map(body.options);
    for (key, value) in &options {
        if !add_option(&mut settings, driver, key, value)? {
            warnings.push(format!("the network option {key} has no effect"));
        }
    }
    if driver == Driver::Bridge && settings.spec.ipv6 && !settings.spec.internal {
        warnings.push(
            "IPv6 connects the network's containers; they reach the outside over IPv4".into(),
        );
    }
    let ipam_options = ipam.options.and_then(nonzero);
    if ipam_options.is_some() {
        warnings.push("the IPAM options have no effect".into());
    }
    let mut written = Network {
        ipam: nonzero(Ipam {
            driver: None,
            config: nonzero(pools),
            options: ipam_options,
        }),
        ..Network::default()
    };
    match driver {
        // The cluster stores only the spec.
        Driver::Overlay => {
            reserve_gateway(&mut settings)?;
            written.options = nonzero(show_map(&options));
        }
        _ => settings.options = options,
    }
    if let Some(written) = nonzero(written) {
        settings.spec.docker_form = serde_json::to_string(&written).map_err(ApiError::internal)?;
    }
    Ok((driver, settings, warnings))
}

fn unsupported(setting: &str, cure: &str) -> ApiError {
    ApiError::invalid(format!("clusterd does not support {setting}; {cure}"))
}

fn driver(body: &NetworkCreateRequest) -> Result<Driver> {
    let scope = body.scope.as_deref().unwrap_or_default();
    let driver = match (body.driver.as_deref().unwrap_or_default(), scope) {
        ("overlay", _) | ("", "swarm") => Driver::Overlay,
        ("" | "bridge", _) => Driver::Bridge,
        (other, _) => {
            return Err(unsupported(
                &format!("the network driver {other}"),
                "use bridge or overlay",
            ));
        }
    };
    match ["", show::scope(driver)].contains(&scope) {
        true => Ok(driver),
        false => Err(unsupported(
            &format!("the scope {scope} for this driver"),
            "leave it out",
        )),
    }
}

/// Refuses the kinds of networks that don't exist here.
fn check_kind(body: &NetworkCreateRequest) -> Result<()> {
    let ipam = body.ipam.as_ref().and_then(|ipam| ipam.driver.as_deref());
    if let Some(other) = ipam.filter(|driver| !["", "default"].contains(driver)) {
        return Err(unsupported(
            &format!("the IPAM driver {other}"),
            "use default",
        ));
    }
    if body.enable_ipv4 == Some(false) {
        return Err(unsupported("EnableIPv4=false", "leave it out"));
    }
    if body.ingress == Some(true) {
        return Err(unsupported(
            "an ingress network",
            "published ports work without one",
        ));
    }
    let source = body
        .config_from
        .as_ref()
        .and_then(|from| from.network.as_deref());
    if body.config_only == Some(true) || source.is_some_and(|name| !name.is_empty()) {
        return Err(unsupported(
            "ConfigOnly and ConfigFrom",
            "give the settings to the network itself",
        ));
    }
    Ok(())
}

/// Applies a driver option. Returns false if it has no effect.
fn add_option(
    settings: &mut NetworkSettings,
    driver: Driver,
    key: &str,
    value: &str,
) -> Result<bool> {
    // Accepts the spellings of a boolean that Go does.
    let is_false = ["0", "f", "false"].contains(&value.to_lowercase().as_str());
    let of_bridge = key
        .strip_prefix("com.docker.network.")
        .filter(|_| driver == Driver::Bridge);
    let is_supported = match (key, of_bridge.unwrap_or_default()) {
        (MTU_OPTION, _) => {
            settings.spec.mtu = parse(key, Some(value))?;
            true
        }
        (ENCRYPTED_OPTION, _) if driver == Driver::Overlay => {
            settings.spec.encrypted = !is_false;
            true
        }
        (_, "bridge.enable_icc") => {
            settings.separates = is_false;
            true
        }
        // Other values of these change who reaches the containers, or from which address they connect.
        (_, "bridge.enable_ip_masquerade") => !is_false,
        (_, "bridge.inhibit_ipv4") => is_false,
        (_, "bridge.host_binding_ipv4") => value == "0.0.0.0",
        (_, "bridge.gateway_mode_ipv4" | "bridge.gateway_mode_ipv6") => value == "nat",
        (_, "bridge.trusted_host_interfaces" | "host_ipv4" | "host_ipv6") => value.is_empty(),
        _ => return Ok(false),
    };
    match is_supported {
        true => Ok(true),
        false => Err(unsupported(
            &format!("the network option {key}={value}"),
            "leave it out",
        )),
    }
}

fn without_empty(pool: IpamConfig) -> IpamConfig {
    IpamConfig {
        subnet: pool.subnet.and_then(nonzero),
        ip_range: pool.ip_range.and_then(nonzero),
        gateway: pool.gateway.and_then(nonzero),
        auxiliary_addresses: pool.auxiliary_addresses.and_then(nonzero),
    }
}

fn second_subnet() -> ApiError {
    unsupported(
        "several subnets of one family in IPAM.Config",
        "use one larger subnet",
    )
}

fn add_ipv4_pool(
    settings: &mut NetworkSettings,
    subnet: Option<Ipv4Net>,
    pool: &IpamConfig,
) -> Result<()> {
    let spec = &mut settings.spec;
    if subnet.is_some_and(|subnet| spec.subnet.replace(subnet).is_some()) {
        return Err(second_subnet());
    }
    let range = parse::<Ipv4Net>("IPv4 range", pool.ip_range.as_deref())?;
    spec.ip_range = range.map(|range| range.trunc()).or(spec.ip_range);
    settings.gateway = parse("IPv4 gateway", pool.gateway.as_deref())?.or(settings.gateway);
    for (name, addr) in pool.auxiliary_addresses.iter().flatten() {
        spec.reserved
            .extend(parse::<Ipv4Addr>("auxiliary IPv4 address", Some(addr))?);
        settings.aux_addresses.insert(name.clone(), addr.clone());
    }
    Ok(())
}

fn add_ipv6_pool(settings: &mut NetworkSettings, subnet: Ipv6Net, pool: &IpamConfig) -> Result<()> {
    if settings.spec.subnet6.replace(subnet).is_some() {
        return Err(second_subnet());
    }
    // An overlay only stores these, because its containers' IPv6 addresses follow from their IPv4 addresses.
    let range = parse::<Ipv6Net>("IPv6 range", pool.ip_range.as_deref())?;
    settings.ip_range6 = range.map(|range| range.trunc());
    settings.gateway6 = parse("IPv6 gateway", pool.gateway.as_deref())?;
    for (_, addr) in pool.auxiliary_addresses.iter().flatten() {
        settings
            .reserved6
            .extend(parse::<Ipv6Addr>("auxiliary IPv6 address", Some(addr))?);
    }
    Ok(())
}

/// Keeps an overlay's gateway from tasks. No packet uses it: containers reach the outside through their node.
fn reserve_gateway(settings: &mut NetworkSettings) -> Result<()> {
    let spec = &mut settings.spec;
    match settings.gateway {
        Some(gateway) if !spec.subnet.is_some_and(|subnet| subnet.contains(&gateway)) => {
            Err(ApiError::invalid(format!(
                "no matching subnet for gateway {gateway}; give a subnet that contains it"
            )))
        }
        gateway => {
            spec.reserved.extend(gateway);
            Ok(())
        }
    }
}

/// Parses a field for which empty text means absent.
fn parse<T: FromStr>(field: &str, text: Option<&str>) -> Result<Option<T>> {
    let parse = |text: &str| {
        let refusal = |_| ApiError::invalid(format!("{text} is not a valid {field}"));
        text.parse().map_err(refusal)
    };
    text.and_then(nonzero).map(parse).transpose()
}
