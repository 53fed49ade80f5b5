//! The namespace of an overlay network, which holds its bridge and VXLAN port.

use crate::{
    Error, Result,
    linux::{NftSocket, Ns, Rtnl, set_sysctl},
};
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// An open namespace of a network.
#[derive(Debug)]
pub(super) struct NetworkNs {
    pub ns: Ns,
    pub rtnl: Rtnl,
    nft: Mutex<NftSocket>,
}

/// Open namespaces of networks, by VNI.
pub(super) type NetworkNamespaces = BTreeMap<u32, Arc<NetworkNs>>;

impl NetworkNs {
    /// Opens the namespace mounted at `path`.
    pub fn open(path: &Path) -> Result<Self> {
        let ns = Ns::open(path)?;
        let rt = tokio::runtime::Handle::current();
        let (rtnl, nft) = ns.run(|| connect(&rt))?;
        Ok(Self { ns, rtnl, nft })
    }

    /// Returns the connection to the namespace's rules. Blocks while another job uses it.
    pub fn nft(&self) -> MutexGuard<'_, NftSocket> {
        self.nft.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a namespace and mounts it at `path`. Replaces a file without a mount, which a power
    /// failure leaves behind.
    pub fn create(path: &Path) -> Result<Self> {
        let rt = tokio::runtime::Handle::current();
        Ns::unmount(path)?;
        let (ns, (rtnl, nft)) = Ns::create(path, || {
            for conf in ["all", "default"] {
                set_sysctl(&format!("ipv6/conf/{conf}/disable_ipv6"), "1");
            }
            // The namespace has no rules for IP, so bridged packets need not pass netfilter.
            for family in ["ip", "ip6", "arp"] {
                set_sysctl(&format!("bridge/bridge-nf-call-{family}tables"), "0");
            }
            connect(&rt)
        })?;
        Ok(Self { ns, rtnl, nft })
    }
}

/// Opens the connections to the calling thread's namespace.
fn connect(rt: &tokio::runtime::Handle) -> Result<(Rtnl, Mutex<NftSocket>)> {
    let nft = NftSocket::open().map_err(Error::io("opening a netfilter socket"))?;
    Ok((Rtnl::open_here(rt)?, Mutex::new(nft)))
}
