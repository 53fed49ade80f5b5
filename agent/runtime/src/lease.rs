//! Leases of containers that may run only while their node is in contact with the managers.
//!
//! The daemon writes the time of the last lease renewal to a file beside the containers' directories. Each shim reads
//! that file and stops its container when the lease expires, even if the daemon is stopped or dead.
//!
//! All times are milliseconds since the machine's boot, suspend included (`CLOCK_BOOTTIME`), so that a lease also expires
//! while a process is stopped or the machine is suspended.

use crate::error::{IoContext, Result};
use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// Beginning of the exit message of a container that was stopped for its lease.
pub const EXPIRED: &str = "its lease expired";

/// Milliseconds since this machine's boot, suspend included.
pub type BootMs = u64;

/// Lease duration and stop grace period of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseTerms {
    /// Milliseconds that the container may run after the last renewal of its node's lease.
    pub lease_ms: u64,
    /// Milliseconds between the stop signal and the kill after the lease has expired.
    pub grace_ms: u64,
}

/// Next step of a shim that enforces a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseStep {
    /// Check again at this time.
    Wait(BootMs),
    /// The lease has expired: send the stop signal.
    Stop,
    /// The grace period is over: kill the container.
    Kill,
}

impl LeaseTerms {
    /// Returns the step that is due at `now`. `renewed` is the last renewal of the node's lease, `stopped` the time of the
    /// stop signal.
    #[must_use]
    pub fn next(&self, renewed: Option<BootMs>, stopped: Option<BootMs>, now: BootMs) -> LeaseStep {
        // Once stopped, a container stays stopped, even if the lease is renewed: its task may run on another node.
        if let Some(stopped) = stopped {
            let end = stopped.saturating_add(self.grace_ms);
            return if now >= end {
                LeaseStep::Kill
            } else {
                LeaseStep::Wait(end)
            };
        }
        // A renewal in the future is from an earlier boot.
        let end = renewed
            .filter(|renewed| *renewed <= now)
            .map(|renewed| renewed.saturating_add(self.lease_ms));
        match end {
            Some(end) if now < end => LeaseStep::Wait(end),
            _ => LeaseStep::Stop,
        }
    }

    /// Returns true while a lease that was last renewed at `renewed` has not expired.
    #[must_use]
    pub fn is_valid(&self, renewed: Option<BootMs>, now: BootMs) -> bool {
        matches!(self.next(renewed, None, now), LeaseStep::Wait(_))
    }
}

/// Returns the current time on the clock that leases use.
///
/// # Errors
/// When the kernel lacks `CLOCK_BOOTTIME`.
pub fn boot_ms() -> io::Result<BootMs> {
    let now = clock_gettime(ClockId::CLOCK_BOOTTIME)?;
    let ms = now.tv_sec() * 1_000 + now.tv_nsec() / 1_000_000;
    Ok(u64::try_from(ms).unwrap_or(0))
}

fn lease_file(run_dir: &Path) -> PathBuf {
    run_dir.join("lease")
}

/// Reads the last renewal of the node's lease. Returns `None` if there was none, or if it can't be read.
pub(crate) fn read_renewal(run_dir: &Path) -> Option<BootMs> {
    fs::read_to_string(lease_file(run_dir))
        .ok()?
        .trim()
        .parse()
        .ok()
}

/// Writes the last renewal of the node's lease, for the shims to read.
pub(crate) fn write_renewal(run_dir: &Path, at: BootMs) -> Result<()> {
    let path = lease_file(run_dir);
    // The file is on a tmpfs.
    support::atomic_file::Options::UNTIL_REBOOT
        .write(&path, at.to_string().as_bytes())
        .context(|| format!("can't write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: LeaseTerms = LeaseTerms {
        lease_ms: 5_000,
        grace_ms: 1_000,
    };

    #[test]
    fn a_container_is_stopped_when_its_lease_expires_and_killed_after_the_grace_period() {
        assert_eq!(TERMS.next(Some(1_000), None, 2_000), LeaseStep::Wait(6_000));
        // Renewed meanwhile.
        assert_eq!(TERMS.next(Some(3_000), None, 6_000), LeaseStep::Wait(8_000));
        assert_eq!(TERMS.next(Some(3_000), None, 8_000), LeaseStep::Stop);
        assert_eq!(
            TERMS.next(Some(3_000), Some(8_000), 8_500),
            LeaseStep::Wait(9_000)
        );
        // A renewal after the stop signal changes nothing.
        assert_eq!(TERMS.next(Some(8_900), Some(8_000), 9_000), LeaseStep::Kill);
    }

    #[test]
    fn a_lease_is_valid_only_after_a_recent_renewal_of_this_boot() {
        assert!(!TERMS.is_valid(None, 10));
        assert!(!TERMS.is_valid(Some(1), 10_000));
        assert!(TERMS.is_valid(Some(9_000), 10_000));
        assert!(
            !TERMS.is_valid(Some(20_000), 10_000),
            "from an earlier boot"
        );
    }
}
