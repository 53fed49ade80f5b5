//! The namespace of an overlay network, which holds its bridge and VXLAN port.

use crate::{
    Result,
    linux::{Ns, Rtnl, set_sysctl},
};
use std::{collections::BTreeMap, path::Path, sync::Arc};

/// An open namespace of a network.
#[derive(Debug)]
pub(super) struct NetworkNs {
    pub ns: Ns,
    pub rtnl: Rtnl,
}

/// Open namespaces of networks, by VNI.
pub(super) type NetworkNamespaces = BTreeMap<u32, Arc<NetworkNs>>;

impl NetworkNs {
    /// Opens the namespace mounted at `path`.
    pub fn open(path: &Path) -> Result<Self> {
        let ns = Ns::open(path)?;
        let rtnl = Rtnl::open(&ns)?;
        Ok(Self { ns, rtnl })
    }

    /// Creates a namespace and mounts it at `path`. Replaces a file without a mount, which a power
    /// failure leaves behind.
    pub fn create(path: &Path) -> Result<Self> {
        let rt = tokio::runtime::Handle::current();
        Ns::unmount(path)?;
        let (ns, rtnl) = Ns::create(path, || {
            for conf in ["all", "default"] {
                set_sysctl(&format!("ipv6/conf/{conf}/disable_ipv6"), "1");
            }
            // The namespace has no rules, so bridged packets need not pass netfilter.
            for family in ["ip", "ip6", "arp"] {
                set_sysctl(&format!("bridge/bridge-nf-call-{family}tables"), "0");
            }
            Rtnl::open_here(&rt)
        })?;
        Ok(Self { ns, rtnl })
    }
}
