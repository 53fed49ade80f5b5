//! The world: hosts, the network between them, and a queue of events. Time jumps from one event to the next.

use crate::agent::Agent;
use crate::checker::Checker;
use crate::event::{Event, Scheduled, Timer};
use crate::machine::Machine;
use crate::manager::Manager;
use crate::network::Network;
use crate::raft::{self, Disk};
use crate::random::Random;
use crate::script::{Script, Without};
use crate::session::Session;
use api::model::{NodeId, Timestamp};
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// Wall-clock time at the start of the run.
const EPOCH_MS: i64 = 1_700_000_000_000;

/// Origin of the monotonic clocks. Only differences to it matter.
static BEGINNING: LazyLock<Instant> =
    LazyLock::new(|| Instant::now() + Duration::from_secs(86_400));

/// Returns a time of the monotonic clocks.
#[must_use]
pub fn instant(ms: u64) -> Instant {
    *BEGINNING + Duration::from_millis(ms)
}

/// A machine with its daemon.
#[derive(Debug)]
pub struct Host {
    /// Id of the host's node.
    pub node: NodeId,
    /// The host has joined the cluster.
    pub member: bool,
    /// The host is lost for good.
    pub lost: bool,
    /// The host has power.
    pub powered: bool,
    /// Number of power-ons.
    pub power_ons: u64,
    /// Number of faults that suspend the daemon.
    pub paused: u32,
    /// Number of starts and stops of the daemon.
    pub boot: u64,
    /// Events that wait until the daemon is resumed.
    pub queued: Vec<Event>,
    /// Error of the wall clock, ms.
    pub skew: i64,
    /// Additional duration of a disk sync, ms.
    pub sync_delay: u64,
    /// Number of faults that make writes to the disk fail.
    pub disk_faults: u32,
    /// Disk of the manager's log.
    pub disk: Disk,
    /// Containers and the agent's files.
    pub machine: Machine,
    /// The manager, while the daemon runs on a host that has one.
    pub manager: Option<Manager>,
    /// The agent, while the daemon runs.
    pub agent: Option<Agent>,
    /// Time at which the host last had a fault, ms.
    pub last_fault: u64,
}

/// All hosts, and the state of the run.
#[derive(Debug)]
pub struct World {
    /// Script of the run.
    pub script: Script,
    /// Parts of the script that are left out.
    pub without: Without,
    /// Time since the start of the run, ms.
    pub now: u64,
    /// Source of randomness.
    pub random: Random,
    /// Hosts: those with a manager first, spare ones last.
    pub hosts: Vec<Host>,
    /// Network between the hosts.
    pub network: Network,
    /// Sessions between agents and managers, by number.
    pub sessions: BTreeMap<u64, Session>,
    /// Checks the invariants.
    pub checker: Checker,
    /// All faults are repaired.
    pub repaired: bool,
    /// Time since which the cluster has been converged.
    pub settled: Option<u64>,
    /// A task has waited for a dependency after the repairs.
    pub awaits_start_order: bool,
    /// Content of the repository, the oldest first.
    pub snapshots: Vec<crate::standby::Snapshot>,
    queue: BinaryHeap<Scheduled>,
    order: u64,
}

impl World {
    /// Creates a world and schedules its script.
    #[must_use]
    pub fn new(script: Script, without: Without) -> Self {
        let mut random = Random::new(script.seed ^ 0x5eed);
        let count = script.members + script.spares;
        let hosts = (0..count)
            .map(|n| Host {
                node: NodeId(random.id()),
                member: n < script.members,
                lost: false,
                powered: true,
                power_ons: 1,
                paused: 0,
                boot: 0,
                queued: Vec::new(),
                skew: i64::try_from(random.below(40)).unwrap_or(0) - 20,
                sync_delay: 0,
                disk_faults: 0,
                disk: Disk::default(),
                machine: Machine::default(),
                manager: None,
                agent: None,
                last_fault: 0,
            })
            .collect();
        let mut world = Self {
            network: Network::new(count),
            random,
            hosts,
            without,
            now: 0,
            sessions: BTreeMap::new(),
            checker: Checker::new(script.managers),
            repaired: false,
            snapshots: Vec::new(),
            settled: None,
            awaits_start_order: false,
            queue: BinaryHeap::new(),
            order: 0,
            script,
        };
        for host in 0..world.script.members {
            world.start(host);
        }
        for (place, fault) in world.script.faults.clone().into_iter().enumerate() {
            if world.script.has_fault(&world.without, place) {
                world.at(
                    fault.from,
                    Event::Fault {
                        place,
                        begins: true,
                    },
                );
                world.at(
                    fault.until,
                    Event::Fault {
                        place,
                        begins: false,
                    },
                );
            }
        }
        for (place, action) in world.script.actions.clone().into_iter().enumerate() {
            if !world.without.actions.contains(&place) {
                world.at(action.at, Event::UserAction(place));
            }
        }
        world.at(world.script.repaired_at, Event::Repaired);
        world
    }

    /// Schedules an event.
    pub fn at(&mut self, at: u64, event: Event) {
        self.order += 1;
        self.queue.push(Scheduled {
            at: at.max(self.now),
            order: self.order,
            event,
        });
    }

    /// Schedules a timer of a daemon. It is dropped if the daemon ends before.
    pub fn later(&mut self, host: usize, ms: u64, timer: Timer) {
        let boot = self.hosts[host].boot;
        self.at(self.now + ms, Event::Timer { host, boot, timer });
    }

