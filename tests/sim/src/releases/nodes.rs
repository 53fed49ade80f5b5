//! The containers: their programs, and the reports of their nodes.

use super::file::{
    CHAIN, DATABASE, FRONT, FRONT_PORT, JOB, SCHEDULED, UPLOADS, Version, WEB, WORKER, version_in,
};
use super::history::Flaw;
use super::world::World;
use crate::edits::Checked;
use crate::edits::cluster::is_up;
use api::model::{NodeId, Reason, Task, TaskId, TaskState, TaskStatus, Timestamp, WARM_UP_MS};
use api::state::State;
use planner::dispatch::statuses::news;

/// Time after which a program connects to its database, and listens.
const START_MS: u64 = 1_500;
const DATABASE_START_MS: u64 = 4_000;
const STOP_MS: u64 = 500;
/// Time after which a health check has failed too often.
const UNHEALTHY_MS: u64 = 16_000;
/// Time for which a running application outlasts data that it can't read. A good release replaces it sooner.
const UNREADABLE_MS: u64 = 18_000;
/// Time from the first visitor to the effect of a late flaw. It is well within `monitor`.
const LATE_MS: u64 = 500;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Life {
    Starts,
    Hangs,
    Listens,
    /// The program runs without a port.
    Works,
    Ended(TaskState, api::model::Message),
}

#[derive(Debug, Clone)]
pub struct Container {
    pub service: String,
    pub version: Version,
    life: Life,
    started_at: Timestamp,
    ready_at: Option<Timestamp>,
    stops_at: Option<Timestamp>,
    /// Time at which it ends, because of data that it can't read.
    fails_at: Option<Timestamp>,
    /// Time at which visitors first reached it.
    pub visited_at: Option<Timestamp>,
    /// A late flaw makes it answer with 500.
    pub is_broken: bool,
    /// A restart of its node has ended it.
    is_interrupted: bool,
    pub has_written: bool,
}

impl Container {
    pub fn listens(&self) -> bool {
        self.life == Life::Listens
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.life, Life::Ended(..))
    }
}

fn crash(why: &str) -> Life {
    Life::Ended(TaskState::Failed, api::message!("exit code 1: {why}"))
}

/// Returns the port on which a task has to listen before it is ready. Follows `dispatch::view::assigned_task`.
fn awaited_port(state: &State, task: &Task) -> Option<u16> {
    let service = state.services().get(&task.service)?;
    let is_on_trial = task.template_revision > service.proven.as_ref()?.revision;
    let route = service.spec.served_routes().next()?;
    (is_on_trial && state.is_current(service, task)).then_some(route.port)
}

impl World {
    /// Lets the programs run, and commits the reports of the nodes that have a session. Returns true if there were any.
    pub fn run_nodes(&mut self) -> Checked<bool> {
        let (state, mut reports) = (self.cluster.state.clone(), Vec::new());
        for id in Vec::from_iter(self.containers.keys().copied()) {
            self.run_program(id);
        }
        (self.containers).retain(|id, _| state.tasks().contains_key(id));
        for task in state.tasks().values() {
            let node = task.node.filter(|node| is_up(&state, *node));
            if let Some(node) = node.filter(|_| !task.status.state.is_ended()) {
                let status = self.run_task(&state, task)?;
                let status = status.filter(|status| status.state != task.status.state);
                reports.extend(status.map(|status| (node, [(task.id, status)])));
            }
        }
        let reports = reports.iter().map(|(node, own)| (*node, own.as_slice()));
        let is_busy = self.commit(news(&state, reports))?;
        if is_busy {
            self.cluster.describe()?;
        }
        Ok(is_busy)
    }

    /// Returns true if a container of a service accepts connections.
    pub fn listens(&self, service: &str) -> bool {
        let mut all = self.containers.values();
        all.any(|own| own.service == service && own.listens())
    }

    /// Returns true if the proxy reaches a task's program at a port.
    pub fn accepts(&self, task: TaskId, port: u16) -> bool {
        self.containers.get(&task).is_some_and(|own| {
            if own.service == FRONT {
                return own.listens() && port == FRONT_PORT;
            }
            let file = self.files[&own.version];
            own.listens() && file.port == port && file.flaw != Some(Flaw::Loopback)
        })
    }

