//! The encrypted link to the other nodes, a WireGuard device.
//!
//! It is the only link of a namespace of its own, which also has the VXLAN sockets of encrypted networks. So their packets
//! have no way out but through the tunnel. The tunnel's own UDP socket is in the host's namespace.

mod in_kernel;
mod keys;
mod segmenting;
mod user_space;

pub use keys::{KeyPair, PublicKey, parse_public_key, show_public_key};

use super::{
    link::{delete_link, index, set_addr},
    netns::Ns,
    rtnl::{Rtnl, is_errno},
};
use crate::{Error, Result};
use ipnet::Ipv4Net;
use netlink_packet_route::route::RouteScope;
use rtnetlink::{LinkUnspec, LinkWireguard, RouteMessageBuilder};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    os::fd::{AsFd, AsRawFd},
    path::Path,
};
use user_space::UserSpaceDevice;

/// Name of the device in its namespace.
const DEVICE: &str = "wg0";

/// Seconds without packets after which one is sent. With this setting, a new peer is contacted at once. Otherwise, packets
/// of a node that still has the earlier session would be lost for up to 15 s.
const KEEPALIVE: u16 = 25;

/// Keys and nodes of a tunnel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TunnelSettings {
    /// This node's keys.
    pub keys: KeyPair,
    /// UDP port on all nodes.
    pub port: u16,
    /// Public keys of the other nodes by advertise address.
    pub peers: BTreeMap<Ipv4Addr, PublicKey>,
}

impl TunnelSettings {
    /// Returns the keys to remove from a device with the peers `old`, and the peers to add. The others keep their sessions.
    fn changes_from(&self, old: &[Peer]) -> (Vec<PublicKey>, Vec<Peer>) {
        let removed = old
            .iter()
            .filter(|(addr, key)| self.peers.get(addr) != Some(key));
        let added = self
            .peers
            .clone()
            .into_iter()
            .filter(|peer| !old.contains(peer));
        (removed.map(|(_, key)| *key).collect(), added.collect())
    }
}

/// Advertise address and public key of another node.
type Peer = (Ipv4Addr, PublicKey);

/// Implementation of WireGuard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// The kernel's.
    Kernel,
    /// The one in this process, for kernels without it. It stops with the daemon.
    UserSpace,
}

/// An open tunnel.
#[derive(Debug)]
pub struct Tunnel {
    /// Connection to the tunnel's namespace.
    pub rtnl: Rtnl,
    ns: Ns,
    device: Option<UserSpaceDevice>,
    settings: Option<TunnelSettings>,
}

/// Returns the implementation that this machine can use.
///
/// # Errors
/// If it has neither.
pub async fn find_backend(host: &Rtnl) -> Result<Backend> {
    let trial = Ns::anonymous()?;
    let message = LinkWireguard::new(DEVICE)
        .setns_by_fd(trial.as_fd().as_raw_fd())
        .build();
    match host.link().add(message).execute().await {
        Err(error) if is_errno(&error, libc::EOPNOTSUPP) => {
            user_space::check()?;
            Ok(Backend::UserSpace)
        }
        // The kernel removes the namespace of an earlier trial with a delay. Its link then still exists.
        Err(error) if is_errno(&error, libc::EEXIST) => Ok(Backend::Kernel),
        made => made.map(|()| Backend::Kernel).map_err(Error::netlink(
            "creating a WireGuard link to test the kernel",
        )),
    }
}

impl Tunnel {
    /// Opens the tunnel's namespace at `path`, or creates it, with a device that has the address `own` and uses this UDP
    /// port.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub async fn open(
        host: &Rtnl,
        path: &Path,
        backend: Backend,
        own: Ipv4Addr,
        port: u16,
        mtu: u32,
    ) -> Result<Self> {
        let rt = tokio::runtime::Handle::current();
        let (ns, rtnl) = match Ns::open(path) {
            Ok(ns) => {
                let rtnl = Rtnl::open(&ns)?;
                (ns, rtnl)
            }
            // A power failure leaves a file without a mount.
            Err(_) => {
                Ns::unmount(path)?;
                Ns::create(path, || Rtnl::open_here(&rt))?
            }
        };
        let device = match backend {
            Backend::UserSpace => Some(UserSpaceDevice::open(&ns, DEVICE, port).await?),
            Backend::Kernel => {
                if super::link::find(&rtnl, DEVICE).await?.is_none() {
                    let message = LinkWireguard::new(DEVICE)
                        .setns_by_fd(ns.as_fd().as_raw_fd())
                        .build();
                    let made = host.link().add(message).execute().await;
                    made.map_err(Error::netlink("creating the encrypted link"))?;
                }
                None
            }
        };
        let link = index(&rtnl, DEVICE).await?;
        let message = LinkUnspec::new_with_ifindex(link).mtu(mtu).build();
        let set = rtnl.link().set(message).execute().await;
        set.map_err(Error::netlink("setting the MTU of the encrypted link"))?;
        set_addr(&rtnl, DEVICE, Ipv4Net::from(own)).await?;
        let route = RouteMessageBuilder::<Ipv4Addr>::new_static()
            .output_interface(link)
            .scope(RouteScope::Link)
            .build();
        let routed = rtnl.route().replace(route).execute().await;
        routed.map_err(Error::netlink("routing through the encrypted link"))?;
        Ok(Self {
            rtnl,
            ns,
            device,
            settings: None,
        })
    }

    /// Sets the MTU in bytes.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub async fn set_mtu(&self, mtu: u32) -> Result<()> {
        super::link::set_mtu(&self.rtnl, DEVICE, mtu).await
    }

    /// Changes keys and nodes.
    ///
    /// # Errors
    /// The device's refusal.
    pub async fn set(&mut self, settings: &TunnelSettings) -> Result<()> {
        if self.settings.as_ref() == Some(settings) {
            return Ok(());
        }
        let before = self.settings.take();
        match &self.device {
            Some(device) => device.set(settings, before.as_ref()).await?,
            None => in_kernel::set(&self.ns, DEVICE, settings)?,
        }
        self.settings = Some(settings.clone());
        Ok(())
    }

    /// Removes the tunnel with its namespace at `path`.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub async fn remove(self, path: &Path) -> Result<()> {
        if let Some(device) = self.device {
            device.stop().await;
        }
        let errors = [delete_link(&self.rtnl, DEVICE).await, Ns::unmount(path)];
        Error::all(errors.into_iter().filter_map(Result::err).collect())
    }
}
