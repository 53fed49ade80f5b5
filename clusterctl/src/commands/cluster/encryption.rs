//! Turns the encryption of the traffic between nodes on or off, and waits for the leader's result.

use crate::client::Client;
use crate::commands::level;
use crate::screen::remark;
use anyhow::{Result, bail};
use api::advice;
use api::model::{Feature, Finding, Message, probe_round};
use api::proto::{ClusterInfo, InspectClusterRequest, ListNodesRequest, UpdateClusterRequest};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time for three handshakes of WireGuard, which repeats a lost one after 5 s.
const HANDSHAKES: Duration = Duration::from_secs(15);

pub async fn inspect(client: &Client) -> Result<ClusterInfo> {
    let reply = client
        .control()
        .inspect_cluster(InspectClusterRequest {})
        .await?;
    Ok(reply.into_inner())
}

/// Stores the user's choice without waiting for the nodes.
pub async fn choose(client: &Client, wanted: bool) -> Result<()> {
    let request = UpdateClusterRequest {
        encrypt: Some(wanted),
        allows_plain: !wanted,
        ..UpdateClusterRequest::default()
    };
    client.control().update_cluster(request).await?;
    Ok(())
}

/// Ends a switch to `wanted` that has failed. That is no consent to plain traffic.
async fn withdraw(client: &Client, wanted: bool) -> Result<()> {
    let request = UpdateClusterRequest {
        encrypt: Some(!wanted),
        ..UpdateClusterRequest::default()
    };
    client.control().update_cluster(request).await?;
    Ok(())
}

/// Switches, and prints the result. If the new path doesn't work, withdraws the choice, so that no switch comes as a
/// surprise later.
pub async fn switch(client: &Client, wanted: bool) -> Result<()> {
    level::require(client, Feature::ENCRYPTION).await?;
    let nodes = client
        .control()
        .list_nodes(ListNodesRequest::default())
        .await?
        .into_inner()
        .nodes
        .len();
    let before = inspect(client).await?;
    let moves_traffic = before.encrypted != wanted && nodes > 1;
    let mut last_on_old_path = Instant::now();
    choose(client, wanted).await?;
    if moves_traffic {
        remark(format!(
            "Testing the {} path between the nodes",
            if wanted { "encrypted" } else { "plain" }
        ));
    }
    let end = Instant::now() + HANDSHAKES + probe_round(nodes) * 2;
    let info = loop {
        let asked = Instant::now();
        let info = inspect(client).await?;
        let has_moved = info.encrypted == wanted;
        match info.unfinished_switch {
            None if has_moved => break info,
            _ if info.spec.is_some_and(|spec| spec.encrypt != Some(wanted)) => {
                bail!("another command has changed --encrypt meanwhile")
            }
            Some(reason) if asked > end => {
                let reason = Finding::try_from(reason)?.message();
                // An earlier choice stays.
                if has_moved || before.spec.is_some_and(|spec| spec.encrypt == Some(wanted)) {
                    bail!(reason);
                }
                withdraw(client, wanted).await?;
                bail!(reason.and(try_again(wanted)));
            }
            _ if !has_moved => last_on_old_path = asked,
            _ => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    remark(format!(
        "Traffic between nodes is {}encrypted.",
        if wanted { "" } else { "not " }
    ));
    if moves_traffic {
        let pause = (last_on_old_path.elapsed().as_secs_f32() * 10.0).ceil() / 10.0;
        remark(format!("The switch paused it for at most {pause} s."));
    }
    info.remarks().iter().for_each(remark);
    Ok(())
}

fn try_again(wanted: bool) -> Message {
    match wanted {
        true => advice!("then try again: {command}" => set_encryption()),
        false => advice!("then try again: {command}" => set_no_encryption()),
    }
}
