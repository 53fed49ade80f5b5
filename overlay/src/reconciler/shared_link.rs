//! Sets up and removes the way from a task's `eth0` to the host; see [`SharedLink`].

use super::{context::Context, network_netns::NetworkNs};
use crate::{
    Error, Result,
    linux::{
        Port, Rtnl, blocking, bring_up, create_link, link_exists, link_index, set_mtu,
        share_first_link,
    },
    plan::{LinkState, PeerNs, SharedLink},
};
use std::sync::Arc;

/// Creates or completes the link between a network's namespace and the host, its rules, and the task's routes. `task` is a
/// connection to the task's namespace. The caller routes the host's end.
pub(super) async fn set_up_shared_link(
    context: &Context,
    network: &Arc<NetworkNs>,
    task: &Rtnl,
    shared: &SharedLink,
) -> Result<()> {
    let name = &shared.gateway_port;
    if link_exists(&network.rtnl, name).await? {
        set_mtu(&network.rtnl, name, shared.mtu).await?;
        set_mtu(&context.rtnl, &shared.host_veth, shared.mtu).await?;
    } else {
        let link = LinkState {
            peer_ns: PeerNs::Host,
            peer: shared.host_veth.clone(),
            mac: shared.gateway_port_mac(),
            mtu: shared.mtu,
            addr: None,
            addr6: None,
        };
        create_link(&context.rtnl, None, &network.rtnl, &network.ns, name, &link).await?;
    }
    let host_index = bring_up(&network.rtnl, name).await?;
    let task_index = link_index(&network.rtnl, &shared.port).await?;
    let network = network.clone();
    let link = shared.clone();
    blocking(move || {
        let task = Port {
            name: &link.port,
            index: task_index,
        };
        let host = Port {
            name: &link.gateway_port,
            index: host_index,
        };
        let joined = network.nft().join_ports(&link, task, host);
        joined.map_err(Error::io("leading a task's eth0 to the host"))
    })
    .await?;
    share_first_link(task, shared).await
}

/// Removes the rules of a task's port from a network's namespace. Succeeds if there are none.
pub(super) async fn remove_port_rules(network: &Arc<NetworkNs>, port: &str) -> Result<()> {
    let network = network.clone();
    let port = port.to_owned();
    blocking(move || {
        let removed = network.nft().separate_ports(&port);
        removed.map_err(Error::io(format!("removing the rules of {port}")))
    })
    .await
}
