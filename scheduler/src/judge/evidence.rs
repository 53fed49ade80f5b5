//! The arguments of the judge. All times are of the leader's clock.

use super::Failure;
use api::model::{
    FailureCause, Message, START_TIME_MS, ServicePorts, SiteCheck, SiteReport, Timestamp,
};

/// Everything that is known about one update.
#[derive(Debug, Clone, Default)]
pub struct Evidence {
    pub baseline: Baseline,
    pub observations: Observations,
}

/// The state before an update.
#[derive(Debug, Clone, Default)]
pub struct Baseline {
    /// The routes, and the published ports that listened, each with its answer in `before`.
    pub pages: Vec<SiteCheck>,
    /// Ports of the services that had a ready task.
    pub ports: Vec<ServicePorts>,
    /// A failure rolls the stack back to an earlier release.
    pub can_roll_back: bool,
    pub change: Change,
}

/// Kind of an update. It only changes the words of reasons.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Change {
    #[default]
    Release,
    /// The update of a single service.
    Update,
}

impl Baseline {
    /// Returns the ports of a service before the update. `None` if it had no ready task, or was not measured.
    #[must_use]
    pub fn ports_of(&self, service: &str) -> Option<&ServicePorts> {
        self.ports.iter().find(|ports| ports.service == service)
    }

    /// Returns true if a service had a port that other containers could reach.
    #[must_use]
    pub fn has_listened(&self, service: &str) -> bool {
        self.ports_of(service)
            .is_some_and(|ports| !ports.open.is_empty())
    }
}

/// Everything that has happened since an update began.
#[derive(Debug, Clone, Default)]
pub struct Observations {
    /// Start of the update.
    pub started_at: Timestamp,
    /// The services that count. Those that were failing before, and can't fail the update, are left out.
    pub services: Vec<ServiceObservation>,
    /// Results of the probes and of real requests. `None` if there is no baseline for them.
    pub site: Option<SiteReport>,
    /// Jobs of the release that other services wait for, and that have started.
    pub migrations: Vec<String>,
    /// Start of the present crashes and obstacles.
    pub troubled_since: Timestamp,
    /// Time until which a database is starting that another update has changed, as in `docker stack deploy`.
    pub other_databases_until: Timestamp,
    /// The new tasks are candidates, which visitors don't reach yet. The services that wait for them are left out.
    pub awaits_promotion: bool,
    /// The promotion is that of an automatic update. It lets visitors in, and comes only after a first `monitor` period.
    pub is_gated: bool,
    /// Time since which visitors reach only the new tasks of a group; the epoch without a group.
    pub promoted_at: Timestamp,
}

impl Observations {
    #[must_use]
    pub fn service(&self, name: &str) -> Option<&ServiceObservation> {
        self.services.iter().find(|service| service.name == name)
    }

    #[must_use]
    pub fn role_of(&self, name: &str) -> Option<Role> {
        self.service(name).map(|service| service.role)
    }
}

/// The tasks of one service.
#[derive(Debug, Clone, Default)]
pub struct ServiceObservation {
    pub name: String,
    pub role: Role,
    /// The update gives it new tasks.
    pub is_changed: bool,
    /// No release that has served had this service, so nothing excuses a server error of its pages.
    pub is_new: bool,
    /// The site has passed without its new tasks, because they wait for the promotion.
    pub is_deferred: bool,
    /// The stack builds its image, so it is the first suspect.
    pub is_built: bool,
    /// It is a web server whose pages may still come from an earlier version of the application behind it.
    pub leads_to_earlier_version: bool,
    /// Its tasks may crash until their deadline: they replace no earlier version, or `failure_action` is `continue`.
    pub may_restart: bool,
    /// Number of slots that may fail, by `max_failure_ratio`.
    pub tolerated_slots: usize,
    pub start_period_ms: u64,
    /// Time for which it is watched once all is ready; 0 if there is no earlier version to protect.
    pub monitor_ms: u64,
    /// Its new tasks wait for another service to start or complete.
    pub awaits_dependency: bool,
    /// One entry for each replica.
    pub slots: Vec<SlotObservation>,
    /// Present once the cluster has stopped trying its configuration, as for a migration that keeps failing.
    pub given_up: Option<Failure>,
}

impl ServiceObservation {
    /// Returns the start of its first new process.
    #[must_use]
    pub fn started_at(&self) -> Option<Timestamp> {
        self.slots.iter().filter_map(|slot| slot.started_at).min()
    }

    /// Returns the time at which the latest of its ready tasks became ready. `None` if none is.
    #[must_use]
    pub fn last_ready_at(&self) -> Option<Timestamp> {
        self.slots.iter().filter_map(|slot| slot.ready_at()).max()
    }

    /// Returns true if one of its tasks has crashed, or can't start.
    #[must_use]
    pub fn is_troubled(&self) -> bool {
        self.slots
            .iter()
            .any(|slot| slot.crash.is_some() || slot.obstacle.is_some())
    }

    /// Returns the time that it gets to start: `start_period` plus 60 s.
    #[must_use]
    pub fn start_time_ms(&self) -> u64 {
        self.start_period_ms.saturating_add(START_TIME_MS)
    }
}

/// The part that a service plays in its stack.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    /// Any service that has none of the other roles.
    #[default]
    Server,
    /// See `database::is_database`.
    Database,
    /// See `baseline::is_worker`.
    Worker,
    Job,
}

/// The tasks of one replica.
#[derive(Debug, Clone, Default)]
pub struct SlotObservation {
    pub number: u32,
    pub state: SlotState,
    /// Start of its first process in this update.
    pub started_at: Option<Timestamp>,
    /// Its latest crash in this update.
    pub crash: Option<Crash>,
    pub obstacle: Option<Obstacle>,
}

impl SlotObservation {
    #[must_use]
    pub fn ready_at(&self) -> Option<Timestamp> {
        match self.state {
            SlotState::Ready { since, .. } => Some(since),
            _ => None,
        }
    }
}

/// State of the new version in one slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SlotState {
    /// No new task is on a node: it waits for its turn, a node, or its restart.
    #[default]
    Waiting,
    /// A node prepares a task, its health check has not passed yet, or a migration runs.
    Starting,
    Ready {
        since: Timestamp,
        /// Earliest time at which it counts as stable. `None` while a new leader has had no report from its node.
        stable_at: Option<Timestamp>,
    },
    /// A task has exited with 0, and that was no crash.
    Finished { is_restarted: bool },
    /// A task has crashed, and `restart` allows no successor.
    Ended,
}

/// The end of a task that has failed, or has become unhealthy.
#[derive(Debug, Clone, Default)]
pub struct Crash {
    /// Start of that task.
    pub started_at: Timestamp,
    pub at: Timestamp,
    pub cause: FailureCause,
    pub reason: Message,
}

/// The reason why a slot can't start a task, although the new version is not at fault.
#[derive(Debug, Clone, Default)]
pub struct Obstacle {
    pub cause: FailureCause,
    pub reason: Message,
    /// A node has refused the task twice, or many nodes have once.
    pub is_repeated_refusal: bool,
}
