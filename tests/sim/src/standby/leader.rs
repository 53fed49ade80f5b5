//! The leader's jobs for the database, in steps. The product's rules say which run; their calls to nodes act on the model.
//!
//! The leader reads its own state, so a stale one goes on with the nodes that it reaches.

use super::disk::PARTS;
use crate::bug::{Bug, is_active};
use crate::event::Timer;
use crate::manager::Waiter;
use crate::observation::Observation;
use crate::raft::Origin;
use crate::world::World;
use api::convert;
use api::model::{ClusterVolume, CopyId, MoveStep, NodeId, Timestamp};
use api::proto::StandbyRound;
use api::proto::standby_change::Action;
use api::state::{Op, State, Transaction};
use planner::jobs::agenda::{Agenda, Task};
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::jobs::{Rules, backups, moves, restores, standbys};
use scheduler::volumes::observe;
use scheduler::volumes::standby::promote::{self, Request};
use scheduler::volumes::standby::{Set, work};
use std::collections::BTreeMap;

const STEP_MS: u64 = 200;
/// Number of steps in which the target of a move has to report its copy.
pub(super) const REPORT_STEPS: u32 = 50;

/// Work in progress of one leader.
#[derive(Debug, Default)]
pub struct Work {
    steps: u64,
    moves: Agenda<moves::Job, Run>,
    standbys: Agenda<standbys::Job, Run>,
    backups: Agenda<backups::Job, Run>,
    restores: Agenda<restores::Job, Run>,
}

/// An attempt in progress.
#[derive(Debug)]
pub(super) struct Run {
    task: Task,
    /// Rounds by the receiving node.
    rounds: BTreeMap<NodeId, Round>,
    /// Number of steps since the nodes have done their part.
    pub steps_since_done: u32,
}

#[derive(Debug)]
struct Round {
    /// Number of the instant.
    number: u64,
    taken_at: Timestamp,
    /// Names, identities and last writes of the volumes.
    volumes: Vec<(String, CopyId, u64)>,
    parts_sent: usize,
    /// Starts of the source's and the standby's daemons.
    boots: [u64; 2],
}

/// One step of a leader.
pub(super) struct Step<'a> {
    pub world: &'a mut World,
    pub leader: usize,
    pub state: &'a State,
    /// Transactions to propose.
    pub changes: Vec<Vec<Op>>,
}

/// Result of a step of an attempt: true once the attempt has succeeded.
pub(super) type Progress = Result<bool, Failure>;

pub(super) fn refused(text: &str) -> Failure {
    Failure::new(Cause::Refused, text)
}

impl World {
    /// Takes the next step of a leader's work.
    pub(crate) fn standby_step(&mut self, host: usize, term: u64, mut work: Box<Work>) {
        let manager = self.hosts[host].manager.as_ref();
        let leading = manager.filter(|own| own.lead.as_ref().is_some_and(|own| own.term == term));
        let Some(state) = leading.map(|manager| manager.state.clone()) else {
            return;
        };
        self.write_to_database();
        let mut step = Step {
            world: self,
            leader: host,
            state: &state,
            changes: Vec::new(),
        };
        step.advance(&mut work.moves, Step::of_move);
        step.advance(&mut work.standbys, Step::of_standby);
        step.advance(&mut work.backups, Step::of_backup);
        step.advance(&mut work.restores, Step::of_restore);
        work.steps += 1;
        step.act_as_user(work.steps);
        let (changes, at) = (step.changes, self.clock(host));
        self.later(host, STEP_MS, Timer::Standbys { term, work });
        for ops in changes.into_iter().filter(|ops| !ops.is_empty()) {
            self.propose(host, Origin::User, Transaction { at, ops }, Waiter::Nobody);
        }
    }
}

