//! Reads the state of this machine, for the start of the daemon and for `clusterctl doctor`. `planner::findings` judges it.

use agent::PathTester;
use api::model::{DataPath, Message, Severity, Subject};
use api::proto::{MachineFacts, PortUse, UsedPort};
use nix::errno::Errno;
use nix::sys::statvfs::{FsFlags, statvfs};
use overlay::Protocol;
use overlay::linux::{self, NftSocket, Ns, Rtnl, UNKNOWN_HOLDER};
use overlay::plan::{GATEWAY_BRIDGE, private_routes};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

/// Controllers that the usual limits of containers need.
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];
/// Number of free inodes below which no image fits.
const FREE_INODES_MIN: u64 = 1_000;

/// Missing requirement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Description and cure.
    pub text: Message,
    /// The daemon can't run without it.
    pub fatal: bool,
}

/// Returns the requirements that this machine lacks. Blocks.
#[must_use]
pub fn machine() -> Vec<Problem> {
    if !nix::unistd::geteuid().is_root() {
        let text = "clusterd is not root: it creates namespaces, mounts and networks; run it with sudo or as a service";
        return vec![Problem {
            text: text.into(),
            fatal: true,
        }];
    }
    let findings = planner::findings::of_machine(&Subject::machine(""), &requirements());
    let faults = findings
        .iter()
        .filter(|found| found.severity == Severity::Fault);
    let problem = |found: &api::model::Finding| Problem {
        text: found.message(),
        fatal: false,
    };
    faults.map(problem).collect()
}

/// Ports that a machine needs, by its state.
#[derive(Clone)]
pub enum Ports {
    /// The machine belongs to no cluster. It needs this control port, and by default the usual UDP ports.
    Unused(u16),
    /// The daemon of a member is stopped. It needs this control port, and the kernel keeps its UDP ports.
    Control(u16),
    /// The node's agent runs.
    Member(PathTester),
    /// The node may have opened any of them.
    Unknown,
}

/// Returns all facts about this machine.
///
/// # Errors
/// If the network's state can't be read.
pub async fn facts(state_dir: PathBuf, ports: Ports) -> anyhow::Result<MachineFacts> {
    let rtnl = Rtnl::open_here(&tokio::runtime::Handle::current())?;
    let routes = private_routes(&linux::host_routes(&rtnl).await?);
    let gateway = linux::address_of(&rtnl, GATEWAY_BRIDGE).await?;
    let read = move || -> anyhow::Result<MachineFacts> {
        let mut facts = requirements();
        add_disk(&mut facts, &state_dir);
        let usage = agent::MachineUsage::read();
        facts.available_memory_bytes = usage.memory_bytes_max - usage.memory_bytes;
        facts.spare_disk_bytes = agent::spare_bytes(&state_dir.join("volumes"))
            .or_else(|_| agent::spare_bytes(&state_dir))
            .unwrap_or(0);
        facts.awaits_reboot |= succeeds(
            "timeout",
            &["3", "sh", "-c", support::kernel::DNF_ASKS_FOR_REBOOT],
        );
        facts.used_ports = used_ports(&ports);
        if let Ports::Member(tester) = &ports {
            // The agent makes the same call periodically. Only this one shows rules that can't be added.
            facts.add_remarks(linux::open_firewalls(&Ns::current()?)?);
            facts.mtu = overlay::uplink_mtu(tester.end.local).unwrap_or_default();
        } else if nix::unistd::geteuid().is_root() {
            facts.add_remarks(linux::examine_firewalls(&Ns::current()?)?);
        }
        Ok(facts)
    };
    let facts = support::task::spawn_blocking(read).await??;
    Ok(MachineFacts {
        routes: routes.iter().map(ToString::to_string).collect(),
        gateway_subnet: gateway
            .map(|addr| addr.trunc().to_string())
            .unwrap_or_default(),
        now: rpc::now().0,
        ..facts
    })
}

