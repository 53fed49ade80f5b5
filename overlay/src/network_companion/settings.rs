//! Settings of the companion's entries. A later release reads them, so they only grow by optional fields.

use crate::{
    ContainerNet, Result, TaskNet, View,
    dns::{upstream::Forwarding, zone::Client},
    ipv6_ports::Target,
    linux::Ns,
};
use serde::{Deserialize, Serialize};
use std::{path::PathBuf, sync::Arc};

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Settings {
    /// For one socket, bound to the port.
    Port(Target),
    /// For the sockets of [`ResolverSockets`](crate::linux::ResolverSockets).
    Resolver(Resolver),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Resolver {
    pub of: ResolverOf,
    /// Mount point of the container's namespace.
    pub netns: PathBuf,
    /// The host's `resolv.conf`.
    pub resolv_conf: PathBuf,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum ResolverOf {
    Task(Arc<TaskNet>),
    Container(Arc<ContainerNet>),
}

impl Resolver {
    pub(super) fn client(&self, view: &View) -> Client {
        match &self.of {
            ResolverOf::Task(task) => Client::new(task, view),
            ResolverOf::Container(net) => Client::of_container(net),
        }
    }

    pub(super) fn forwarding(&self, view: &View) -> Result<Forwarding> {
        let ns = Ns::open(&self.netns)?;
        Ok(match &self.of {
            // Without its networks, it is unknown if a task may reach the outside.
            ResolverOf::Task(task)
                if task
                    .networks
                    .iter()
                    .any(|a| !view.networks.contains_key(&a.network)) =>
            {
                return Err(crate::Error::UnknownTask(task.id.clone()));
            }
            ResolverOf::Task(task) => Forwarding::of_task(task, view, ns),
            ResolverOf::Container(net) => Forwarding::of_container(net, ns),
        })
    }
}
