//! Findings about a single machine: kernel, cgroups, firewall, ports and disk.

use api::advice;
use api::model::Severity::{Fault, Warning};
use api::model::{Command, Cure, Finding, FindingKind as Kind, Subject};
use api::proto::{MachineFacts, PortUse, UsedPort};

/// Oldest supported kernel.
const KERNEL_MIN: (u32, u32) = (5, 12);
/// Maximum number of findings from one list of a machine.
const LISTED_MAX: usize = 8;

/// Access to one fact.
type Flag = fn(&mut MachineFacts) -> &mut bool;
/// Facts that a node reports by itself, with their names in its description.
const DEFECTS: [(&str, Flag); 9] = [
    ("overlayfs", |facts| &mut facts.lacks_overlayfs),
    ("vxlan", |facts| &mut facts.lacks_vxlan),
    ("nf_tables", |facts| &mut facts.lacks_nf_tables),
    ("nft", |facts| &mut facts.lacks_nft),
    ("mount_setattr", |facts| &mut facts.lacks_mount_setattr),
    ("cgroups", |facts| &mut facts.lacks_cgroups),
    ("read_only", |facts| &mut facts.read_only),
    ("inodes", |facts| &mut facts.lacks_inodes),
    ("few_inodes", |facts| &mut facts.has_few_inodes),
];

/// Returns the names of a machine's defects, for the description of its node.
#[must_use]
pub fn defects(mut facts: MachineFacts) -> Vec<String> {
    let present = DEFECTS.iter().filter(|(_, flag)| *flag(&mut facts));
    present.map(|(name, _)| (*name).to_owned()).collect()
}

/// Returns the facts that the names of defects stand for.
pub(super) fn with_defects(names: &[String]) -> MachineFacts {
    let mut facts = MachineFacts {
        kernel: "of this node".into(),
        ..MachineFacts::default()
    };
    for (name, flag) in DEFECTS {
        *flag(&mut facts) = names.iter().any(|reported| reported == name);
    }
    facts
}

/// Returns the findings that need no knowledge of the cluster.
#[must_use]
pub fn of_machine(object: &Subject, facts: &MachineFacts) -> Vec<Finding> {
    let mut found = kernel(object, facts);
    found.extend(cgroups(object, facts));
    for warning in facts.remarks().iter().take(LISTED_MAX) {
        let fallback = "make the firewall accept the packets that the node forwards for containers";

        // Rules that name addresses instead of links may accept the packets.
        found.push(object.finding_of(Warning, Kind::Firewall, warning, fallback));
    }
    let used = facts.used_ports.iter().take(LISTED_MAX);
    found.extend(used.filter_map(|used| used_port(object, used)));
    found.extend(disk(object, facts));
    found.extend(facts.awaits_reboot.then(|| {
        let cure = Cure::new(
            "reboot the machines that need it, one after the other",
            Command::machine_reboot(),
        );
        object.finding(
            api::model::Severity::Note,
            Kind::Reboot,
            "the machine has updates that take effect after a reboot",
            cure,
        )
    }));
    found
}

fn kernel(object: &Subject, facts: &MachineFacts) -> Vec<Finding> {
    let features = [
        (
            facts.lacks_overlayfs,
            "overlayfs",
            "containers can't start",
            "overlay",
            "OVERLAY_FS",
        ),
        (
            facts.lacks_vxlan,
            "VXLAN",
            "networks can't span nodes",
            "vxlan",
            "VXLAN",
        ),
        (
            facts.lacks_nf_tables,
            "nf_tables",
            "networks can't be created",
            "nf_tables",
            "NF_TABLES",
        ),
    ];
    let missing = features.into_iter().filter(|feature| feature.0);
    let missing = missing.map(|(_, name, effect, module, option)| {
        object.finding(
            Fault,
            Kind::Kernel,
            format!("the kernel has no {name}, so {effect}"),
            advice!(
                "use a kernel with CONFIG_{option}, or log in to the machine and load the module: {command}" => load_module(&module).sudo()
            ),
        )
    });
    let mut found: Vec<Finding> = missing.collect();
    if facts.lacks_nft {
        found.push(object.finding(
            Fault,
            Kind::MissingProgram,
            "the program nft is missing, so networks can't be created",
            "install the package nftables",
        ));
    }
    if facts.lacks_mount_setattr {
        found.push(object.finding(
            Fault,
            Kind::Kernel,
            format!(
                "the kernel {} lacks mount_setattr, so no container can start",
                facts.kernel
            ),
            "install Linux 5.12 or newer, and reboot",
        ));
    }
    // Distributions add features to old kernels, so the number alone is no fault.
    if !facts.lacks_mount_setattr
        && release(&facts.kernel).is_some_and(|release| release < KERNEL_MIN)
    {
        let ((major, minor), kernel) = (KERNEL_MIN, &facts.kernel);
        found.push(object.finding(
            Warning,
            Kind::Kernel,
            format!(
                "the kernel {kernel} is older than {major}.{minor}, so containers may not start"
            ),
            "install a newer kernel and reboot",
        ));
    }
    found
}