/// Returns the names of this machine's defects, for its node's description. Blocks.
pub fn defects(state_dir: &Path) -> Vec<String> {
    // Checking the kernel and the programs is expensive, so it ends once they are complete.
    static IS_EQUIPPED: AtomicBool = AtomicBool::new(false);
    let mut facts = MachineFacts::default();
    if !IS_EQUIPPED.load(Ordering::Relaxed) {
        facts = requirements();
        let is_equipped = planner::findings::defects(facts.clone()).is_empty();
        IS_EQUIPPED.store(is_equipped, Ordering::Relaxed);
    }
    add_disk(&mut facts, state_dir);
    planner::findings::defects(facts)
}

/// Returns the facts about the kernel and the programs. Loads missing modules, and so leaves them out unless it is root.
fn requirements() -> MachineFacts {
    let text = |path| std::fs::read_to_string(path).unwrap_or_default();
    let v2_controllers = std::fs::read_to_string("/sys/fs/cgroup/cgroup.controllers").ok();
    let mut facts = cgroups(&text("/proc/self/mounts"), v2_controllers.as_deref());
    facts.kernel = text("/proc/sys/kernel/osrelease").trim().to_owned();
    facts.awaits_reboot = awaits_reboot(Path::new("/"), &text("/proc/stat"));
    facts.lacks_mount_setattr = support::kernel::lacks_mount_setattr();
    if nix::unistd::geteuid().is_root() {
        let file_systems = text("/proc/filesystems");
        let has_overlayfs = file_systems
            .split_whitespace()
            .any(|name| name == "overlay");
        facts.lacks_overlayfs = !has_overlayfs && !modprobe("overlay");
        facts.lacks_vxlan = !linux::has_vxlan() && !modprobe("vxlan");
        let unsupported = Some(Errno::EPROTONOSUPPORT as i32);
        facts.lacks_nf_tables =
            NftSocket::open().is_err_and(|error| error.raw_os_error() == unsupported);
        facts.lacks_nft = !succeeds("nft", &["--version"]);
    }
    facts
}

/// Returns true if the package manager has asked for a reboot, or has installed a kernel since the boot that `stat` names.
fn awaits_reboot(root: &Path, stat: &str) -> bool {
    use std::os::unix::fs::MetadataExt;
    let boot = stat
        .lines()
        .find_map(|line| line.strip_prefix("btime ")?.parse().ok());
    let files = std::fs::read_dir(root.join("boot"))
        .into_iter()
        .flatten()
        .flatten();
    let mut kernels =
        files.filter(|file| file.file_name().to_string_lossy().starts_with("vmlinuz"));
    ["run/reboot-required", "run/reboot-needed"]
        .iter()
        .any(|flag| root.join(flag).exists())
        || kernels.any(|file| {
            file.metadata()
                .is_ok_and(|it| it.ctime() > boot.unwrap_or(i64::MAX))
        })
}

fn modprobe(module: &str) -> bool {
    succeeds("modprobe", &["-q", module])
}

fn succeeds(program: &str, args: &[&str]) -> bool {
    Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok_and(|s| s.success())
}

/// Returns the facts about cgroups. `v2_controllers` is present on a machine that has cgroup v2 alone.
fn cgroups(mounts: &str, v2_controllers: Option<&str>) -> MachineFacts {
    let options_of = |kind: &'static str| {
        mounts.lines().filter_map(move |line| {
            let mut fields = line.split(' ').skip(2);
            (fields.next()? == kind).then(|| fields.next().unwrap_or_default())
        })
    };
    let has = |kind| options_of(kind).next().is_some();
    let present: Vec<&str> = match v2_controllers {
        Some(list) => list.split_whitespace().collect(),
        None => options_of("cgroup")
            .flat_map(|all| all.split(','))
            .collect(),
    };
    let missing = CONTROLLERS
        .into_iter()
        .filter(|name| !present.contains(name));
    MachineFacts {
        lacks_cgroups: !has("cgroup") && !has("cgroup2"),
        cgroup_v1: !has("cgroup2"),
        missing_controllers: missing.map(Into::into).collect(),
        ..MachineFacts::default()
    }
}

/// Adds the facts about the file system that has the state folder, or will have it.
fn add_disk(facts: &mut MachineFacts, state_dir: &Path) {
    facts.state_dir = state_dir.display().to_string();
    if let Some(stat) = state_dir.ancestors().find_map(|dir| statvfs(dir).ok()) {
        let bytes = |blocks: u64| stat.fragment_size().saturating_mul(blocks);
        facts.low_disk_bytes =
            agent::low_disk_bytes(bytes(stat.blocks_available()), bytes(stat.blocks()));
        // File systems without a limit report no inodes at all.
        facts.lacks_inodes = stat.files() > 0 && stat.files_free() < FREE_INODES_MIN;
        facts.has_few_inodes = stat.files_free() < stat.files() / 20;
        facts.read_only = stat.flags().contains(FsFlags::ST_RDONLY);
    }
}

