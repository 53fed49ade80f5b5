//! Changes of an existing container: name, limits, restart policy and networks.

use super::create::{free_name, validate};
use crate::networks::EndpointRequest;
use crate::record::{Config, Link, NetworkMode, Record};
use crate::{Container, Engine, Error, Result};
use agent::shared::{LaunchError, cgroup_limits};

impl Engine {
    pub async fn rename(&self, container: &Container, name: &str) -> Result<()> {
        let _lock = container.lock_own().await?;
        let before = container.record();
        {
            let table = self.table();
            let name = free_name(&table, name)?;
            container.change(|record| record.name = name);
        }
        container.save().await?;
        self.publish(
            container,
            "rename",
            &[("oldName", &format!("/{}", before.name))],
        );
        self.set_endpoints(container, before.config.endpoints.clone())
            .await
    }

    /// Changes limits or the restart policy, with effect at once.
    pub async fn update(
        &self,
        container: &Container,
        change: impl FnOnce(&mut Config),
    ) -> Result<()> {
        let _lock = container.lock_own().await?;
        let mut changed = Record::clone(&container.record());
        change(&mut changed.config);
        validate(&changed)?;
        if changed.state.status.has_process() {
            let before = container.record();
            let (old, new) = (
                &before.config.spec.resources,
                &changed.config.spec.resources,
            );
            let mut limits = cgroup_limits(new).map_err(LaunchError::from)?;
            // The cgroup keeps a limit that is absent, and drops a negative one.
            if old.pids_max.is_some() && new.pids_max.is_none() {
                limits.pids_mut().get_or_insert_default().set_limit(-1);
            }
            if old.nano_cpus_max.is_some() && new.nano_cpus_max.is_none() {
                limits.cpu_mut().get_or_insert_default().set_quota(Some(-1));
            }
            self.runtime().set_limits(&container.id, limits).await?;
        }
        container.change(|record| record.config = changed.config);
        self.publish(container, "update", &[]);
        container.save().await
    }

    /// Adds a network to a container. The links take effect at its next start.
    pub async fn connect(
        &self,
        container: &Container,
        mut endpoint: EndpointRequest,
        links: Vec<Link>,
    ) -> Result<()> {
        let found = self.networks().find(&endpoint.network).await?;
        endpoint.network.clone_from(&found.name);
        let _lock = container.lock_own().await?;
        let record = container.record();
        let (name, network) = (&record.name, endpoint.network.as_str());
        if record.config.network != NetworkMode::Own || ["host", "none"].contains(&network) {
            return Err(Error::Invalid(format!(
                "can't connect {name} to {network}: host, none and container:NAME exclude other networks; create the container anew"
            )));
        }
        let mut endpoints = record.config.endpoints.clone();
        match endpoints.iter_mut().find(|own| own.network == network) {
            Some(_) if record.state.status.has_process() => {
                return Err(Error::Forbidden(format!(
                    "endpoint with name {name} already exists in network {network}"
                )));
            }
            Some(own) => *own = endpoint,
            None => endpoints.push(endpoint),
        }
        container.change(|record| {
            record.config.network_ids.insert(found.name, found.id);
            record.config.links.extend(links);
        });
        self.set_endpoints(container, endpoints).await
    }

    /// Removes a network from a container. The network need not exist any more.
    pub async fn disconnect(&self, container: &Container, network: &str) -> Result<()> {
        let found = self.networks().find(network).await;
        let network = found.as_ref().map_or(network, |found| &found.name);
        let _lock = container.lock_own().await?;
        let record = container.record();
        let mut endpoints = record.config.endpoints.clone();
        endpoints.retain(|own| own.network != network);
        if endpoints.len() == record.config.endpoints.len() {
            return Err(Error::Conflict(format!(
                "container {} is not connected to network {}",
                record.name, found?.name
            )));
        }
        self.set_endpoints(container, endpoints).await
    }

    async fn set_endpoints(
        &self,
        container: &Container,
        endpoints: Vec<EndpointRequest>,
    ) -> Result<()> {
        let record = container.record();
        let mut request = record.attach_request();
        request.endpoints = endpoints;
        let sandbox = match record.state.sandbox {
            Some(_) => Some(self.networks().update(&request).await?),
            None => None,
        };
        container.change(|record| {
            record.config.endpoints = request.endpoints;
            record.state.sandbox = sandbox;
        });
        container.save().await
    }
}
