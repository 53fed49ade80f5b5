//! Users and the control API. A call goes to any manager and from there to the leader, which plans the change with
//! product code and proposes it.

use crate::event::{Event, Timer};
use crate::manager::{PendingRead, ProposalError, Waiter};
use crate::observation::Observation;
use crate::raft::Origin;
use crate::random::Random;
use crate::scheduling_loop::SchedulingLoop;
use crate::script::ActionKind;
use crate::stacks;
use crate::world::World;
use api::model::{
    Availability, Cluster, ClusterCa, ClusterId, ClusterSpec, JoinSecrets, Meta, Node,
    NodeDescription, NodeId, NodeSpec, NodeStatus, Role,
};
use api::state::{ErrorKind, Op, State, Transaction};
use planner::admit::{Caller, admit};
use planner::services::scaling;
use planner::stacks::removal;
use std::net::Ipv4Addr;

/// Most attempts of a user to reach the leader.
const TRIES: u32 = 12;
/// Most attempts to plan a change again after the state refused it.
const ATTEMPTS: u32 = 16;

/// A user's call.
#[derive(Debug, Clone)]
pub struct Call {
    /// Kind of the action.
    pub kind: ActionKind,
    /// Seed of the action's details.
    pub seed: u64,
    /// The host that joins or is removed.
    pub host: Option<usize>,
    /// Index of the last write that was acknowledged to any user before this call.
    pub after: u64,
    /// The manager that the user calls.
    pub home: usize,
    /// True once that manager has forwarded the call to the leader.
    pub passed_on: bool,
    tries: u32,
    attempts: u32,
}

impl World {
    /// Returns the address and port of a host.
    #[must_use]
    pub fn addr(host: usize) -> (Ipv4Addr, u16) {
        let last = u8::try_from(host + 1).unwrap_or(u8::MAX);
        (Ipv4Addr::new(192, 168, 205, last), 2377)
    }

    /// Returns the description that a node sends to the managers.
    #[must_use]
    pub fn description(&self, host: usize) -> NodeDescription {
        let disk = if host.is_multiple_of(2) { "ssd" } else { "hdd" };
        let mut description = NodeDescription {
            hostname: format!("node{}", host + 1),
            os: "linux".into(),
            arch: "x86_64".into(),
            nano_cpus: 4_000_000_000,
            memory_bytes: 4 << 30,
            engine_labels: [("disk".to_owned(), disk.to_owned())].into(),
            // The last worker runs an earlier release.
            level: match host >= self.script.managers && host + 1 == self.hosts.len() {
                true => api::model::LEVEL_0_2_PRE,
                false => api::model::LEVEL,
            },
            volumes: self.hosts[host].machine.volumes.iter().cloned().collect(),
            ..NodeDescription::default()
        };
        self.hosts[host].machine.database.describe(&mut description);
        description
    }

    fn node(&self, host: usize) -> Node {
        let (addr, port) = Self::addr(host);
        let role = if host < self.script.managers {
            Role::Manager
        } else {
            Role::Worker
        };
        Node {
            id: self.hosts[host].node,
            meta: Meta::default(),
            spec: NodeSpec {
                role,
                ..NodeSpec::default()
            },
            description: NodeDescription::default(),
            status: NodeStatus::default(),
            addr,
            port,
            cert: api::model::NodeCert {
                role,
                ..Default::default()
            },
        }
    }

    /// Returns the changes that bootstrap the cluster.
    fn founding(&mut self) -> Vec<Op> {
        let cluster = Cluster {
            id: ClusterId(self.random.id()),
            meta: Meta::default(),
            spec: ClusterSpec {
                task_history: 2,
                // Shorter than many of the faults.
                replace_after_ms: 8_000,
                ..ClusterSpec::default()
            },
            ca: ClusterCa {
                cert_pem: "a certificate".into(),
                key_pem: "a key".into(),
            },
            retiring: None,
            revoked: Default::default(),
            lock: Default::default(),
            encrypted: false,
            recovery: Default::default(),
            tokens: JoinSecrets {
                worker: "worker".into(),
                manager: "manager".into(),
            },
        };
        let nodes = (0..self.script.members).map(|host| Op::CreateNode(Box::new(self.node(host))));
        let nodes: Vec<Op> = nodes.collect();
        [Op::CreateCluster(Box::new(cluster))]
            .into_iter()
            .chain(nodes)
            .collect()
    }