    fn oldest_application(&self) -> Option<TaskId> {
        let all = self.containers.iter();
        let running = all.filter(|(_, own)| own.service == WEB && !own.has_ended());
        running
            .min_by_key(|(_, own)| own.started_at)
            .map(|(id, _)| *id)
    }

    fn node_of(&self, task: TaskId) -> Option<NodeId> {
        self.cluster.state.tasks().get(&task)?.node
    }

    /// Lets the oldest container of the application crash.
    pub fn crash_application(&mut self) {
        let oldest = self.oldest_application();
        if let Some(own) = oldest.and_then(|id| self.containers.get_mut(&id)) {
            own.life = crash("a rare bug");
        }
    }

    /// Ends all containers on the node that has the oldest container of the application.
    pub fn reboot(&mut self) {
        self.has_rebooted = true;
        let node = self.oldest_application().and_then(|id| self.node_of(id));
        let tasks = self.cluster.state.tasks();
        for (id, own) in &mut self.containers {
            if tasks.get(id).is_some_and(|task| task.node == node) {
                own.life = Life::Ended(TaskState::Failed, "the node has restarted".into());
                own.is_interrupted = true;
            }
        }
    }

    fn run_late_flaw(&mut self, own: &mut Container) {
        let Some(visited_at) = own.visited_at else {
            return;
        };
        let shows_at = visited_at.plus_ms(LATE_MS);
        let flaw = self.files[&own.version].flaw;
        match flaw {
            Some(Flaw::LateErrors) if self.is_due(shows_at) => own.is_broken = true,
            Some(Flaw::LateCrash) if self.is_due(shows_at) => own.life = crash("a bug under load"),
            _ => {}
        }
    }

    fn run_program(&mut self, id: TaskId) {
        let mut own = self.containers[&id].clone();
        let start_ms = match own.service == CHAIN[0] {
            true => DATABASE_START_MS,
            false => START_MS,
        };
        match own.life {
            Life::Ended(..) => return,
            _ if own.stops_at.is_some_and(|at| self.is_due(at)) => {
                own.life = Life::Ended(TaskState::Shutdown, Default::default());
            }
            Life::Starts if self.is_due(own.started_at.plus_ms(start_ms)) => {
                own.life = self.start_program(&mut own);
            }
            Life::Listens if own.service == WEB => {
                let limit = own.fails_at.unwrap_or(self.now().plus_ms(UNREADABLE_MS));
                own.fails_at = (!self.is_readable(&self.files[&own.version])).then_some(limit);
                if own.fails_at.is_some_and(|at| self.is_due(at)) {
                    own.life = crash("unreadable data");
                }
                self.run_late_flaw(&mut own);
            }
            _ => {}
        }
        self.containers.insert(id, own);
    }

    /// Returns the life of a program after its start, in which it may migrate or damage the data.
    fn start_program(&mut self, own: &mut Container) -> Life {
        let (file, service) = (self.files[&own.version], own.service.as_str());
        let has = |flaw| file.flaw == Some(flaw);
        if CHAIN.contains(&service) {
            own.has_written = !(service == CHAIN[0] && has(Flaw::CrashingDatabase));
            return match own.has_written {
                true => Life::Listens,
                false => crash("wrong command"),
            };
        }
        if service == FRONT {
            return Life::Listens;
        }
        if service == SCHEDULED {
            return Life::Ended(TaskState::Complete, Default::default());
        }
        if !file.needs(service).all(|member| self.listens(member)) {
            return crash("no database");
        }
        if service == WORKER {
            return Life::Works;
        }
        if service == JOB || !file.shape.has_job {
            if has(Flaw::FailingMigration) {
                return crash("the migration has failed");
            }
            self.write(DATABASE, |data| data.format = data.format.max(file.format));
        }
        match file.flaw {
            _ if service == JOB => Life::Ended(TaskState::Complete, Default::default()),
            Some(Flaw::Crash) => crash("a bug"),
            Some(Flaw::Hang) => Life::Hangs,
            Some(Flaw::Damage) => {
                self.write(DATABASE, |data| data.is_damaged = true);
                self.write(UPLOADS, |data| data.is_damaged = true);
                own.has_written = true;
                crash("a bug that damages data")
            }
            _ if self.is_readable(&file) => Life::Listens,
            _ => crash("unreadable data"),
        }
    }

