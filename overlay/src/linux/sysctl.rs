//! Kernel parameters of a network namespace.

use std::{fs, io};

/// Sets a parameter below `/proc/sys/net` for the calling thread's namespace. Failures are logged. A parameter that
/// this kernel lacks is skipped.
pub fn set_sysctl(name: &str, value: &str) {
    let path = format!("/proc/sys/net/{name}");
    match fs::write(&path, value) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(error = %e, path, value, "can't set a kernel parameter");
        }
        _ => {}
    }
}

/// Returns a numeric parameter below `/proc/sys/net` of the calling thread's namespace.
pub(super) fn read_sysctl(name: &str) -> Option<u32> {
    let text = fs::read_to_string(format!("/proc/sys/net/{name}")).ok()?;
    text.trim().parse().ok()
}

/// Keeps the address translation of a half-closed TCP connection for an hour without packets. The kernel's minute is too
/// short for a client that closes its side after the request and waits for a slow answer.
pub(super) fn keep_half_closed_connections() {
    const SETTING: &str = "netfilter/nf_conntrack_tcp_timeout_close_wait";
    const SECONDS: u32 = 3600;
    if read_sysctl(SETTING).is_some_and(|seconds| seconds < SECONDS) {
        set_sysctl(SETTING, &SECONDS.to_string());
    }
}
