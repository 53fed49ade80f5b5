//! The leader's work for standbys, in steps. It reads its own state, so a stale leader goes on with the nodes that it reaches.

use super::disk::PARTS;
use crate::bug::{Bug, is_active};
use crate::event::Timer;
use crate::manager::Waiter;
use crate::raft::Origin;
use crate::world::World;
use api::convert;
use api::model::{CopyId, CopyState, Failover, MoveStep, NodeId, Timestamp};
use api::state::{Op, State, Transaction};
use manager::decisions::plan;
use scheduler::volumes::standby::promote::{self, Request};
use scheduler::volumes::standby::{Set, sets, work};
use scheduler::volumes::{Observed, moves, observe, put};
use std::collections::BTreeMap;

const STEP_MS: u64 = 200;
/// Number of steps between two deploys of the database.
const DEPLOY_STEPS: u64 = 20;

/// Work in progress of one leader.
#[derive(Debug, Default)]
pub struct Work {
    steps: u64,
    /// Rounds by the standby's node.
    rounds: BTreeMap<NodeId, Round>,
}

#[derive(Debug)]
struct Round {
    /// Number of the instant.
    number: u64,
    taken_at: Timestamp,
    /// Names and identities of the volumes.
    volumes: Vec<(String, CopyId)>,
    parts_sent: usize,
    /// Starts of the source's and the standby's daemons.
    boots: [u64; 2],
}

impl World {
    /// Takes the next step of a leader's work.
    pub(crate) fn standby_step(&mut self, host: usize, term: u64, mut work: Box<Work>) {
        let manager = self.hosts[host].manager.as_ref();
        let leading = manager.filter(|own| own.lead.as_ref().is_some_and(|own| own.term == term));
        let (Some(manager), Some(database)) = (leading, self.script.database) else {
            return;
        };
        let (state, now) = (manager.state.clone(), self.clock(host));
        let observed = observe(&state);
        let mut rounds = std::mem::take(&mut work.rounds);
        let mut changes = vec![self.finish_promotion(host, &observed)];
        for set in sets(&state, &observed) {
            for node in work::targets(&state, &observed, &set) {
                let round = rounds.remove(&node);
                let round = self.continue_round(host, (&state, &observed, &set), node, round);
                work.rounds.extend(round.map(|round| (node, round)));
            }
            changes.push(self.begin_promotion(host, &state, &observed, &set));
        }
        changes.extend(self.remove_copies(host, &state));
        work.steps += 1;
        if work.steps % DEPLOY_STEPS == 5 && !self.repaired && state.cluster().is_some() {
            let planned = plan(
                &state,
                &database.stack(self.now),
                &Default::default(),
                now,
                || self.random.id(),
            );
            changes.extend(planned.ok().map(|(ops, _)| ops));
        }
        self.later(host, STEP_MS, Timer::Standbys { term, work });
        for ops in changes.into_iter().filter(|ops| !ops.is_empty()) {
            let change = Transaction { at: now, ops };
            self.propose(host, Origin::User, change, Waiter::Nobody);
        }
    }

    /// Returns the host of a node if it answers the calls of a host.
    fn reach(&self, from: usize, node: NodeId) -> Option<usize> {
        let to = self.hosts.iter().position(|host| host.node == node)?;
        let connects = self.network.connects(from, to) && self.network.connects(to, from);
        (self.is_up(to) && self.hosts[to].paused == 0 && (from == to || connects)).then_some(to)
    }

    /// Sends the next part of a round, or starts one. Returns the round unless it has ended or was interrupted.
    fn continue_round(
        &mut self,
        leader: usize,
        (state, observed, set): (&State, &Observed<'_>, &Set<'_>),
        node: NodeId,
        round: Option<Round>,
    ) -> Option<Round> {
        let to = self.reach(leader, node)?;
        let from = self.reach(to, set.home)?;
        let boots = [from, to].map(|host| self.hosts[host].boot);
        let Some(mut round) = round.filter(|round| round.boots == boots) else {
            let instants = self.hosts[to].machine.database.instants();
            let mut volumes = Vec::new();
            for volume in work::round(state, observed, set, node)?.volumes {
                let id = convert::copy_id(&volume.id).ok()?;
                let replaces = volume.replaces.and_then(|id| convert::copy_id(&id).ok());
                let source = instants.get(&volume.name).map(|(source, _)| *source);
                if !self.hosts[from].machine.database.has(&volume.name, id)
                    || (source.is_some() && source != Some(id) && source != replaces)
                {
                    return None;
                }
                volumes.push((volume.name, id));
            }
            return Some(Round {
                number: self.checker.next_number(),
                taken_at: self.clock(from),
                volumes,
                parts_sent: 0,
                boots,
            });
        };
        let disk = &mut self.hosts[to].machine.database;
        if let Some((name, _)) = round.volumes.get(round.parts_sent / PARTS) {
            disk.receive(name, round.parts_sent % PARTS, round.number);
            round.parts_sent += 1;
            return Some(round);
        }
        for (name, id) in &round.volumes {
            disk.commit(name, round.number, (*id, round.taken_at));
        }
        self.checker.count("rounds of standbys");
        self.send_description(to);
        None
    }

