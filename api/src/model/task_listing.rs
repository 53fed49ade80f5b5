//! The names and ports with which a task appears among the containers of its node.

use super::{IngressPort, Protocol, ServiceSpec, ServiceStop};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// Properties of a task that can change while it runs, for its node's list of containers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct TaskListing {
    /// Absent unless the service comes from a Compose file.
    pub compose: Option<ComposeContainer>,
    /// Ports of the Compose key `expose`.
    pub exposed: Vec<ExposedPorts>,
    /// Ports of both modes that lead to the task.
    pub published: Vec<IngressPort>,
    /// Present if the task ends because a user has stopped its service.
    pub stop: Option<ServiceStop>,
}

/// A task as Docker Compose would name its container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct ComposeContainer {
    /// Name of the stack.
    pub project: String,
    /// Key of the service in its file.
    pub service: String,
    /// Number of the replica, from 1.
    pub number: u32,
    /// The service's `container_name`, or else `PROJECT-SERVICE-NUMBER`.
    pub name: String,
    /// The service has one replica and is no job, so the container stands for the whole service.
    pub is_only: bool,
}

/// A range of a container's ports that is listed, but not published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct ExposedPorts {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Lowest port of the range.
    #[proto(with = port)]
    pub first: u16,
    /// Highest port of the range.
    #[proto(with = port)]
    pub last: u16,
}

impl ServiceSpec {
    /// Returns the container of a slot as Docker Compose would name it, or `None` outside of a stack.
    #[must_use]
    pub fn compose_container(&self, slot: u32) -> Option<ComposeContainer> {
        let project = self.stack.as_deref()?;
        let service = self.name.strip_prefix(project)?.strip_prefix('_')?;
        let is_single = self.mode.replicas() == Some(1);
        // Scaling down may leave any slot.
        let number = if is_single { 1 } else { slot };
        let name = match &self.container_name {
            Some(name) => name.clone(),
            None => format!("{project}-{service}-{number}"),
        };
        Some(ComposeContainer {
            project: project.to_owned(),
            service: service.to_owned(),
            number,
            name,
            is_only: is_single && !self.job,
        })
    }

    /// Returns true if a container's name stands for the whole service. That is its `container_name`, or the name that Compose
    /// gives a single replica.
    #[must_use]
    pub fn has_container_name(&self, name: &str) -> bool {
        (self.container_name.is_some() || self.mode.replicas() == Some(1))
            && self
                .compose_container(1)
                .is_some_and(|container| container.name == name)
    }
}
