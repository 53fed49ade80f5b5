//! The leader's dispatcher: sessions with agents, assignments and node states from product code, and task statuses in
//! batches.

mod leadership;
mod statuses;

use crate::bug::{Bug, is_active};
use crate::event::{Timer, ToAgent, ToManager};
use crate::manager::{PendingRead, Waiter};
use crate::observation::Observation;
use crate::raft::Origin;
use crate::world::{World, instant};
use agent::decisions::Desired;
use api::model::{ClusterSpec, NodeDescription, NodeId, NodeState, NodeStatus};
use api::proto::Assignments;
use api::state::{Event, Op, State, Transaction};
use bytes::Bytes;
use leadership::MajorityLosses;
use planner::dispatch::core::Core;
use planner::dispatch::liveness::{Liveness, TICK};
use planner::dispatch::node_health::{Bounds, When, judge};
use raft_store::{WatchEvent, Watcher};
use statuses::Report;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const DEBOUNCE_MS: u64 = 10;
const GATHER_MS: u64 = 5;
/// Number of unread messages after which the dispatcher closes a session.
const UNREAD_MAX: usize = 80;

/// A node's session on the dispatcher's side.
#[derive(Debug)]
pub struct NodeSession {
    /// Number of the session.
    pub session: u64,
    open: bool,
    last_message: u64,
    /// Number of the last heartbeat received, and of the last one acknowledged.
    last_heartbeat: u64,
    acknowledged: u64,
    /// Sum of all assignments sent.
    sent: Desired,
    /// Ids of the secrets and configs whose content was sent.
    contents: BTreeSet<Bytes>,
}

/// State of the dispatcher.
#[derive(Debug)]
pub struct Dispatcher {
    /// Sessions by node.
    pub sessions: BTreeMap<NodeId, NodeSession>,
    core: Core,
    liveness: Liveness,
    majority_losses: MajorityLosses,
    writing_states: bool,
    /// False once a change of node states had an unknown result: it may still be committed.
    certain: bool,
    /// Sessions that began while node states were being written: host, session number and the node's description.
    waiting: Vec<(usize, u64, NodeDescription)>,
    confirming: bool,
    watcher: Watcher,
    sent: u64,
    sending: bool,
    /// Index of the node whose assignments are checked although they didn't change.
    turn: usize,
    reports: Vec<Report>,
    /// Sessions and numbers of the status batches that are being written.
    writing: Vec<(u64, u64)>,
    retry: Vec<Op>,
    gathering: bool,
}

impl Dispatcher {
    /// Returns the numbers of all sessions, including waiting ones.
    pub fn all_sessions(&self) -> Vec<u64> {
        let open = self.sessions.values().map(|open| open.session);
        let waiting = self.waiting.iter().map(|(_, session, _)| *session);
        open.chain(waiting).collect()
    }
}

fn silence_max(state: &State) -> Duration {
    let spec = state.cluster().map(|cluster| &cluster.spec);
    let ms = spec.unwrap_or(&ClusterSpec::default()).silence_max_ms();
    Duration::from_millis(u64::from(ms))
}

impl World {
    fn dispatcher(&mut self, host: usize) -> Option<&mut Dispatcher> {
        self.hosts[host].manager.as_mut()?.dispatcher()
    }

    /// Returns the term that a manager leads, or 0.
    pub(crate) fn lead_term(&self, host: usize) -> u64 {
        let manager = self.hosts[host].manager.as_ref();
        manager
            .and_then(|manager| manager.lead.as_ref())
            .map_or(0, |lead| lead.term)
    }

    pub(crate) fn new_dispatcher(&self, watcher: Watcher) -> Dispatcher {
        Dispatcher {
            sessions: BTreeMap::new(),
            core: Core::default(),
            liveness: Liveness::new(instant(self.now)),
            majority_losses: MajorityLosses::default(),
            writing_states: false,
            certain: true,
            waiting: Vec::new(),
            confirming: false,
            watcher,
            sent: self.now,
            sending: false,
            turn: 0,
            reports: Vec::new(),
            writing: Vec::new(),
            retry: Vec::new(),
            gathering: false,
        }
    }