/// Returns the first two numbers of a kernel's release.
fn release(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split(|c: char| !c.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn cgroups(object: &Subject, facts: &MachineFacts) -> Option<Finding> {
    let missing = &facts.missing_controllers;
    let (severity, cause, cure) = if facts.lacks_cgroups {
        (
            Fault,
            "no cgroups are mounted, so containers can't start".into(),
            advice!("log in to the machine, and mount them: {command}" => mount_cgroups().sudo()),
        )
    } else if facts.cgroup_v1 && missing.iter().any(|name| name == "memory") {
        (
            Fault,
            "cgroup v1 is mounted without its memory controller".into(),
            advice!("boot with cgroup_enable=memory, or use cgroup v2"),
        )
    } else if !missing.is_empty() {
        (
            Warning,
            format!(
                "these cgroup controllers are missing, so containers can't have such limits: {}",
                missing.join(", ")
            ),
            advice!(
                "remove cgroup_disable from the kernel's command line, or add cgroup_enable=memory";
                "if this machine is a container, delegate the controllers to it"
            ),
        )
    } else {
        return None;
    };
    Some(object.finding(severity, Kind::Cgroups, cause, cure))
}

fn used_port(object: &Subject, used: &UsedPort) -> Option<Finding> {
    let (severity, protocol, effect, option) = match used.purpose() {
        PortUse::Control => (
            Fault,
            "tcp",
            "this machine can't be part of a cluster",
            ", or start clusterd with another --listen-addr",
        ),
        PortUse::DataPath => (
            Fault,
            "udp",
            "networks and published ports don't reach other nodes",
            ". Only a new cluster can use another port, with --data-path-port",
        ),
        PortUse::Encrypted => (Warning, "udp", "encrypted networks can't be used", ""),
        PortUse::Unspecified => return None,
    };
    let (number, holder) = (used.port, &used.holder);
    let port = format!("{number}/{protocol}");
    let found = object.finding(
        severity,
        Kind::PortInUse,
        format!("{holder} uses {port}, so {effect}"),
        format!("stop that program (see `ss -lnp --{protocol} sport = :{number}`){option}"),
    );
    Some(Finding { port, ..found })
}

fn disk(object: &Subject, facts: &MachineFacts) -> Option<Finding> {
    let disk = match facts.state_dir.as_str() {
        "" => "the disk".to_owned(),
        dir => format!("the disk of {dir}"),
    };
    if facts.read_only {
        return Some(object.finding(
            Fault,
            Kind::DiskReadOnly,
            format!("{disk} is read-only, so containers can't start"),
            "look for errors of the disk in `dmesg`, repair the file system and mount it writable",
        ));
    }
    let (severity, cause) = match facts.low_disk_bytes {
        _ if facts.lacks_inodes => (Fault, format!("{disk} has no room for more files (inodes)")),
        Some(0) => (Fault, format!("{disk} is full: less than 100 MB free")),
        Some(free) => {
            let megabytes = free / 1_000_000;
            (
                Warning,
                format!("{disk} is almost full: {megabytes} MB free"),
            )
        }
        None if facts.has_few_inodes => (
            Warning,
            format!("{disk} has little room for more files: under 5 % of its inodes are free"),
        ),
        None => return None,
    };
    let cure = api::findings::cures::free_disk(object);
    Some(object.finding(severity, Kind::DiskFull, cause, cure))
}