    /// Returns the time by a host's wall clock.
    #[must_use]
    pub fn clock(&self, host: usize) -> Timestamp {
        let now = i64::try_from(self.now).unwrap_or(i64::MAX);
        Timestamp(EPOCH_MS + now + self.hosts[host].skew)
    }

    /// Returns true if a host's daemon runs.
    #[must_use]
    pub fn is_up(&self, host: usize) -> bool {
        self.hosts[host].agent.is_some()
    }

    /// Handles the next event. Returns false if there is none.
    pub fn step(&mut self) -> bool {
        let Some(due) = self.queue.pop() else {
            return false;
        };
        self.now = due.at;
        self.checker.steps += 1;
        self.checker.now = self.now;
        self.handle(due.event);
        self.report_nodes_down();
        true
    }

    /// Returns the host whose daemon handles an event.
    fn receiving_host(&self, event: &Event) -> Option<usize> {
        match event {
            Event::Raft { to, .. } => Some(*to),
            Event::Synced { host, .. } | Event::Timer { host, .. } | Event::Call { host, .. } => {
                Some(*host)
            }
            Event::Deliver { session, up } | Event::ConnectionClosed { session, up } => {
                let session = self.sessions.get(session)?;
                Some(if *up { session.manager } else { session.agent })
            }
            _ => None,
        }
    }

    fn handle(&mut self, event: Event) {
        if let Some(host) = self.receiving_host(&event)
            && self.hosts[host].paused > 0
        {
            self.hosts[host].queued.push(event);
            return;
        }
        match event {
            Event::Raft { to, from, message } => self.raft_message(to, from, message),
            Event::Synced { host, boot } => self.synced(host, boot),
            Event::Timer { host, boot, timer } => {
                if self.is_up(host) && self.hosts[host].boot == boot {
                    self.timer(host, timer);
                }
            }
            Event::Deliver { session, up } => self.deliver(session, up),
            Event::ConnectionClosed { session, up } => self.connection_closed(session, up),
            Event::Call { host, call } => self.called(host, *call),
            Event::Exit {
                host,
                power,
                task,
                pid,
                exit,
            } => self.exited(host, power, task, pid, exit),
            Event::CheckLease {
                host,
                power,
                task,
                pid,
            } => self.check_lease(host, power, task, pid),
            Event::Fault { place, begins } => self.fault(place, begins),
            Event::UserAction(place) => self.perform_action(place),
            Event::Start { host, boot } => {
                if self.hosts[host].boot == boot && !self.is_up(host) {
                    self.start(host);
                }
            }
            Event::Repaired => self.repair_all(),
            Event::CheckConverged => self.check_converged(),
        }
    }

    fn timer(&mut self, host: usize, timer: Timer) {
        match timer {
            Timer::Raft => self.raft_tick(host),
            Timer::CheckNodes { term } => self.check_nodes(host, term),
            Timer::SendAssignments { term } => self.send_assignments(host, term),
            Timer::Schedule { term } => self.run_pass(host, term),
            Timer::WriteStatuses { term } => self.write_statuses(host, term),
            Timer::Standbys { term, work } => self.standby_step(host, term, work),
            Timer::ProposalTimeout { index, id } => self.proposal_timed_out(host, index, id),
            Timer::ApplyAssignments => self.apply_assignments(host),
            Timer::Connect => self.connect_next(host),
            Timer::ConnectFailed { attempt } => self.connect_failed(host, attempt),
            Timer::Heartbeat { session } => self.send_heartbeat(host, session),
            Timer::SendStatuses => self.send_statuses(host),
            Timer::Housekeeping => self.housekeeping(host),
            Timer::Step { task, run, step } => self.task_step(host, task, run, step),
        }
    }

    /// Starts a host's daemon.
    pub fn start(&mut self, host: usize) {
        if !self.hosts[host].powered || self.hosts[host].lost || !self.hosts[host].member {
            return;
        }
        self.hosts[host].boot += 1;
        self.hosts[host].paused = 0;
        if host < self.script.managers {
            let hard = self.hosts[host].disk.read();
            let raft =
                raft::Raft::begin(host, self.script.managers, hard, self.now, &mut self.random);
            self.hosts[host].manager = Some(Manager::begin(raft));
            self.later(host, 5, Timer::Raft);
            self.observe_manager_start(host);
        }
        self.start_agent(host);
    }

    /// Ends a host's daemon. `power`: by a power loss.
    pub fn stop(&mut self, host: usize, power: bool) {
        let this = &mut self.hosts[host];
        this.boot += 1;
        this.manager = None;
        this.agent = None;
        this.paused = 0;
        this.queued.clear();
        this.disk.lose(power, &mut self.random);
        if power {
            this.power_ons += 1;
            let lost: Vec<_> = this.machine.containers.keys().copied().collect();
            this.machine.lose_power();
            let this = &self.hosts[host];
            for task in lost {
                if !this.machine.containers.contains_key(&task) {
                    self.checker.container_ended(task);
                }
            }
        } else {
            self.close_connections(host);
        }
        self.note_fault(host);
    }

    /// Notes that a host has a fault now.
    pub fn note_fault(&mut self, host: usize) {
        self.hosts[host].last_fault = self.now;
    }

    /// Ends one suspension of a daemon, and resumes the daemon after the last one.
    pub fn resume(&mut self, host: usize) {
        let this = &mut self.hosts[host];
        this.paused = this.paused.saturating_sub(1);
        if this.paused == 0 {
            for event in std::mem::take(&mut this.queued) {
                self.at(self.now, event);
            }
        }
    }
}
