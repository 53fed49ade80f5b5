//! Metrics of the daemon and its machine.

use super::text::Text;
use agent::MachineUsage;
use api::convert;
use api::proto::DaemonInfo;
use nix::sys::statvfs::{Statvfs, statvfs};
use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

pub fn write(text: &mut Text, info: &DaemonInfo) {
    let node = info.hostname.as_str();
    let id = convert::node_id(&info.node_id)
        .map(|id| id.to_string())
        .unwrap_or_default();
    let role = if info.role.is_empty() {
        "none"
    } else {
        info.role.as_str()
    };
    let labels = [node, id.as_str(), role, crate::version::SEMANTIC];
    text.table(["node", "node_id", "role", "version"], [(labels, ())])
        .gauge(
            "clusterd_node_info",
            "Identity and version of this node.",
            |_| true,
        );

    let usage = MachineUsage::read();
    let disk = statvfs(info.state_dir.as_str()).ok();
    let disk_bytes = |blocks: fn(&Statvfs) -> u64| {
        let disk = disk.as_ref()?;
        Some(disk.fragment_size().saturating_mul(blocks(disk)))
    };
    text.table(["node"], [([node], ())])
        .gauge(
            "clusterd_node_connected",
            "1 while this node has a session with the leader.",
            |_| !info.manager.is_empty(),
        )
        .gauge(
            "clusterd_node_locked",
            "1 while this manager waits for the unlock key.",
            |_| info.locked,
        )
        .gauge(
            "clusterd_node_cpus",
            "Number of the machine's processors.",
            |_| usage.cpus,
        )
        .counter(
            "clusterd_node_cpu_seconds_total",
            "Busy time of the machine's processors.",
            |_| Duration::from_nanos(usage.cpu_ns),
        )
        .gauge(
            "clusterd_node_memory_used_bytes",
            "Memory of the machine that is not available to new programs.",
            |_| usage.memory_bytes,
        )
        .gauge(
            "clusterd_node_memory_size_bytes",
            "Memory of the machine.",
            |_| usage.memory_bytes_max,
        )
        .gauge(
            "clusterd_node_disk_available_bytes",
            "Free space of the file system with the state folder.",
            |_| disk_bytes(Statvfs::blocks_available),
        )
        .gauge(
            "clusterd_node_disk_size_bytes",
            "Size of the file system with the state folder.",
            |_| disk_bytes(Statvfs::blocks),
        );

    let cpu = clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).ok();
    text.single(())
        .counter(
            "process_cpu_seconds_total",
            "Processor time of the daemon.",
            |_| cpu.map(Duration::from),
        )
        .gauge(
            "process_resident_memory_bytes",
            "Resident memory of the daemon.",
            |_| resident_bytes(),
        )
        .gauge(
            "process_open_fds",
            "Number of the daemon's open file descriptors.",
            |_| std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count),
        );
}

fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let row = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(row.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}
