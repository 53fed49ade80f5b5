//! Raises the cluster's `--dead-after` for an upgrade, so that no node counts as down while its daemon restarts.
//!
//! A label of a manager keeps the user's value meanwhile, so any later run can put it back. Both functions can be repeated.

use crate::client::Client;
use crate::commands::machine::cluster;
use anyhow::{Context, Result};
use api::proto::{InspectClusterRequest, UpdateClusterRequest};

const RAISED_MS: u32 = 30_000;
const LABEL: &str = "clusterd.upgrade.dead-after-ms";

pub async fn raise(client: &Client) -> Result<()> {
    let usual_ms = get(client).await?;
    if usual_ms >= RAISED_MS {
        return Ok(());
    }
    let nodes = cluster::nodes(client).await?;
    let labelled = nodes
        .iter()
        .find(|row| row.node.spec.labels.contains_key(LABEL));
    let row = labelled
        .or(nodes.iter().find(|row| row.manager))
        .context("the cluster lists no manager")?;
    cluster::set_label(client, row.node.id, LABEL, Some(usual_ms.to_string())).await?;
    set(client, RAISED_MS).await
}

pub async fn restore(client: &Client) -> Result<()> {
    for row in cluster::nodes(client).await? {
        let Some(label) = row.node.spec.labels.get(LABEL) else {
            continue;
        };
        // A value that the user has set meanwhile stays.
        if let Ok(usual_ms) = label.parse()
            && get(client).await? == RAISED_MS
        {
            set(client, usual_ms).await?;
        }
        cluster::set_label(client, row.node.id, LABEL, None).await?;
    }
    Ok(())
}

async fn get(client: &Client) -> Result<u32> {
    let cluster = client
        .control()
        .inspect_cluster(InspectClusterRequest {})
        .await?;
    let spec = cluster.into_inner().spec;
    Ok(spec
        .context("clusterd sent a cluster without its settings")?
        .dead_after_ms)
}

async fn set(client: &Client, dead_after_ms: u32) -> Result<()> {
    let request = UpdateClusterRequest {
        dead_after_ms: Some(dead_after_ms),
        ..UpdateClusterRequest::default()
    };
    client.control().update_cluster(request).await?;
    Ok(())
}
