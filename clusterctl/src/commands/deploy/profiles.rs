//! The services of inactive profiles that a deploy keeps.

use crate::client::Client;
use crate::commands::service;
use anyhow::Result;
use api::model::StackSpec;
use api::proto::ListServicesRequest;

/// Leaves only the services in `stack.inactive` that have to be kept. Without any, the deploy also suits a leader that can't keep them.
pub async fn choose_kept(client: &Client, stack: &mut StackSpec, prune: bool) -> Result<()> {
    if prune {
        stack.inactive.clear();
    }
    if stack.inactive.is_empty() {
        return Ok(());
    }
    // A filter would be refused for a stack that doesn't exist yet.
    let rows = service::fetch(client, ListServicesRequest::default()).await?;
    stack
        .inactive
        .retain(|name| rows.iter().any(|row| row.service.spec.name == *name));
    Ok(())
}
