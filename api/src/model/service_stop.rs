//! Services that a user has stopped.
//!
//! A stop is no part of a service's spec, so releases and rollbacks neither record nor undo it.

use super::Service;
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// A user's request to keep a service stopped. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct ServiceStop {
    /// Signal that stops the containers; absent for the service's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<String>,
    /// Milliseconds between that signal and the kill; absent for the service's own grace period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u32>,
}

impl ServiceStop {
    /// Creates a stop from the options of `docker stop`. A negative timeout has no limit.
    #[must_use]
    pub fn with_options(signal: Option<String>, timeout_seconds: Option<i64>) -> Self {
        let grace_ms = timeout_seconds
            .map(|seconds| u32::try_from(seconds.saturating_mul(1_000)).unwrap_or(u32::MAX));
        Self { signal, grace_ms }
    }
}

impl Service {
    /// Returns true if a user has stopped the service. Its last tasks may still be ending.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.stop.is_some()
    }

    /// Returns true if the service should have no task, because it is stopped or scaled to 0.
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.is_stopped() || self.spec.mode.replicas() == Some(0)
    }
}