    /// Starts an automatic promotion, or that of a user who reacts at once.
    fn begin_promotion(
        &mut self,
        leader: usize,
        state: &State,
        observed: &Observed<'_>,
        set: &Set<'_>,
    ) -> Vec<Op> {
        let now = self.clock(leader);
        let policy = set
            .policy
            .filter(|_| !is_active(Bug::PromotedBeforeLeaseEnds));
        let request = Request {
            failover: policy.map_or(Failover::Manual, |own| own.failover),
            ..Request::AUTOMATIC
        };
        if promote::check(state, observed, set, request, now).is_err() {
            return Vec::new();
        }
        let offers = set.nodes(observed).into_iter().filter_map(|node| {
            let host = self.reach(leader, node)?;
            Some((node, self.hosts[host].machine.database.instants()))
        });
        let (offers, random) = (offers.collect(), &mut self.random);
        let choice = (request, &offers);
        promote::begin(state, observed, set, choice, now, &mut || random.id()).unwrap_or_default()
    }

    /// Activates the standbys of a promotion in its last step.
    fn finish_promotion(&mut self, leader: usize, observed: &Observed<'_>) -> Vec<Op> {
        let volumes = || observed.volumes.values();
        let Some(moving) = volumes().find_map(|volume| volume.moving()) else {
            return Vec::new();
        };
        let enter = |step| {
            let entered = moves::enter(observed, moving.id, step, "the instant has changed");
            entered.into_iter().map(put).collect()
        };
        let is_early = is_active(Bug::PromotedBeforeLeaseEnds);
        let (Some(promotion), Some(to)) = (&moving.promotion, self.reach(leader, moving.to)) else {
            return Vec::new();
        };
        if moving.step != MoveStep::Finishing && !is_early {
            return Vec::new();
        }
        let disk = &mut self.hosts[to].machine.database;
        let mut own = volumes().filter(|own| own.moving().is_some_and(|own| own.id == moving.id));
        let are_active = own.all(|volume| {
            let id = volume.copy_on(moving.to).and_then(|copy| copy.id);
            id.is_some_and(|id| disk.activate(&volume.name, id, promotion.taken_at))
        });
        self.send_description(to);
        match are_active {
            false => enter(MoveStep::Undone),
            true if is_early => enter(MoveStep::Done),
            true => Vec::new(),
        }
    }

    /// Removes superseded and obsolete copies. Returns the transactions that drop the latter from the state.
    fn remove_copies(&mut self, leader: usize, state: &State) -> Vec<Vec<Op>> {
        let (mut removals, mut changes) = (work::removals(state), Vec::new());
        for volume in state.volumes().values() {
            let copies = volume.copies.iter();
            for copy in copies.filter(|copy| copy.state == CopyState::Obsolete) {
                let (name, node, id) = (volume.name.clone(), copy.node, copy.id);
                let Some(host) = self.reach(leader, node) else {
                    continue;
                };
                let stored = state.nodes().get(&node);
                let report = stored.and_then(|own| own.description.volume_reports.get(&name));
                if report.map(|report| report.id) != id
                    && !id.is_some_and(|id| self.hosts[host].machine.database.has(&name, id))
                {
                    let mut volume = (**volume).clone();
                    volume.copies.retain(|other| other.node != node);
                    changes.push(vec![put(volume)]);
                } else if let Some(action) = work::demotion(volume, node) {
                    removals.push(work::Removal {
                        name,
                        node,
                        action,
                        id,
                    });
                }
            }
        }
        for removal in removals {
            let host = self.reach(leader, removal.node);
            if let Some(host) = host.filter(|host| !self.hosts[*host].machine.has_writer()) {
                let disk = &mut self.hosts[host].machine.database;
                disk.remove(&removal.name, removal.action, removal.id);
                self.send_description(host);
            }
        }
        changes
    }
}
