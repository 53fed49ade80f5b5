//! Obstacles of a failover, and the fate of data whose node is lost.

use crate::place::ConstraintFilter;
use crate::volumes::moves::tasks_with;
use crate::volumes::standby::{Set, promote};
use crate::volumes::{Observed, SlotRef, copies, hidden_data, replicas_share};
use api::message;
use api::model::{
    Availability, ClusterVolume, DataCopy, Failover, Line, Message, Node, NodeId, NodeState, Role,
    Service, StandbyState, Task, Timestamp, VolumeCopy, is_folder, rank, split_slot,
};
use api::state::State;

/// Reason why the services of a set can't continue on a standby.
#[derive(Debug)]
pub enum Obstacle<'a> {
    /// The services also write this folder.
    Folder(String),
    /// Files of an earlier release are outside their volume. Has cause and cure.
    Hidden(Message),
    /// A task has no lease, so it goes on writing on a node that is cut off.
    NotExclusive(&'a Task),
    /// The next replica of this service gets its own copy.
    Replicas(&'a Service),
    /// The constraints of the services exclude all other active nodes.
    NoNode,
}

impl Obstacle<'_> {
    /// Returns true if it follows from the services' configuration, and not from their present tasks.
    #[must_use]
    pub fn is_configured(&self) -> bool {
        matches!(self, Self::Folder(_) | Self::Replicas(_) | Self::NoNode)
    }

    /// Returns cause and cure.
    #[must_use]
    pub fn text(&self, state: &State, set: &Set<'_>) -> Message {
        let down = state
            .nodes()
            .get(&set.home)
            .filter(|it| it.status.state == NodeState::Down);
        match (self, down.map(|it| &it.description.hostname)) {
            (Self::Folder(path), _) => message!(
                "its services also write the folder {path}, which no standby has";
                "use a named volume,";
                "or give the folder up with {command}" => volume_forget(None, &path)
            ),
            (Self::Hidden(hidden), Some(home)) => message!(
                "{}", hidden.cause();
                "bring node {home} back,";
                "or give those files up with {command}" => node_rm_force(&home)
            ),
            (Self::Hidden(hidden), None) => hidden.clone(),
            (Self::NotExclusive(task), Some(home)) => message!(
                "task {} isn't exclusive, so it may still write on node {home}", task.name();
                "turn that machine off, and run {command}" => node_rm_force(&home)
            ),
            (Self::NotExclusive(task), None) => message!(
                "task {} isn't exclusive, so it would go on writing on a node that is cut off", task.name();
                "deploy a version of service {} that works, which makes it exclusive", task.service_name
            ),
            (Self::Replicas(service), _) => message!(
                "each replica of service {} gets its own copy", service.spec.name;
                "run one replica, or add {{{{.Task.Slot}}}} to the volume's name"
            ),
            (Self::NoNode, _) => {
                message!("no other node is active and meets the constraints of its services"; "let a second node run them")
            }
        }
    }
}

/// Returns all obstacles of a set.
#[must_use]
pub fn obstacles<'a>(
    state: &'a State,
    observed: &Observed<'_>,
    set: &'a Set<'_>,
) -> Vec<Obstacle<'a>> {
    let services = || set.group.services.values().copied();
    let mut found = Vec::from_iter(
        set.written_folder(state, observed)
            .map(|path| Obstacle::Folder(path.to_owned())),
    );
    found.extend(hidden_data(state, services(), set.home).map(Obstacle::Hidden));
    for name in &set.group.volumes {
        let endless = tasks_with(state, set.home, name)
            .filter(|task| promote::stops_after_ms(state, task, name).is_none());
        found.extend(endless.map(Obstacle::NotExclusive));
    }
    let spreads = |service: &&Service| {
        SlotRef::new(service, 1)
            .data()
            .filter(|data| observed.volumes.contains_key(&data.name) && !is_folder(&data.name))
            .any(|data| {
                let homes = observed.volumes[&data.name].homes();
                let placed = homes
                    .filter(|(slot, _)| split_slot(slot).0 == service.spec.name)
                    .count();
                service
                    .spec
                    .mode
                    .replicas()
                    .is_some_and(|count| count as usize > placed.max(1))
                    && !data.is_template
                    && !replicas_share(service, &data, observed.demand.services(&data.name))
            })
    };
    found.extend(services().filter(spreads).map(Obstacle::Replicas));
    let suits = |node: &Node| {
        services()
            .flat_map(ConstraintFilter::of)
            .all(|filter| filter.matches(node))
    };
    // The node to which a user is taking the volumes is their next home.
    let next = set.volumes(observed).find_map(|volume| {
        let moving = volume.moving().filter(|moving| moving.promotion.is_none());
        moving
            .map(|moving| moving.to)
            .or(volume.restoring().map(|restore| restore.to))
    });
    let home = next.unwrap_or(set.home);
    let mut others = state.nodes().values().filter(|node| node.id != home);
    if !others.any(|node| node.spec.availability == Availability::Active && suits(node)) {
        found.push(Obstacle::NoNode);
    }
    found
}

