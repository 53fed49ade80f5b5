//! Parsers for the values of options, in docker's syntax. clap adds the option and its value to an error.

use anyhow::{Context, Result, bail, ensure};
use docker_types::host_config::{DeviceMapping, HostPort, RestartPolicy, Ulimit};
use docker_types::models::{DeviceRequest, Mount, MountTypeEnum};
use std::net::IpAddr;
use std::ops::RangeInclusive;

pub const DETACH_KEYS: &str = "ctrl-p,ctrl-q";

#[derive(Debug, Clone)]
pub struct DetachKeys {
    pub text: String,
    /// Never empty.
    pub bytes: Vec<u8>,
}

pub fn detach_keys(text: &str) -> Result<DetachKeys> {
    let key = |key: &str| match key.as_bytes() {
        [key] => Ok(*key),
        [
            b'c',
            b't',
            b'r',
            b'l',
            b'-',
            key @ (b'a'..=b'z' | b'@' | b'['..=b'_'),
        ] => Ok(key & 0x1f),
        _ => bail!("use keys such as ctrl-x,q"),
    };
    Ok(DetachKeys {
        text: text.to_owned(),
        bytes: text.split(',').map(key).collect::<Result<_>>()?,
    })
}

/// Ports of a container, such as `80/tcp`, each with its binding on the node.
pub type Ports = Vec<(String, HostPort)>;

pub fn ports(text: &str) -> Result<Ports> {
    let (text, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    ensure!(
        ["tcp", "udp"].contains(&protocol),
        "the protocol must be tcp or udp"
    );
    let mut parts = text.rsplitn(3, ':');
    let targets = port_range(parts.next().unwrap_or_default())?;
    let mut published = parts
        .next()
        .filter(|part| !["", "0"].contains(part))
        .map(port_range)
        .transpose()?;
    let ip = parts.next().unwrap_or_default().trim_matches(['[', ']']);
    ensure!(
        ip.is_empty() || ip.parse::<IpAddr>().is_ok(),
        "{ip:?} is not an IP address"
    );
    ensure!(
        published
            .as_ref()
            .is_none_or(|range| range.len() == targets.len()),
        "both ranges must have the same length"
    );
    let bind = |target| {
        let port = published
            .as_mut()
            .and_then(Iterator::next)
            .map(|port| port.to_string());
        (
            format!("{target}/{protocol}"),
            HostPort {
                host_ip: ip.to_owned(),
                host_port: port.unwrap_or_default(),
            },
        )
    };
    Ok(targets.map(bind).collect())
}

fn port_range(text: &str) -> Result<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<u16>(), last.parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok(first..=last),
        _ => bail!("{text:?} is not a port from 1 to 65535, or a range such as 8000-8010"),
    }
}

/// Parses a number of bytes with an optional binary unit.
pub fn size(text: &str) -> Result<u64> {
    let text = text.to_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit = unit
        .strip_suffix("ib")
        .or(unit.strip_suffix('b'))
        .unwrap_or(unit);
    let power = ["", "k", "m", "g", "t"]
        .iter()
        .position(|known| *known == unit);
    power
        .and_then(|power| scaled(number, 1 << (10 * power)))
        .context("use a size such as 512m or 2g")
}

pub fn nano_cpus(text: &str) -> Result<u64> {
    scaled(text, 1_000_000_000).context("use a number of cores such as 0.5")
}

fn scaled(number: &str, factor: u64) -> Option<u64> {
    let value = number.parse::<f64>().ok()? * factor as f64;
    (0.0..i64::MAX as f64)
        .contains(&value)
        .then(|| value.round() as u64)
}

pub fn nanoseconds(text: &str) -> Result<u64> {
    Ok(u64::from(crate::time::parse_millis(text)?) * 1_000_000)
}

pub fn restart(text: &str) -> Result<RestartPolicy> {
    let (name, count) = text.split_once(':').unwrap_or((text, "0"));
    match (name, count.parse::<u32>()) {
        ("no" | "always" | "unless-stopped", Ok(count @ 0)) | ("on-failure", Ok(count)) => {
            Ok(RestartPolicy {
                name: name.to_owned(),
                maximum_retry_count: count,
            })
        }
        _ => bail!("use no, always, unless-stopped or on-failure[:COUNT]"),
    }
}

pub fn volume(text: &str) -> Result<String> {
    match text.split_once(':') {
        Some((from, rest)) => Ok(format!("{}:{rest}", source(from)?)),
        None => Ok(text.to_owned()),
    }
}

/// Makes a path that begins with a dot absolute.
fn source(text: &str) -> Result<String> {
    match text.starts_with('.') {
        true => Ok(std::path::absolute(text)?.display().to_string()),
        false => Ok(text.to_owned()),
    }
}

