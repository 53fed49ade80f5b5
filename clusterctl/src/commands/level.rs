//! Refusal of features that a manager's release lacks.

use crate::client::Client;
use anyhow::{Result, ensure};
use api::proto::GetStatusRequest;

/// Refuses a feature while the cluster's feature level is lower than `level`.
pub async fn require(client: &Client, level: u32, feature: &str) -> Result<()> {
    let status = client.control().get_status(GetStatusRequest {}).await?;
    ensure!(
        status.get_ref().level >= level,
        "{feature}: a manager runs an earlier version; upgrade clusterd on all managers first"
    );
    Ok(())
}
