//! Creates a network.

use super::show::{self, MTU_OPTION};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, refuse_unknown, response};
use api::model::{Labels, NetworkSpec};
use api::proto::CreateNetworkRequest;
use engine::networks::{Driver, NetworkSettings};
use ipnet::{IpNet, Ipv4Net};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::str::FromStr;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Body {
    name: String,
    driver: String,
    scope: String,
    internal: bool,
    attachable: bool,
    #[serde(rename = "EnableIPv4")]
    ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6")]
    ipv6: bool,
    #[serde(rename = "IPAM")]
    ipam: Ipam,
    options: Labels,
    labels: Labels,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ipam {
    driver: String,
    config: Vec<Pool>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Pool {
    subnet: String,
    #[serde(rename = "IPRange")]
    ip_range: String,
    gateway: String,
    auxiliary_addresses: Labels,
}

pub(super) async fn create(api: &Api, mut request: Request) -> Result<Response> {
    let (driver, mut settings) = settings(request.json().await?)?;
    let networks = api.engine.networks();
    let id = match driver {
        Driver::Overlay => {
            networks.check_name(&settings.spec.name).await?;
            settings.spec.reserved.extend(settings.gateway);
            let spec = Some((&settings.spec).into());
            let made = api
                .control()
                .create_network(CreateNetworkRequest { spec })
                .await?;
            api::convert::network_id(&made.get_ref().id)
                .map_err(ApiError::internal)?
                .to_string()
        }
        _ => networks.create(settings).await?,
    };
    Ok(response::created(&json!({"Id": id, "Warning": ""})))
}

fn unsupported(setting: &str, cure: &str) -> ApiError {
    ApiError::invalid(format!("clusterd does not support {setting}; {cure}"))
}

fn settings(mut body: Body) -> Result<(Driver, NetworkSettings)> {
    // Names are always unique.
    body.rest.remove("CheckDuplicate");
    refuse_unknown("Network", &body.rest)?;
    refuse_unknown("IPAM", &body.ipam.rest)?;
    let driver = match (body.driver.as_str(), body.scope.as_str()) {
        ("overlay", _) | ("", "swarm") => Driver::Overlay,
        ("" | "bridge", _) => Driver::Bridge,
        (other, _) => {
            return Err(unsupported(
                &format!("the network driver {other}"),
                "use bridge or overlay",
            ));
        }
    };
    if !["", show::scope(driver)].contains(&body.scope.as_str()) {
        return Err(unsupported(
            &format!("the scope {} for this driver", body.scope),
            "leave it out",
        ));
    }
    if !["", "default"].contains(&body.ipam.driver.as_str()) {
        return Err(unsupported(
            &format!("the IPAM driver {}", body.ipam.driver),
            "use default",
        ));
    }
    if body.ipv4 == Some(false) {
        return Err(unsupported("EnableIPv4=false", "leave it out"));
    }
    let mut settings = NetworkSettings {
        spec: NetworkSpec {
            name: body.name,
            labels: body.labels,
            internal: body.internal,
            attachable: body.attachable,
            ipv6: body.ipv6,
            ..NetworkSpec::default()
        },
        ..NetworkSettings::default()
    };
    for pool in body.ipam.config {
        add_pool(&mut settings, pool)?;
    }
    for (key, value) in &body.options {
        let of_bridge = key
            .strip_prefix("com.docker.network.bridge.")
            .filter(|_| driver == Driver::Bridge);
        match (key.as_str(), of_bridge, value.as_str()) {
            (MTU_OPTION, ..) => settings.spec.mtu = parse(key, value)?,
            ("encrypted", ..) if driver == Driver::Overlay => {
                settings.spec.encrypted = value != "false"
            }
            (_, Some("enable_icc"), "false" | "0") => settings.separates = true,
            (_, Some("enable_icc" | "enable_ip_masquerade"), "true" | "1")
            | (_, Some("host_binding_ipv4"), "0.0.0.0") => {}
            _ => {
                return Err(unsupported(
                    &format!("the network option {key}={value}"),
                    "leave it out",
                ));
            }
        }
    }
    settings.options = body.options;
    Ok((driver, settings))
}

fn add_pool(settings: &mut NetworkSettings, pool: Pool) -> Result<()> {
    let spec = &mut settings.spec;
    let is_second = match parse::<IpNet>("Subnet", &pool.subnet)? {
        Some(IpNet::V4(subnet)) => spec.subnet.replace(subnet.trunc()).is_some(),
        Some(IpNet::V6(subnet)) => spec.subnet6.replace(subnet.trunc()).is_some(),
        None => false,
    };
    if is_second {
        return Err(unsupported(
            "several subnets of one family in IPAM.Config",
            "use one larger subnet",
        ));
    }
    spec.ip_range = parse::<Ipv4Net>("IPv4 range", &pool.ip_range)?
        .map(|range| range.trunc())
        .or(spec.ip_range);
    settings.gateway = parse("IPv4 gateway", &pool.gateway)?.or(settings.gateway);
    for addr in pool.auxiliary_addresses.values() {
        spec.reserved
            .extend(parse::<std::net::Ipv4Addr>("auxiliary IPv4 address", addr)?);
    }
    settings.aux_addresses.extend(pool.auxiliary_addresses);
    Ok(())
}

/// Parses a field for which empty text means absent.
fn parse<T: FromStr>(field: &str, text: &str) -> Result<Option<T>> {
    let parsed = (!text.is_empty()).then(|| text.parse()).transpose();
    parsed.map_err(|_| ApiError::invalid(format!("{text} is not a valid {field}")))
}