    /// Handles the first message of a session.
    pub(crate) fn open_session(
        &mut self,
        host: usize,
        agent: usize,
        session: u64,
        description: NodeDescription,
    ) {
        let (now, at) = (self.now, self.clock(host));
        let (node, addr) = (self.hosts[agent].node, World::addr(agent));
        let Some(manager) = &mut self.hosts[host].manager else {
            return;
        };
        let known = manager.state.nodes().get(&node).cloned();
        let leader = manager.raft.leader;
        let Some(dispatcher) = manager.dispatcher() else {
            self.end_session(session, leader);
            return;
        };
        let Some(known) = known else {
            self.end_session(session, None);
            return;
        };
        if dispatcher.writing_states && !is_active(Bug::StaleLeaderDispatches) {
            dispatcher.waiting.push((agent, session, description));
            return;
        }
        dispatcher.liveness.heard(node, instant(now));
        let new = NodeSession {
            session,
            open: false,
            last_message: now,
            last_heartbeat: 0,
            acknowledged: 0,
            sent: Desired::default(),
            contents: BTreeSet::new(),
        };
        dispatcher.core.close(node);
        let certain = dispatcher.certain;
        if let Some(old) = dispatcher.sessions.insert(node, new) {
            self.end_session(old.session, None);
        }
        let same = certain
            && known.status.state == NodeState::Ready
            && known.description == description
            && (known.addr, known.port) == addr;
        if is_active(Bug::StaleLeaderDispatches) {
            self.start_session(host, node, session, true);
            return;
        }
        if same {
            self.read_as_leader(host, PendingRead::Session { node, session });
            return;
        }
        let status = NodeStatus {
            state: NodeState::Ready,
            since: at,
            ..NodeStatus::default()
        };
        let op = Op::SetNodeStatus {
            id: node,
            status,
            description: Some(Box::new(description)),
            addr: Some(addr),
        };
        let change = Transaction { at, ops: vec![op] };
        self.propose(
            host,
            Origin::Dispatcher,
            change,
            Waiter::Ready { node, session },
        );
    }

    /// Stores the description of a ready node, if it has changed.
    fn store_description(&mut self, host: usize, id: NodeId, description: Box<NodeDescription>) {
        let manager = self.hosts[host].manager.as_ref();
        let Some(known) = manager.and_then(|manager| manager.state.nodes().get(&id)) else {
            return;
        };
        if known.status.state != NodeState::Ready || known.description == *description {
            return;
        }
        let ops = vec![Op::SetNodeStatus {
            id,
            status: known.status.clone(),
            description: Some(description),
            addr: None,
        }];
        let at = self.clock(host);
        self.propose(
            host,
            Origin::Dispatcher,
            Transaction { at, ops },
            Waiter::Nobody,
        );
    }

    pub(crate) fn start_session(
        &mut self,
        host: usize,
        node: NodeId,
        session: u64,
        confirmed: bool,
    ) {
        let Some(manager) = &mut self.hosts[host].manager else {
            return;
        };
        let leader = manager.raft.leader.filter(|leader| *leader != host);
        let state = manager.state.clone();
        let Some(dispatcher) = manager.dispatcher() else {
            return;
        };
        let Some(open) = dispatcher
            .sessions
            .get_mut(&node)
            .filter(|open| open.session == session)
        else {
            return;
        };
        if !confirmed {
            self.drop_session(host, node);
            self.end_session(session, leader);
            return;
        }
        open.open = true;
        let full = dispatcher.core.open(&state, node);
        self.send_to_agent(session, ToAgent::Welcome);
        self.assign(host, node, full);
    }

    fn assign(&mut self, host: usize, node: NodeId, message: Assignments) {
        let Some(manager) = &mut self.hosts[host].manager else {
            return;
        };
        let applied = manager.applied;
        let Some(lead) = &mut manager.lead else {
            return;
        };
        let Some(open) = lead
            .dispatcher
            .as_mut()
            .and_then(|dispatcher| dispatcher.sessions.get_mut(&node))
        else {
            return;
        };
        open.sent.apply(message.clone());
        if message.full {
            open.contents.clear();
        }
        for gone in &message.payloads_removed {
            open.contents.remove(gone);
        }
        let come = message.payloads.iter().map(|payload| payload.id.clone());
        open.contents.extend(come);
        self.checker.observe(&Observation::Sent {
            node,
            sent: &open.sent,
            contents: &open.contents,
            state: &manager.state,
            applied,
            whole: false,
        });
        let session = open.session;
        let unread = self
            .sessions
            .get(&session)
            .map_or(0, |session| session.down.len());
        if unread > UNREAD_MAX {
            self.drop_session(host, node);
            self.end_session(session, None);
            return;
        }
        self.send_to_agent(session, ToAgent::Assignments(Box::new(message)));
    }

