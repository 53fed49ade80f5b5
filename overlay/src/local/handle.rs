//! The public calls for the networks of a node's own containers.

use super::{
    host::Host,
    keys, ports,
    registry::{Guest, Registry},
    sandbox::Sandbox,
};
use crate::{
    ContainerLink, ContainerNet, Error, NetworkId, PortBinding, Result, TaskId, View,
    dns::{upstream::Upstream, zone},
    linux::{Deletions, Ns, PortReservation, Rtnl, address_of, blocking, host_routes, mounted_ids},
    network_companion::{NetworkCompanion, Resolver, ResolverOf, saved_names},
    plan::{GATEWAY_BRIDGE, local_bridge},
};
use ipnet::Ipv4Net;
use message::Command;
use std::{
    collections::BTreeMap,
    fs, io,
    net::Ipv4Addr,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::sync::{Mutex, watch};

/// Prefix of the mount points of containers' namespaces; the id follows.
const PREFIX: &str = "c-";
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Maximum wait for the overlay to link a container to its networks.
const OVERLAY_TIMEOUT: Duration = Duration::from_secs(20);

/// Networking of a node's own containers. Calls for different containers may run concurrently.
///
/// Order at start: [`open`](Self::open), [`adopt`](Self::adopt) for each container that still runs,
/// [`finish_adoption`](Self::finish_adoption).
#[derive(Debug)]
pub struct LocalNetworks {
    /// Folder with the namespace and the settings of each container.
    dir: PathBuf,
    host: Host,
    pub(crate) companion: Arc<NetworkCompanion>,
    pub(crate) registry: Registry,
    sandboxes: Mutex<BTreeMap<TaskId, Sandbox>>,
    /// Held from the check of a container's ports until they are in the registry.
    reserving: Mutex<()>,
}

impl LocalNetworks {
    /// Changes nothing on the host. The calling thread must be in the host's network namespace.
    ///
    /// # Errors
    /// If the process lacks the privileges.
    pub async fn open(run_dir: &Path) -> Result<Self> {
        let host = Host::open(run_dir)?;
        let registry = Registry::new(Upstream::new(RESOLV_CONF.into(), host.thread.clone()));
        // Containers on overlay networks keep the cluster's names until the overlay has a view.
        let zones = zone::zones(&saved_names::load(run_dir), None);
        registry.set_overlay(Arc::new(zones), BTreeMap::new());
        Ok(Self {
            dir: run_dir.join("sandboxes"),
            companion: Arc::new(NetworkCompanion::open(host.ns.clone(), run_dir).await),
            registry,
            host,
            sandboxes: Mutex::default(),
            reserving: Mutex::default(),
        })
    }

    /// Returns the mount point of a container's namespace.
    #[must_use]
    pub fn netns(&self, id: &TaskId) -> PathBuf {
        self.dir.join(format!("{PREFIX}{id}"))
    }

    /// Subscribes to this node's advertise address and its view of the overlay networks. Absent outside a cluster.
    #[must_use]
    pub fn watch_view(&self) -> watch::Receiver<Option<(Ipv4Addr, Arc<View>)>> {
        self.registry.view.subscribe()
    }

    /// Returns the subnets that the host routes, without the default route.
    ///
    /// # Errors
    /// If netlink fails.
    pub async fn routes(&self) -> Result<Vec<Ipv4Net>> {
        let mut routes = host_routes(&self.host.rtnl).await?;
        routes.extend(
            address_of(&self.host.rtnl, GATEWAY_BRIDGE)
                .await?
                .map(|addr| addr.trunc()),
        );
        // VPNs replace the default route with two halves.
        routes.retain(|route| route.prefix_len() > 1);
        Ok(routes)
    }

    /// Returns the address of a network's bridge, if that exists.
    ///
    /// # Errors
    /// If netlink fails.
    pub async fn gateway(&self, network: &NetworkId) -> Result<Option<Ipv4Net>> {
        address_of(&self.host.rtnl, &local_bridge(network)).await
    }

    /// Creates a container's namespace, links and ports, and writes the chosen ports to `net`. Returns the resolver's
    /// sockets for the container's shim.
    ///
    /// # Errors
    /// A port in use, or a refusal by the kernel. The caller has to [`detach`](Self::detach) then.
    pub async fn attach(&self, net: &mut ContainerNet) -> Result<Vec<OwnedFd>> {
        fs::create_dir_all(&self.dir)
            .map_err(Error::io(format!("creating {}", self.dir.display())))?;
        if self.host.mtu() == 0 || self.registry.containers().is_empty() {
            self.host.read_mtu().await?;
        }
        let ports = self.reserve_ports(net).await?;
        let path = self.netns(&net.id);
        let (mut sandbox, rtnl) = blocking(move || Sandbox::create(&path)).await?;
        sandbox.ports = ports;
        let fds = sandbox.sockets.duplicate()?;
        let applied = self.apply(&mut sandbox, &rtnl, &[], net).await;
        self.sandboxes.lock().await.insert(net.id.clone(), sandbox);
        applied.map(|()| fds)
    }

    /// Changes the links and names of an attached container from `old` to `net`. Both must have the same ports.
    ///
    /// # Errors
    /// A refusal by the kernel. The container has its earlier settings then.
    pub async fn update(&self, old: &ContainerNet, net: &ContainerNet) -> Result<()> {
        let rtnl = Rtnl::open(&Ns::open(&self.netns(&net.id))?)?;
        let sandbox = self.sandboxes.lock().await.remove(&net.id);
        let mut sandbox = sandbox.ok_or_else(|| Error::Busy(net.id.clone()))?;
        let applied = self.apply(&mut sandbox, &rtnl, &old.links, net).await;
        if applied.is_err()
            && let Err(error) = self.apply(&mut sandbox, &rtnl, &net.links, old).await
        {
            tracing::warn!(%error, container = old.name, "can't undo a failed change of networks");
        }
        self.sandboxes.lock().await.insert(net.id.clone(), sandbox);
        applied
    }

    /// Removes a container's names, ports and namespace. The kernel removes the links later. Succeeds if there are none.
    ///
    /// # Errors
    /// Everything that couldn't be removed.
    pub async fn detach(&self, id: &TaskId) -> Result<()> {
        let net = self.registry.set(id, None);
        self.companion
            .retain(|key| keys::container(key) != Some(id.as_str()));
        self.registry
            .guests
            .send_if_modified(|guests| guests.remove(id).is_some());
        let sandbox = self.sandboxes.lock().await.remove(id);
        if let Some(mut sandbox) = sandbox {
            sandbox.stop_resolver().await;
            support::task::spawn_blocking(move || drop(sandbox.sockets));
        }
        let mut errors = Vec::new();
        if net.is_some_and(|net| !net.ports.is_empty()) {
            errors.extend(self.host.sync(&self.registry).await.err());
        }
        let path = self.netns(id);
        // Missing if the container wasn't attached.
        let _ = fs::remove_file(path.with_extension("json"));
        errors.extend(blocking(move || Ns::unmount(&path)).await.err());
        Error::all(errors)
    }

    /// Takes over a container that kept running while the daemon was down, and returns its settings.
    ///
    /// # Errors
    /// If its namespace or its settings are gone.
    pub async fn adopt(&self, id: &TaskId, dns_fds: Vec<OwnedFd>) -> Result<ContainerNet> {
        let path = self.netns(id).with_extension("json");
        let read = || io::Result::Ok(serde_json::from_slice(&fs::read(&path)?)?);
        let mut net: ContainerNet =
            read().map_err(Error::io(format!("reading {}", path.display())))?;
        let dns_fds = match dns_fds.is_empty() {
            true => self.companion.sockets(&keys::resolver(id)),
            false => dns_fds,
        };
        let mut sandbox = Sandbox::open(&self.netns(id), dns_fds)?;
        for port in &mut net.ports {
            match ports::hold(&self.host.thread, &self.companion, id, port).await {
                Ok(held) => sandbox.ports.push(held),
                // The host's rules lead the port to the container, even if another program has bound it.
                Err(error) => tracing::warn!(%error, "can't reserve an adopted container's port"),
            }
        }
        let shared = Arc::new(net.clone());
        self.registry.set(id, Some(shared.clone()));
        self.set_guest(&shared, &sandbox.ns);
        self.sandboxes.lock().await.insert(id.clone(), sandbox);
        Ok(net)
    }

    /// Starts the adopted containers' resolvers, now that all names are known, and removes what belongs to no container.
    ///
    /// # Errors
    /// Everything that couldn't be started or removed.
    pub async fn finish_adoption(&self) -> Result<()> {
        let mut errors = Vec::new();
        let containers = self.registry.containers();
        for net in &containers {
            if let Some(sandbox) = self.sandboxes.lock().await.get_mut(&net.id) {
                errors.extend(self.start_resolver(sandbox, net).await.err());
            }
        }
        let is_adopted = |id: &str| containers.iter().any(|net| net.id.as_str() == id);
        self.companion
            .retain(|key| keys::container(key).is_none_or(is_adopted));
        // The folder is missing before the first container.
        for name in mounted_ids(&self.dir, PREFIX).unwrap_or_default() {
            if let Ok(id) = TaskId::new(name)
                && containers.iter().all(|net| net.id != id)
            {
                errors.extend(self.detach(&id).await.err());
            }
        }
        errors.extend(self.remove_unused().await.err());
        errors.extend(self.follow_mtu().await.err());
        Error::all(errors)
    }

    /// Calls [`resync`](Self::resync) at this interval, and whenever rules of the host are deleted. Never returns.
    pub async fn keep_repaired(&self, interval: Duration) {
        let mut deletions = Deletions::watch(&self.host.ns)
            .inspect_err(
                |error| tracing::warn!(%error, "deleted rules are only repaired periodically"),
            )
            .ok();
        loop {
            let rules_deleted = async {
                let deletions = deletions.as_mut()?;
                while !deletions.next().await.rules {}
                Some(())
            };
            tokio::select! {
                Some(()) = rules_deleted => {}
                () = tokio::time::sleep(interval) => {}
            }
            if let Err(error) = self.resync().await {
                tracing::warn!(%error, "can't repair the local networks; retrying");
            }
        }
    }

    /// Repairs the host's rules, follows its MTU, and removes links that have outlived their containers.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub async fn resync(&self) -> Result<()> {
        if self.host.has_bridges().await || !self.registry.containers().is_empty() {
            self.host.sweep(&self.registry, |_| true).await?;
            self.host.open_firewalls().await?;
            self.follow_mtu().await?;
        }
        Ok(())
    }

    /// Changes the MTU of running containers with that of the host, because a bridge drops frames between different ones.
    async fn follow_mtu(&self) -> Result<()> {
        let mut errors = Vec::new();
        if self.host.read_mtu().await? {
            for net in self.registry.containers() {
                if let Some(sandbox) = self.sandboxes.lock().await.get(&net.id) {
                    errors.extend(sandbox.follow_mtu(&self.host, &net).await.err());
                }
            }
        }
        Error::all(errors)
    }

    /// Sets the advertise address of a node behind 1:1 NAT.
    pub(crate) async fn set_nat_addr(&self, addr: Option<Ipv4Addr>) -> Result<()> {
        if self.registry.nat_addr.send_replace(addr) != addr && self.host.has_bridges().await {
            self.host.sync(&self.registry).await?;
        }
        Ok(())
    }

    /// Removes the bridge and the rules of a network without containers.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub async fn remove_network(&self, network: &NetworkId) -> Result<()> {
        self.host.sweep(&self.registry, |id| id != network).await
    }

    /// Removes all bridges without containers. Returns true if others remain.
    pub(crate) async fn remove_unused(&self) -> Result<bool> {
        self.host.sweep(&self.registry, |_| false).await?;
        Ok(self.host.has_bridges().await)
    }

    async fn reserve_ports(&self, net: &mut ContainerNet) -> Result<Vec<PortReservation>> {
        let mut held = Vec::new();
        let wanted = std::mem::take(&mut net.ports);
        if wanted.is_empty() {
            return Ok(held);
        }
        if wanted.iter().any(|port| port.host_addr.is_some()) {
            // The address may be that of a bridge which doesn't exist yet.
            self.registry.set(&net.id, Some(Arc::new(net.clone())));
            self.host.sync(&self.registry).await?;
        }
        let _reserving = self.reserving.lock().await;
        for mut port in wanted {
            let last = port.host_port_last.take().unwrap_or(port.host_port);
            held.push(loop {
                match self.reserve_port(net, &mut port).await {
                    Err(Error::PortTaken { .. }) if port.host_port < last => port.host_port += 1,
                    reserved => break reserved?,
                }
            });
            net.ports.push(port);
        }
        self.registry.set(&net.id, Some(Arc::new(net.clone())));
        Ok(held)
    }

    async fn reserve_port(
        &self,
        net: &ContainerNet,
        port: &mut PortBinding,
    ) -> Result<PortReservation> {
        let is_repeated = net.ports.iter().any(|own| own.collides_with(port));
        let own = is_repeated.then(|| "another port of this container".to_owned());
        if let Some(holder) = own.or_else(|| self.registry.port_holder(port)) {
            return Err(Error::PortTaken {
                protocol: port.protocol,
                port: port.host_port,
                holder,
            });
        }
        ports::hold(&self.host.thread, &self.companion, &net.id, port).await
    }

    async fn apply(
        &self,
        sandbox: &mut Sandbox,
        rtnl: &Rtnl,
        old: &[ContainerLink],
        net: &ContainerNet,
    ) -> Result<()> {
        let net = Arc::new(net.clone());
        self.registry.set(&net.id, Some(net.clone()));
        self.host.sync(&self.registry).await?;
        self.set_guest(&net, &sandbox.ns);
        sandbox.set_links(&self.host, rtnl, old, &net).await?;
        self.start_resolver(sandbox, &net).await?;
        if net
            .overlay_links()
            .any(|link| old.iter().all(|known| known.network.id != link.network.id))
        {
            self.wait_for_overlay(&net).await?;
        }
        let path = self.netns(&net.id).with_extension("json");
        let save = || {
            support::atomic_file::Options::UNTIL_REBOOT.write(&path, &serde_json::to_vec(&*net)?)
        };
        save().map_err(Error::io(format!("writing {}", path.display())))
    }

    async fn start_resolver(&self, sandbox: &mut Sandbox, net: &Arc<ContainerNet>) -> Result<()> {
        sandbox.start_resolver(net, &self.registry.dns).await?;
        let resolver = Resolver {
            of: ResolverOf::Container(net.clone()),
            netns: self.netns(&net.id),
            resolv_conf: RESOLV_CONF.into(),
        };
        self.companion
            .put_resolver(keys::resolver(&net.id), resolver, &sandbox.sockets)
    }

    /// A container stays a guest after its last overlay network, so that the overlay removes its virtual addresses.
    fn set_guest(&self, net: &Arc<ContainerNet>, ns: &Ns) {
        self.registry.guests.send_if_modified(|guests| {
            let is_guest = guests.contains_key(&net.id) || net.overlay_links().next().is_some();
            if is_guest {
                guests.insert(
                    net.id.clone(),
                    Guest {
                        net: net.clone(),
                        ns: ns.clone(),
                    },
                );
            }
            is_guest
        });
    }

    async fn wait_for_overlay(&self, net: &Arc<ContainerNet>) -> Result<()> {
        let mut results = self.registry.guest_results.subscribe();
        let mut result = Err(format!(
            "the managers have not sent them to this node; see {}",
            Command::status()
        ));
        let done = results.wait_for(|results| {
            let own = results.get(&net.id).filter(|(of, _)| Arc::ptr_eq(of, net));
            own.inspect(|(_, own)| result.clone_from(own)).is_some()
        });
        // After the timeout, the result is still the error above.
        let _ = tokio::time::timeout(OVERLAY_TIMEOUT, done).await;
        result.map_err(Error::CantJoin)
    }
}
