//! Passes observations to the invariants, and keeps the first violation.

use crate::invariants::{self, Excused, Invariant};
use crate::observation::Observation;
use crate::world::World;
use api::model::ServiceSpec;
use api::model::{NodeState, ServiceId, TaskId};
use api::state::Event;
use api::state::Op;
use std::collections::BTreeMap;

/// The violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Name of the invariant.
    pub invariant: String,
    /// Description of the violation.
    pub what: String,
    /// Time of the violation, ms.
    pub at: u64,
}

/// The invariants, with statistics of the run.
#[derive(Debug)]
pub struct Checker {
    /// Time since the start of the run, ms.
    pub now: u64,
    /// Number of events so far.
    pub steps: u64,
    /// The first violation.
    pub violation: Option<Violation>,
    /// Index of the last write that was acknowledged to a user.
    pub acknowledged: u64,
    /// Number of occurrences of notable events, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// Violations that were excused.
    pub excused: Excused,
    /// Violations that the last check of convergence has excused.
    pub excused_at_end: Excused,
    /// Prints each observation.
    pub verbose: bool,
    invariants: Vec<Box<dyn Invariant>>,
    applied: u64,
    numbers: u64,
    /// Nodes that the last event marked as down.
    nodes_down: Vec<api::model::NodeId>,
}

impl Checker {
    /// Creates a checker for a world with this number of managers.
    #[must_use]
    pub fn new(managers: usize) -> Self {
        Self {
            now: 0,
            steps: 0,
            violation: None,
            acknowledged: 0,
            counts: BTreeMap::new(),
            excused: Excused::default(),
            excused_at_end: Excused::default(),
            verbose: false,
            invariants: invariants::all(managers),
            applied: 0,
            numbers: 0,
            nodes_down: Vec::new(),
        }
    }

    /// Returns a number that was not returned before.
    pub fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Counts an occurrence of a notable event.
    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    /// Reports a violation. Only the first one is kept.
    pub fn fail(&mut self, invariant: &str, what: String) {
        if self.violation.is_none() {
            self.violation = Some(Violation {
                invariant: invariant.into(),
                what,
                at: self.now,
            });
        }
    }

    /// Checks an observation against all invariants.
    pub fn observe(&mut self, observation: &Observation<'_>) {
        if self.violation.is_some() {
            return;
        }
        if self.verbose {
            self.print(observation);
        }
        let mut first = true;
        if let Observation::Applied { entry, outcome, .. } = observation {
            first = entry.index > self.applied;
            self.applied = self.applied.max(entry.index);
            if first {
                self.count_events(outcome.as_deref().unwrap_or_default());
            }
        }
        for invariant in &mut self.invariants {
            if let Err(what) = invariant.observe(observation, self.now, first, &mut self.excused) {
                self.violation = Some(Violation {
                    invariant: invariant.name().into(),
                    what,
                    at: self.now,
                });
                return;
            }
        }
    }

    fn count_events(&mut self, events: &[Event]) {
        for event in events {
            match event {
                Event::Task(_, None, Some(_)) => self.count("created tasks"),
                Event::Volume(_, old, Some(new)) => {
                    if crate::standby::restored(old.as_deref(), new).is_some() {
                        self.count("restored volumes");
                    }
                    match crate::standby::switched(old.as_deref(), new) {
                        Some(last) if last.promotion.is_some() => self.count("promoted volumes"),
                        Some(_) => self.count("moved volumes"),
                        None => {}
                    }
                }
                Event::Node(id, Some(old), Some(new))
                    if old.status.state != NodeState::Down
                        && new.status.state == NodeState::Down =>
                {
                    self.count("nodes marked as down");
                    self.nodes_down.push(*id);
                }
                _ => {}
            }
        }
    }