    /// Starts a leader's dispatcher and scheduler. All entries of earlier terms are applied.
    pub(crate) fn start_leading(&mut self, host: usize) {
        let at = self.clock(host);
        let Some(manager) = &self.hosts[host].manager else {
            return;
        };
        let Some(term) = manager.lead.as_ref().map(|lead| lead.term) else {
            return;
        };
        if manager.state.cluster().is_none() {
            let ops = self.founding();
            self.propose(host, Origin::User, Transaction { at, ops }, Waiter::Nobody);
        }
        let Some(manager) = &self.hosts[host].manager else {
            return;
        };
        let dispatcher = self.new_dispatcher(manager.ring.watch());
        let scheduling_loop = SchedulingLoop::new(manager.ring.watch());
        if let Some(lead) = self.hosts[host]
            .manager
            .as_mut()
            .and_then(|manager| manager.lead.as_mut())
        {
            (lead.dispatcher, lead.pass) = (Some(dispatcher), Some(scheduling_loop));
        }
        self.later(host, 1, Timer::CheckNodes { term });
        if self.script.database.is_some() {
            let work = Box::default();
            self.later(host, 1, Timer::Standbys { term, work });
        }
        self.wake_leader(host);
    }

    /// Performs a user action of the script.
    pub(crate) fn perform_action(&mut self, place: usize) {
        let Some(action) = self.script.actions.get(place).copied() else {
            return;
        };
        let mut random = Random::new(action.seed);
        let mut call = Call {
            kind: action.kind,
            seed: action.seed,
            host: None,
            after: self.checker.acknowledged,
            home: random.place(self.script.managers),
            passed_on: false,
            tries: 0,
            attempts: 0,
        };
        if action.kind == ActionKind::Join {
            let spare = (0..self.hosts.len()).find(|host| !self.hosts[*host].member);
            let Some(spare) = spare else { return };
            call.host = Some(spare);
        }
        if action.kind == ActionKind::RemoveNode {
            let mut workers: Vec<usize> = (self.script.managers..self.hosts.len())
                .filter(|host| self.hosts[*host].member && !self.hosts[*host].lost)
                .collect();
            if workers.len() < 2 {
                return;
            }
            let host = workers.swap_remove(random.place(workers.len()));
            // The host is destroyed, and therefore removed.
            self.stop(host, true);
            (self.hosts[host].powered, self.hosts[host].lost) = (false, true);
            call.host = Some(host);
        }
        self.checker.count("user actions");
        self.route(Box::new(call));
    }

    /// Retries a call after a delay.
    pub(crate) fn call_again(&mut self, mut call: Box<Call>, ms: u64) {
        call.passed_on = false;
        let host = call.home;
        self.at(self.now + ms, Event::Call { host, call });
    }

    fn route(&mut self, mut call: Box<Call>) {
        call.tries += 1;
        if call.tries > TRIES {
            self.checker.count("failed calls");
            return;
        }
        let home = call.home;
        let leader = self.hosts[home]
            .manager
            .as_ref()
            .and_then(|manager| manager.raft.leader);
        match leader {
            _ if !self.is_up(home) || self.hosts[home].paused > 0 => {
                call.home = (home + 1) % self.script.managers;
                self.call_again(call, 500);
            }
            Some(leader) if self.network.connects(home, leader) => {
                call.passed_on = true;
                let at = self.now + self.network.delay_ms(home, leader, &mut self.random);
                self.at(at, Event::Call { host: leader, call });
            }
            _ => self.call_again(call, 500),
        }
    }

    /// Handles a call that a manager receives.
    pub(crate) fn called(&mut self, host: usize, call: Call) {
        let call = Box::new(call);
        if !call.passed_on {
            self.route(call);
        } else if self.is_up(host) {
            self.read_as_leader(host, PendingRead::Call(call));
        } else {
            self.call_again(call, 1_000);
        }
    }

    /// Plans and proposes the change of a call. The manager has confirmed that it was the leader when it received the
    /// call.
    pub(crate) fn change(&mut self, host: usize, call: Box<Call>) {
        let at = self.clock(host);
        let Some(manager) = &self.hosts[host].manager else {
            return;
        };
        let state = &manager.state;
        self.checker.observe(&Observation::Read {
            after: call.after,
            saw: state.revision(),
        });
        if state.cluster().is_none() {
            self.call_again(call, 500);
            return;
        }
        let node = call.host.map(|host| self.node(host));
        match build(state, &call, node, at).and_then(|ops| guarded(state, ops, at)) {
            Some(ops) if !ops.is_empty() => {
                let change = Transaction { at, ops };
                self.propose(host, Origin::User, change, Waiter::Call(call));
            }
            // The change is refused, or there is nothing to change.
            _ => self.done(&call),
        }
    }

