//! Finds the place of a TXT record for DNS-01, and waits until the zone's servers have it.
//!
//! Questions about a zone go to its own servers: a resolver that is asked too early remembers that the record is missing.

use super::wire::{self, PORT};
use api::model::{DnsChallenge, DnsProvider};
use api::state::State;
use futures_util::future::join_all;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::{RData, RecordType};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::{Instant, sleep};

const CNAMES_MAX: usize = 8;
const SERVERS_MAX: usize = 8;
/// Wait if no server answers, as behind a firewall.
const BLIND_WAIT: Duration = Duration::from_secs(60);
/// Longest wait for a server that lacks the record. With split DNS, it never gets it.
const WAIT_MAX: Duration = Duration::from_secs(300);
const POLL_PAUSE: Duration = Duration::from_secs(2);

/// Place of a host's challenge.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// A name in one of the cluster's zones.
    At(String),
    /// The record would make a name exist that only a wildcard record answers for, which then has no address.
    Hiding,
    /// A zone that the cluster can't change.
    Outside,
}

pub(crate) async fn place(state: &State, host: &str) -> Place {
    let base = host.strip_prefix("*.").unwrap_or(host);
    let first = format!("_acme-challenge.{base}");
    let mut name = first.clone();
    for _ in 0..CNAMES_MAX {
        let answers = ask_about(state, &name, RecordType::CNAME)
            .await
            .unwrap_or_default();
        match answers.first() {
            Some(RData::CNAME(target)) => name = wire::text(target),
            _ => break,
        }
    }
    if name != first && state.zone_of(&name).is_some() {
        return Place::At(name);
    }
    match state.zone_of(&first).map(|zone| zone.name) {
        None => Place::Outside,
        Some(_) if name != first && !is_from_wildcard(state, &first).await => Place::Outside,
        Some(zone) if zone.len() < base.len() && is_from_wildcard(state, base).await => {
            Place::Hiding
        }
        Some(_) => Place::At(first),
    }
}

/// Returns true if a name doesn't exist and a wildcard record answers for it, or if that is unknown. Only then a name below
/// `*.NAME` has an address (RFC 4592).
async fn is_from_wildcard(state: &State, name: &str) -> bool {
    let below = format!("x.*.{name}");
    let answers =
        join_all([RecordType::A, RecordType::AAAA].map(|kind| ask_about(state, &below, kind)))
            .await;
    answers
        .iter()
        .any(|answer| answer.as_ref().is_none_or(|records| !records.is_empty()))
}

/// Waits until all servers of the zone that answer have the record.
pub(crate) async fn spread(state: &State, challenge: &DnsChallenge) {
    let (start, servers) = (Instant::now(), servers(state, &challenge.name).await);
    let is_ours = |data: &RData| matches!(data, RData::TXT(text) if text.txt_data.concat() == challenge.value.as_bytes());
    loop {
        let asked = servers
            .iter()
            .map(|server| ask(*server, &challenge.name, RecordType::TXT));
        let answers = Vec::from_iter(join_all(asked).await.into_iter().flatten());
        let is_done = match answers.is_empty() {
            true => start.elapsed() >= BLIND_WAIT,
            false => answers.iter().all(|records| records.iter().any(is_ours)),
        };
        if is_done || start.elapsed() >= WAIT_MAX {
            return;
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Returns the records of a server's answer, or `None` without one.
async fn ask(server: SocketAddr, name: &str, kind: RecordType) -> Option<Vec<RData>> {
    let (answer, _) = wire::exchange(server, &wire::question(name, kind).ok()?)
        .await
        .ok()?;
    let is_known = matches!(
        answer.metadata.response_code,
        ResponseCode::NoError | ResponseCode::NXDomain
    );
    is_known.then(|| {
        answer
            .answers
            .into_iter()
            .map(|record| record.data)
            .collect()
    })
}

async fn ask_any(servers: &[SocketAddr], name: &str, kind: RecordType) -> Option<Vec<RData>> {
    let asked = servers.iter().map(|server| ask(*server, name, kind));
    join_all(asked).await.into_iter().flatten().next()
}

async fn ask_about(state: &State, name: &str, kind: RecordType) -> Option<Vec<RData>> {
    ask_any(&servers(state, name).await, name, kind).await
}

/// Returns the servers of a name's zone, the one that takes updates first. Outside the cluster's zones, the resolvers.
async fn servers(state: &State, name: &str) -> Vec<SocketAddr> {
    let Some(zone) = state.zone_of(name) else {
        return wire::resolvers().await;
    };
    let mut servers = Vec::new();
    if zone.content.provider == DnsProvider::Rfc2136 {
        servers.extend(
            lookup_host(&zone.content.server)
                .await
                .into_iter()
                .flatten()
                .min(),
        );
    }
    let asked = match servers.is_empty() {
        true => wire::resolvers().await,
        false => servers.clone(),
    };
    let named = ask_any(&asked, zone.name, RecordType::NS)
        .await
        .unwrap_or_default();
    for data in named.iter().take(SERVERS_MAX) {
        if let RData::NS(server) = data {
            // IPv4 sorts first.
            let address = lookup_host((wire::text(server), PORT))
                .await
                .into_iter()
                .flatten()
                .min();
            servers.extend(address.filter(|it| !servers.contains(it)));
        }
    }
    servers
}
