//! Work on nodes that the state calls for: rounds, and the removal of copies.

use super::{Set, is_ready, sets};
use crate::volumes::Observed;
use api::convert::id_bytes;
use api::model::{
    ClusterVolume, CopyId, CopyState, Failover, MoveStep, NodeId, NodeState, StandbyState,
    VolumeMove,
};
use api::proto::standby_change::Action;
use api::proto::{RoundVolume, StandbyChange, StandbyRound};
use api::state::State;

/// Returns the nodes that should receive a set's rounds now.
#[must_use]
pub fn targets(state: &State, observed: &Observed<'_>, set: &Set<'_>) -> Vec<NodeId> {
    let is_closed = set.volumes(observed).any(|own| own.is_closed_on(set.home));
    // A restore's node reports the new copy before the state has it.
    let is_restoring = set.volumes(observed).any(|own| own.restoring().is_some());
    if set.policy.is_none()
        || is_closed
        || is_restoring
        || set.is_on_earlier_release(state)
        || !set.is_intact(state, observed)
    {
        return Vec::new();
    }
    let receives = |node: &NodeId| {
        is_ready(state, *node)
            && !set.is_held_on(observed, *node)
            && set.volumes(observed).all(|volume| {
                let (standby, copy) = (volume.standby_on(*node), volume.copy_on(*node));
                standby.is_some_and(|standby| standby.state == StandbyState::Active)
                    && !copy.is_some_and(|copy| copy.state.is_transient())
            })
    };
    set.nodes(observed).into_iter().filter(receives).collect()
}

/// Returns a volume and a standby's node for each set that would fail over after a node's shutdown. A move there loses nothing.
#[must_use]
pub fn hand_overs(state: &State, observed: &Observed<'_>, node: NodeId) -> Vec<(String, NodeId)> {
    let is_automatic = |set: &&Set<'_>| {
        set.policy
            .is_some_and(|it| it.failover == Failover::Automatic)
    };
    let sets = sets(state, observed);
    let own = sets
        .iter()
        .filter(|set| set.home == node && set.is_wanted());
    let target = |set: &Set<'_>| {
        let mut targets = targets(state, observed, set).into_iter();
        let to = targets.find(|to| {
            let mut standbys = set.standbys_on(observed, *to);
            stays(state, *to) && standbys.all(|(standby, _)| standby.source.is_some())
        })?;
        Some((set.name().to_owned(), to))
    };
    own.filter(is_automatic).filter_map(target).collect()
}

/// Returns true while a node's volumes move to a standby that can receive them.
#[must_use]
pub fn is_handing_over(state: &State, node: NodeId) -> bool {
    let mut moves = state.volumes().values().filter_map(|it| it.moving());
    moves.any(|it| it.from == node && it.uses_standby && stays(state, it.to))
}

fn stays(state: &State, node: NodeId) -> bool {
    let node = state.nodes().get(&node);
    node.is_some_and(|it| it.status.state != NodeState::Down && !it.description.is_stopping)
}

/// Returns the request for a round of a set to a node.
#[must_use]
pub fn round(
    state: &State,
    observed: &Observed<'_>,
    set: &Set<'_>,
    to: NodeId,
) -> Option<StandbyRound> {
    set.policy?;
    round_of(state, set.volumes(observed), [set.home, to])
}

/// Returns the request for a round of a move to a standby. It has no limit of the bandwidth, like other moves.
#[must_use]
pub fn round_of_move(state: &State, moving: &VolumeMove, is_final: bool) -> Option<StandbyRound> {
    let volumes = state.volumes().values().map(AsRef::as_ref);
    let volumes = volumes.filter(|volume| volume.moving().is_some_and(|own| own.id == moving.id));
    let nodes = [moving.from, moving.to];
    Some(StandbyRound {
        is_move: true,
        is_final,
        ..round_of(state, volumes, nodes)?
    })
}

fn round_of<'v>(
    state: &State,
    volumes: impl Iterator<Item = &'v ClusterVolume>,
    [from, to]: [NodeId; 2],
) -> Option<StandbyRound> {
    let source = state.nodes().get(&from)?;
    let volumes = volumes.map(|volume| {
        let id = volume.copy_on(from)?.id?;
        let standby = volume.standby_on(to).filter(|own| !own.is_held(Some(id)));
        Some(RoundVolume {
            name: volume.name.clone(),
            id: id_bytes(id.0),
            replaces: standby.and_then(|own| own.source).map(|id| id_bytes(id.0)),
        })
    });
    Some(StandbyRound {
        volumes: volumes.collect::<Option<_>>()?,
        source: id_bytes(from.0),
        addr: format!("{}:{}", source.addr, source.port),
        is_final: false,
        is_move: false,
    })
}

/// Removal of a copy from its place on a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Removal {
    /// Name of the volume.
    pub name: String,
    /// The node.
    pub node: NodeId,
    /// Treatment of the files.
    pub action: Action,
    /// Identity of the copy, or the source of the standby.
    pub id: Option<CopyId>,
}

impl Removal {
    /// Returns the request to the node.
    #[must_use]
    pub fn request(&self) -> StandbyChange {
        StandbyChange {
            name: self.name.clone(),
            action: self.action.into(),
            id: self.id.map(|id| id_bytes(id.0)),
            taken_at: 0,
        }
    }
}

/// Returns the removals of superseded copies and of standbys that can run now.
#[must_use]
pub fn removals(state: &State) -> Vec<Removal> {
    let mut removals = Vec::new();
    for volume in state.volumes().values() {
        let mut add = |node, action, id| {
            if is_ready(state, node) {
                removals.push(Removal {
                    name: volume.name.clone(),
                    node,
                    action,
                    id,
                });
            }
        };
        for copy in &volume.copies {
            if copy.state == CopyState::Superseded {
                add(copy.node, Action::SetVolumeAside, copy.id);
            }
        }
        // An obsolete standby may be all that is left of a volume that was lost since.
        let is_at_risk = |volume: &ClusterVolume| {
            let mut homes = volume.homes().filter_map(|(_, node)| volume.copy_on(node));
            homes.any(|copy| copy.state == CopyState::Missing || !is_ready(state, copy.node))
        };
        for standby in volume.standbys.iter().filter(|_| volume.moving().is_none()) {
            match standby.state {
                StandbyState::Obsolete if !is_at_risk(volume) => {
                    add(standby.node, Action::Discard, standby.source);
                }
                StandbyState::Superseded => add(standby.node, Action::SetStandbyAside, None),
                _ => {}
            }
        }
    }
    removals
}

/// Returns the way in which the obsolete copy of a move becomes a standby, or `None` if it is to be deleted.
#[must_use]
pub fn demotion(volume: &ClusterVolume, node: NodeId) -> Option<Action> {
    let last = volume.last_move.as_ref();
    if last
        .is_some_and(|last| last.uses_standby && last.step == MoveStep::Undone && last.to == node)
    {
        return Some(Action::Deactivate);
    }
    let standby = volume.standby_on(node)?;
    (standby.state == StandbyState::Active).then_some(Action::Demote)
}
