//! Finds out at intervals whether this manager leads, what the findings are, and whether there is a quorum.

use super::quorum::{Loss, Voter};
use crate::fence::{Answer, ask};
use crate::leader::{Leader, findings};
use api::model::{AlertSettings, AlertType, Finding};
use api::state::State;
use futures_util::future::join_all;
use rpc::removed_node::GONE_KEY;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Timeout of the call to another manager, and of the leader's check of its quorum.
const BOUND: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub enum Observation {
    /// This manager has nothing to report: it is starting, joining or was removed.
    Unknown,
    /// This manager leads, and a quorum has just confirmed it.
    Leading {
        term: u64,
        findings: Arc<[Finding]>,
    },
    /// A majority of the managers answers.
    Following,
    Lost(Arc<Loss>),
}

/// Publishes observations for alerts with these settings, until it is dropped.
pub async fn run(leader: Arc<Leader>, all: Vec<AlertSettings>, out: watch::Sender<Observation>) {
    let waits = all.iter().map(|s| s.after_ms.max(s.every_ms));
    let pause = Duration::from_millis((waits.min().unwrap_or(0) / 10).clamp(500, 10_000));
    let only_pings = all.iter().all(|s| s.kind == AlertType::Ping);
    loop {
        let observation = match lead(&leader, only_pings).await {
            Some(observation) => observation,
            None if only_pings => Observation::Unknown,
            None => probe(&leader).await,
        };
        out.send_replace(observation);
        sleep(pause).await;
    }
}

/// Returns the observation of a leader with a quorum.
async fn lead(leader: &Leader, only_pings: bool) -> Option<Observation> {
    let handle = &leader.local.handle;
    let leadership = handle.leadership().borrow().clone();
    if !leadership.own {
        return None;
    }
    timeout(BOUND, leader.read(|_| ())).await.ok()?.ok()?;
    let found = match only_pings {
        true => Vec::new(),
        false => findings::current(leader).await.ok()?,
    };
    Some(Observation::Leading {
        term: leadership.term,
        findings: found.into(),
    })
}

/// Asks the other managers. Raft's view doesn't do: without an election, a manager keeps naming its last leader.
async fn probe(leader: &Leader) -> Observation {
    let local = &leader.local;
    let mut managers = local.handle.managers();
    managers.retain(|manager| manager.voter);
    if local.fence.check().is_err() || managers.iter().all(|m| m.peer.node_id != local.id) {
        return Observation::Unknown;
    }
    let asked = managers.iter().map(|manager| async move {
        match manager.peer.node_id == local.id {
            true => Answer::Here,
            false => ask(&local.dialer, &manager.peer, BOUND).await,
        }
    });
    let answers = join_all(asked).await;
    let state = local.handle.read(State::clone);
    let mut voters = Vec::new();
    for (manager, answer) in managers.iter().zip(answers) {
        if matches!(&answer, Answer::Refused(status) if status.metadata().contains_key(GONE_KEY)) {
            // The cluster continues without this manager.
            return Observation::Unknown;
        }
        let node = state.nodes().get(&manager.peer.node_id);
        let name = node.map_or(&manager.peer.addr, |node| &node.description.hostname);
        voters.push(Voter {
            id: manager.peer.node_id,
            name: name.clone(),
            answers: matches!(answer, Answer::Here),
        });
    }
    match Loss::of(local.id, &voters) {
        Some(loss) => Observation::Lost(Arc::new(loss)),
        None => Observation::Following,
    }
}
