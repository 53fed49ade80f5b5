//! Features of this node that containers' settings depend on.

use super::apparmor;
use super::capabilities::CapabilitySet;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::OnceLock;

/// Features of this node. The default has none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NodeSupport {
    /// True if the machine uses cgroup v2 alone.
    pub cgroup_v2: bool,
    /// True if cgroup v2 lacks its cpu controller.
    pub lacks_cpu_controller: bool,
    /// True if cgroup v2 lacks its memory controller.
    pub lacks_memory_controller: bool,
    /// Capabilities that clusterd has and so can pass on.
    pub capabilities: CapabilitySet,
    /// True if the kernel can limit a container's swap.
    pub swap_limit: bool,
    /// True if the machine has swap.
    pub swap: bool,
    /// AppArmor profiles that are loaded; `None` without AppArmor.
    pub apparmor_profiles: Option<Vec<String>>,
    /// True if SELinux is active.
    pub selinux: bool,
    /// Maximum of the limit `nofile`.
    pub open_files_max: u64,
    /// Hard limits of clusterd by name, if it has no right to give a container higher ones.
    pub own_limits: Option<BTreeMap<String, u64>>,
}

impl NodeSupport {
    /// Returns the features. They are read once, except the AppArmor profiles.
    pub fn read() -> Self {
        static FIXED: OnceLock<NodeSupport> = OnceLock::new();
        let fixed = FIXED.get_or_init(|| {
            let cgroup_v2 = runtime::is_cgroup_v2();
            let controllers = text("/sys/fs/cgroup/cgroup.controllers");
            let lacks = |name| cgroup_v2 && !controllers.split_whitespace().any(|own| own == name);
            Self {
                cgroup_v2,
                lacks_cpu_controller: lacks("cpu"),
                lacks_memory_controller: lacks("memory"),
                capabilities: own_capabilities(),
                swap_limit: can_limit_swap(cgroup_v2),
                swap: text("/proc/swaps").lines().count() > 1,
                apparmor_profiles: None,
                selinux: Path::new("/sys/fs/selinux/enforce").exists(),
                open_files_max: text("/proc/sys/fs/nr_open")
                    .trim()
                    .parse()
                    .unwrap_or(1 << 20),
                own_limits: (!own_capabilities().has("SYS_RESOURCE")).then(own_limits),
            }
        });
        Self {
            apparmor_profiles: apparmor::loaded_profiles(),
            ..fixed.clone()
        }
    }
}

/// Reads a file of the kernel. A missing file means that the kernel lacks the feature.
fn text(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns the hard limits of this process by their names in Docker, without those that allow everything.
fn own_limits() -> BTreeMap<String, u64> {
    const ROWS: [(&str, &str); 6] = [
        ("Max locked memory", "memlock"),
        ("Max open files", "nofile"),
        ("Max processes", "nproc"),
        ("Max core file size", "core"),
        ("Max realtime priority", "rtprio"),
        ("Max nice priority", "nice"),
    ];
    let limits = text("/proc/self/limits");
    let own = ROWS.iter().filter_map(|(row, name)| {
        let line = limits.lines().find_map(|line| line.strip_prefix(row))?;
        let hard = line.split_whitespace().nth(1)?;
        // `unlimited` is no number, and allows everything.
        Some(((*name).to_owned(), hard.parse().ok()?))
    });
    own.collect()
}

fn own_capabilities() -> CapabilitySet {
    let status = text("/proc/self/status");
    let bits = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("CapPrm:")?.trim(), 16).ok());
    bits.map_or(CapabilitySet::ALL, CapabilitySet::from_bits)
}

fn can_limit_swap(cgroup_v2: bool) -> bool {
    let root = Path::new("/sys/fs/cgroup");
    if !cgroup_v2 {
        return root.join("memory/memory.memsw.limit_in_bytes").exists();
    }
    // The root cgroup itself has no limits.
    let groups = fs::read_dir(root).into_iter().flatten().flatten();
    groups
        .map(|group| group.path().join("memory.swap.max"))
        .any(|file| file.exists())
}
