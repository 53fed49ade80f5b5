//! Refusal of features that a manager's release lacks.

use crate::client::Client;
use anyhow::Result;
use api::model::Feature;
use api::proto::GetStatusRequest;

/// Refuses a feature that the cluster's level doesn't cover. Makes no call for `None`.
pub async fn require(client: &Client, feature: impl Into<Option<Feature>>) -> Result<()> {
    let Some(feature) = feature.into() else {
        return Ok(());
    };
    let status = client.control().get_status(GetStatusRequest {}).await?;
    Ok(feature.require(status.get_ref().level)?)
}
