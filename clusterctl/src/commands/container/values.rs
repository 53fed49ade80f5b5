//! Parsers for the values of options, in docker's syntax. clap adds the option and its value to an error.

use anyhow::{Context, Result, bail, ensure};
use api::syntax::{self, mount::MountOption, port::Mapping};
use docker_types::host_config::{DeviceMapping, HostPort, RestartPolicy, Ulimit};
use docker_types::models::{DeviceRequest, Mount};

pub const DETACH_KEYS: &str = syntax::detach_keys::DEFAULT;

#[derive(Debug, Clone)]
pub struct DetachKeys {
    pub text: String,
    /// Never empty.
    pub bytes: Vec<u8>,
}

pub fn detach_keys(text: &str) -> Result<DetachKeys> {
    Ok(DetachKeys {
        text: text.to_owned(),
        bytes: syntax::detach_keys::parse(text).context("use keys such as ctrl-x,q")?,
    })
}

/// Ports of a container, such as `80/tcp`, each with its binding on the node.
pub type Ports = Vec<(String, HostPort)>;

pub fn ports(text: &str) -> Result<Ports> {
    let mapping = Mapping::parse(text)?;
    let (ip, protocol) = (mapping.host, mapping.protocol.as_str());
    ensure!(protocol != "sctp", "the protocol must be tcp or udp");
    let range = |(first, last)| first..=last;
    let (targets, mut published) = (range(mapping.target), mapping.published.map(range));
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

/// Parses a number of bytes with an optional binary unit.
pub fn size(text: &str) -> Result<u64> {
    let bytes = syntax::size::bytes(text).filter(fits_the_api);
    bytes.context("use a size such as 512m or 2g")
}

pub fn nano_cpus(text: &str) -> Result<u64> {
    let nanos = syntax::size::nano_cpus(text).filter(fits_the_api);
    nanos.context("use a number of cores such as 0.5")
}

fn fits_the_api(number: &u64) -> bool {
    i64::try_from(*number).is_ok()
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
    let written: MountOption = text.parse()?;
    let mut mount = Mount {
        typ: Some(
            written
                .kind
                .parse()
                .ok()
                .context("type must be bind, volume or tmpfs")?,
        ),
        source: written.source.as_deref().map(source).transpose()?,
        target: Some(written.target),
        read_only: written.read_only,
        ..Mount::default()
    };
    if let Some(mode) = written.bind_propagation {
        let mode = mode
            .parse()
            .ok()
            .context("bind-propagation must be [r]private, [r]shared or [r]slave")?;
        mount.bind_options.get_or_insert_default().propagation = Some(mode);
    }
    if written.volume_nocopy.is_some() || written.volume_subpath.is_some() {
        let options = mount.volume_options.get_or_insert_default();
        (options.no_copy, options.subpath) = (written.volume_nocopy, written.volume_subpath);
    }
    if !written.volume_labels.is_empty() {
        mount.volume_options.get_or_insert_default().labels =
            Some(written.volume_labels.into_iter().collect());
    }
    if written.volume_driver.is_some() || !written.volume_options.is_empty() {
        let options = mount.volume_options.get_or_insert_default();
        let driver = options.driver_config.get_or_insert_default();
        driver.name = written.volume_driver;
        driver.options = Some(written.volume_options.into_iter().collect());
    }
    if written.tmpfs_bytes.is_some() || written.tmpfs_mode.is_some() {
        let options = mount.tmpfs_options.get_or_insert_default();
        options.size_bytes = written.tmpfs_bytes.map(i64::try_from).transpose()?;
        options.mode = written.tmpfs_mode.map(i64::from);
    }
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
    fn durations_are_those_of_services() {
        assert_eq!(nanoseconds("1d").unwrap(), 86_400_000_000_000);
        assert_eq!(nanoseconds("1m 30s").unwrap(), 90_000_000_000);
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
