//! Lets the names of zones follow the nodes, and removes challenges that are over.
//!
//! [`Job::Decide`] stores the addresses that a zone shall have, and [`Job::Publish`] writes what is stored.

use super::Work;
use crate::dns::{CACHED_MAX_MS, Provider, Value};
use crate::leader::Leader;
use api::message;
use api::model::{
    DnsChallenge, DnsPublication, DnsZone, HTTP_PORT, Message, Node, NodeId, RecordKind, Timestamp,
};
use api::state::{Event, State};
use futures_util::future::join_all;
use planner::jobs::agenda::History;
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::jobs::{Due, Next, Rules};
use std::collections::BTreeMap;
use std::time::Duration;
use support::Backoff;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Pause before the second probe of a proxy, and between rounds.
const PROBE_PAUSE_MS: u64 = 1_000;
/// Waits before the records are read again: a write of a former leader, or of a person, may have come later.
const AFTER_SUCCESS: Backoff = Backoff::ms(20_000, 300_000);
/// Shortest and longest wait after a failure. In between, it is the time since the first one.
const RETRY_MS: (u64, u64) = (2_000, 60_000);
/// Time that Cloudflare gets to stop using an address.
const PROXIED_S: u32 = 30;
const FOREIGN_MAX: usize = 4;
/// Names that are changed at one time.
const NAMES_MAX: usize = 8;
/// Waits before the names that have failed are tried again, and the number of such rounds before all are read again.
const ROUND_PAUSES: Backoff = Backoff::ms(RETRY_MS.0, RETRY_MS.1);
const ROUNDS_MAX: u32 = 10;

/// Work on a zone. A change of its inputs is another job, and so starts at once.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Job {
    Decide {
        zone: String,
        doubted: Vec<NodeId>,
        wanted: Vec<String>,
    },
    Publish {
        zone: String,
        wanted: Vec<String>,
        is_new: bool,
        stale: Vec<DnsChallenge>,
    },
}

impl Rules for Job {
    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let mut due = Due {
            is_used: false,
            ..Due::new([])
        };
        for stored in state.records::<DnsZone>() {
            let (name, zone) = (stored.name, stored.content);
            let (follows, stale) = (
                !zone.names.is_empty(),
                planner::dns::stale_challenges(state, zone),
            );
            due.is_used = true;
            if follows {
                due.next_at = planner::dns::next_return(state, now);
                let (doubted, decided) = (
                    planner::dns::doubted(state, zone),
                    planner::dns::decided(state, zone, &[], now),
                );
                if !doubted.is_empty() || decided != *zone {
                    due.jobs.push(Self::Decide {
                        zone: name.into(),
                        doubted,
                        wanted: decided.wanted,
                    });
                }
            }
            if (follows && !zone.wanted.is_empty()) || !stale.is_empty() {
                let (wanted, is_new) = (zone.wanted.clone(), zone.published.is_none());
                due.jobs.push(Self::Publish {
                    zone: name.into(),
                    wanted,
                    is_new,
                    stale,
                });
            }
        }
        due
    }

    fn after(&self, outcome: &Outcome, history: &mut History, now_ms: u64) -> Next {
        Next::Repeat(match (self, outcome) {
            (Self::Decide { .. }, _) => PROBE_PAUSE_MS,
            (_, Ok(())) => {
                history.forgive();
                AFTER_SUCCESS.ms_after(history.recoveries - 1)
            }
            (_, Err(_)) => history.fail(now_ms).clamp(RETRY_MS.0, RETRY_MS.1),
        })
    }
}

impl Work for Job {
    const SETTLE_MS: u64 = 50;

    fn matters(event: &Event, is_used: bool) -> bool {
        match event {
            Event::Record(key, ..) => key.kind == RecordKind::DnsZone || is_used,
            Event::Node(..) | Event::Cluster(..) | Event::Service(..) => is_used,
            _ => false,
        }
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let (Self::Decide { zone: name, .. } | Self::Publish { zone: name, .. }) = self;
        match self {
            Self::Decide { doubted, .. } => {
                let nodes = doubted.iter().filter_map(|id| state.nodes().get(id));
                let silent =
                    join_all(nodes.map(|node| async { is_silent(node).await.then_some(node.id) }))
                        .await;
                let silent = Vec::from_iter(silent.into_iter().flatten());
                Ok(leader
                    .update_record(name, |state, zone, now| {
                        *zone = planner::dns::decided(state, zone, &silent, now)
                    })
                    .await?)
            }
            Self::Publish { stale, .. } => {
                let zone = state
                    .record::<DnsZone>(name)
                    .ok_or_else(Failure::outdated)?
                    .content;
                let (mut done, mut round) = (BTreeMap::new(), 0);
                loop {
                    let result = publish(&state, name, zone, stale, &mut done).await;
                    let note = |_: &State, stored: &mut DnsZone, now: Timestamp| {
                        stored.failure = result
                            .as_ref()
                            .err()
                            .map(|it| it.printable(1_000))
                            .unwrap_or_default();
                        if let Ok((published, cached_s)) = &result {
                            let earlier = stored
                                .published
                                .as_ref()
                                .map(|it| it.cached_until.within(CACHED_MAX_MS, now))
                                .unwrap_or_default();
                            // An attempt that has failed later may have removed the address.
                            let mut before = stored.published.iter().flat_map(|it| &it.addresses);
                            let has_lost = before.any(|it| !published.addresses.contains(it));
                            let cached_s = cached_s.or(has_lost.then_some(published.ttl_s));
                            let cached_until = cached_s.map_or(earlier, |it| {
                                earlier.max(now.plus_ms(u64::from(it) * 1_000))
                            });
                            stored.published =
                                (stored.names == zone.names).then(|| DnsPublication {
                                    cached_until,
                                    ..published.clone()
                                });
                            stored.challenges.retain(|it| !stale.contains(it));
                        }
                    };
                    leader.update_record(name, note).await?;
                    if result.is_ok() || round == ROUNDS_MAX {
                        return result
                            .map(drop)
                            .map_err(|text| Failure::new(Cause::Other, text));
                    }
                    sleep(Duration::from_millis(ROUND_PAUSES.ms_after(round))).await;
                    round += 1;
                }
            }
        }
    }
}

