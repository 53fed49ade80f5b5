//! Checks the machine's requirements before anything is changed.

use super::{
    host_thread::HostThread,
    netns::Ns,
    nftables::NftSocket,
    read,
    rtnl::{Rtnl, is_errno},
};
use crate::{Config, Error, Result, plan::VXLAN};
use rtnetlink::LinkVxlan;
use std::{
    net::Ipv4Addr,
    os::fd::{AsFd, AsRawFd},
    process::{Command, Stdio},
};

/// Minimum MTU of the underlay in bytes: 576, which every IPv4 host accepts, and 50 for VXLAN.
const UNDERLAY_MTU_MIN: u32 = 626;

/// Checks the machine and returns the MTU in bytes of the link that carries the overlay's packets.
///
/// # Errors
/// The first missing requirement.
pub async fn probe(config: &Config, host: &Rtnl, thread: &HostThread) -> Result<u32> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Error::NotRoot);
    }
    if config.vxlan_port == 0 {
        return Err(Error::BadConfig {
            name: "vxlan_port",
            reason: "port 0 can't be used; choose one from 1 to 65535".into(),
        });
    }
    if let Some(pool) = config.gateway_pools.iter().find(|p| p.prefix_len() > 29) {
        return Err(Error::BadConfig {
            name: "gateway_pools",
            reason: format!("{pool} is too small; a /29 or larger is needed"),
        });
    }
    let underlay = underlay(host, config.local_addr).await?;
    if underlay.mtu < UNDERLAY_MTU_MIN {
        return Err(Error::BadConfig {
            name: "vtep",
            reason: format!(
                "link {} has an mtu of {} bytes; at least {UNDERLAY_MTU_MIN} are needed",
                underlay.name, underlay.mtu
            ),
        });
    }
    thread
        .run(|| {
            Command::new("nft")
                .arg("--version")
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .status()
                .map_err(Error::NoNft)?;
            NftSocket::open().map_err(|_| Error::Kernel {
                feature: "nf_tables",
                cure: "load it (modprobe nf_tables) or use a kernel with CONFIG_NF_TABLES",
            })?;
            Ok::<(), Error>(())
        })
        .await??;
    kernel_has_vxlan(host).await?;
    Ok(match config.local_addr.is_loopback() {
        true => super::uplink::LOOPBACK_NODE_MTU,
        false => underlay.mtu,
    })
}

/// Returns the link that has the address `vtep`.
async fn underlay(host: &Rtnl, vtep: Ipv4Addr) -> Result<read::Link> {
    let addresses = read::addresses(host).await?;
    let links = read::links(host).await?;
    let index = addresses
        .iter()
        .find_map(|(index, addr)| (addr.addr() == vtep).then_some(*index));
    links
        .into_iter()
        .find(|link| Some(link.index) == index)
        .ok_or_else(|| {
            let has: Vec<_> = addresses
                .iter()
                .map(|(_, net)| net.addr())
                .filter(|addr| !addr.is_loopback())
                .map(|addr| addr.to_string())
                .collect();
            Error::NotOurAddress {
                vtep,
                has: if has.is_empty() {
                    "none".into()
                } else {
                    has.join(", ")
                },
            }
        })
}

/// Returns false if the kernel can't create VXLAN links. Blocks. `/sys/module` doesn't tell: it may be hidden, and it lacks
/// some drivers that are built in.
#[must_use]
pub fn has_vxlan() -> bool {
    let probed = Ns::anonymous().and_then(|trial| {
        trial.run(|| {
            let rt = tokio::runtime::Builder::new_current_thread()
                .enable_io()
                .build();
            let rt = rt.map_err(Error::io("starting a runtime"))?;
            let rtnl = Rtnl::open_here(rt.handle())?;
            rt.block_on(kernel_has_vxlan(&rtnl))
        })
    });
    !matches!(
        probed,
        Err(Error::Kernel {
            feature: "vxlan",
            ..
        })
    )
}

/// Creates a VXLAN port in a temporary namespace to test the kernel.
async fn kernel_has_vxlan(host: &Rtnl) -> Result<()> {
    let trial = Ns::anonymous()?;
    let message = LinkVxlan::new(VXLAN, 1)
        .port(1)
        .setns_by_fd(trial.as_fd().as_raw_fd())
        .build();
    match host.link().add(message).execute().await {
        Err(error) if is_errno(&error, libc::EOPNOTSUPP) => Err(Error::Kernel {
            feature: "vxlan",
            cure: "load it (modprobe vxlan) or use a kernel with CONFIG_VXLAN",
        }),
        // The kernel removes the namespace of an earlier test with a delay. Its link then still exists.
        Err(error) if is_errno(&error, libc::EEXIST) => Ok(()),
        made => made.map_err(Error::netlink("creating a VXLAN link to test the kernel")),
    }
}
