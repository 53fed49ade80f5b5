//! Validation of the options of `clusterctl init`.

use anyhow::{Context, Result, bail};
use api::model::{ClusterCa, ClusterSpec};
use api::proto::InitRequest;
use ipnet::Ipv4Net;
use std::ops::RangeInclusive;

/// Minimum validity of certificates, milliseconds. Shorter ones could expire before a busy network has renewed them.
const EXPIRY_MIN_MS: u64 = 10_000;
/// Maximum validity, milliseconds: 10 years. Longer ones would outlive the CA.
const EXPIRY_MAX_MS: u64 = 10 * 365 * 24 * 3_600 * 1_000;
/// Valid ports of the data path, as in Swarm. The ports above them are the source ports of VXLAN.
const DATA_PATH_PORTS: RangeInclusive<u16> = 1_024..=49_151;
/// Valid prefix lengths of a gateway pool. The longest leaves room for five tasks.
const GATEWAY_PREFIXES: RangeInclusive<u8> = 8..=29;

/// Returns the settings of the new cluster.
///
/// # Errors
/// If the options are invalid.
pub fn cluster_spec(request: &InitRequest) -> Result<ClusterSpec> {
    let mut spec = ClusterSpec {
        worker_exec: !request.no_worker_exec,
        auto_rebalance: request.auto_rebalance,
        strict_workers: request.strict_workers,
        ..ClusterSpec::default()
    };
    if request.heartbeat_ms != 0 {
        spec.heartbeat_ms = request.heartbeat_ms;
        // Nodes that send heartbeats less often count as down later, as with the defaults.
        spec.dead_after_ms = spec.dead_after_ms.max(spec.heartbeat_ms.saturating_mul(3));
    }
    if request.dead_after_ms != 0 {
        spec.dead_after_ms = request.dead_after_ms;
    }
    spec.task_history = request.task_history.unwrap_or(spec.task_history);
    spec.replace_after_ms = request.replace_after_ms.unwrap_or(spec.replace_after_ms);
    if let Some(problem) = spec.problems().into_iter().next() {
        bail!(problem);
    }
    if !request.address_pool.is_empty() {
        let text = &request.address_pool;
        let pool: Ipv4Net = text
            .parse()
            .with_context(|| format!("the address pool {text:?} is not a subnet"))?;
        spec.address_pool = pool.trunc();
    }
    if request.subnet_prefix != 0 {
        spec.subnet_prefix = u8::try_from(request.subnet_prefix).unwrap_or(u8::MAX);
    }
    if spec.subnet_prefix < spec.address_pool.prefix_len() || spec.subnet_prefix > 29 {
        bail!(
            "the subnet prefix {} does not fit the address pool {}: give one from {} to 29",
            spec.subnet_prefix,
            spec.address_pool,
            spec.address_pool.prefix_len()
        );
    }
    expiry(request, &mut spec)?;
    spec.data_path_port = api::model::data_path_port(request.data_path_port)
        .filter(|port| DATA_PATH_PORTS.contains(port))
        .with_context(|| {
            format!(
                "the data path can't use port {}: give --data-path-port from {} to {}",
                request.data_path_port,
                DATA_PATH_PORTS.start(),
                DATA_PATH_PORTS.end()
            )
        })?;
    spec.gateway_pool = gateway_pool(&request.gateway_pool)?;
    if let Some(pool) = spec.gateway_pool.filter(|p| p.contains(&spec.address_pool)) {
        bail!(
            "the gateway pool {pool} leaves nothing of the address pool {}: give another --gateway-pool or --address-pool",
            spec.address_pool
        );
    }
    Ok(spec)
}

/// Reads the value of `--gateway-pool`, which is empty without the option.
///
/// # Errors
/// If it is no subnet that tasks can have addresses in.
pub fn gateway_pool(text: &str) -> Result<Option<Ipv4Net>> {
    if text.is_empty() {
        return Ok(None);
    }
    let is_usable = |pool: &Ipv4Net| {
        GATEWAY_PREFIXES.contains(&pool.prefix_len()) && crate::address::is_unicast(pool.network())
    };
    let pool = text.parse().ok().map(|pool: Ipv4Net| pool.trunc());
    pool.filter(is_usable).map(Some).with_context(|| {
        format!(
            "{text:?} can't be the gateway pool: give --gateway-pool a private subnet from /{} to /{}, such as 172.20.0.0/16",
            GATEWAY_PREFIXES.start(),
            GATEWAY_PREFIXES.end()
        )
    })
}