/// Consequence of a node's loss for its copy of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// A standby has all but the last interval.
    Standby {
        /// The interval in milliseconds.
        every_ms: u64,
        /// Way in which the services continue there, or the reason why they can't.
        failover: Result<Failover, Message>,
    },
    /// A backup has the data of this time.
    Backup(Timestamp),
    /// An archive has all but the last seconds.
    Archive,
    /// No other machine has the data.
    Lost,
}

/// Returns what would happen to a copy if its node were lost now. `set` has the volume, if that has standbys.
#[must_use]
pub fn fate(
    state: &State,
    observed: &Observed<'_>,
    (volume, copy): (&ClusterVolume, &VolumeCopy),
    set: Option<&Set<'_>>,
) -> Fate {
    let standby = set.and_then(|set| {
        let policy = set.policy?;
        let is_whole = |node: &&Node| {
            let standbys = set.standbys_on(observed, node.id);
            let current =
                standbys.filter(|(it, id)| it.state == StandbyState::Active && it.has_data_of(*id));
            current.count() == set.group.volumes.len()
        };
        let nodes = set
            .nodes(observed)
            .into_iter()
            .filter_map(|id| Some(&**state.nodes().get(&id)?));
        let unfit = nodes.filter(is_whole).map(|node| {
            let clause = set.obstacle(state, observed, node)?;
            Some(message!("node {}, which has the standby copy, {clause}", node.description.hostname; "correct that"))
        });
        let unfit = unfit.min()?;
        let obstacles = obstacles(state, observed, set);
        let blocker = obstacles
            .iter()
            .find(|it| !matches!(it, Obstacle::Replicas(_)));
        let problem = blocker
            .map(|it| it.text(state, set))
            .or(unfit)
            .or_else(|| no_majority(state, copy))
            .or_else(|| {
                let later = promote::later_copy(observed, set)
                    .filter(|_| policy.failover == Failover::Automatic);
                later.map(|it| message!("{it}"; "remove that copy, as {command} shows" => status()))
            });
        let problem = problem.filter(|_| !api::is_sabotaged!(DoctorIgnoresObstacles));
        Some(Fate::Standby {
            every_ms: policy.every_ms,
            failover: problem.map_or(Ok(policy.failover), Err),
        })
    });
    standby.unwrap_or_else(|| {
        let line = volume.line(copy);
        let mut backups = copies::backups(state, volume, copy);
        // The line of a folder is only the id of its node, which changes when a user copies the folder or the machine joins again.
        if !is_folder(&volume.name) {
            backups.retain(|backup| may_have_data_of(state, backup, &line));
        }
        let backups = rank(backups, Some(&line)).copies;
        backups.first().map_or(Fate::Lost, |best| {
            if best.is_following {
                Fate::Archive
            } else {
                Fate::Backup(best.at)
            }
        })
    })
}

/// Returns false if a copy began empty, and the backup was made of another one.
///
/// The record of a backup outlasts its copy, for example after a failover or a deletion. A restore may still offer that backup,
/// but it has none of the files of a later copy.
fn may_have_data_of(state: &State, backup: &DataCopy, line: &Line) -> bool {
    if line.start.is_continued {
        return true;
    }
    // Backups of 0.3.0 and earlier record no origin.
    let Some(origin) = backup.descent.line else {
        return true;
    };
    // Until a node has reported the identity of a new copy, the node's id stands for it.
    Some(origin) == line.start.line || state.nodes().contains_key(&NodeId(origin.0))
}

fn no_majority(state: &State, copy: &VolumeCopy) -> Option<Message> {
    let managers = || {
        state
            .nodes()
            .values()
            .filter(|it| it.spec.role == Role::Manager)
    };
    let left = managers().filter(|it| it.id != copy.node && it.status.state != NodeState::Down);
    (managers().any(|it| it.id == copy.node) && left.count() * 2 <= managers().count()).then(
        || message!("a failover needs a majority of the managers"; "keep three managers running"),
    )
}
