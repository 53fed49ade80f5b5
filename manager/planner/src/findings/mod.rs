//! Turns facts about the cluster and its machines into findings. Pure.
//!
//! - From the replicated state, at any time: `services` (with `slots`), `jobs`, `data_path`, `troubles`, `volumes`,
//!   `backups`, `standbys`, `data_changes`, `proxies`, `load`, `dns`, `releases`, `sources` and `users`. `leader::findings` calls them all.
//! - From the survey of `clusterctl doctor`, which asks each node: `clocks`, `machine`, `nodes`, `paths` and `routes`.
//! - `losses` says what a machine's loss would cost.
//! - `causes` links the findings of either source.
//! - `recovery` has the cures for lost volumes and nodes, and `health` derives the health of services.
//!
//! Invariants: a check of a survey that couldn't be made gives a note, never a fault and never silence. Kind, object
//! and port of a finding stay the same while its problem lasts.

pub mod acknowledged;
pub mod aftermath;
pub mod alerts;
pub mod archives;
pub mod backups;
pub mod causes;
mod clocks;
pub mod data_changes;
pub mod data_path;
pub mod distance;
pub mod dns;
pub mod encryption;
pub mod former_names;
pub mod health;
pub mod jobs;
pub mod load;
pub mod losses;
mod machine;
pub mod nodes;
mod paths;
pub mod proxies;
pub mod recovery;
pub mod rehearsals;
pub mod releases;
mod routes;
pub mod services;
pub mod slots;
pub mod sources;
pub mod standbys;
#[cfg(test)]
mod tests;
pub mod troubles;
mod updates;
pub mod users;
pub mod volumes;

pub use clocks::of_clock;
pub use machine::{defects, of_machine};

use crate::lookup;
use crate::standbys::Results;
use api::model::{DataPath, Diagnosis, Finding, Node, NodeId, NodeState, Subject, Timestamp};
use api::proto::{MachineFacts, PeerResult};
use api::state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use volumes::Volumes;

/// Maximum number of nodes that one text names.
const NAMED: usize = 3;

/// All facts of one diagnosis.
pub struct Survey {
    pub state: State,
    pub now: api::model::Timestamp,
    /// Findings that need no survey, and that none repeats.
    pub known: Vec<Finding>,
    /// Manager that has gathered the facts.
    pub examiner: NodeId,
    /// True if no quorum has confirmed the state.
    pub stale: bool,
    /// Size of the largest probes, bytes.
    pub mtu: u32,
    pub nodes: BTreeMap<NodeId, Observation>,
}

/// Facts about one node.
#[derive(Debug, Clone)]
pub struct Observation {
    pub answer: Answer,
    pub probes: Probes,
    /// True if the examiner receives the node's heartbeats.
    pub has_session: bool,
    /// Offset of the node's clock from the examiner's, milliseconds.
    pub clock_ahead_ms: Option<i64>,
    /// Address of a second machine with the node's identity.
    pub twin: Option<Ipv4Addr>,
    /// Address from which the node's session comes.
    pub source: Option<std::net::IpAddr>,
    /// 99th percentile of a manager's disk syncs, microseconds.
    pub sync_p99_us: u64,
}

/// Answer of a node to the examiner's call.
#[derive(Debug, Clone)]
pub enum Answer {
    Facts(Box<MachineFacts>),
    /// The node's release doesn't have the call.
    EarlierRelease,
    /// The call failed on an open connection, for this reason.
    Failed(String),
    /// There is no connection, for this reason.
    Unreachable(String),
    /// There is no connection, because a certificate isn't valid at the time of one side.
    ClocksDiffer(String),
}

/// Outcome of a node's probes.
#[derive(Debug, Clone, Default)]
pub enum Probes {
    #[default]
    NotRun,
    Failed(String),
    Done(Vec<PeerResult>),
}

impl Observation {
    pub fn new(answer: Answer) -> Self {
        Self {
            answer,
            probes: Probes::NotRun,
            has_session: false,
            clock_ahead_ms: None,
            twin: None,
            source: None,
            sync_p99_us: 0,
        }
    }

