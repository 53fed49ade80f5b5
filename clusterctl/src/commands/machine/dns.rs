//! Takes a node out of DNS before its machine stops answering.

use super::board::Line;
use super::cluster;
use crate::client::Client;
use crate::commands::dns::zones;
use anyhow::Result;
use api::message;
use api::model::Message;
use api::model::{Node, OUT_OF_DNS_LABEL};
use std::time::{Duration, Instant};

/// Longest wait for a provider that fails, and for one that is only slow.
const FAILING_TIMEOUT: Duration = Duration::from_secs(60);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(900);

/// Takes the node's addresses out of the records, and waits until resolvers have forgotten them. Returns the problem
/// if a name still leads to it.
pub async fn leave(
    client: &Client,
    node: &Node,
    reason: &str,
    line: &Line,
) -> Result<Option<Message>> {
    if zones(client)
        .await?
        .iter()
        .all(|zone| zone.names.is_empty())
    {
        return Ok(None);
    }
    // The user's own reason stays.
    if !node.spec.labels.contains_key(OUT_OF_DNS_LABEL) {
        cluster::set_label(client, node.id, OUT_OF_DNS_LABEL, Some(reason.into())).await?;
    }
    line.show("taking its address out of DNS");
    let begin = Instant::now();
    let zones = loop {
        let zones = zones(client).await?;
        let limit = |has_failed| {
            if has_failed {
                FAILING_TIMEOUT
            } else {
                CHANGE_TIMEOUT
            }
        };
        if zones
            .iter()
            .all(|zone| !zone.is_changing || begin.elapsed() > limit(zone.has_failed))
        {
            break zones;
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    };
    let own = node.public_addresses();
    let mut listing = zones
        .iter()
        .filter(|zone| zone.addresses.iter().any(|it| own.contains(it)));
    let problem = listing.next().map(|zone| {
        let (names, name) = (zone.names.join(", "), &node.description.hostname);
        message!("the records of {names} still lead to {name}"; "see {command}" => dns_ls())
    });
    let cached = Duration::from_millis(
        zones
            .iter()
            .map(|zone| zone.cached_ms)
            .max()
            .unwrap_or_default(),
    );
    if !cached.is_zero() {
        line.show(&format!(
            "waiting {} s until resolvers have forgotten its address",
            cached.as_secs() + 1
        ));
        tokio::time::sleep(cached).await;
    }
    Ok(problem)
}

/// Lets the node into the records again if it has left them for this reason.
pub async fn come_back(client: &Client, node: &Node, reason: &str) -> Result<()> {
    if node
        .spec
        .labels
        .get(OUT_OF_DNS_LABEL)
        .is_some_and(|it| it == reason)
    {
        cluster::set_label(client, node.id, OUT_OF_DNS_LABEL, None).await?;
    }
    Ok(())
}
