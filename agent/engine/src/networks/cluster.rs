//! The cluster's networks, and the addresses that this node's containers claim on them.
//!
//! Each call to the managers lists all claims of the node, so the next call repairs a lost one.

use super::subnets::default_gateway;
use super::table::WantedLink;
use super::types::{Driver, NetworkInfo, NetworkSettings};
use crate::{Error, Result};
use api::proto::{
    AddressClaim, ClaimAddressesRequest, ListNetworksRequest, NetworkRow,
    control_client::ControlClient,
};
use api::{convert, model};
use jiff::Timestamp;
use overlay::{ContainerNet, NetworkId, SegmentKind, TaskId, View};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tonic::{Request, Status, metadata::MetadataValue, transport::Channel};

/// Wait for a leader in calls that can do without one.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum duration of any call.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause between two comparisons of the claims with the cluster's view.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Claim {
    /// The requested address, then the granted one.
    addr: Option<Ipv4Addr>,
    names: Vec<String>,
    refusal: Option<String>,
}

type Claims = BTreeMap<(TaskId, NetworkId), Claim>;

pub(super) struct Cluster {
    control: ControlClient,
    claims: Mutex<Claims>,
    changed: Notify,
    /// Keeps an older list from overtaking a newer one.
    sending: tokio::sync::Mutex<()>,
}

impl Cluster {
    pub fn new(daemon: Channel) -> Self {
        Self {
            control: ControlClient::new(daemon),
            claims: Mutex::default(),
            changed: Notify::new(),
            sending: tokio::sync::Mutex::default(),
        }
    }

    fn claims(&self) -> MutexGuard<'_, Claims> {
        self.claims.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cluster's networks. Without a leader, any manager answers.
    pub async fn list(&self) -> Result<Vec<NetworkInfo>, Status> {
        let mut control = self.control.clone();
        let current = timeout(
            LEADER_TIMEOUT,
            control.list_networks(ListNetworksRequest::default()),
        )
        .await;
        let reply = match current {
            Ok(Ok(reply)) => reply,
            _ => {
                let mut request = Request::new(ListNetworksRequest::default());
                request
                    .metadata_mut()
                    .insert(rpc::proxy::STALE_HEADER, MetadataValue::from_static("1"));
                bounded(control.list_networks(request)).await?
            }
        };
        Ok(reply
            .into_inner()
            .networks
            .into_iter()
            .filter_map(network_of)
            .collect())
    }

    /// Adds claims for the links to overlay networks that the container doesn't have yet, and fills in their addresses.
    pub async fn claim(&self, id: &TaskId, links: &mut [WantedLink]) -> Result<()> {
        let mut added = Vec::new();
        for link in links {
            let key = (id.clone(), link.network.id.clone());
            if link.network.kind == SegmentKind::Overlay && !self.claims().contains_key(&key) {
                self.claims().insert(
                    key.clone(),
                    Claim {
                        addr: link.addr,
                        names: link.names.clone(),
                        refusal: None,
                    },
                );
                added.push((key, link));
            }
        }
        if added.is_empty() {
            return Ok(());
        }
        self.send().await.map_err(|status| {
            Error::Failed(format!(
                "can't get an address on an overlay network: {}",
                status.message()
            ))
        })?;
        for (key, link) in added {
            match self.claims().get(&key) {
                Some(Claim {
                    refusal: Some(refusal),
                    ..
                }) => return Err(Error::Forbidden(refusal.clone())),
                claim => link.addr = claim.and_then(|claim| claim.addr),
            }
        }
        Ok(())
    }

    /// Replaces a container's claims with the links that it has. Returns true if that is a change.
    pub fn record(&self, id: &TaskId, net: Option<&ContainerNet>) -> bool {
        let mut claims = self.claims();
        let before = claims.clone();
        claims.retain(|(container, _), _| container != id);
        for link in net.into_iter().flat_map(ContainerNet::overlay_links) {
            claims.insert(
                (id.clone(), link.network.id.clone()),
                Claim {
                    addr: Some(link.addr),
                    names: link.names.clone(),
                    refusal: None,
                },
            );
        }
        *claims != before
    }

