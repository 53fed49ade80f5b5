//! Attaches, changes, detaches and adopts the networks of containers. Calls for one container must not overlap.

use super::handle::Networks;
use super::table::WantedLink;
use super::types::{AttachRequest, Driver, NetworkSettings, Sandbox, UPLINK};
use crate::{Error, Result};
use overlay::{ContainerLink, ContainerNet, TaskId};
use std::cmp::Reverse;
use std::os::fd::OwnedFd;
use std::time::Duration;

/// Interval between two checks of the host's rules.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);

impl Networks {
    /// Creates a container's network, or changes nothing. Also returns descriptors that the container's shim must hold.
    pub async fn attach(&self, request: &AttachRequest) -> Result<(Sandbox, Vec<OwnedFd>)> {
        let mut net = ContainerNet {
            id: endpoint_id(&request.id)?,
            name: request.name.clone(),
            hostname: request.hostname.clone(),
            links: Vec::new(),
            ports: request.ports.clone(),
            dns_servers: request.dns_servers.clone(),
        };
        for port in &mut net.ports {
            port.host_addr = port.host_addr.filter(|addr| !addr.is_unspecified());
        }
        if self.table().attached.contains_key(&net.id) {
            self.detach(&request.id).await?;
        }
        let attached = async {
            self.plan_links(request, &mut net).await?;
            if !net.ports.is_empty() && !net.links.is_empty() && net.uplink().is_none() {
                return Err(Error::Invalid("a container with only internal overlay networks can't publish ports; add another network".into()));
            }
            Ok(self.0.local.attach(&mut net).await?)
        };
        match attached.await {
            Ok(fds) => Ok((self.record(&request.id, &[], net), fds)),
            Err(error) => {
                if let Err(error) = self.release(&net.id).await {
                    tracing::warn!(%error, container = request.name, "can't undo a failed attachment");
                }
                Err(error)
            }
        }
    }

    /// Applies other networks and names to a running container, or changes nothing. Its ports stay.
    pub async fn update(&self, request: &AttachRequest) -> Result<Sandbox> {
        let id = endpoint_id(&request.id)?;
        let old = self.table().attached.get(&id).cloned();
        let old = old.ok_or_else(|| {
            Error::Conflict(format!(
                "container {} has no network; restart it",
                request.name
            ))
        })?;
        let mut net = ContainerNet {
            name: request.name.clone(),
            ..old.clone()
        };
        let updated: Result<()> = async {
            self.plan_links(request, &mut net).await?;
            Ok(self.0.local.update(&old, &net).await?)
        }
        .await;
        if updated.is_err() {
            net = old.clone();
        }
        self.0.cluster.commit(&id, Some(&net)).await;
        let sandbox = self.record(&request.id, &old.links, net);
        updated.map(|()| sandbox)
    }

    /// Frees a container's addresses, names and ports. Succeeds if it has none.
    pub async fn detach(&self, container_id: &str) -> Result<()> {
        if let Some(net) = self.release(&endpoint_id(container_id)?).await? {
            self.publish_links("disconnect", container_id, &net.links, &[]);
        }
        Ok(())
    }

    /// Takes over the network of a container that kept running while the daemon was down.
    pub async fn adopt(&self, container_id: &str, fds: Vec<OwnedFd>) -> Result<()> {
        let id = endpoint_id(container_id)?;
        let net = self.0.local.adopt(&id, fds).await?;
        self.0.cluster.record(&id, Some(&net));
        self.table().attached.insert(id, net);
        Ok(())
    }

    /// Removes what belongs to no adopted container, and starts the periodic repairs. Call it once.
    pub async fn finish_adoption(&self) {
        if let Err(error) = self.0.local.finish_adoption().await {
            tracing::error!(%error, "can't take over the local networks");
        }
        let inner = self.0.clone();
        support::task::spawn(
            async move { inner.cluster.reconcile(inner.local.watch_view()).await },
        );
        let local = self.local();
        support::task::spawn(async move { local.keep_repaired(RESYNC_INTERVAL).await });
    }

    /// Gives `net` the requested links, and holds their addresses. Networks that it has already need no manager.
    async fn plan_links(&self, request: &AttachRequest, net: &mut ContainerNet) -> Result<()> {
        self.0
            .placed
            .get_or_try_init(|| self.place_predefined())
            .await?;
        let mut wanted = Vec::new();
        let mut endpoints: Vec<_> = request.endpoints.iter().collect();
        // The first local link gets the default route.
        endpoints.sort_by_key(|endpoint| Reverse(endpoint.options.gateway_priority));
        for endpoint in endpoints {
            let text = endpoint.network.as_str();
            let joined = net.links.iter().find(|link| link.network.name == text);
            let (network, settings) = match joined {
                Some(link) => (link.network.clone(), NetworkSettings::default()),
                None => {
                    // A container stores the names of its networks.
                    let found = self.search(text, false).await?;
                    (found.segment()?, found.settings)
                }
            };
            wanted.push(WantedLink {
                network,
                addr: endpoint.addr,
                names: request.names(endpoint),
                options: endpoint.options.clone(),
                settings,
            });
        }
        self.0.cluster.claim(&net.id, &mut wanted).await?;
        self.table().connect(net, wanted)
    }

    fn record(&self, container_id: &str, old: &[ContainerLink], net: ContainerNet) -> Sandbox {
        self.publish_links("disconnect", container_id, old, &net.links);
        self.publish_links("connect", container_id, &net.links, old);
        let sandbox = Sandbox::new(self.0.local.netns(&net.id), &net);
        self.table().attached.insert(net.id.clone(), net);
        sandbox
    }

    async fn release(&self, id: &TaskId) -> Result<Option<ContainerNet>> {
        let detached = self.0.local.detach(id).await;
        let net = self.table().release(id);
        self.0.cluster.commit(id, None).await;
        Ok(detached.map(|()| net)?)
    }

    /// Publishes an event for each network that is in `links` and not in `except`.
    fn publish_links(
        &self,
        action: &str,
        container_id: &str,
        links: &[ContainerLink],
        except: &[ContainerLink],
    ) {
        for link in links {
            let network = &link.network;
            if network.name != UPLINK && except.iter().all(|other| other.network.id != network.id) {
                let driver = if link.is_local() {
                    Driver::Bridge
                } else {
                    Driver::Overlay
                };
                self.0.events.publish(
                    "network",
                    action,
                    network.id.as_str(),
                    &[
                        ("container", container_id),
                        ("name", &network.name),
                        ("type", driver.as_str()),
                    ],
                );
            }
        }
    }
}

/// Returns the first 128 bits of a container's id, written like the id of a task.
fn endpoint_id(container_id: &str) -> Result<TaskId> {
    let bits = container_id
        .get(..32)
        .and_then(|hex| u128::from_str_radix(hex, 16).ok());
    let bits =
        bits.ok_or_else(|| Error::Invalid(format!("{container_id} is not the id of a container")))?;
    Ok(TaskId::new(api::model::TaskId(bits).to_string())?)
}