    /// Handles the result of a call's proposal.
    pub(crate) fn changed(
        &mut self,
        host: usize,
        mut call: Box<Call>,
        outcome: Result<(u64, u64), ProposalError>,
    ) {
        match outcome {
            Ok((index, id)) => {
                self.checker.acknowledged = self.checker.acknowledged.max(index);
                let raft = self.hosts[host].manager.as_ref().map(|m| &m.raft);
                let term = raft.map_or(0, |raft| raft.term());
                self.checker
                    .observe(&Observation::Acknowledged { index, id, term });
                self.checker.count("acknowledged writes");
                self.done(&call);
            }
            Err(ProposalError::Refused(refused))
                if call.attempts < ATTEMPTS && refused.kind != ErrorKind::Invalid =>
            {
                call.attempts += 1;
                self.read_as_leader(host, PendingRead::Call(call));
            }
            Err(ProposalError::Refused(_)) => {}
            Err(ProposalError::NotLeader) => self.call_again(call, 300),
            // The change may still be committed. The next attempt sees that.
            Err(ProposalError::Unknown) => self.call_again(call, 500),
        }
    }

    fn done(&mut self, call: &Call) {
        if let (ActionKind::Join, Some(host)) = (call.kind, call.host)
            && !self.hosts[host].member
        {
            self.hosts[host].member = true;
            self.start(host);
        }
    }
}

/// Returns a user's changes as the manager's guard completes them. None if it refuses them.
pub(crate) fn guarded(
    state: &State,
    mut ops: Vec<Op>,
    at: api::model::Timestamp,
) -> Option<Vec<Op>> {
    let accepted = crate::stacks::missing_restore_points(&ops);
    admit_with_consent(state, &mut ops, accepted, at)
        .ok()
        .map(|_| ops)
}

/// Admits the change of an administrator who accepts these effects, and each one that the manager asks about.
pub(crate) fn admit_with_consent(
    state: &State,
    ops: &mut Vec<Op>,
    mut accepted: Vec<String>,
    at: api::model::Timestamp,
) -> Result<Vec<api::model::Message>, planner::refusal::Refusal> {
    let planned = ops.clone();
    let answer = admit(state, ops, Caller::accepting(&accepted), at);
    let Some(question) = answer
        .as_ref()
        .err()
        .and_then(|refusal| refusal.question.as_ref())
    else {
        return answer;
    };
    *ops = planned;
    accepted.extend(question.ids());
    admit(state, ops, Caller::accepting(&accepted), at)
}

/// Returns the changes that a call asks for. None if the call is refused.
fn build(
    state: &State,
    call: &Call,
    node: Option<Node>,
    at: api::model::Timestamp,
) -> Option<Vec<Op>> {
    let mut random = Random::new(call.seed);
    match call.kind {
        ActionKind::Read => Some(Vec::new()),
        ActionKind::Deploy => stacks::deploy(state, &mut random, at),
        ActionKind::Scale => {
            let names: Vec<&String> = state.services().values().map(|s| &s.spec.name).collect();
            let name = names.get(random.place(names.len()))?;
            // Further replicas of the database would have their own copies.
            let choices = if crate::standby::is_database(name) {
                2
            } else {
                6
            };
            let replicas = u32::try_from(random.below(choices)).unwrap_or(0);
            scaling(state, name, replicas).ok().map(|(ops, _)| ops)
        }
        ActionKind::Remove => {
            let names: Vec<&str> = state.stacks().keys().map(|name| &**name).collect();
            let name = names.get(random.place(names.len()))?;
            removal(state, name).ok().map(|(ops, _)| ops)
        }
        ActionKind::Drain => {
            let availability = if random.chance(70) {
                Availability::Drain
            } else {
                Availability::Pause
            };
            available(state, &mut random, availability)
        }
        ActionKind::Activate => available(state, &mut random, Availability::Active),
        ActionKind::Join => {
            let node = node?;
            let known = state.nodes().contains_key(&node.id);
            let ops = (!known).then(|| Op::CreateNode(Box::new(node)));
            Some(ops.into_iter().collect())
        }
        ActionKind::RemoveNode => {
            let id = node?.id;
            let this = state.nodes().contains_key(&id);
            Some(this.then_some(Op::RemoveNode(id)).into_iter().collect())
        }
    }
}

fn available(state: &State, random: &mut Random, availability: Availability) -> Option<Vec<Op>> {
    let differs = |node: &&std::sync::Arc<Node>| node.spec.availability != availability;
    let ids: Vec<NodeId> = state
        .nodes()
        .values()
        .filter(differs)
        .map(|n| n.id)
        .collect();
    let node = state.nodes().get(ids.get(random.place(ids.len()))?)?;
    Some(vec![Op::UpdateNode {
        id: node.id,
        spec: NodeSpec {
            availability,
            ..node.spec.clone()
        },
        at_revision: node.meta.revision,
    }])
}
