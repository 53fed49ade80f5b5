//! The test of whether a task serves a route: it listens on the route's port, and answers its health path.

use super::Route;
use crate::model::{ServiceSpec, TaskTemplate};
use crate::proto::{ClosedPort, HealthPath};
use crate::text::{few, inert, plural, printable_within};

/// Milliseconds that a task gets to become ready, besides the start period of its health check.
pub const START_TIME_MS: u64 = 60_000;
/// Milliseconds for which a program that listens may give wrong answers, besides that start period.
pub const WARM_UP_MS: u64 = 15_000;

impl Route {
    /// Returns the request that a new task must answer, if the route has a health path.
    #[must_use]
    pub fn health_request(&self) -> Option<HealthPath> {
        Some(HealthPath {
            path: self.health_path.clone()?,
            host: self.host.replace('*', "www"),
            is_https: self.https,
            task_https: self.task_https,
        })
    }
}

impl ServiceSpec {
    /// Returns the routes that lead to tasks.
    pub fn served_routes(&self) -> impl Iterator<Item = &Route> {
        self.routes.iter().filter(|route| route.redirect.is_none())
    }

    /// Returns true if a route has a health path, which needs [`LEVEL_0_5`](crate::model::LEVEL_0_5).
    #[must_use]
    pub fn has_health_path(&self) -> bool {
        self.routes.iter().any(|route| route.health_path.is_some())
    }

    /// Returns the routes that need a port or a health path which no route of `earlier` has.
    pub fn routes_beyond<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a Route> {
        self.served_routes().filter(|new| {
            !earlier.served_routes().any(|old| {
                old.port == new.port
                    && (new.health_path.is_none() || new.health_request() == old.health_request())
            })
        })
    }
}

impl TaskTemplate {
    /// Returns the time that a task gets to become ready.
    #[must_use]
    pub fn start_time_ms(&self) -> u64 {
        let check = self.container.healthcheck.as_ref();
        START_TIME_MS.saturating_add(check.and_then(|it| it.start_period_ms).unwrap_or(0))
    }
}

impl ClosedPort {
    /// Returns the cause and the cure, as the rest of a sentence about the task.
    #[must_use]
    pub fn text(&self) -> String {
        let (port, open) = (self.port, &self.open_ports);
        if !self.path_failure.is_empty() {
            let failure = inert(&printable_within(&self.path_failure, 200));
            format!("fails the health_path of its route: {failure}")
        } else if self.has_other_address {
            format!(
                "listens on port {port}, but not at its IPv4 address in the network. Let the program listen at 0.0.0.0, \
                 rather than at an address such as 127.0.0.1"
            )
        } else if open.is_empty() {
            format!("has not opened port {port}, or any other")
        } else {
            let others = Vec::from_iter(open.iter().map(ToString::to_string));
            format!(
                "listens on {} {}, not on {port}. Correct the port of the route",
                plural(open.len(), "port", "ports"),
                few(others.iter().map(String::as_str))
            )
        }
    }
}
