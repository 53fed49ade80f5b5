//! Resource limits of a container's processes where its configuration has none. The shim sets them on itself, and the
//! container inherits them.

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, rlim_t, setrlimit};

const MIB: rlim_t = 1 << 20;
/// Maximum number of open files.
const FILES_MAX: rlim_t = 1 << 20;

/// Soft and hard limits. They are those of Docker's unit, and the kernel's defaults for the others.
const LIMITS: [(Resource, rlim_t, rlim_t); 15] = [
    (Resource::RLIMIT_AS, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_CORE, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_CPU, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_DATA, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_FSIZE, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_LOCKS, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_MEMLOCK, 8 * MIB, 8 * MIB),
    (Resource::RLIMIT_MSGQUEUE, 819_200, 819_200),
    (Resource::RLIMIT_NICE, 0, 0),
    (Resource::RLIMIT_NOFILE, FILES_MAX, FILES_MAX),
    (Resource::RLIMIT_NPROC, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_RSS, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_RTPRIO, 0, 0),
    (Resource::RLIMIT_RTTIME, RLIM_INFINITY, RLIM_INFINITY),
    (Resource::RLIMIT_STACK, 8 * MIB, RLIM_INFINITY),
];

/// Sets all limits. Where this process has no right to raise its hard limit, that one stays.
pub(super) fn set_defaults() {
    let signals = pending_signals_max().map(|max| (Resource::RLIMIT_SIGPENDING, max, max));
    for (resource, soft, hard) in LIMITS.into_iter().chain(signals) {
        if setrlimit(resource, soft, hard).is_err()
            && let Ok((_, highest)) = getrlimit(resource)
        {
            // Lowering is always allowed.
            let _ = setrlimit(resource, soft.min(highest), hard.min(highest));
        }
    }
}

/// Returns the kernel's default limit of pending signals, which depends on the machine's memory.
fn pending_signals_max() -> Option<rlim_t> {
    let threads = std::fs::read_to_string("/proc/sys/kernel/threads-max").ok()?;
    Some(threads.trim().parse::<rlim_t>().ok()? / 2)
}
