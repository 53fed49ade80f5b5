//! Stops a container when its lease expires. The shim does this because the daemon may be stopped, dead or cut off by then.
//!
//! The lease is checked at a short interval instead of with a timer, because a timer would fire late after the machine was
//! suspended.

use crate::container_dir::{ContainerDir, StartRecord};
use crate::lease::{BootMs, LeaseStep, LeaseTerms, boot_ms};
use crate::process::ProcessId;
use crate::signal::Signal;
use nix::poll::PollTimeout;

/// Interval between two checks in milliseconds; well within the margin that the managers leave.
const CHECK_INTERVAL_MS: u8 = 200;

pub(super) struct LeaseEnforcer<'a> {
    terms: Option<LeaseTerms>,
    dir: &'a ContainerDir,
    signal: Signal,
    /// Time of the stop signal.
    stopped: Option<BootMs>,
}

impl<'a> LeaseEnforcer<'a> {
    pub fn new(dir: &'a ContainerDir, start: &StartRecord) -> Self {
        Self {
            terms: start.spec.lease,
            dir,
            signal: start.spec.stop_signal.unwrap_or(Signal::TERM),
            stopped: None,
        }
    }

    /// Returns the time until the next check.
    pub fn check_interval(&self) -> PollTimeout {
        match self.terms {
            Some(_) => PollTimeout::from(CHECK_INTERVAL_MS),
            None => PollTimeout::NONE,
        }
    }

    /// Checks the lease, and stops or kills the container if that is due.
    pub fn check(&mut self, init: &ProcessId) {
        let Some(terms) = self.terms else { return };
        // The clock exists: the start of the container has already used it.
        let Ok(now) = boot_ms() else { return };
        let signal = match terms.next(self.dir.lease_renewed(), self.stopped, now) {
            LeaseStep::Wait(_) => return,
            LeaseStep::Stop => {
                self.stopped = Some(now);
                self.signal.number()
            }
            LeaseStep::Kill => libc::SIGKILL,
        };
        if let Err(error) = init.signal(signal) {
            eprintln!(
                "clusterd shim: the lease has expired, and the container can't be stopped: {error}"
            );
        }
    }

    /// Returns true if the container was stopped because its lease expired.
    pub fn has_stopped(&self) -> bool {
        self.stopped.is_some()
    }

    /// Returns the reason for the container's end, if the lease was the reason.
    pub fn exit_message(&self) -> Option<String> {
        let (terms, _) = self.terms.zip(self.stopped)?;
        Some(format!(
            "{}: this node had no contact with a manager for {} ms",
            crate::lease::EXPIRED,
            terms.lease_ms
        ))
    }
}
