//! Bridges and rules of the local networks, in the host's namespace.

use super::registry::Registry;
use crate::{
    NetworkId, Result, Segment,
    linux::{
        HostThread, IpForwarding, Ns, Rtnl, blocking, create_local_bridge, default_route_mtu,
        delete_link, has_local_rules, link_exists, local_link_names, open_firewalls,
        set_local_rules, set_sysctl,
    },
    plan::{GATEWAY_BRIDGE, LocalRules, local_bridge, local_veth},
};
use message::Message;
use std::{
    collections::BTreeSet,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};
use tokio::sync::Mutex;

/// Largest MTU of a network that sets none, in bytes.
const MTU_MAX: u32 = 1500;

#[derive(Debug)]
pub(super) struct Host {
    pub ns: Ns,
    forwarding: IpForwarding,
    /// MTU of the networks that set none, in bytes; 0 before it is read.
    mtu: AtomicU32,
    pub rtnl: Rtnl,
    pub thread: Arc<HostThread>,
    /// Rules in effect; absent if unknown. Callers that wait for the lock share the next transaction.
    applied: Mutex<Option<LocalRules>>,
}

impl Host {
    /// Connects to the calling thread's namespace.
    pub fn open(run_dir: &Path) -> Result<Self> {
        let ns = Ns::current()?;
        Ok(Self {
            rtnl: Rtnl::open(&ns)?,
            thread: Arc::new(HostThread::start(ns.clone())?),
            applied: Mutex::default(),
            forwarding: IpForwarding::new(ns.clone(), run_dir),
            mtu: AtomicU32::default(),
            ns,
        })
    }

    /// Returns the MTU in bytes of the networks that set none.
    pub fn mtu(&self) -> u32 {
        self.mtu.load(Ordering::Relaxed)
    }

    /// Reads the MTU of the host's way to the outside. Returns true if it has changed.
    pub async fn read_mtu(&self) -> Result<bool> {
        let mtu = default_route_mtu(&self.rtnl).await?;
        let mtu = mtu.map_or(MTU_MAX, |mtu| mtu.min(MTU_MAX));
        Ok(self.mtu.swap(mtu, Ordering::Relaxed) != mtu)
    }

    /// Applies the bridges and ports of all containers. Unused bridges stay, so that the next container starts sooner.
    pub async fn sync(&self, registry: &Registry) -> Result<()> {
        self.apply(&mut *self.applied.lock().await, registry, |_| true)
            .await
    }

    /// Like [`Self::sync`], but also repairs the table, and removes leftover links and the unused bridges that fail `keep`.
    pub async fn sweep(
        &self,
        registry: &Registry,
        keep: impl Fn(&NetworkId) -> bool,
    ) -> Result<()> {
        let mut applied = self.applied.lock().await;
        let existing = local_link_names(&self.rtnl).await?;
        if existing.is_empty() && applied.is_none() && registry.containers().is_empty() {
            return Ok(());
        }
        if let Some(rules) = applied.clone() {
            let ns = self.ns.clone();
            if !blocking(move || has_local_rules(&ns, &rules)).await? {
                *applied = None;
            }
        }
        self.apply(&mut applied, registry, keep).await?;
        let networks = applied.iter().flat_map(|rules| &rules.networks);
        let mut wanted: BTreeSet<_> = networks.map(|network| local_bridge(&network.id)).collect();
        for container in registry.containers() {
            wanted.extend(container.local_links().map(|link| local_veth(link.addr)));
        }
        for name in existing.iter().filter(|name| !wanted.contains(*name)) {
            delete_link(&self.rtnl, name).await?;
        }
        let forwarding = self.forwarding.clone();
        if !wanted.is_empty() {
            blocking(move || forwarding.enable()).await?;
        } else if !link_exists(&self.rtnl, GATEWAY_BRIDGE).await? {
            blocking(move || forwarding.restore()).await?;
        }
        Ok(())
    }

    pub async fn has_bridges(&self) -> bool {
        self.applied
            .lock()
            .await
            .as_ref()
            .is_some_and(|rules| !rules.networks.is_empty())
    }

    /// Has other firewalls accept containers' packets. Returns warnings about those that don't.
    pub async fn open_firewalls(&self) -> Result<Vec<Message>> {
        let ns = self.ns.clone();
        blocking(move || open_firewalls(&ns)).await
    }

    /// Lets connections from 127.0.0.1 use a link, and keeps containers from reaching the host over IPv6.
    pub async fn configure_link(&self, name: String) -> Result<()> {
        self.thread
            .run(move || {
                set_sysctl(&format!("ipv4/conf/{name}/route_localnet"), "1");
                set_sysctl(&format!("ipv6/conf/{name}/disable_ipv6"), "1");
            })
            .await
    }

    async fn apply(
        &self,
        applied: &mut Option<LocalRules>,
        registry: &Registry,
        keep: impl Fn(&NetworkId) -> bool,
    ) -> Result<()> {
        let known = applied
            .as_ref()
            .map(|rules| rules.networks.clone())
            .unwrap_or_default();
        let mut rules = LocalRules {
            nat_addr: *registry.nat_addr.borrow(),
            ..LocalRules::default()
        };
        rules
            .networks
            .extend(known.iter().filter(|network| keep(&network.id)).cloned());
        for container in registry.containers() {
            rules.add(&container);
        }
        if applied.as_ref() == Some(&rules) {
            return Ok(());
        }
        for network in rules.networks.difference(&known) {
            self.create_bridge(network).await?;
        }
        if known.is_empty() && !rules.networks.is_empty() {
            let forwarding = self.forwarding.clone();
            blocking(move || forwarding.enable()).await?;
            for problem in self.open_firewalls().await? {
                tracing::warn!("{problem}");
            }
        }
        let (ns, old) = (self.ns.clone(), applied.take());
        *applied = Some(
            blocking(move || set_local_rules(&ns, old.as_ref(), &rules).map(|()| rules)).await?,
        );
        Ok(())
    }

    async fn create_bridge(&self, network: &Segment) -> Result<()> {
        let name = local_bridge(&network.id);
        create_local_bridge(&self.rtnl, &name, network.gateway).await?;
        self.configure_link(name).await
    }
}
