//! Finds, creates and removes networks.

use super::cluster::Cluster;
use super::store;
use super::subnets::{self, DEFAULT_SUBNET, Taken};
use super::table::Table;
use super::types::{
    DEFAULT, Driver, NetworkInfo, NetworkSettings, PREDEFINED, SHORT_ID_LEN, UPLINK,
};
use crate::events::Events;
use crate::{Error, Result};
use jiff::Timestamp;
use overlay::{LocalNetworks, NetworkId};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::OnceCell;
use tonic::{Code, transport::Channel};

/// Networks of this node's own containers. Cheap to clone.
#[derive(Clone)]
pub struct Networks(pub(super) Arc<Inner>);

pub(super) struct Inner {
    dir: PathBuf,
    table: Mutex<Table>,
    /// Held while the set of subnets changes.
    changing: tokio::sync::Mutex<()>,
    /// Set at the first start of a container. From then on, the predefined networks keep their subnets.
    pub placed: OnceCell<()>,
    pub local: Arc<LocalNetworks>,
    pub cluster: Cluster,
    pub events: Events,
}

impl Networks {
    /// Reads the stored networks. Changes nothing on the host. `daemon` is a channel to clusterd's own socket.
    pub async fn open(
        state_dir: &Path,
        run_dir: &Path,
        daemon: Channel,
        events: Events,
    ) -> Result<Self> {
        let dir = state_dir.join("networks");
        let predefined = PREDEFINED
            .map(|(name, driver)| NetworkInfo::predefined(name, driver, Timestamp::now()));
        let mut table = Table::default();
        for network in store::load(&dir)?.into_iter().chain(predefined) {
            table.networks.insert(network.name.clone(), network);
        }
        let networks = Self(Arc::new(Inner {
            dir,
            table: Mutex::new(table),
            changing: tokio::sync::Mutex::default(),
            placed: OnceCell::new(),
            local: Arc::new(LocalNetworks::open(run_dir).await?),
            cluster: Cluster::new(daemon),
            events,
        }));
        networks.place_predefined().await?;
        Ok(networks)
    }

