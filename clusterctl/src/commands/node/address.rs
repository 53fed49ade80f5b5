//! `clusterctl node update --addr` and `--manager`. For this node, the request goes to its own clusterd, which needs no
//! manager to apply it.

use super::{Update, fetch};
use crate::client::Client;
use crate::follow;
use anyhow::{Context, Result, anyhow, bail};
use api::convert;
use api::model::Command;
use api::proto::{DaemonInfo, GetInfoRequest, SetNodeAddressRequest, UpdateSelfRequest};
use std::time::{Duration, Instant};

/// Longest time to wait until the managers use the new address.
const TIMEOUT: Duration = Duration::from_secs(60);

pub async fn update(client: &Client, update: &Update) -> Result<()> {
    if !update.changes_address() {
        return Ok(());
    }
    let info = client
        .daemon()
        .get_info(GetInfoRequest {})
        .await?
        .into_inner();
    if is_own(&info, &update.node) {
        let request = UpdateSelfRequest {
            addr: update.addr.clone().unwrap_or_default(),
            manager: update.manager.clone().unwrap_or_default(),
        };
        client.daemon().update_self(request).await?;
        return Ok(());
    }
    if update.manager.is_some() {
        bail!(
            "--manager works only for the machine on which clusterctl runs: run {} on {}",
            Command::any_node_manager(),
            update.node
        );
    }
    let Some(addr) = &update.addr else {
        return Ok(());
    };
    let request = SetNodeAddressRequest {
        node: update.node.clone(),
        addr: addr.clone(),
    };
    let reply = client.control().set_node_address(request).await?;
    let id = convert::node_id(&reply.into_inner().node_id)?.to_string();
    wait(client, &id, addr.trim()).await
}

/// Returns whether `node` is this machine's hostname or id.
fn is_own(info: &DaemonInfo, node: &str) -> bool {
    let id = convert::node_id(&info.node_id).map(|id| id.to_string());
    !node.is_empty() && (info.hostname == node || id.is_ok_and(|id| id == node))
}

/// Waits until the managers use the node's new address.
async fn wait(client: &Client, id: &str, addr: &str) -> Result<()> {
    let end = Instant::now() + TIMEOUT;
    let used = follow::until("the change", async |_| {
        let rows = fetch(client, vec![id.to_owned()]).await?;
        match rows.first() {
            Some(row) if row.node.addr.to_string() == addr => Ok(Some(())),
            _ if Instant::now() < end => Ok(None),
            Some(row) => Err(anyhow!("the managers still use {}", row.node.addr)),
            None => Err(anyhow!("the node is not in the managers' list")),
        }
    });
    let used = used.await;
    if used
        .as_ref()
        .is_err_and(|it| it.is::<crate::exit::Interrupted>())
    {
        return used;
    }
    used.with_context(|| format!("the node accepted the address {addr}, but the managers don't use it yet; see clusterd's log on the node"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_is_identified_by_hostname_or_id() {
        let id = api::model::NodeId(7);
        let info = DaemonInfo {
            hostname: "node1".into(),
            node_id: convert::id_bytes(id.0),
            ..DaemonInfo::default()
        };
        assert!(is_own(&info, "node1") && is_own(&info, &id.to_string()));
        assert!(!is_own(&info, "node2") && !is_own(&DaemonInfo::default(), ""));
    }
}
