//! Requests for devices that a node describes in files of the
//! [Container Device Interface](https://github.com/cncf-tags/container-device-interface/blob/main/SPEC.md) (CDI).
//!
//! The full name of such a device is `VENDOR/CLASS=NAME`, such as `nvidia.com/gpu=0`. The scheduler and the node choose
//! with the same function, so a task is placed only where it can start.

use super::{NodeDescription, TaskTemplate};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Name under which vendors list all devices of a class together.
const ALL: &str = "all";

/// Devices of one class for a container. Other containers may have the same devices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct DeviceRequest {
    /// Vendor such as `nvidia.com` or `nvidia`; empty for any.
    pub vendor: String,
    /// Class such as `gpu`.
    pub class: String,
    /// Names of the devices within their class; empty to choose by `count`.
    pub names: Vec<String>,
    /// Number of devices; absent for all.
    pub count: Option<u32>,
}

/// Splits a full name into vendor, class and name.
fn split(full: &str) -> Option<(&str, &str, &str)> {
    let (kind, name) = full.split_once('=')?;
    let (vendor, class) = kind.split_once('/')?;
    let is_word = |word: &&str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
        word.starts_with(|c: char| c.is_ascii_alphanumeric()) && word.chars().all(is_allowed)
    };
    [vendor, class, name]
        .iter()
        .all(is_word)
        .then_some((vendor, class, name))
}

impl DeviceRequest {
    /// Returns the request for the device with this full name, or `None` if the text has another form.
    #[must_use]
    pub fn named(full: &str) -> Option<Self> {
        let (vendor, class, name) = split(full)?;
        Some(Self {
            vendor: vendor.to_owned(),
            class: class.to_owned(),
            names: vec![name.to_owned()],
            count: None,
        })
    }

    /// Converts a request in the form of `--gpus` and of Compose's `reservations.devices`. `count` is absent for all.
    ///
    /// # Errors
    /// Returns the problem with its cure.
    pub fn from_docker(
        driver: &str,
        count: Option<u32>,
        ids: &[String],
        capabilities: &[String],
    ) -> Result<Vec<Self>, String> {
        if count.is_some() && !ids.is_empty() {
            return Err("both a count and ids of devices are given; remove one of the two".into());
        }
        if driver == "cdi" {
            let invalid = |id: &str| {
                format!(
                    "{id:?} is not the name of a CDI device; write VENDOR/CLASS=NAME, such as nvidia.com/gpu=all"
                )
            };
            if ids.is_empty() {
                return Err(invalid(""));
            }
            let named = |id: &String| Self::named(id).ok_or_else(|| invalid(id));
            return ids.iter().map(named).collect();
        }
        // The other capabilities, such as `compute` and `video`, choose libraries of a GPU. A CDI file provides all of them.
        let is_tpu = capabilities.iter().any(|name| name == "tpu");
        let request = Self {
            vendor: driver.to_owned(),
            class: if is_tpu { "tpu" } else { "gpu" }.to_owned(),
            names: ids.to_vec(),
            count,
        };
        Ok(Vec::from_iter((count != Some(0)).then_some(request)))
    }

    /// Returns the full names of the chosen devices, all of one vendor, or `None` if `available` lacks them.
    #[must_use]
    pub fn select<'a>(&self, available: &'a [String]) -> Option<Vec<&'a str>> {
        let mut vendors: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
        for full in available {
            if let Some((vendor, class, name)) = split(full)
                && class == self.class
                && self.accepts(vendor)
            {
                vendors.entry(vendor).or_default().insert(name, full);
            }
        }
        vendors.values().find_map(|devices| self.select_in(devices))
    }

    fn accepts(&self, vendor: &str) -> bool {
        self.vendor.is_empty()
            || self.vendor == vendor
            || vendor.split('.').next() == Some(&self.vendor)
    }

    /// Chooses among one vendor's devices, given as full names by name.
    fn select_in<'a>(&self, devices: &BTreeMap<&str, &'a str>) -> Option<Vec<&'a str>> {
        if !self.names.is_empty() {
            let find = |name: &String| devices.get(name.as_str()).copied();
            return self.names.iter().map(find).collect();
        }
        // Vendors list a device under its number and again under its UUID, so only the numbers count if there are any.
        let number = |name: &str| name.parse::<u32>().ok();
        let has_numbers = devices.keys().any(|name| number(name).is_some());
        let mut single: Vec<(Option<u32>, &str)> = devices
            .iter()
            .filter(|(name, _)| **name != ALL && number(name).is_some() == has_numbers)
            .map(|(name, full)| (number(name), *full))
            .collect();
        single.sort_unstable();
        let single: Vec<&str> = single.into_iter().map(|(_, full)| full).collect();
        match (self.count, devices.get(ALL)) {
            (None, Some(all)) => Some(vec![all]),
            (Some(1), Some(all)) if single.is_empty() => Some(vec![all]),
            (None, None) => Some(single),
            (Some(count), _) => single.get(..count as usize).map(<[_]>::to_vec),
        }
    }
}