    /// Returns the part that the cluster's overlay works with.
    pub fn local(&self) -> Arc<LocalNetworks> {
        self.0.local.clone()
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.0.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns this node's networks, and the cluster's if a manager answers.
    pub async fn list(&self) -> Vec<NetworkInfo> {
        let of_cluster = self.0.cluster.list().await.unwrap_or_default();
        let mut networks = self.table().list();
        networks.extend(of_cluster);
        networks
    }

    /// Finds a network by id, name or the beginning of its id. A local network hides one of the cluster with its name.
    pub async fn find(&self, name_or_id: &str) -> Result<NetworkInfo> {
        self.search(name_or_id, true).await
    }

    /// Does the same as [`Self::find`]. Without `prefers_id`, a name goes before an id that equals it.
    pub(super) async fn search(&self, text: &str, prefers_id: bool) -> Result<NetworkInfo> {
        let text = if text == "default" { DEFAULT } else { text };
        let best = |networks: &[NetworkInfo]| {
            let find = |test: &dyn Fn(&NetworkInfo) -> bool| networks.iter().find(|own| test(own));
            find(&|network| prefers_id && network.id == text)
                .or_else(|| find(&|network| network.name == text))
                .or_else(|| {
                    find(&|network| text.len() >= SHORT_ID_LEN && network.id.starts_with(text))
                })
                .cloned()
        };
        let mut all = self.table().list();
        let may_be_of_cluster = prefers_id && text.parse::<api::model::NetworkId>().is_ok();
        if let Some(network) = best(&all).filter(|_| !may_be_of_cluster) {
            return Ok(network);
        }
        let (of_cluster, doubt) = match self.0.cluster.list().await {
            Err(status) if status.code() == Code::Unavailable => {
                (Vec::new(), format!(" on this node; {}", status.message()))
            }
            listed => (listed.unwrap_or_default(), String::new()),
        };
        all.extend(of_cluster);
        if let Some(network) = best(&all) {
            return Ok(network);
        }
        let mut found = all
            .into_iter()
            .filter(|network| network.id.starts_with(text));
        match (found.next(), found.next()) {
            (Some(network), None) => Ok(network),
            (Some(_), Some(_)) => Err(Error::Invalid(format!(
                "network {text} is ambiguous; use more of its id"
            ))),
            (None, _) => Err(Error::NotFound(format!("network {text} not found{doubt}"))),
        }
    }

    /// Refuses a name that a network of this node or of the cluster has.
    pub async fn check_name(&self, name: &str) -> Result<()> {
        if name == "default" || PREDEFINED.iter().any(|(own, _)| *own == name) {
            return Err(Error::Forbidden(format!(
                "{name} is a pre-defined network and cannot be created"
            )));
        }
        match self.list().await.iter().any(|network| network.name == name) {
            true => Err(Error::Conflict(format!(
                "network with name {name} already exists"
            ))),
            false => Ok(()),
        }
    }

    /// Creates a local network and returns its id. Its bridge comes with the first container.
    pub async fn create(&self, mut settings: NetworkSettings) -> Result<String> {
        let _changing = self.0.changing.lock().await;
        self.check_name(&settings.spec.name).await?;
        let mut taken = self.taken().await?;
        if let Some(subnet) = settings.spec.subnet {
            // Users may take a part of a wider route, such as that of a VPN.
            let own = self.table().subnets();
            taken.retain(|entry| {
                own.contains(entry) || entry.0.prefix_len() >= subnet.prefix_len().min(16)
            });
        }
        let gateway = Some(subnets::gateway(&settings, &taken)?);
        if settings.spec.ipv6 && settings.spec.subnet6.is_none() {
            settings.spec.subnet6 = Some(subnets::local_subnet6(rand::random()));
        }
        let network = NetworkInfo {
            id: data_encoding::HEXLOWER.encode(&rand::random::<[u8; 32]>()),
            name: settings.spec.name.clone(),
            driver: Driver::Bridge,
            created: Timestamp::now(),
            gateway,
            settings,
            in_use: false,
        };
        rpc::blocking(|| store::save(&self.0.dir, &network))?;
        self.table()
            .networks
            .insert(network.name.clone(), network.clone());
        self.publish("create", &network);
        Ok(network.id)
    }

    /// Removes a local network that no running container is on.
    pub async fn remove(&self, network: &NetworkInfo) -> Result<()> {
        let _changing = self.0.changing.lock().await;
        self.take_unused(network)?;
        if let Err(error) = rpc::blocking(|| store::remove(&self.0.dir, network)) {
            self.table()
                .networks
                .insert(network.name.clone(), network.clone());
            return Err(error);
        }
        self.publish("destroy", network);
        Ok(self
            .0
            .local
            .remove_network(&NetworkId::new(&network.id)?)
            .await?)
    }

    fn take_unused(&self, network: &NetworkInfo) -> Result<()> {
        let NetworkInfo { id, name, .. } = network;
        if network.is_predefined() {
            return Err(Error::Forbidden(format!(
                "{name} is a pre-defined network and cannot be removed"
            )));
        }
        let mut table = self.table();
        if table.networks.get(name).is_none_or(|known| known.id != *id) {
            return Err(Error::NotFound(format!("network {name} not found")));
        }
        let users: Vec<_> = table.links_on(id).map(|(user, _)| user).collect();
        if !users.is_empty() {
            return Err(Error::Forbidden(format!(
                "network {name} has active endpoints ({}); stop or disconnect these containers first",
                users.join(", ")
            )));
        }
        table.networks.remove(name);
        Ok(())
    }

    fn publish(&self, action: &str, network: &NetworkInfo) {
        self.0.events.publish(
            "network",
            action,
            &network.id,
            &[("name", &network.name), ("type", network.driver.as_str())],
        );
    }

    async fn taken(&self) -> Result<Taken> {
        let routes = self.0.local.routes().await?;
        let mut taken = self.table().subnets();
        taken.extend(
            routes
                .into_iter()
                .map(|route| (route, "this host's routes".to_owned())),
        );
        Ok(taken)
    }

    /// Gives each predefined network the subnet of its bridge, or else one that is free now.
    pub(super) async fn place_predefined(&self) -> Result<()> {
        let _changing = self.0.changing.lock().await;
        for (name, preferred) in [(DEFAULT, Some(DEFAULT_SUBNET)), (UPLINK, None)] {
            let Some(mut network) = self.table().networks.get(name).cloned() else {
                continue;
            };
            let existing = self.0.local.gateway(&NetworkId::new(&network.id)?).await?;
            let mut taken = self.taken().await?;
            let current = network.gateway.map(|gateway| gateway.trunc());
            // The first entry with the subnet is the network itself.
            if let Some(own) = taken
                .iter()
                .position(|(subnet, _)| Some(*subnet) == current)
            {
                taken.remove(own);
            }
            network.gateway = existing.or_else(|| subnets::free(current.or(preferred), &taken));
            self.table().networks.insert(name.to_owned(), network);
        }
        Ok(())
    }
}