/// Sets the validity of node certificates.
///
/// # Errors
/// If it is too short or too long.
fn expiry(request: &InitRequest, spec: &mut ClusterSpec) -> Result<()> {
    match request.cert_expiry_ms {
        0 => {}
        ms @ EXPIRY_MIN_MS..=EXPIRY_MAX_MS => spec.cert_expiry_ms = ms,
        ms => bail!(
            "certificates can't be valid for {} s: give --cert-expiry from 10s (for trials; an hour or more for use) \
             to 87600h",
            ms / 1_000
        ),
    }
    Ok(())
}

/// Checks and returns the CA that the user gave, if there is one.
///
/// # Errors
/// The broken rule.
pub fn own_ca(request: &InitRequest, spec: &ClusterSpec) -> Result<Option<ClusterCa>> {
    let (cert, key) = (&request.ca_cert_pem, &request.ca_key_pem);
    match (cert.is_empty(), key.is_empty()) {
        (true, true) => Ok(None),
        (false, false) => {
            let ca = manager::ca::bring(cert, key, spec.cert_expiry_ms, rpc::now());
            ca.map(Some).context("the CA can't be used")
        }
        _ => bail!(
            "a CA of your own is a certificate and its key: give --ca-cert and --ca-key, or neither"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_short_or_too_long_validity_is_refused() {
        let mut spec = ClusterSpec::default();
        let request = |cert_expiry_ms| InitRequest {
            cert_expiry_ms,
            ..InitRequest::default()
        };
        for ms in [1, 9_999, EXPIRY_MAX_MS + 1] {
            let text = expiry(&request(ms), &mut spec).unwrap_err().to_string();
            assert!(text.contains("--cert-expiry"), "{text}");
        }
        expiry(&request(60_000), &mut spec).unwrap();
        expiry(&request(0), &mut spec).unwrap();
        assert_eq!(spec.cert_expiry_ms, 60_000);
    }

    #[test]
    fn the_settings_of_the_data_path_are_checked() {
        let read = |data_path_port, pool: &str| {
            let request = InitRequest {
                data_path_port,
                gateway_pool: pool.into(),
                ..InitRequest::default()
            };
            cluster_spec(&request).map(|spec| spec.data_path())
        };
        assert_eq!(read(0, "").unwrap(), Default::default());
        let set = read(7_789, "172.20.1.1/16").unwrap();
        assert_eq!(set.port, 7_789);
        assert_eq!(set.gateway_pool, "172.20.0.0/16".parse().ok());
        for port in [1_023, 49_152, 65_536 + 4_789] {
            let text = read(port, "").unwrap_err().to_string();
            assert!(text.contains("--data-path-port from 1024"), "{text}");
        }
        for pool in [
            "ten",
            "172.20.0.0/30",
            "0.0.0.0/0",
            "127.0.0.0/16",
            "240.0.0.0/16",
            "10.0.0.0/8",
        ] {
            let text = read(0, pool).unwrap_err().to_string();
            assert!(text.contains("--gateway-pool"), "{text}");
        }
    }

    #[test]
    fn a_subnet_prefix_outside_the_pool_is_refused() {
        let request = |pool: &str, prefix| InitRequest {
            address_pool: pool.into(),
            subnet_prefix: prefix,
            ..InitRequest::default()
        };
        assert_eq!(
            cluster_spec(&request("10.64.0.0/12", 22))
                .unwrap()
                .subnet_prefix,
            22
        );
        for (pool, prefix) in [
            ("10.0.0.0/8", 4),
            ("10.0.0.0/8", 30),
            ("10.0.0.0/8", 400),
            ("ten", 20),
        ] {
            assert!(
                cluster_spec(&request(pool, prefix)).is_err(),
                "{pool} {prefix}"
            );
        }
    }
}
