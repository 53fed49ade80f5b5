//! Counters of the whole machine, and of network interfaces, from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;

/// Use of the machine by all its processes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MachineUsage {
    /// Number of processors.
    pub cpus: usize,
    /// Busy time of all processors since the boot.
    pub cpu_ns: u64,
    /// Part of that time in which they ran programs of a lower priority, such as backups.
    pub nice_ns: u64,
    /// Memory that is not available to new programs.
    pub memory_bytes: u64,
    /// Size of the memory.
    pub memory_bytes_max: u64,
}

impl MachineUsage {
    /// Reads the current values. One that can't be read is 0.
    #[must_use]
    pub fn read() -> Self {
        Self::parse(&text("/proc/stat"), &text("/proc/meminfo"))
    }

    pub(super) fn parse(stat: &str, meminfo: &str) -> Self {
        let mut rows = stat.lines().take_while(|line| line.starts_with("cpu"));
        let all = rows.next().unwrap_or_default();
        // user, nice, system, irq and softirq. The time of guests is a part of the first two.
        let ticks: u64 = [1, 2, 3, 6, 7].map(|at| column(all, at)).iter().sum();
        let bytes = |key| {
            let row = meminfo.lines().find(|line| line.starts_with(key));
            column(row.unwrap_or_default(), 1) * 1024
        };
        Self {
            cpus: rows.count(),
            cpu_ns: ticks.saturating_mul(runtime::TICK_NS),
            nice_ns: column(all, 2).saturating_mul(runtime::TICK_NS),
            memory_bytes: bytes("MemTotal:").saturating_sub(bytes("MemAvailable:")),
            memory_bytes_max: bytes("MemTotal:"),
        }
    }
}

/// Returns the microseconds since the boot in which some process has waited for `cpu` or `memory`; 0 if the kernel has no such
/// figures.
pub(super) fn pressure_us(resource: &str) -> u64 {
    let table = text(&format!("/proc/pressure/{resource}"));
    column(table.split_once("total=").unwrap_or_default().1, 0)
}

/// Counters of network interfaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Received bytes.
    pub received_bytes: u64,
    /// Sent bytes.
    pub sent_bytes: u64,
}

impl Traffic {
    /// Returns the sum of a process's interfaces without the loopback, or `None` if the process has ended.
    pub(super) fn of_process(pid: i32) -> Option<Self> {
        let table = fs::read_to_string(format!("/proc/{pid}/net/dev")).ok()?;
        let mut sum = Self::default();
        for (_, link) in links(&table).filter(|(name, _)| *name != "lo") {
            sum.received_bytes += link.received_bytes;
            sum.sent_bytes += link.sent_bytes;
        }
        Some(sum)
    }
}

/// Returns the counters of the interfaces through which packets enter and leave the machine, by name. The others carry the
/// same packets again.
pub(super) fn outer_links(addr: Ipv4Addr) -> BTreeMap<String, Traffic> {
    parse_outer_links(&text("/proc/net/dev"), &text("/proc/net/route"), addr)
}

/// Selects the interfaces with a default route, or with a route to `addr`.
pub(super) fn parse_outer_links(
    table: &str,
    routes: &str,
    addr: Ipv4Addr,
) -> BTreeMap<String, Traffic> {
    let addr = u32::from_ne_bytes(addr.octets());
    let outer = routes.lines().filter_map(|route| {
        let fields: Vec<&str> = route.split_whitespace().collect();
        let number = |at: usize| u32::from_str_radix(fields.get(at)?, 16).ok();
        let (destination, mask) = (number(1)?, number(7)?);
        (addr & mask == destination).then_some(fields[0])
    });
    let outer: Vec<&str> = outer.collect();
    let chosen = links(table).filter(|(name, _)| outer.contains(name));
    chosen.map(|(name, link)| (name.to_owned(), link)).collect()
}

/// Parses `/proc/net/dev`.
fn links(table: &str) -> impl Iterator<Item = (&str, Traffic)> {
    table.lines().filter_map(|line| {
        let (name, row) = line.split_once(':')?;
        let traffic = Traffic {
            received_bytes: column(row, 0),
            sent_bytes: column(row, 8),
        };
        Some((name.trim(), traffic))
    })
}

fn column(row: &str, index: usize) -> u64 {
    let word = row.split_whitespace().nth(index);
    word.and_then(|word| word.parse().ok()).unwrap_or(0)
}

/// Returns the writable file systems on disks, each with the first folder at which it is mounted.
pub(super) fn disks() -> Vec<api::proto::Disk> {
    const DISKS_MAX: usize = 32;
    let (mounts, mut seen) = (text("/proc/self/mounts"), std::collections::BTreeSet::new());
    let disks = mounts.lines().filter_map(|line| {
        let [device, path, kind, options, ..] = Vec::from_iter(line.split(' '))[..] else {
            return None;
        };
        let is_disk = path == "/" || device.starts_with("/dev/") || kind == "zfs";
        let path = path.replace("\\040", " ");
        (is_disk
            && options.starts_with("rw")
            && std::path::Path::new(&path).is_dir()
            && seen.insert(device))
        .then_some(())?;
        let stat = nix::sys::statvfs::statvfs(&*path).ok()?;
        let bytes = |blocks: u64| stat.fragment_size().saturating_mul(blocks);
        Some(api::proto::Disk {
            size_bytes: bytes(stat.blocks()),
            free_bytes: bytes(stat.blocks_available()),
            path,
        })
    });
    disks.take(DISKS_MAX).collect()
}

fn text(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}
