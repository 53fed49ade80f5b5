//! The tasks of a node. Product code decides the next state of each; this module performs the actions.

mod offline_restart;
mod start_check;
mod stop;

use crate::bug::{self, Bug};
use crate::event::{Event, Step, Timer};
use crate::machine::Container;
use crate::stacks::{self, Behaviour};
use crate::world::World;
use agent::decisions::{
    Action, Desired, End, Exit, HealthProbe, InitialState, Input, LeaseTerms, TaskMachine,
};
use api::convert;
use api::model::{Disconnect, STOP_GRACE_MS, Task, TaskId, TaskState, TaskTemplate};
use start_check::StartCheck;
use std::collections::{BTreeMap, BTreeSet};

/// Time that a container waits for the node's lease, ms.
const LEASE_WAIT_MS: u64 = 30_000;
/// Interval at which it checks for the lease, ms.
const LEASE_CHECK_MS: u64 = 100;

/// A task that has not ended, or whose end is still being handled.
#[derive(Debug)]
pub struct Driver {
    task: Task,
    image: String,
    /// Names of the container's volumes.
    volumes: Vec<String>,
    exclusive: bool,
    health: Option<HealthProbe>,
    terms: Option<LeaseTerms>,
    /// The node restarted the task without a manager.
    is_offline_restart: bool,
    machine: TaskMachine,
    desired: TaskState,
    /// Unique number, to drop steps of an earlier driver of the task.
    run: u64,
}

/// The tasks of a node.
#[derive(Debug, Default)]
pub struct Drivers {
    active: BTreeMap<TaskId, Driver>,
    ended: BTreeSet<TaskId>,
    unclaimed: BTreeSet<TaskId>,
    /// True once the first full assignments are applied.
    pub settled: bool,
}

impl Drivers {
    /// Returns true if a task's driver is done.
    #[must_use]
    pub fn has_finished(&self) -> bool {
        self.active.values().any(|driver| driver.machine.is_done())
    }
}

fn assigned(desired: &Desired) -> Vec<(Task, TaskTemplate)> {
    desired
        .tasks
        .values()
        .filter_map(|assigned| {
            let task = Task::try_from(assigned.task.clone()?).ok()?;
            let template = TaskTemplate::try_from(assigned.template.clone()?).ok()?;
            Some((task, template))
        })
        .collect()
}

fn probe_of(template: &TaskTemplate) -> Option<HealthProbe> {
    let check = template.container.healthcheck.as_ref()?;
    Some(HealthProbe {
        command: check.test.clone(),
        interval_ms: check.interval_ms?,
        timeout_ms: 1_000,
        start_period_ms: 0,
        start_interval_ms: 1_000,
        retries: check.retries?,
        keeps_schedule: false,
    })
}

fn terms_of(disconnect: &Disconnect) -> Option<LeaseTerms> {
    disconnect.lease_ms().map(|lease_ms| LeaseTerms {
        lease_ms,
        grace_ms: STOP_GRACE_MS,
    })
}

fn ids(desired: &Desired) -> BTreeSet<TaskId> {
    desired
        .tasks
        .keys()
        .filter_map(|id| convert::task_id(id).ok())
        .collect()
}

impl World {
    /// Takes over the containers that a new daemon finds.
    pub(crate) fn recover(&mut self, host: usize) {
        let this = &mut self.hosts[host];
        if let Some(agent) = &mut this.agent {
            agent.drivers.unclaimed = this.machine.containers.keys().copied().collect();
        }
        if bug::is_active(Bug::StartRemovesContainers) {
            self.remove_unclaimed(host);
        }
        self.claim(host);
    }

    fn claim(&mut self, host: usize) {
        let Some(agent) = &mut self.hosts[host].agent else {
            return;
        };
        for (task, template) in assigned(&agent.desired) {
            let this = &mut self.hosts[host];
            let Some(agent) = &mut this.agent else {
                return;
            };
            let id = task.id;
            if agent.drivers.active.contains_key(&id) || agent.drivers.ended.contains(&id) {
                continue;
            }
            let found = if agent.drivers.unclaimed.remove(&id) {
                match this.machine.containers.get(&id) {
                    Some(Container {
                        exit: Some(exit), ..
                    }) => {
                        let end = End::Exited(exit.clone());
                        this.machine.started.insert(id, Some(end));
                        InitialState::Exited(exit.clone())
                    }
                    Some(container) => InitialState::Running {
                        pid: container.pid,
                        since: container.since,
                        health: probe_of(&template),
                    },
                    None => InitialState::Lost,
                }
            } else {
                match this.machine.started.get(&id) {
                    None => InitialState::New,
                    Some(None) => InitialState::Lost,
                    Some(Some(end)) => end.clone().into(),
                }
            };
            self.spawn(host, task, template, found);
        }
    }

