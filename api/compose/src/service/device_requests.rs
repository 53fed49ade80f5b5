//! `gpus:` and `deploy.resources.reservations.devices:`, the devices that a node's CDI files describe.

use crate::field::{Field, Report};
use crate::keys::{self, DEVICE_REQUEST};
use api::model::DeviceRequest;

/// Reads `all`, or a list of requests.
pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> Vec<DeviceRequest> {
    if field.is_off() {
        return Vec::new();
    }
    if field.node.value.text() == Some("all") {
        return DeviceRequest::from_docker("", None, &[], &[]).unwrap_or_default();
    }
    let items = field.items(
        report,
        "all, or a list such as [{driver: nvidia, count: 1}]",
    );
    let items = items.unwrap_or_default();
    items
        .iter()
        .flat_map(|item| request(report, item))
        .collect()
}

fn request(report: &mut Report<'_>, item: &Field<'_>) -> Vec<DeviceRequest> {
    let (mut driver, mut count) = ("", None);
    let (mut ids, mut capabilities) = (Vec::new(), Vec::new());
    for key in item.fields(report, "a mapping").unwrap_or_default() {
        if DEVICE_REQUEST.is_unset(&key) {
            continue;
        }
        let mut words = |what| {
            let items = key.strings(report, what).into_iter();
            items.map(|(_, word)| word).collect()
        };
        match key.key {
            "device_ids" => ids = words("a list of devices"),
            "capabilities" => capabilities = words("a list such as [gpu]"),
            "driver" => driver = key.text(report, "a vendor, or cdi").unwrap_or_default(),
            "count" if key.node.value.text() == Some("all") => {}
            // -1 stands for all.
            "count" => {
                let number = key.number(report, -1, i64::from(u32::MAX));
                count = number.and_then(|number| u32::try_from(number).ok());
            }
            _ => keys::refuse(report, &key, &DEVICE_REQUEST),
        }
    }
    DeviceRequest::from_docker(driver, count, &ids, &capabilities).unwrap_or_else(|problem| {
        report.refuse(item, problem);
        Vec::new()
    })
}