    fn print(&self, observation: &Observation<'_>) {
        match observation {
            Observation::Applied {
                host,
                entry,
                outcome,
                ..
            } => {
                eprintln!(
                    "{:>6} manager {host} applies {} (term {}, {:?}): {}",
                    self.now,
                    entry.index,
                    entry.term,
                    entry.origin,
                    match outcome {
                        Ok(_) => format!("{:?}", entry.change.as_ref().map(|c| brief(&c.ops))),
                        Err(error) => format!("refused: {error:?}"),
                    }
                );
            }
            Observation::Sent { whole: true, .. } => {}
            Observation::Sent { node, applied, .. } => {
                eprintln!("{:>6} node {node} is sent revision {applied}", self.now);
            }
            Observation::Watched { .. }
            | Observation::Logged { .. }
            | Observation::Decided { .. } => {}
            Observation::Leads { host, term, .. } => {
                eprintln!("{:>6} manager {host} leads term {term}", self.now);
            }
            Observation::Installed { host, index, .. } => {
                eprintln!(
                    "{:>6} manager {host} installs the snapshot of {index}",
                    self.now
                );
            }
            Observation::AssignmentsApplied {
                node,
                desired,
                term,
                full,
            } => {
                eprintln!(
                    "{:>6} node {node} applies revision {} of term {term}{}",
                    self.now,
                    desired.revision,
                    if *full { ", full" } else { "" }
                );
            }
            other => eprintln!("{:>6} {other:?}", self.now),
        }
    }

    /// Reports that a container has ended.
    pub fn container_ended(&mut self, task: TaskId) {
        self.observe(&Observation::ContainerEnded { task });
    }
}

/// Returns the operations as a trace prints them, with the fields that decide on placement.
fn brief(ops: &[Op]) -> Vec<String> {
    let service = |spec: &ServiceSpec| {
        let volumes = crate::stacks::volumes(&spec.template, 0);
        format!("{} {:?} {volumes:?}", spec.name, spec.mode)
    };
    let line = |op: &Op| match op {
        Op::CreateTask(task) => format!(
            "CreateTask {} {} on {:?}, prefetch {}",
            task.id,
            task.name(),
            task.node,
            task.is_prefetch()
        ),
        Op::CreateService(new) => format!("CreateService {} {}", new.id, service(&new.spec)),
        Op::UpdateService { spec, .. } => format!("UpdateService {}", service(spec)),
        Op::PutVolume(volume) => {
            let copies = volume.copies.iter().map(|copy| (copy.node, copy.state));
            let users = volume.users.iter();
            format!(
                "PutVolume {} {:?} {:?}",
                volume.name,
                Vec::from_iter(copies),
                Vec::from_iter(users.map(|(slot, user)| (slot, user.node, user.is_retired)))
            )
        }
        other => format!("{other:?}").chars().take(160).collect(),
    };
    ops.iter().map(line).collect()
}

impl World {
    /// Reports that an agent has applied assignments from the leader of a term.
    pub(crate) fn observe_assignments(&mut self, host: usize, term: u64, full: bool) {
        let this = &self.hosts[host];
        if let Some(agent) = &this.agent {
            self.checker.observe(&Observation::AssignmentsApplied {
                node: this.node,
                desired: &agent.desired,
                term,
                full,
            });
        }
    }

    /// Reports nodes that the last event marked as down.
    pub fn report_nodes_down(&mut self) {
        for node in std::mem::take(&mut self.checker.nodes_down) {
            let Some(host) = self.hosts.iter().position(|this| this.node == node) else {
                continue;
            };
            let managers = self.hosts.iter().take(self.script.managers);
            let last_fault = managers
                .map(|manager| manager.last_fault)
                .max()
                .unwrap_or(0)
                .max(self.hosts[host].last_fault);
            let healthy = self.has_fault_now(host).then_some(0);
            let healthy_ms = healthy.unwrap_or(self.now - last_fault);
            self.checker
                .observe(&Observation::NodeDown { node, healthy_ms });
        }
    }

    /// Returns true if a host, a manager or the network between them has a fault now.
    fn has_fault_now(&self, host: usize) -> bool {
        let is_faulty = |host: usize| {
            let this = &self.hosts[host];
            !self.is_up(host) || this.paused > 0 || this.sync_delay > 0 || this.disk_faults > 0
        };
        is_faulty(host)
            || (0..self.script.managers).any(|manager| {
                is_faulty(manager)
                    || !self.network.connects(host, manager)
                    || (0..self.script.managers).any(|other| !self.network.connects(manager, other))
            })
            || self.network.loss_percent > 0
            || self.network.delay_max_ms > 0
    }
}

impl Checker {
    /// Reports that a container has started.
    pub fn container_started(
        &mut self,
        node: api::model::NodeId,
        task: TaskId,
        service: ServiceId,
        slot: u32,
        exclusive: bool,
    ) {
        self.observe(&Observation::ContainerStarted {
            node,
            task,
            service,
            slot,
            exclusive,
        });
    }
}
