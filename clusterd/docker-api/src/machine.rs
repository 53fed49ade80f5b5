//! Facts about this machine. One that can't be read is empty or 0.

pub(crate) fn text(path: &str) -> String {
    std::fs::read_to_string(path)
        .unwrap_or_default()
        .trim()
        .to_owned()
}

pub(crate) fn kernel() -> String {
    text("/proc/sys/kernel/osrelease")
}

pub(crate) fn cores() -> usize {
    // The first line is the sum.
    text("/proc/stat")
        .lines()
        .skip(1)
        .filter(|line| line.starts_with("cpu"))
        .count()
}

/// Returns the time of all cores since the boot, idle time included.
pub(crate) fn cpu_ns() -> u64 {
    let stat = text("/proc/stat");
    let ticks = stat
        .split_whitespace()
        .skip(1)
        .take(7)
        .filter_map(|ticks| ticks.parse::<u64>().ok());
    ticks.sum::<u64>() * runtime::TICK_NS
}

pub(crate) fn memory_bytes() -> u64 {
    nix::sys::sysinfo::sysinfo().map_or(0, |info| info.ram_total())
}

pub(crate) fn distribution() -> String {
    let release = text("/etc/os-release");
    let name = release
        .lines()
        .find_map(|line| line.strip_prefix("PRETTY_NAME="));
    name.unwrap_or("Linux").trim_matches('"').to_owned()
}