    pub(crate) fn settle(&mut self, host: usize) {
        self.claim(host);
        self.remove_unclaimed(host);
        let this = &mut self.hosts[host];
        if let Some(agent) = &mut this.agent {
            agent.drivers.settled = true;
        }
        self.sweep(host);
    }

    /// Removes the records of tasks that are neither assigned, nor driver, nor in the saved assignments.
    pub(crate) fn sweep(&mut self, host: usize) {
        let this = &mut self.hosts[host];
        let Some(agent) = &this.agent else { return };
        let assigned_ids = ids(&agent.desired);
        let driver = &agent.drivers.active;
        let mut started = std::mem::take(&mut this.machine.started);
        started.retain(|id, _| {
            assigned_ids.contains(id) || driver.contains_key(id) || this.machine.has_assignment(*id)
        });
        this.machine.started = started;
    }

    /// Starts and stops tasks according to the assignments.
    pub(crate) fn reconcile(&mut self, host: usize) {
        let Some(agent) = &self.hosts[host].agent else {
            return;
        };
        let assigned_ids = ids(&agent.desired);
        for (task, template) in assigned(&agent.desired) {
            let Some(agent) = &self.hosts[host].agent else {
                return;
            };
            if agent.drivers.active.contains_key(&task.id) {
                self.set_desired(host, task.id, task.desired);
            } else if !agent.drivers.ended.contains(&task.id) {
                self.spawn(host, task, template, InitialState::New);
            }
        }
        let Some(agent) = &self.hosts[host].agent else {
            return;
        };
        let unassigned: Vec<TaskId> = agent
            .drivers
            .active
            .keys()
            .filter(|id| !assigned_ids.contains(id))
            .copied()
            .collect();
        for task in unassigned {
            self.set_desired(host, task, TaskState::Shutdown);
        }
        let this = &mut self.hosts[host];
        let Some(agent) = &mut this.agent else {
            return;
        };
        agent.drivers.ended.retain(|id| assigned_ids.contains(id));
        let done: Vec<TaskId> = agent
            .drivers
            .active
            .iter()
            .filter(|(_, driver)| driver.machine.is_done())
            .map(|(id, _)| *id)
            .collect();
        for id in done {
            agent.drivers.active.remove(&id);
            if assigned_ids.contains(&id) {
                agent.drivers.ended.insert(id);
            } else {
                agent.book.remove(id);
            }
        }
    }

    fn spawn(&mut self, host: usize, task: Task, template: TaskTemplate, found: InitialState) {
        let (now, run) = (self.clock(host), self.checker.next_number());
        let id = task.id;
        let is_offline_restart = matches!(found, InitialState::Restarted(_));
        let (machine, actions) =
            TaskMachine::begin(task.desired, task.not_before, None, found, now);
        let disconnect = template.disconnect;
        let terms = terms_of(&disconnect);
        let driver = Driver {
            desired: task.desired,
            volumes: stacks::volumes(&template, task.slot),
            task,
            exclusive: disconnect.exclusive,
            health: probe_of(&template),
            terms,
            is_offline_restart,
            image: template.container.image,
            machine,
            run,
        };
        if let Some(agent) = &mut self.hosts[host].agent {
            agent.drivers.active.insert(id, driver);
        }
        self.perform(host, id, actions);
    }

    fn driver(&mut self, host: usize, task: TaskId) -> Option<&mut Driver> {
        self.hosts[host]
            .agent
            .as_mut()?
            .drivers
            .active
            .get_mut(&task)
    }