    /// Like [`Self::record`], and waits briefly for the managers, so that the caller can remove the network next.
    pub async fn commit(&self, id: &TaskId, net: Option<&ContainerNet>) {
        if self.record(id, net) && !matches!(timeout(LEADER_TIMEOUT, self.send()).await, Ok(Ok(())))
        {
            self.changed.notify_one();
        }
    }

    /// Sends the claims whenever the cluster's view of this node's containers differs from them.
    pub async fn reconcile(&self, mut views: watch::Receiver<Option<(Ipv4Addr, Arc<View>)>>) {
        loop {
            let view = views.borrow_and_update().clone();
            let differs =
                view.is_some_and(|(own, view)| claims_in(&view, own) != self.open_claims());
            let sent = if differs { self.send().await } else { Ok(()) };
            sleep(PAUSE).await;
            match sent {
                Err(status) => {
                    tracing::debug!(%status, "can't report the containers on overlay networks; retrying")
                }
                Ok(()) => tokio::select! {
                    Ok(()) = views.changed() => {}
                    () = self.changed.notified() => {}
                },
            }
        }
    }

    fn open_claims(&self) -> Claims {
        let mut claims = self.claims().clone();
        claims.retain(|_, claim| claim.refusal.is_none());
        claims
    }

    async fn send(&self) -> Result<(), Status> {
        bounded(async {
            let _sending = self.sending.lock().await;
            let sent = self.open_claims();
            let request =
                request_for(&sent).map_err(|error| Status::internal(error.to_string()))?;
            let reply = self.control.clone().claim_addresses(request).await?;
            let mut claims = self.claims();
            for ((key, sent), grant) in sent.into_iter().zip(reply.into_inner().grants) {
                if let Some(claim) = claims.get_mut(&key).filter(|claim| **claim == sent) {
                    claim.addr = grant.addr.map(Ipv4Addr::from);
                    claim.refusal = grant.addr.is_none().then_some(grant.refusal);
                }
            }
            Ok(())
        })
        .await
    }
}

async fn bounded<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(CALL_TIMEOUT, call)
        .await
        .unwrap_or_else(|_| Err(Status::unavailable("no manager answers")))
}

fn request_for(claims: &Claims) -> Result<ClaimAddressesRequest, model::IdError> {
    let mut request = ClaimAddressesRequest::default();
    for ((container, network), claim) in claims {
        request.claims.push(AddressClaim {
            network: convert::id_bytes(network.as_str().parse::<model::NetworkId>()?.0),
            container: convert::id_bytes(container.as_str().parse::<model::TaskId>()?.0),
            addr: claim.addr.map(u32::from),
            names: claim.names.clone(),
        });
    }
    Ok(request)
}

/// Returns the claims that the managers have granted to the node with the address `own`.
fn claims_in(view: &View, own: Ipv4Addr) -> Claims {
    let mut claims = Claims::new();
    for (id, network) in &view.networks {
        for (container, endpoint) in &network.endpoints {
            if endpoint.node == own && endpoint.service.is_none() {
                claims.insert(
                    (container.clone(), id.clone()),
                    Claim {
                        addr: Some(endpoint.addr),
                        names: endpoint.names.clone(),
                        refusal: None,
                    },
                );
            }
        }
    }
    claims
}

fn network_of(row: NetworkRow) -> Option<NetworkInfo> {
    let mut network = model::Network::try_from(row.network?).ok()?;
    network.spec.subnet6 = network.ipv6_subnet();
    Some(NetworkInfo {
        id: network.id.to_string(),
        name: network.spec.name.clone(),
        driver: Driver::Overlay,
        created: Timestamp::from_millisecond(network.meta.created_at.0).unwrap_or_default(),
        gateway: Some(default_gateway(network.subnet)),
        settings: NetworkSettings {
            spec: network.spec,
            ..NetworkSettings::default()
        },
        in_use: row.addresses > 0 || !row.services.is_empty(),
    })
}