    fn drop_session(&mut self, host: usize, node: NodeId) {
        if let Some(dispatcher) = self.dispatcher(host)
            && let Some(open) = dispatcher.sessions.remove(&node)
        {
            dispatcher.liveness.heard(node, instant(open.last_message));
            dispatcher.core.close(node);
        }
    }

    /// Handles the end of a session that the agent has closed.
    pub(crate) fn agent_closed(&mut self, host: usize, agent: usize, session: u64) {
        let node = self.hosts[agent].node;
        let own = self.dispatcher(host).is_some_and(|dispatcher| {
            dispatcher
                .sessions
                .get(&node)
                .is_some_and(|open| open.session == session)
        });
        if own {
            self.drop_session(host, node);
        }
    }

    /// Handles a message from an agent.
    pub(crate) fn receive_from_agent(
        &mut self,
        host: usize,
        agent: usize,
        session: u64,
        message: ToManager,
    ) {
        if let ToManager::Hello(description) = message {
            self.open_session(host, agent, session, *description);
            return;
        }
        let (now, node, term) = (self.now, self.hosts[agent].node, self.lead_term(host));
        let Some(dispatcher) = self.dispatcher(host) else {
            return;
        };
        let Some(open) = dispatcher
            .sessions
            .get_mut(&node)
            .filter(|open| open.session == session)
        else {
            return;
        };
        if let ToManager::Description(description) = message {
            if open.open && !dispatcher.writing_states {
                self.store_description(host, node, description);
            }
            return;
        }
        open.last_message = now;
        if let ToManager::Heartbeat(heartbeat) = message {
            open.last_heartbeat = open.last_heartbeat.max(heartbeat);
        }
        if let ToManager::Statuses(sequence, statuses) = message {
            dispatcher.reports.push(Report {
                node,
                session,
                sequence,
                statuses,
            });
            if !std::mem::replace(&mut dispatcher.gathering, true) {
                self.later(host, GATHER_MS, Timer::WriteStatuses { term });
            }
        }
    }

    /// Sends changed assignments in a moment.
    pub(crate) fn wake_dispatcher(&mut self, host: usize) {
        let (now, term) = (self.now, self.lead_term(host));
        let Some(dispatcher) = self.dispatcher(host) else {
            return;
        };
        if !std::mem::replace(&mut dispatcher.sending, true) {
            let at = (dispatcher.sent + DEBOUNCE_MS).max(now);
            self.later(host, at - now, Timer::SendAssignments { term });
        }
    }

    pub(crate) fn send_assignments(&mut self, host: usize, term: u64) {
        let now = self.now;
        if self.lead_term(host) != term {
            return;
        }
        let Some(manager) = &mut self.hosts[host].manager else {
            return;
        };
        let state = manager.state.clone();
        let Some(dispatcher) = manager.dispatcher() else {
            return;
        };
        (dispatcher.sending, dispatcher.sent) = (false, now);
        let mut events: Vec<Arc<[Event]>> = Vec::new();
        let mut resync = false;
        while let Some(watched) = dispatcher.watcher.try_next() {
            match watched {
                WatchEvent::Changes { events: more, .. } => events.push(more),
                WatchEvent::Resync => resync = true,
                WatchEvent::Closed => {}
            }
        }
        let messages = if resync {
            dispatcher.core.resync(&state)
        } else {
            dispatcher
                .core
                .advance(&state, events.iter().flat_map(|events| events.iter()))
        };
        let mut changed: Vec<NodeId> = messages.iter().map(|(node, _)| *node).collect();
        for (node, message) in messages {
            self.assign(host, node, message);
        }
        // Check the nodes that got a message, and in turn one that didn't.
        if let Some(dispatcher) = self.dispatcher(host) {
            let open: Vec<NodeId> = dispatcher.core.nodes().collect();
            dispatcher.turn = dispatcher.turn.wrapping_add(1);
            changed.extend(open.get(dispatcher.turn % open.len().max(1)));
        }
        self.observe_sent(host, &changed);
    }