impl fmt::Display for DeviceRequest {
    /// Writes the request to follow "no" in a sentence, such as `set of 2 devices nvidia/gpu`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            Some(count @ 2..) => write!(f, "set of {count} devices ")?,
            _ => f.write_str("device ")?,
        }
        match self.vendor.as_str() {
            "" => write!(f, "of the class {}", self.class)?,
            vendor => write!(f, "{vendor}/{}", self.class)?,
        }
        match self.names.as_slice() {
            [] => Ok(()),
            names => write!(f, "={}", names.join(",")),
        }
    }
}

impl TaskTemplate {
    /// Returns the first request that a node's devices don't meet.
    #[must_use]
    pub fn missing_device(&self, node: &NodeDescription) -> Option<&DeviceRequest> {
        let mut requests = self.container.device_requests.iter();
        requests.find(|request| request.select(&node.devices).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(driver: &str, count: Option<u32>, ids: &[&str]) -> Option<String> {
        let available = [
            "acme.example/gpu=0",
            "acme.example/gpu=1",
            "acme.example/gpu=GPU-a",
            "acme.example/gpu=GPU-b",
            "acme.example/gpu=all",
            "acme.example/nic=0",
            "other.example/gpu=left",
            "other.example/gpu=right",
        ]
        .map(String::from);
        let ids: Vec<String> = ids.iter().map(|id| (*id).to_owned()).collect();
        let requests = DeviceRequest::from_docker(driver, count, &ids, &[]).unwrap();
        Some(requests[0].select(&available)?.join(" "))
    }

    #[test]
    fn devices_are_chosen_by_vendor_count_or_name() {
        for (driver, count, ids, expected) in [
            ("", None, &[][..], Some("acme.example/gpu=all")),
            (
                "",
                Some(2),
                &[],
                Some("acme.example/gpu=0 acme.example/gpu=1"),
            ),
            ("", Some(3), &[], None),
            ("acme", None, &["GPU-b"], Some("acme.example/gpu=GPU-b")),
            ("", None, &["right"], Some("other.example/gpu=right")),
            (
                "other",
                None,
                &[],
                Some("other.example/gpu=left other.example/gpu=right"),
            ),
            ("nvidia", None, &[], None),
            (
                "cdi",
                None,
                &["acme.example/nic=0"],
                Some("acme.example/nic=0"),
            ),
            ("cdi", None, &["acme.example/nic=1"], None),
        ] {
            let found = chosen(driver, count, ids);
            assert_eq!(found.as_deref(), expected, "{driver} {count:?} {ids:?}");
        }
    }

    #[test]
    fn contradictions_and_invalid_names_are_refused() {
        let convert = |driver, count, id: &str| {
            DeviceRequest::from_docker(driver, count, &[id.to_owned()], &[])
        };
        assert!(convert("", Some(1), "0").unwrap_err().contains("both"));
        assert!(
            convert("cdi", None, "/dev/a=b")
                .unwrap_err()
                .contains("VENDOR/CLASS=NAME")
        );
        assert_eq!(
            DeviceRequest::from_docker("", Some(0), &[], &[]),
            Ok(vec![])
        );
    }
}