    pub fn facts(&self) -> Option<&MachineFacts> {
        match &self.answer {
            Answer::Facts(facts) => Some(facts),
            _ => None,
        }
    }

    pub fn is_reachable(&self) -> bool {
        !matches!(
            self.answer,
            Answer::Unreachable(_) | Answer::ClocksDiffer(_)
        )
    }
}

impl Survey {
    /// Returns the nodes that are still in the cluster.
    fn each(&self) -> impl Iterator<Item = (&Node, &Observation)> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|(id, seen)| Some((&**self.state.nodes().get(id)?, seen)))
    }

    fn data_path(&self) -> DataPath {
        let cluster = self.state.cluster();
        cluster.map_or_else(DataPath::default, |cluster| cluster.spec.data_path())
    }

    fn examiner_name(&self) -> &str {
        let node = self.state.nodes().get(&self.examiner);
        node.map_or("the manager", |node| &node.description.hostname)
    }
}

/// Returns the findings about the whole cluster.
pub fn judge(survey: &Survey) -> Diagnosis {
    let mut findings = nodes::of_cluster(survey);
    for (node, seen) in survey.each() {
        findings.extend(nodes::of_node(survey, node, seen));
        findings.extend(routes::of_node(survey, node, seen));
    }
    findings.extend(clocks::of_cluster(survey));
    findings.extend(paths::of_cluster(survey));
    findings.extend(encryption::warning(&survey.state));
    findings.extend(encryption::in_daemon(&survey.state));
    findings.extend(survey.known.iter().cloned());
    causes::link(&survey.state, &mut findings);
    recovery::advise(&survey.state, &mut findings, survey.now);
    let checked = survey.each().filter(|(_, seen)| seen.facts().is_some());
    let names = checked.map(|(node, _)| subject(node).name).collect();
    diagnosis(names, paths::pairs(survey), findings)
}

/// Returns a diagnosis with sorted lists.
#[must_use]
pub fn diagnosis(mut nodes: Vec<String>, pairs: u32, mut findings: Vec<Finding>) -> Diagnosis {
    nodes.sort();
    api::findings::sort(&mut findings);
    Diagnosis {
        nodes,
        pairs,
        findings,
    }
}

fn subject(node: &Node) -> Subject {
    Subject::node(node.id, &node.description.hostname)
}

/// Returns the name of a node if it is down, for the peers of a finding.
pub fn down_node(state: &State, id: NodeId) -> Option<String> {
    let node = state.nodes().get(&id)?;
    (node.status.state == NodeState::Down).then(|| subject(node).name)
}

/// Returns the sorted names of nodes.
fn names<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Vec<String> {
    let mut names: Vec<String> = nodes.into_iter().map(|node| subject(node).name).collect();
    names.sort();
    names
}

/// Joins the first names, and counts the others.
fn few(names: &[String]) -> String {
    match names.split_at_checked(NAMED) {
        Some((first, more @ [_, _, ..])) => format!("{} and {} more", first.join(", "), more.len()),
        _ => names.join(", "),
    }
}

/// Returns the findings about services, volumes, routes and alerts.
pub fn of_workloads(progress: &Results, state: &State, now: Timestamp) -> Vec<Finding> {
    let mut found = Vec::new();
    // The caller of a one-off command receives its result.
    for service in lookup::services(state).filter(|it| it.spec.template.one_off.is_none()) {
        found.extend(services::findings(state, service, now));
        found.extend(jobs::findings(service, now));
    }
    let data = Volumes::of(state);
    found.extend(standbys::findings(progress, &data, now));
    found.extend(backups::findings(&data, now));
    found.extend(volumes::findings(&data, now));
    found.extend(data_changes::findings(state, now));
    found.extend(proxies::findings(state));
    found.extend(load::findings(state, now));
    found.extend(crate::witness::finding(state));
    found.extend(dns::findings(state));
    found.extend(crate::findings::former_names::findings(state));
    found.extend(sources::findings(state));
    found.extend(crate::findings::users::findings(state, now));
    found.extend(crate::findings::releases::findings(state, now));
    found.extend(updates::findings(state, now));
    found.extend(crate::certificates::report::findings(state, now));
    found.extend(alerts::findings(state, now));
    found
}
