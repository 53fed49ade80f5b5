//! Lets a group of nodes exchange probes, until all have arrived or enough rounds have passed.
//!
//! Losses are counted in the nodes' own rounds and not in time, so a slow node causes no false finding.

use super::Visit;
use crate::statuses::reason;
use api::Streaming;
use api::proto::{PeerResult, ProbePeer, ProbeReport, ProbeRequest};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use planner::findings::Probes;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Timeout of the start of a node's probes.
const START_BOUND: Duration = Duration::from_secs(5);
/// Timeout of all rounds.
const ROUNDS_BOUND: Duration = Duration::from_secs(15);
/// Number of rounds after which missing probes count as lost. Nodes try each size twice in them.
const ROUNDS: usize = 14;
/// Time in which reports don't count as rounds, because they may be from before the last node has started.
const BACKLOG: Duration = Duration::from_millis(200);

/// Reports of one node.
#[derive(Default)]
struct Progress {
    rounds: usize,
    /// Results of the last report by the peers' addresses.
    results: BTreeMap<u32, PeerResult>,
}

/// Runs the probes and sets [`crate::findings::Observation::probes`] of each node that supports them.
pub async fn exchange(group: &mut [&mut Visit], mtu: u32) {
    if group.len() < 2 {
        return;
    }
    let peers = group.iter().map(|visit| ProbePeer {
        addr: visit.node.addr.into(),
        port: visit.node.port.into(),
        exchanges_probes: visit.seen.facts().is_some(),
    });
    let request = ProbeRequest {
        run: rand::random(),
        mtu,
        peers: peers.collect(),
    };
    let mut visits: BTreeMap<u32, &mut Visit> = BTreeMap::new();
    for visit in group
        .iter_mut()
        .filter(|visit| visit.seen.facts().is_some())
    {
        visits.insert(visit.node.addr.into(), visit);
    }
    let mut starts = Vec::new();
    for visit in visits.values_mut() {
        starts.push(start(visit, request.clone()));
    }
    let (mut running, mut streams) = (BTreeMap::new(), Vec::new());
    for (addr, reports) in join_all(starts).await.into_iter().flatten() {
        running.insert(addr, Progress::default());
        streams.push(reports.map(move |report| (addr, report)).boxed());
    }
    let (mut reports, started) = (stream::select_all(streams), Instant::now());
    let mut is_complete = false;
    while !is_complete && running.values().any(|progress| progress.rounds < ROUNDS) {
        let Ok(Some((addr, report))) = timeout_at(started + ROUNDS_BOUND, reports.next()).await
        else {
            break;
        };
        match (report, running.get_mut(&addr), visits.get_mut(&addr)) {
            (Ok(report), Some(progress), _) => {
                progress.rounds += usize::from(started.elapsed() > BACKLOG);
                progress.results = report
                    .peers
                    .into_iter()
                    .map(|peer| (peer.addr, peer))
                    .collect();
            }
            (Err(status), Some(_), Some(visit)) => {
                visit.seen.probes = Probes::Failed(reason(&status));
                running.remove(&addr);
            }
            _ => {}
        }
        is_complete = has_all_results(&running, &request);
    }
    for (addr, progress) in running {
        if let Some(visit) = visits.get_mut(&addr) {
            let peers = request.peers.iter().filter(|peer| peer.addr != addr);
            let results = peers.filter_map(|peer| progress.results.get(&peer.addr).cloned());
            visit.seen.probes = match is_complete || progress.rounds >= ROUNDS {
                true => Probes::Done(results.collect()),
                false => Probes::Failed("too few rounds in time".into()),
            };
        }
    }
}

/// Starts a node's probes to the other nodes of `request`. Returns its address and its reports.
async fn start(
    visit: &mut Visit,
    mut request: ProbeRequest,
) -> Option<(u32, Streaming<ProbeReport>)> {
    let addr = u32::from(visit.node.addr);
    let own = (addr, u32::from(visit.node.port));
    request.peers.retain(|peer| (peer.addr, peer.port) != own);
    visit.seen.probes = match timeout(START_BOUND, visit.client.probe(request)).await {
        Ok(Ok(reports)) => return Some((addr, reports.into_inner())),
        Ok(Err(status)) => Probes::Failed(reason(&status)),
        Err(_) => Probes::Failed(format!("no answer within {} s", START_BOUND.as_secs())),
    };
    None
}

/// Returns true if further rounds can't change a result.
fn has_all_results(running: &BTreeMap<u32, Progress>, request: &ProbeRequest) -> bool {
    running.iter().all(|(addr, progress)| {
        let mut peers = request.peers.iter().filter(|peer| peer.addr != *addr);
        peers.all(|peer| {
            progress.results.get(&peer.addr).is_some_and(|result| {
                let arrived = result.data_path_bytes.min(result.encrypted_bytes);
                result.connect_error.is_some()
                    && (arrived >= request.mtu || !running.contains_key(&peer.addr))
            })
        })
    })
}
