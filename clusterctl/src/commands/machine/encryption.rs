//! Turns the encryption on when `machine init` or `machine add` first joins two machines.

use super::cluster;
use crate::client::Client;
use crate::commands::cluster::encryption::{choose, inspect, switch};
use crate::commands::level;
use anyhow::{Result, ensure};
use api::message;
use api::model::Feature;

#[derive(Debug, clap::Args)]
pub struct EncryptArg {
    /// Leave the traffic of containers between nodes plain, as inside a VPN [default: encrypt it from the second machine on]
    #[arg(long)]
    no_encrypt: bool,
}

impl EncryptArg {
    /// Stores a refusal, so that it also holds for machines that are added later.
    pub async fn before_join(&self, manager: &Client) -> Result<()> {
        if !self.no_encrypt || !is_supported(manager).await {
            return Ok(());
        }
        ensure!(
            !inspect(manager).await?.encrypted,
            message!(
                "--no-encrypt: the cluster already encrypts the traffic between all its nodes";
                "leave the option out, or turn the encryption off: {command}" => set_no_encryption()
            )
        );
        choose(manager, false).await
    }
}

/// Encrypts a cluster that has at most one node besides the `named` machines, unless the user has declined. With a public
/// address, the join has done that. So a failure concerns a private network, and is a warning.
pub async fn after_join(manager: &Client, named: usize) -> Result<()> {
    let is_first = (2..=named + 1).contains(&cluster::nodes(manager).await?.len());
    let is_declined = inspect(manager)
        .await?
        .spec
        .is_some_and(|spec| spec.encrypt == Some(false));
    if is_first
        && !is_declined
        && is_supported(manager).await
        && let Err(error) = switch(manager, true).await
    {
        crate::screen::warn(crate::exit::message(&error));
    }
    Ok(())
}

async fn is_supported(manager: &Client) -> bool {
    level::require(manager, Feature::ENCRYPTION).await.is_ok()
}