pub fn mount(text: &str) -> Result<Mount> {
    let mut mount = Mount {
        typ: Some(MountTypeEnum::VOLUME),
        ..Mount::default()
    };
    for part in text.split(',') {
        let (key, value) = part.split_once('=').unwrap_or((part, ""));
        let flag = || match value {
            "" | "true" | "1" => Ok(Some(true)),
            "false" | "0" => Ok(Some(false)),
            _ => bail!("{key} must be true or false"),
        };
        match key {
            "type" => {
                mount.typ = Some(
                    value
                        .parse()
                        .ok()
                        .context("type must be bind, volume or tmpfs")?,
                )
            }
            "source" | "src" => mount.source = Some(source(value)?),
            "target" | "destination" | "dst" => mount.target = Some(value.to_owned()),
            "readonly" | "ro" => mount.read_only = flag()?,
            "volume-nocopy" => mount.volume_options.get_or_insert_default().no_copy = flag()?,
            "bind-propagation" => {
                let mode = value
                    .parse()
                    .ok()
                    .context("bind-propagation must be [r]private, [r]shared or [r]slave")?;
                mount.bind_options.get_or_insert_default().propagation = Some(mode);
            }
            "tmpfs-size" => {
                mount.tmpfs_options.get_or_insert_default().size_bytes =
                    Some(size(value)?.try_into()?)
            }
            _ => bail!("the key {key:?} is not supported"),
        }
    }
    ensure!(mount.target.is_some(), "target=PATH is missing");
    Ok(mount)
}

pub fn ulimit(text: &str) -> Result<Ulimit> {
    let (name, limits) = text.split_once('=').unwrap_or((text, ""));
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let number = |text: &str| {
        text.parse::<i64>()
            .context("use a limit such as nofile=1024:4096")
    };
    Ok(Ulimit {
        name: name.to_owned(),
        soft: number(soft)?,
        hard: number(hard)?,
    })
}

pub fn device(text: &str) -> Result<DeviceMapping> {
    let (path, target, access) = match text.split(':').collect::<Vec<_>>()[..] {
        // The name of a CDI device may contain colons.
        _ if api::model::DeviceRequest::named(text).is_some() => (text, text, "rwm"),
        [path] => (path, path, "rwm"),
        [path, target] if target.starts_with('/') => (path, target, "rwm"),
        [path, access] => (path, path, access),
        [path, target, access] => (path, target, access),
        _ => bail!("use PATH[:TARGET][:rwm]"),
    };
    Ok(DeviceMapping {
        path_on_host: path.to_owned(),
        path_in_container: target.to_owned(),
        cgroup_permissions: access.to_owned(),
    })
}

pub fn gpus(text: &str) -> Result<DeviceRequest> {
    // docker needs quotes around a list of devices.
    let text = text.trim_matches('"');
    let (count, ids) = match (text, text.strip_prefix("device=")) {
        (_, Some(ids)) => (0, Some(ids.split(',').map(str::to_owned).collect())),
        ("all", _) => (-1, None),
        _ => {
            let count = text.trim_start_matches("count=").parse::<u32>().ok();
            (
                count.context("use all, a number, or device=0,1")?.into(),
                None,
            )
        }
    };
    Ok(DeviceRequest {
        count: Some(count),
        device_ids: ids,
        capabilities: Some(vec![vec!["gpu".to_owned()]]),
        ..DeviceRequest::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ports_have_an_optional_address_and_ranges() {
        let bound = |port: &str, ip: &str, on: &str| {
            (
                port.to_owned(),
                HostPort {
                    host_ip: ip.into(),
                    host_port: on.into(),
                },
            )
        };
        assert_eq!(ports("80").unwrap(), [bound("80/tcp", "", "")]);
        assert_eq!(
            ports("[::1]::53/udp").unwrap(),
            [bound("53/udp", "::1", "")]
        );
        assert_eq!(
            ports("8-9:1-2").unwrap(),
            [bound("1/tcp", "", "8"), bound("2/tcp", "", "9")]
        );
        for wrong in ["", "0", "70000", "2-1", "1:2-3", "x:1:2", "1/sctp"] {
            assert!(ports(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn sizes_have_binary_units() {
        for (text, bytes) in [
            ("7", 7),
            ("1.5k", 1536),
            ("2MB", 2 << 20),
            ("1GiB", 1 << 30),
        ] {
            assert_eq!(size(text).unwrap(), bytes);
        }
        for wrong in ["", "m", "-1", "1x", "nan", "99999999999t"] {
            assert!(size(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_mount_needs_a_target_and_known_keys() {
        let expected = json!({ "Type": "volume", "Source": "a", "Target": "/b", "ReadOnly": true });
        assert_eq!(json!(mount("src=a,dst=/b,ro").unwrap()), expected);
        for wrong in ["src=a", "dst=/b,ro=maybe", "dst=/b,colour=red"] {
            assert!(mount(wrong).is_err(), "{wrong}");
        }
    }
}
