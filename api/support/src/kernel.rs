//! Facts about the running system that several programs need.

/// Script that prints a line and succeeds if dnf asks for a reboot. Unlike apt, it leaves no file for that.
pub const DNF_ASKS_FOR_REBOOT: &str =
    "LC_ALL=C dnf -C needs-restarting -r 2>/dev/null | grep 'Reboot is required'";

/// Returns true if the kernel lacks `mount_setattr` of Linux 5.12, which each start of a container needs.
#[cfg(target_os = "linux")]
#[must_use]
pub fn lacks_mount_setattr() -> bool {
    // SAFETY: the kernel refuses a size of 0 before it reads a pointer.
    let result =
        unsafe { libc::syscall(libc::SYS_mount_setattr, -1, 0_usize, 0, 0_usize, 0_usize) };
    result < 0 && std::io::Error::last_os_error().raw_os_error() == Some(libc::ENOSYS)
}