/// Returns true if no process accepts connections on a node's port 80. The proxy closes one without a request, and records
/// nothing.
async fn is_silent(node: &Node) -> bool {
    let probe = || {
        timeout(PROBE_TIMEOUT, async {
            let mut stream = TcpStream::connect((node.addr, HTTP_PORT)).await?;
            stream.shutdown().await?;
            stream.read(&mut [0]).await
        })
    };
    if let Ok(Ok(_)) = probe().await {
        return false;
    }
    sleep(Duration::from_millis(PROBE_PAUSE_MS)).await;
    !matches!(probe().await, Ok(Ok(_)))
}

/// The records of a name after its change.
struct Changed {
    ttl_s: u32,
    has_lost: bool,
    foreign: Vec<String>,
}

/// Changes the names that aren't `done`. Returns the records afterwards, and the longest TTL of those that were removed. One
/// failure stops no other change.
async fn publish<'a>(
    state: &State,
    zone_name: &str,
    zone: &'a DnsZone,
    stale: &[DnsChallenge],
    done: &mut BTreeMap<&'a String, Changed>,
) -> Result<(DnsPublication, Option<u32>), Message> {
    let provider = Provider::new(zone_name, zone)?;
    let left = Vec::from_iter(
        zone.names
            .iter()
            .filter(|it| !zone.wanted.is_empty() && !done.contains_key(it)),
    );
    let mut result = Ok(());
    for names in left.chunks(NAMES_MAX) {
        let changes = join_all(
            names
                .iter()
                .map(|name| change(&provider, state, zone, name)),
        )
        .await;
        for (name, changed) in names.iter().zip(changes) {
            result = result.and(changed.map(|it| drop(done.insert(name, it))));
        }
    }
    for DnsChallenge { name, value } in stale {
        result = result.and(provider.remove(name, &[Value::Text(value.clone())]).await);
    }
    let published = DnsPublication {
        addresses: zone.wanted.clone(),
        ttl_s: done.values().map(|it| it.ttl_s).max().unwrap_or_default(),
        foreign: done.values().flat_map(|it| it.foreign.clone()).collect(),
        ..DnsPublication::default()
    };
    result.map(|()| {
        (
            published,
            done.values()
                .filter(|it| it.has_lost)
                .map(|it| it.ttl_s)
                .max(),
        )
    })
}

/// Adds a name's addresses, and only then removes others.
async fn change(
    provider: &Provider,
    state: &State,
    zone: &DnsZone,
    name: &str,
) -> Result<Changed, Message> {
    let mut present = provider.addresses(name).await?;
    let wanted = planner::dns::changes(state, zone, name, &present).wanted;
    let lacks = |present: &[planner::dns::Address]| {
        wanted
            .iter()
            .any(|it| present.iter().all(|own| own.address != *it))
    };
    if !wanted.is_empty() && (lacks(&present) || !provider.lists_exactly()) {
        provider
            .add(
                name,
                &Vec::from_iter(wanted.iter().copied().map(Value::Address)),
                &present,
            )
            .await?;
        present = provider.addresses(name).await?;
        if lacks(&present) {
            return Err(
                message!("{name} doesn't take the nodes' addresses"; "remove its CNAME, or leave it out of --follow"),
            );
        }
    }
    let changes = planner::dns::changes(state, zone, name, &present);
    provider
        .remove(
            name,
            &Vec::from_iter(changes.removed.iter().copied().map(Value::Address)),
        )
        .await?;
    // The addresses behind Cloudflare's own are in no resolver.
    let ttls = present
        .iter()
        .map(|it| if it.is_proxied { PROXIED_S } else { it.ttl_s });
    Ok(Changed {
        ttl_s: ttls.max().unwrap_or_default(),
        has_lost: !changes.removed.is_empty(),
        foreign: changes
            .foreign
            .iter()
            .take(FOREIGN_MAX)
            .map(|address| format!("{name} {address}"))
            .collect(),
    })
}