    fn set_desired(&mut self, host: usize, task: TaskId, desired: TaskState) {
        let Some(driver) = self.driver(host, task) else {
            return;
        };
        if desired > driver.desired {
            driver.desired = desired;
            self.input(host, task, Input::Desired(desired));
        }
    }

    fn input(&mut self, host: usize, task: TaskId, input: Input) {
        let now = self.clock(host);
        if let Some(driver) = self.driver(host, task) {
            let actions = driver.machine.on(input, now);
            self.perform(host, task, actions);
        }
    }

    fn step_later(&mut self, host: usize, task: TaskId, ms: u64, step: Step) {
        if let Some(run) = self.driver(host, task).map(|driver| driver.run) {
            self.later(host, ms, Timer::Step { task, run, step });
        }
    }

    fn perform(&mut self, host: usize, task: TaskId, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Report(mut status) => {
                    // Half of the tasks that fail have changed no file.
                    status.is_data_unchanged =
                        status.state == TaskState::Failed && task.0.is_multiple_of(2);
                    if let Some(agent) = &mut self.hosts[host].agent {
                        agent.book.report(task, status);
                    }
                    self.send_statuses_soon(host);
                }
                Action::Prepare => {
                    let refused = !self.repaired && self.random.chance(2);
                    let step = if refused {
                        Step::Refused
                    } else {
                        Step::Prepared
                    };
                    // Some images are large.
                    let duration = if self.random.chance(12) && !self.repaired {
                        self.random.between(1_000, 25_000)
                    } else {
                        self.random.between(10, 300)
                    };
                    self.step_later(host, task, duration, step);
                }
                Action::TryRoutes(_) => unreachable!("no simulated task awaits routes"),
                // The preparation runs to its end.
                Action::CancelPrepare => {}
                Action::Delay(ms) => self.step_later(host, task, ms, Step::DelayOver),
                Action::Start => {
                    let duration = self.random.between(5, 30);
                    let until = self.now + LEASE_WAIT_MS;
                    self.step_later(host, task, duration, Step::AwaitLease { until });
                }
                Action::Watch => {
                    let container = self.hosts[host].machine.containers.get(&task);
                    if let Some(exit) = container.and_then(|container| container.exit.clone()) {
                        self.step_later(host, task, 1, Step::Exited(exit));
                    }
                }
                Action::Probe(after, _) => {
                    let duration = self.random.between(5, 100);
                    self.step_later(host, task, after + duration, Step::Probe);
                }
                Action::Stop => {
                    let is_unhealthy = self.driver(host, task).is_some_and(|driver| {
                        driver.health.is_some() && driver.desired <= TaskState::Running
                    });
                    if !is_unhealthy {
                        self.observe_stop(host, task);
                    }
                    let duration = self.stop_duration();
                    self.exit_later(host, task, duration, 143);
                }
                Action::Clean(after) => {
                    let duration = self.random.between(5, 40);
                    self.step_later(host, task, after + duration, Step::Clean);
                }
            }
        }
    }

    /// Returns the time that a container takes to stop, ms.
    pub(crate) fn stop_duration(&mut self) -> u64 {
        if self.random.chance(10) {
            self.random.between(2_000, 10_000)
        } else {
            self.random.between(5, 400)
        }
    }

    pub(crate) fn exit_later(&mut self, host: usize, task: TaskId, ms: u64, code: i32) {
        let power = self.hosts[host].power_ons;
        let Some(pid) = self.hosts[host]
            .machine
            .containers
            .get(&task)
            .map(|c| c.pid)
        else {
            return;
        };
        let exit = Exit {
            code,
            message: String::new(),
            reason: None,
        };
        self.at(
            self.now + ms,
            Event::Exit {
                host,
                power,
                task,
                pid,
                exit,
            },
        );
    }

    pub(crate) fn task_step(&mut self, host: usize, task: TaskId, run: u64, step: Step) {
        if self
            .driver(host, task)
            .is_none_or(|driver| driver.run != run)
        {
            return;
        }
        let input = match step {
            Step::Prepared => Input::Prepared,
            Step::Refused => {
                let refused = String::from("image not found");
                let end = End::Rejected {
                    reason: refused.clone(),
                };
                self.hosts[host].machine.started.insert(task, Some(end));
                Input::PrepareFailed(refused)
            }
            Step::DelayOver => Input::DelayOver,
            Step::Exited(exit) => Input::Exited(exit),
            Step::Probe if !self.repaired && self.random.chance(15) => {
                Input::Probed(Err("exit code 1".into()))
            }
            Step::Probe => Input::Probed(Ok(())),
            Step::AwaitLease { until } => match self.check_start(host, task, until) {
                StartCheck::Start(before) => {
                    self.hosts[host].machine.started.insert(task, None);
                    let duration = self.random.between(5, 30);
                    self.step_later(host, task, duration, Step::Start { before, until });
                    return;
                }
                StartCheck::Wait => {
                    self.step_later(host, task, LEASE_CHECK_MS, Step::AwaitLease { until });
                    return;
                }
                StartCheck::Never(why) => {
                    let refused = String::from(why);
                    let end = End::Rejected { reason: refused };
                    self.hosts[host].machine.started.insert(task, Some(end));
                    Input::StartFailed(why.into())
                }
            },
            Step::Start { before, until } if before.is_some_and(|before| self.now >= before) => {
                self.step_later(host, task, 1, Step::AwaitLease { until });
                return;
            }
            Step::Start { .. } => self.run(host, task),
            Step::Clean if self.hosts[host].disk_faults > 0 && self.random.chance(50) => {
                Input::Cleaned(Err("write error".into()))
            }
            Step::Clean => {
                self.observe_stop(host, task);
                self.hosts[host].machine.containers.remove(&task);
                self.checker.container_ended(task);
                Input::Cleaned(Ok(()))
            }
        };
        self.input(host, task, input);
    }

    fn run(&mut self, host: usize, task: TaskId) -> Input {
        let since = self.clock(host);
        let Some(driver) = self.driver(host, task) else {
            return Input::StartFailed("the task has no driver".into());
        };
        let (service, slot, behaviour) = (
            driver.task.service,
            driver.task.slot,
            Behaviour::of(&driver.image),
        );
        let (terms, exclusive, volumes) = (driver.terms, driver.exclusive, driver.volumes.clone());
        let health = driver.health.clone();
        if self.hosts[host].disk_faults > 0 && self.random.chance(50) {
            return Input::StartFailed("write error".into());
        }
        if (volumes.iter()).any(|name| self.hosts[host].machine.database.is_lost(name)) {
            return Input::StartFailed("the volume's files are gone".into());
        }
        if volumes.iter().any(|name| crate::standby::is_database(name)) {
            self.open_database(host, task, volumes);
        } else if !volumes.is_empty() {
            self.hosts[host].machine.volumes.extend(volumes);
            self.send_description(host);
        }
        let this = &mut self.hosts[host];
        this.machine.last_pid += 1;
        let pid = this.machine.last_pid;
        this.machine.containers.insert(
            task,
            Container {
                pid,
                since,
                terms,
                stop_requested: None,
                exit: None,
            },
        );
        self.watch_lease(host, task);
        let node = self.hosts[host].node;
        self.checker
            .container_started(node, task, service, slot, exclusive);
        // Once all faults are repaired, containers don't end by themselves.
        match behaviour {
            _ if self.repaired => {}
            Behaviour::Steady => {}
            Behaviour::Crashing => {
                let after = self.random.between(1, 400);
                self.exit_later(host, task, after, 1);
            }
            Behaviour::Job => {
                let after = self.random.between(200, 9_000);
                self.exit_later(host, task, after, 0);
            }
        }
        Input::Started { pid, since, health }
    }

    /// Handles the end of a container, with or without a running daemon.
    pub(crate) fn exited(&mut self, host: usize, power: u64, task: TaskId, pid: u32, exit: Exit) {
        let this = &mut self.hosts[host];
        if this.power_ons != power {
            return;
        }
        let Some(container) = this.machine.containers.get_mut(&task) else {
            return;
        };
        if container.exit.is_some() || container.pid != pid {
            return;
        }
        container.exit = Some(exit.clone());
        self.checker.container_ended(task);
        if self.hosts[host].paused > 0 || self.driver(host, task).is_some() {
            self.hosts[host]
                .machine
                .started
                .insert(task, Some(End::Exited(exit.clone())));
            self.step_later(host, task, 1, Step::Exited(exit));
        }
    }
}
