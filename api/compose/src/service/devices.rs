//! `devices:`, `gpus:` and `device_cgroup_rules:`, access to the node's devices.

use super::device_requests;
use crate::field::{Field, Report};
use crate::keys::{self, DEVICE};
use api::model::{ContainerSpec, Device, DeviceRequest};
use api::yaml::shorten;

/// Reads one of the keys. Returns false for any other key.
pub(super) fn read(
    report: &mut Report<'_>,
    key: &Field<'_>,
    container: &mut ContainerSpec,
) -> bool {
    match key.key {
        "devices" => {
            for item in key.items(report, "a list of devices").unwrap_or_default() {
                let source = item.get("source").unwrap_or(item.node).value.text();
                if let Some(request) = source.and_then(DeviceRequest::named) {
                    container.device_requests.push(request);
                } else if item.is_map() {
                    container.devices.extend(long(report, &item));
                } else {
                    container.devices.extend(short(report, &item));
                }
            }
        }
        "gpus" => container
            .device_requests
            .extend(device_requests::read(report, key)),
        "device_cgroup_rules" => {
            for (item, rule) in key.strings(report, "a list of rules") {
                if is_rule(&rule) {
                    container.device_cgroup_rules.push(rule);
                } else {
                    report.refuse_with(
                        &item,
                        format!("{:?} is not a rule for devices", shorten(&rule)),
                        "write type, major:minor and permissions, such as \"c 1:3 mr\"",
                    );
                }
            }
        }
        _ => return false,
    }
    true
}

/// Returns true for text such as `c 1:3 mr` or `a *:* rwm`.
fn is_rule(text: &str) -> bool {
    let words: Vec<&str> = text.split(' ').collect();
    let [kind, numbers, permissions] = words[..] else {
        return false;
    };
    let number = |text: &str| text == "*" || text.parse::<u32>().is_ok();
    let numbers = numbers.split_once(':');
    ["a", "b", "c"].contains(&kind)
        && numbers.is_some_and(|(major, minor)| number(major) && number(minor))
        && are_permissions(permissions)
}

fn are_permissions(text: &str) -> bool {
    !text.is_empty() && text.len() <= 3 && text.chars().all(|c| "rwm".contains(c))
}

/// Reads `/dev/a[:/dev/b][:rwm]`.
fn short(report: &mut Report<'_>, item: &Field<'_>) -> Option<Device> {
    let text = item.text(report, "a device such as /dev/ttyUSB0, or a mapping")?;
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match parts[..] {
        [source] => (source, source, "rwm"),
        [source, permissions] if are_permissions(permissions) => (source, source, permissions),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => ("", "", ""),
    };
    device(report, item, source, target, permissions)
}

/// Reads `{source: /dev/a, target: /dev/b, permissions: rwm}`.
fn long(report: &mut Report<'_>, item: &Field<'_>) -> Option<Device> {
    let (mut source, mut target, mut permissions) = ("", "", "rwm");
    for key in item.fields(report, "a device")? {
        if DEVICE.is_unset(&key) {
            continue;
        }
        match key.key {
            "source" => source = key.text(report, "a path on the node")?,
            "target" => target = key.text(report, "a path in the container")?,
            "permissions" => permissions = key.text(report, "letters of rwm")?,
            _ => keys::refuse(report, &key, &DEVICE),
        }
    }
    let target = if target.is_empty() { source } else { target };
    device(report, item, source, target, permissions)
}

fn device(
    report: &mut Report<'_>,
    item: &Field<'_>,
    source: &str,
    target: &str,
    permissions: &str,
) -> Option<Device> {
    if !source.starts_with('/') && source.contains('=') {
        report.refuse_with(
            item,
            format!("{:?} is not the name of a CDI device", shorten(source)),
            "write VENDOR/CLASS=NAME, such as nvidia.com/gpu=all",
        );
        return None;
    }
    if !source.starts_with('/') || !target.starts_with('/') || !are_permissions(permissions) {
        report.refuse_with(
            item,
            "expected a device of the node",
            "write its path, such as /dev/ttyUSB0, or /dev/ttyUSB0:/dev/modem:rw",
        );
        return None;
    }
    Some(Device {
        source: source.into(),
        target: target.into(),
        permissions: permissions.into(),
    })
}
