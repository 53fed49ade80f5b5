//! Protection of system paths, and SELinux.

use super::input::{ContainerError, ContainerInput};

/// Paths that a container can't read. The list is Docker's.
pub const MASKED_PATHS: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];

/// Paths that a container can't write. The list is Docker's.
pub const READ_ONLY_PATHS: [&str; 5] = [
    "/proc/bus",
    "/proc/fs",
    "/proc/irq",
    "/proc/sys",
    "/proc/sysrq-trigger",
];

fn is_protected(input: &ContainerInput<'_>) -> bool {
    !input.spec.privileged && !input.spec.security.unmask_paths
}

/// Returns the paths that the container can't read.
pub(super) fn masked_paths(input: &ContainerInput<'_>) -> &'static [&'static str] {
    if is_protected(input) {
        &MASKED_PATHS
    } else {
        &[]
    }
}

/// Returns the paths that the container can't write.
pub(super) fn read_only_paths(input: &ContainerInput<'_>) -> &'static [&'static str] {
    if is_protected(input) {
        &READ_ONLY_PATHS
    } else {
        &[]
    }
}

/// Checks the SELinux options. Without SELinux they have no effect, as in Docker.
///
/// # Errors
/// When the node uses SELinux: containers then run with clusterd's own label.
pub(super) fn check_selinux(input: &ContainerInput<'_>) -> Result<(), ContainerError> {
    let labels = &input.spec.security.selinux;
    match labels.iter().find(|label| *label != "disable") {
        Some(label) if input.support.selinux => Err(ContainerError::Setting {
            setting: "security_opt label",
            cause: format!("containers can't get the SELinux label {label:?}"),
            cure: "remove it, or use `label=disable`".into(),
        }),
        _ => Ok(()),
    }
}