/// Returns the dockerd of this machine if it belongs to a Swarm, which by default uses this UDP port too. Both would then
/// use the same network ids, and neither would notice.
pub fn swarm_on(port: u16) -> Option<String> {
    const GOSSIP_PORT: u16 = 7_946;
    let holder = linux::port_user(Protocol::Tcp, GOSSIP_PORT)?;
    (port == DataPath::default().port && holder.starts_with("dockerd "))
        .then(|| format!("the Swarm of {holder}"))
}

fn used_ports(ports: &Ports) -> Vec<UsedPort> {
    let used = |purpose: PortUse, port: u16, holder| UsedPort {
        purpose: purpose.into(),
        port: port.into(),
        holder,
    };
    let find =
        |purpose, protocol, port| Some(used(purpose, port, linux::port_user(protocol, port)?));
    let control = |port: &u16| find(PortUse::Control, Protocol::Tcp, *port);
    let encrypted = |path: DataPath| find(PortUse::Encrypted, Protocol::Udp, path.encrypted_port());
    let swarm = |port| Some(used(PortUse::DataPath, port, swarm_on(port)?));
    let found = match ports {
        Ports::Unused(port) => {
            let path = DataPath::default();
            // Links of VXLAN share their port, and belong to no process.
            let vxlan = find(PortUse::DataPath, Protocol::Udp, path.port);
            let vxlan = vxlan.filter(|used| used.holder != UNKNOWN_HOLDER);
            vec![control(port), swarm(path.port).or(vxlan), encrypted(path)]
        }
        Ports::Control(port) => vec![control(port)],
        Ports::Member(tester) => {
            let (port, gateway_pool) = (tester.end.port, None);
            let vxlan = find(PortUse::DataPath, Protocol::Udp, port);
            let vxlan =
                vxlan.filter(|used| used.holder != UNKNOWN_HOLDER || tester.is_port_taken());
            vec![
                swarm(port).or(vxlan),
                encrypted(DataPath { port, gateway_pool }),
            ]
        }
        Ports::Unknown => Vec::new(),
    };
    found.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_that_is_newer_than_the_boot_awaits_a_reboot() {
        let (root, late) = (tempfile::tempdir().unwrap(), "cpu 1\nbtime 99999999999\n");
        let add = |folder: &str, name: &str| {
            std::fs::create_dir(root.path().join(folder)).unwrap();
            std::fs::write(root.path().join(folder).join(name), "").unwrap();
        };
        add("boot", "vmlinuz-6.1");
        assert!(awaits_reboot(root.path(), "btime 1") && !awaits_reboot(root.path(), late));
        add("run", "reboot-required");
        assert!(awaits_reboot(root.path(), late));
    }

    #[test]
    fn all_cgroup_versions_are_recognised() {
        let found = |mounts, controllers| {
            let findings =
                planner::findings::of_machine(&Subject::machine(""), &cgroups(mounts, controllers));
            let texts = findings
                .iter()
                .map(|f| format!("{:?}: {}; {}", f.severity, f.cause, f.cure));
            texts.collect::<String>()
        };
        let v2 = "none /sys/fs/cgroup cgroup2 rw 0 0\n";
        assert_eq!(found(v2, Some("cpu io memory pids\n")), "");
        assert!(found(v2, Some("cpu pids\n")).starts_with("Warning: "));
        let v1 = "cgroup /sys/fs/cgroup/cpu cgroup rw,cpu,pids 0 0\n";
        assert!(found(v1, None).starts_with("Fault: cgroup v1 is mounted without its memory"));
        let both = format!("{v1}cgroup /sys/fs/cgroup/memory cgroup rw,relatime,memory 0 0\n");
        assert_eq!(found(&both, None), "");
        assert!(found("proc /proc proc rw 0 0\n", None).contains("mount -t cgroup2"));
    }
}