    /// Does what a task's node does, and returns the task's status.
    fn run_task(&mut self, state: &State, task: &Task) -> Checked<Option<TaskStatus>> {
        let now = self.now();
        let plain = |state| TaskStatus {
            state,
            at: now,
            ..TaskStatus::default()
        };
        let (Some(template), Some(node)) = (state.template(task), task.node) else {
            return Ok(Some(plain(TaskState::Shutdown)));
        };
        let Some(mut own) = self.containers.remove(&task.id) else {
            let version = version_in(&template.container.image);
            let next = match task.desired {
                desired if desired > TaskState::Running => TaskState::Shutdown,
                _ if !self.is_due(task.not_before) => return Ok(None),
                _ if !self.has_image(&task.service_name, version) => TaskState::Rejected,
                TaskState::Running => TaskState::Starting,
                desired => desired,
            };
            if next != TaskState::Starting {
                return Ok(Some(plain(next)));
            }
            self.check_start(task, version)?;
            let (cluster, mounts) = (&mut self.cluster, (task, &template.container));
            if let Some(disk) = cluster.disks.get_mut(&node) {
                disk.mount(mounts, now, &mut || cluster.random.id());
            }
            let container = Container {
                service: task.service_name.to_string(),
                version,
                life: Life::Starts,
                started_at: now,
                ready_at: None,
                stops_at: None,
                fails_at: None,
                visited_at: None,
                is_broken: false,
                is_interrupted: false,
                has_written: false,
            };
            self.containers.insert(task.id, container);
            let pid = Some(1);
            return Ok(Some(TaskStatus { pid, ..plain(next) }));
        };
        if task.desired > TaskState::Running {
            self.is_due(*own.stops_at.get_or_insert(now.plus_ms(STOP_MS)));
        }
        self.containers.insert(task.id, own.clone());
        if own.ready_at.is_none() && !matches!(own.life, Life::Ended(..)) {
            let is_checked = template.container.healthcheck.is_some();
            let port = awaited_port(state, task);
            if is_checked && !own.listens() {
                if self.is_due(own.started_at.plus_ms(UNHEALTHY_MS)) {
                    own.life = Life::Ended(TaskState::Failed, "unhealthy".into());
                }
            } else if let Some(port) = port.filter(|port| !self.accepts(task.id, *port)) {
                let limit_ms = match self.files[&own.version].flaw {
                    Some(Flaw::Loopback) => START_MS + WARM_UP_MS,
                    _ => template.start_time_ms(),
                };
                if self.is_due(own.started_at.plus_ms(limit_ms)) {
                    let message = Reason::ClosedRoute.with(format!(": port {port} is closed"));
                    own.life = Life::Ended(TaskState::Failed, message);
                }
            } else {
                own.ready_at = Some(now);
            }
        }
        if let Life::Ended(state, message) = own.life {
            self.containers.remove(&task.id);
            return Ok(Some(TaskStatus {
                exit_code: (state != TaskState::Shutdown && !own.is_interrupted)
                    .then_some((!message.is_empty()).into()),
                interrupted: own.is_interrupted,
                message,
                ready_ms: own.ready_at.map(|at| now.since_ms(at)),
                is_data_unchanged: !own.has_written,
                ..plain(state)
            }));
        }
        let status = own.ready_at.map(|_| TaskStatus {
            pid: Some(1),
            ..plain(TaskState::Running)
        });
        self.containers.insert(task.id, own);
        Ok(status)
    }

    pub fn has_image(&self, service: &str, version: Version) -> bool {
        CHAIN.contains(&service)
            || service == FRONT
            || self.files[&version].flaw != Some(Flaw::MissingImage)
    }
}