impl Step<'_> {
    /// Does what the manager's runner does.
    fn advance<J: Rules>(
        &mut self,
        agenda: &mut Agenda<J, Run>,
        perform: fn(&mut Self, &J, &mut Run) -> Progress,
    ) {
        let (due, now_ms) = (J::due(self.state, self.now()), self.world.now);
        agenda.update(&due.jobs, now_ms, |_, task| Run {
            task,
            rounds: BTreeMap::new(),
            steps_since_done: 0,
        });
        let mut ended: Vec<(J, Outcome)> = Vec::new();
        for (job, run) in agenda.running() {
            let progress = match &run.task {
                Task::Attempt(_) => perform(self, job, run),
                // Repeated until it is committed, which ends the job.
                Task::Undo(reason) => {
                    self.changes.push(job.undo(self.state, reason));
                    Err(Failure::new(Cause::Other, "the result is unknown"))
                }
            };
            if progress != Ok(false) {
                ended.push((job.clone(), progress.map(drop)));
            }
        }
        for (job, outcome) in ended {
            agenda.finish(&job, outcome, now_ms);
        }
    }

    pub fn now(&self) -> Timestamp {
        self.world.clock(self.leader)
    }

    /// Returns the host of a node if it answers the calls of a host.
    pub fn reach(&self, from: usize, node: NodeId) -> Result<usize, Failure> {
        let (world, network) = (&*self.world, &self.world.network);
        let answers = |to: &usize| {
            let connects = network.connects(from, *to) && network.connects(*to, from);
            world.is_up(*to) && world.hosts[*to].paused == 0 && (from == *to || connects)
        };
        let to = world.hosts.iter().position(|host| host.node == node);
        (to.filter(answers)).ok_or_else(|| Failure::new(Cause::Other, "a node doesn't answer"))
    }

    /// Fails unless the leader reaches a majority of the managers, as the runner's read before an attempt does.
    pub fn check_quorum(&self) -> Outcome {
        let managers = &self.world.hosts[..self.world.script.managers];
        let reached = managers
            .iter()
            .filter(|it| self.reach(self.leader, it.node).is_ok());
        (reached.count() * 2 > managers.len())
            .then_some(())
            .ok_or_else(|| Failure::new(Cause::Other, "no quorum"))
    }

    fn of_standby(&mut self, job: &standbys::Job, run: &mut Run) -> Progress {
        let (state, observed) = (self.state, observe(self.state));
        let set = |name: &String| {
            let volume = observed.volumes.get(name);
            let set = volume.and_then(|volume| Set::of(state, &observed, volume).ok());
            set.ok_or_else(|| refused("the set is gone"))
        };
        match job {
            standbys::Job::Rounds(rounds) => {
                let set = set(&rounds.set)?;
                for node in &rounds.targets {
                    let request = work::round(state, &observed, &set, *node);
                    // A round that has failed begins again with the next step.
                    drop(self.continue_round(run, request, *node));
                }
                return Ok(false);
            }
            standbys::Job::Promote(name) => self.promote(&set(name)?, Request::AUTOMATIC),
            standbys::Job::Remove(it) => self.remove(&it.name, it.node, it.action, it.id)?,
            standbys::Job::Image(..) => {}
        }
        Ok(true)
    }

    /// Starts a promotion with the instants of the standbys that answer, if it is allowed.
    pub fn promote(&mut self, set: &Set<'_>, request: Request) {
        let (state, observed, now) = (self.state, observe(self.state), self.now());
        if promote::check(state, &observed, set, request, now).is_err() {
            return;
        }
        let offers = set.nodes(&observed).into_iter().filter_map(|node| {
            let host = self.reach(self.leader, node).ok()?;
            Some((node, self.world.hosts[host].machine.database.instants()))
        });
        let (offers, random) = (offers.collect(), &mut self.world.random);
        let choice = (request, &offers);
        let ops = promote::begin(state, &observed, set, choice, now, &mut || random.id());
        self.changes.extend(ops.ok());
    }

    /// Sends the next part of a round, or starts one. Returns the time of its instant once it is complete.
    fn continue_round(
        &mut self,
        run: &mut Run,
        request: Option<StandbyRound>,
        node: NodeId,
    ) -> Result<Option<Timestamp>, Failure> {
        let round = run.rounds.remove(&node);
        let request = request.ok_or_else(|| Failure::new(Cause::Gone, "a node was removed"))?;
        let source = convert::node_id(&request.source).map_err(|_| refused("no source"))?;
        let to = self.reach(self.leader, node)?;
        let from = self.reach(to, source)?;
        let world = &mut *self.world;
        let boots = [from, to].map(|host| world.hosts[host].boot);
        let Some(mut round) = round.filter(|round| round.boots == boots) else {
            let instants = world.hosts[to].machine.database.instants();
            let volumes = request.volumes.into_iter().map(|volume| {
                let id = convert::copy_id(&volume.id).ok()?;
                let replaces = volume.replaces.and_then(|id| convert::copy_id(&id).ok());
                let held = instants.get(&volume.name).map(|(source, _)| *source);
                let written = world.hosts[from]
                    .machine
                    .database
                    .written(&volume.name, id)?;
                (held.is_none() || held == Some(id) || held == replaces).then_some((
                    volume.name,
                    id,
                    written,
                ))
            });
            let round = Round {
                volumes: (volumes.collect::<Option<_>>()).ok_or_else(|| refused("other data"))?,
                number: world.checker.next_number(),
                taken_at: world.clock(from),
                parts_sent: 0,
                boots,
            };
            run.rounds.insert(node, round);
            return Ok(None);
        };
        let disk = &mut world.hosts[to].machine.database;
        if let Some((name, ..)) = round.volumes.get(round.parts_sent / PARTS) {
            disk.receive(name, round.parts_sent % PARTS, round.number);
            round.parts_sent += 1;
            run.rounds.insert(node, round);
            return Ok(None);
        }
        for (name, id, written) in &round.volumes {
            if let Some((source, _)) = disk.instants().get(name) {
                world.checker.observe(&Observation::StandbyOverwritten {
                    volume: name,
                    source: *source,
                });
            }
            disk.commit(name, round.number, (*id, round.taken_at), *written);
        }
        world.checker.count("rounds of standbys");
        world.send_description(to);
        Ok(Some(round.taken_at))
    }

    fn of_move(&mut self, job: &moves::Job, run: &mut Run) -> Progress {
        let is_done = run.steps_since_done > 0
            || match job {
                moves::Job::Copy(id, step) => self.transfer(*id, *step, run)?,
                moves::Job::Discard(name, node, id) => self.discard(name, *node, *id)?,
            };
        if is_done {
            // Repeated until it is committed, which ends the job.
            self.changes.push(job.complete(self.state));
            run.steps_since_done += 1;
        }
        match run.steps_since_done > REPORT_STEPS {
            true => Err(Failure::new(Cause::Other, "the state hasn't followed")),
            false => Ok(false),
        }
    }

    /// Takes a step of a move's rounds. After the last one, the target has the volumes.
    fn transfer(&mut self, id: CopyId, step: MoveStep, run: &mut Run) -> Progress {
        let all = self.state.volumes().values().map(AsRef::as_ref);
        let volumes = Vec::from_iter(all.filter(|it| it.moving().is_some_and(|it| it.id == id)));
        let moving = volumes.first().and_then(|volume| volume.moving());
        let moving = moving.ok_or_else(|| refused("the move has ended"))?;
        let is_final = step == MoveStep::Finishing;
        let taken_at = match &moving.promotion {
            Some(promotion) => Some(promotion.taken_at),
            None if moving.uses_standby => {
                let request = work::round_of_move(self.state, moving, is_final);
                self.continue_round(run, request, moving.to)?
            }
            None => return self.pull(&volumes, [moving.from, moving.to], is_final),
        };
        match taken_at.filter(|_| is_final) {
            Some(taken_at) => self.activate(&volumes, moving.to, taken_at).map(|()| true),
            None => Ok(taken_at.is_some()),
        }
    }

    /// Copies volumes to a node without their standbys. Only the last round makes them visible there.
    fn pull(&mut self, volumes: &[&ClusterVolume], nodes: [NodeId; 2], is_final: bool) -> Progress {
        let to = self.reach(self.leader, nodes[1])?;
        let from = self.reach(to, nodes[0])?;
        for volume in volumes.iter().filter(|_| is_final) {
            let [old, new] = nodes.map(|node| volume.copy_on(node).and_then(|copy| copy.id));
            let source = &self.world.hosts[from].machine.database;
            let written = old.and_then(|id| source.written(&volume.name, id));
            let (id, written) = new.zip(written).ok_or_else(|| refused("no such copy"))?;
            let written = written - u64::from(written > 0 && is_active(Bug::MoveSkipsLastChanges));
            (self.world.hosts[to].machine.database).adopt(&volume.name, id, written);
            self.world.send_description(to);
        }
        Ok(true)
    }

    /// Makes a node's standbys the new copies of a move.
    pub fn activate(&mut self, volumes: &[&ClusterVolume], to: NodeId, at: Timestamp) -> Outcome {
        let host = self.reach(self.leader, to)?;
        let disk = &mut self.world.hosts[host].machine.database;
        let are_active = volumes.iter().all(|volume| {
            let id = volume.copy_on(to).and_then(|copy| copy.id);
            id.is_some_and(|id| disk.activate(&volume.name, id, at))
        });
        self.world.send_description(host);
        are_active
            .then_some(())
            .ok_or_else(|| refused("the instant has changed"))
    }

    /// Deletes an obsolete copy. Returns true once the state lacks its report.
    fn discard(&mut self, name: &str, node: NodeId, id: CopyId) -> Progress {
        let host = self.reach(self.leader, node)?;
        let disk = &self.world.hosts[host].machine.database;
        if disk.written(name, id).is_some() {
            let volume = self.state.volumes().get(name);
            let demotion = volume.and_then(|volume| work::demotion(volume, node));
            self.remove(
                name,
                node,
                demotion.unwrap_or(Action::SetVolumeAside),
                Some(id),
            )?;
            return Ok(false);
        }
        let stored = self.state.nodes().get(&node);
        let report = stored.and_then(|own| own.description.volume_reports.get(name));
        Ok(report.is_none_or(|report| report.id != id))
    }

    fn remove(&mut self, name: &str, node: NodeId, action: Action, id: Option<CopyId>) -> Outcome {
        let host = self.reach(self.leader, node)?;
        let machine = &mut self.world.hosts[host].machine;
        if machine.has_writer() {
            return Err(refused("a container uses the volume"));
        }
        machine.database.remove(name, action, id);
        self.world.send_description(host);
        Ok(())
    }
}
