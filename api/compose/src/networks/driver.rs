//! `driver:` and `driver_opts:` of a network.

use crate::field::{Field, Report};
use api::model::NetworkSpec;
use api::yaml::shorten;

/// Checks the driver. A network of the cluster also does everything that a bridge network of a single machine does.
pub(super) fn check(report: &mut Report<'_>, field: &Field<'_>) {
    let Some(driver) = field.text(report, "overlay") else {
        return;
    };
    let (loss, cure) = match driver {
        "overlay" | "bridge" | "" => return,
        "host" | "none" => (
            "can't be declared as the stack's own network".into(),
            format!("add network_mode: {driver} to the services, and remove this network"),
        ),
        "macvlan" | "ipvlan" => (
            "is not supported, so containers would have no address in your local network".into(),
            "publish their ports, or add network_mode: host to the services".into(),
        ),
        _ => (
            "is not supported".to_owned(),
            "use overlay, or remove this key".to_owned(),
        ),
    };
    let problem = format!("the driver {:?} {loss}", shorten(driver));
    report.refuse_with(field, problem, cure);
}

/// Smallest MTU in bytes: every IPv4 host accepts packets of this size.
const MTU_MIN: u32 = 576;

/// Reads the driver's options into `spec`. Options that protect data are refused if they have no effect here, since the
/// network would be less safe than the file says; the others are ignored with a notice.
pub(super) fn options(report: &mut Report<'_>, field: &Field<'_>, spec: &mut NetworkSpec) {
    for (option, key, value) in field.pairs(report, "options") {
        let value = value.unwrap_or_default().to_ascii_lowercase();
        let is_false = ["false", "0", "f"].contains(&value.as_str());
        let name = key.strip_prefix("com.docker.network.").unwrap_or(&key);
        if name == "driver.mtu" || name == "mtu" {
            spec.mtu = value.parse().ok().filter(|mtu| *mtu >= MTU_MIN);
            if spec.mtu.is_none() && value != "0" {
                let shown = shorten(&value);
                let cure = format!("write a number of bytes from {MTU_MIN}, or remove this option");
                report.refuse_with(&option, format!("{shown:?} is not a usable MTU"), cure);
            }
            continue;
        }
        if name == "encrypted" {
            spec.encrypted = !is_false;
            continue;
        }
        let (problem, cure) = match name {
            "bridge.enable_icc" if is_false => (
                "containers on a network always reach each other",
                "put the services on different networks, and remove this option",
            ),
            "bridge.enable_ip_masquerade" if is_false => (
                "containers always reach addresses outside the network",
                "remove this option",
            ),
            "bridge.host_binding_ipv4" if value != "0.0.0.0" => (
                "published ports would be open on all addresses of the node",
                "remove this option, and give the address under ports:",
            ),
            "bridge.enable_icc" | "bridge.enable_ip_masquerade" | "bridge.host_binding_ipv4" => {
                continue;
            }
            _ => {
                let notice = format!(
                    "{} is ignored: the cluster sets up its networks",
                    shorten(&key)
                );
                report.warn(&option, notice);
                continue;
            }
        };
        report.refuse_with(&option, problem, cure);
    }
}
