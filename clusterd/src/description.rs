//! Description of this machine for the managers.

use api::model::{GenericResource, NodeDescription};

/// Returns the description.
pub fn describe(hostname: &str, generic_resources: &[GenericResource]) -> NodeDescription {
    let uname = nix::sys::utsname::uname().ok();
    let arch = uname
        .map(|u| u.machine().to_string_lossy().into_owned())
        .unwrap_or_default();
    let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get) as u64;
    let mut generic_resources = generic_resources.to_vec();
    generic_resources.sort();
    // A name that is given twice is one unit.
    generic_resources.dedup_by(|a, b| a == b && !a.name.is_empty());
    NodeDescription {
        hostname: hostname.into(),
        os: "linux".into(),
        arch,
        generic_resources,
        nano_cpus: cpus * 1_000_000_000,
        memory_bytes: memory_bytes(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default()),
        version: crate::version::SEMANTIC.into(),
        shares_images: true,
        stores_containers: true,
        level: api::model::LEVEL,
        // The agent adds the volumes and the free disk space.
        ..NodeDescription::default()
    }
}

fn memory_bytes(meminfo: &str) -> u64 {
    let kib = meminfo.lines().find_map(|line| {
        line.strip_prefix("MemTotal:")?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    });
    kib.unwrap_or(0u64) * 1024
}
