//! Networks, secrets and configs of `docker stack deploy`. They belong to their stack only by a label, so the leader
//! doesn't remove them with it.

use crate::client::Client;
use anyhow::Result;
use api::model::Labels;
use api::proto::{
    ListNetworksRequest, ListPayloadsRequest, PayloadKind, RemoveNetworkRequest,
    RemovePayloadRequest,
};

const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Removes the unused objects of these stacks, whose tasks have ended.
pub async fn remove(client: &Client, stacks: &[String]) -> Result<()> {
    if stacks.is_empty() {
        return Ok(());
    }
    let is_labelled = |labels: &Labels| {
        labels
            .get(STACK_LABEL)
            .is_some_and(|stack| stacks.contains(stack))
    };
    let mut control = client.control();
    for kind in [PayloadKind::Secret, PayloadKind::Config].map(i32::from) {
        let request = ListPayloadsRequest {
            kind,
            names: Vec::new(),
        };
        for row in control.list_blobs(request).await?.into_inner().payloads {
            if row.stack.is_none() && is_labelled(&row.labels) && row.services.is_empty() {
                let name = row.key.unwrap_or_default().name;
                control
                    .remove_blob(RemovePayloadRequest { kind, name })
                    .await?;
            }
        }
    }
    let networks = control
        .list_networks(ListNetworksRequest::default())
        .await?;
    for row in networks.into_inner().networks {
        let spec = row
            .network
            .and_then(|network| network.spec)
            .unwrap_or_default();
        if spec.stack.is_none() && is_labelled(&spec.labels) && row.services.is_empty() {
            control
                .remove_network(RemoveNetworkRequest { network: spec.name })
                .await?;
        }
    }
    Ok(())
}