    /// Reports that nodes have got all changes up to now.
    fn observe_sent(&mut self, host: usize, nodes: &[NodeId]) {
        let Some(manager) = &mut self.hosts[host].manager else {
            return;
        };
        let Some(dispatcher) = manager
            .lead
            .as_ref()
            .and_then(|lead| lead.dispatcher.as_ref())
        else {
            return;
        };
        for node in nodes {
            if let Some(open) = dispatcher.sessions.get(node).filter(|open| open.open) {
                self.checker.observe(&Observation::Sent {
                    node: *node,
                    sent: &open.sent,
                    contents: &open.contents,
                    state: &manager.state,
                    applied: manager.applied,
                    whole: true,
                });
            }
        }
    }

    pub(crate) fn check_nodes(&mut self, host: usize, term: u64) {
        let (now, at) = (self.now, instant(self.now));
        let clock = self.clock(host);
        if self.lead_term(host) != term {
            return;
        }
        let lacks_majority = self.lacks_majority(host);
        let mute = self.silent_managers(host);
        let Some(manager) = &mut self.hosts[host].manager else {
            return;
        };
        let leader = manager.raft.leader.filter(|leader| *leader != host);
        let state = manager.state.clone();
        let Some(dispatcher) = manager.dispatcher() else {
            return;
        };
        for (node, open) in &dispatcher.sessions {
            dispatcher.liveness.heard(*node, instant(open.last_message));
        }
        dispatcher.liveness.tick(at);
        dispatcher.liveness.mute(&mute, at);
        dispatcher.majority_losses.note(lacks_majority, now);
        let lacked_majority = dispatcher.majority_losses.now(now);
        self.acknowledge_heartbeats(host);
        let Some(dispatcher) = self.dispatcher(host) else {
            return;
        };
        let every = u64::try_from(TICK.as_millis()).unwrap_or(u64::MAX);
        if dispatcher.writing_states {
            self.later(host, every, Timer::CheckNodes { term });
            return;
        }
        let open: BTreeMap<NodeId, bool> = dispatcher
            .sessions
            .iter()
            .map(|(node, open)| (*node, open.open))
            .collect();
        let bounds = Bounds {
            suspect: Duration::from_millis(2_200),
            dead: silence_max(&state),
        };
        let when = When { at, now: clock };
        let judged = judge(&state, &open, &dispatcher.liveness, bounds, when);
        for node in &judged.gone {
            dispatcher.liveness.forget(*node);
        }
        for node in judged.gone.into_iter().chain(judged.dead) {
            let session = self
                .dispatcher(host)
                .and_then(|dispatcher| dispatcher.sessions.get(&node).map(|open| open.session));
            self.drop_session(host, node);
            if let Some(session) = session {
                self.end_session(session, leader);
            }
        }
        if !judged.ops.is_empty() {
            let downs = judged.ops.iter().filter_map(|op| match op {
                Op::SetNodeStatus { id, status, .. } if status.state == NodeState::Down => Some(id),
                _ => None,
            });
            for node in downs.copied().filter(|id| {
                let known = state.nodes().get(id);
                known.is_some_and(|node| node.status.state != NodeState::Down)
            }) {
                self.checker.observe(&Observation::NodeDownProposed {
                    node,
                    lacked_majority,
                });
            }
            if let Some(dispatcher) = self.dispatcher(host) {
                dispatcher.writing_states = true;
            }
            let change = Transaction {
                at: clock,
                ops: judged.ops,
            };
            self.propose(host, Origin::Dispatcher, change, Waiter::NodeStates);
        }
        self.later(host, every, Timer::CheckNodes { term });
    }

    pub(crate) fn node_states_written(&mut self, host: usize, certain: bool) {
        let Some(dispatcher) = self.dispatcher(host) else {
            return;
        };
        dispatcher.writing_states = false;
        dispatcher.certain &= certain;
        for (agent, session, description) in std::mem::take(&mut dispatcher.waiting) {
            self.open_session(host, agent, session, description);
        }
    }
}
