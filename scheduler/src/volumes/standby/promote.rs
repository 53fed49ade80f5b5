//! Promotions: services continue with the instant of a standby.
//!
//! ```text
//! stopping ─ the source's tasks have surely stopped ─► finishing ─ the target reports the copy ─► done
//!    └─ the source is back, or the target is lost ─────────┴── failed, or the target is lost ───► undone
//! ```
//!
//! A promotion is a move, so the same passes take these steps. The source's copy is superseded instead of deleted.

use super::{Set, is_intact, is_user};
use crate::place::{Absence, accepts_tasks};
use crate::volumes::moves::tasks_with;
use crate::volumes::protection::{Obstacle, obstacles};
use crate::volumes::{Observed, SlotRef, copies, put};
use api::message;
use api::model::{
    ClusterVolume, CopyId, CopyState, Disconnect, Failover, Message, MoveStep, Node, NodeId,
    NodeState, Promotion, StandbyState, Task, Timestamp, VolumeCopy, VolumeMove, instant_text,
    seconds_text,
};
use api::state::{Op, State};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Milliseconds between an automatic promotion that was undone and the next.
const RETRY_MS: u64 = 20_000;
/// An automatic promotion loses at most this many intervals, or [`AGE_MAX_MS`] if that is more.
const INTERVALS_MAX: u64 = 10;
const AGE_MAX_MS: u64 = 3_600_000;

/// Whole instants that a node has just confirmed: source and time, by the name of the volume.
pub type Instants = BTreeMap<String, (CopyId, Timestamp)>;

/// Choices of a promotion.
#[derive(Debug, Clone, Copy)]
pub struct Request {
    /// Trigger.
    pub failover: Failover,
    /// Target; absent for the node with the latest instant.
    pub node: Option<NodeId>,
    /// Continues although the set's node has the volumes.
    pub is_forced: bool,
}

impl Request {
    /// Request of the leader for a set with automatic failover.
    pub const AUTOMATIC: Self = Self {
        failover: Failover::Automatic,
        node: None,
        is_forced: false,
    };
}

/// Returns the time from which the leader should promote a set, or `None` if it shouldn't in this state.
#[must_use]
pub fn due(state: &State, observed: &Observed<'_>, set: &Set<'_>) -> Option<Timestamp> {
    set.policy.filter(|it| it.failover == Failover::Automatic)?;
    set.loss(state, observed)?;
    if !set.is_wanted() || set.is_changing(observed) {
        return None;
    }
    let mut at = Timestamp::default();
    if let Some(home) = down_node(state, set.home) {
        let names = || set.group.volumes.iter();
        if !names().all(|name| has_stopped(state, set.home, name)) {
            return None;
        }
        // Without a task there is no lease to wait for, and a short cut must not cost data.
        if names().all(|name| tasks_with(state, set.home, name).next().is_none()) {
            let exclusive = Disconnect {
                stop_after_ms: None,
                exclusive: true,
            };
            let wait_ms = exclusive.lease_ms().unwrap_or_default();
            at = home.status.since.plus_ms(wait_ms);
        }
    }
    let undone = set.volumes(observed).filter_map(undone);
    Some(undone.fold(at, |at, (_, last)| at.max(last.at.plus_ms(RETRY_MS))))
}

fn down_node(state: &State, id: NodeId) -> Option<&Node> {
    let node = state.nodes().get(&id)?;
    (node.status.state == NodeState::Down).then_some(node)
}

/// Returns the volume's last move if that is a promotion that was undone.
fn undone(volume: &ClusterVolume) -> Option<(&VolumeMove, &Promotion)> {
    let last = volume.last_move.as_ref()?;
    let promotion = last.promotion.as_ref()?;
    (last.step == MoveStep::Undone).then_some((last, promotion))
}

/// Returns the silence of its node after which a task writes to a volume no more; `None` if it may go on for ever.
pub(in crate::volumes) fn stops_after_ms(state: &State, task: &Task, name: &str) -> Option<u64> {
    let mut mounts = SlotRef::of_task(state, task)?.data();
    let writes = mounts.any(|data| data.name == name && !data.mount.read_only);
    let disconnect = state.template(task)?.disconnect;
    // The leader stores a node's silence at the ends of exclusive leases only.
    let leased = disconnect.surely_stopped_after_ms();
    let leased = leased.filter(|_| disconnect.exclusive);
    leased.or((!writes).then_some(0))
}

/// Returns true if no task of a node can write to a volume any more.
fn has_stopped(state: &State, node: NodeId, name: &str) -> bool {
    // `node rm --force` is the user's word that the machine is off.
    let Some(status) = state.nodes().get(&node).map(|node| &node.status) else {
        return true;
    };
    tasks_with(state, node, name).all(|task| {
        status.state == NodeState::Down
            && stops_after_ms(state, task, name).is_some_and(|ms| ms <= status.silent_ms)
    })
}

/// Returns the reason why no standby of a set can be promoted now, whatever its instant.
#[must_use]
pub fn blocker(state: &State, observed: &Observed<'_>, set: &Set<'_>) -> Option<Message> {
    // A node that works stops its tasks when it is asked to.
    let is_down = down_node(state, set.home).is_some();
    let applies = |it: &Obstacle<'_>| match it {
        Obstacle::Folder(_) | Obstacle::Hidden(..) => true,
        Obstacle::NotExclusive(_) => is_down,
        Obstacle::Replicas(_) | Obstacle::NoNode => false,
    };
    let found = obstacles(state, observed, set).into_iter().find(applies);
    found.map(|it| it.text(state, set))
}

/// Returns the transaction that starts a promotion. `offers` has the answers of the standbys' nodes.
///
/// # Errors
/// The reason why the set can't continue on any of these nodes.
pub fn begin(
    state: &State,
    observed: &Observed<'_>,
    set: &Set<'_>,
    (request, offers): (Request, &BTreeMap<NodeId, Instants>),
    now: Timestamp,
    ids: &mut dyn FnMut() -> u128,
) -> Result<Vec<Op>, Message> {
    check(state, observed, set, request, now)?;
    let mut reasons = Vec::new();
    let mut candidates = Vec::new();
    let nodes = set.nodes(observed);
    let nodes = nodes.iter().filter_map(|id| state.nodes().get(id));
    for node in nodes.filter(|node| request.node.is_none_or(|id| id == node.id)) {
        let candidate = Candidate::of(state, observed, set, node, offers.get(&node.id));
        let checked = candidate.and_then(|candidate| match request.failover {
            Failover::Manual => Ok(candidate),
            Failover::Automatic => candidate.for_automatic(state, observed, set, now),
        });
        match checked {
            Ok(candidate) => candidates.push(candidate),
            Err(clause) => {
                reasons.push(clause.after(format_args!("node {} ", node.description.hostname)))
            }
        }
    }
    let has_failed = |node| {
        let mut undone = set.volumes(observed).filter_map(undone);
        undone.any(|(last, was)| {
            last.to == node && now.since_ms(was.at.or_long_ago(now)) < 3 * RETRY_MS
        })
    };
    let best = candidates.into_iter().min_by_key(|it| {
        (
            !it.is_same_data,
            has_failed(it.node.id),
            Reverse(it.taken_at),
        )
    });
    let best = best.ok_or_else(|| match (reasons.is_empty(), request.node) {
        (false, _) => Message::all(reasons),
        (true, Some(_)) => {
            message!("that node has no standby copy"; "see {command}" => volume_ls())
        }
        (true, None) => message!("it has no standby copy"; "see {command}" => volume_ls()),
    })?;
    let is_newer = |node: &NodeId| {
        offers
            .get(node)
            .is_none_or(|offer| offer.values().any(|(_, at)| *at > best.taken_at))
    };
    let mut newer = Vec::from_iter(set.nodes(observed));
    newer.retain(|node| *node != best.node.id && is_newer(node));
    let mut first = None;
    let mut ops = Vec::new();
    for volume in set.volumes(observed) {
        let (Some(copy), Some((source, _))) =
            (volume.copy_on(set.home), best.instants.get(&volume.name))
        else {
            return Err(message!("volume {} has no copy", volume.name));
        };
        let id = CopyId(ids());
        let mut volume = volume.clone();
        // The node sets another volume of this name aside.
        volume.copies.retain(|other| other.node != best.node.id);
        volume.copies.push(VolumeCopy {
            id: Some(id),
            node: best.node.id,
            hostname: best.node.description.hostname.clone(),
            state: CopyState::Incoming,
            used_at: copy.used_at,
        });
        volume.last_move = Some(VolumeMove {
            id: *first.get_or_insert(id),
            from: set.home,
            to: best.node.id,
            step: MoveStep::Stopping,
            message: Message::default(),
            uses_standby: true,
            promotion: Some(Promotion {
                replayed_until: None,
                taken_at: best.taken_at,
                source: *source,
                at: now,
                failover: request.failover,
                is_forced: request.is_forced,
                from: copy.hostname.clone(),
                newer: newer.clone(),
            }),
        });
        ops.push(put(volume));
    }
    Ok(ops)
}

/// Checks the conditions that don't depend on the standby.
///
/// # Errors
/// The reason why the set can't be promoted now.
pub fn check(
    state: &State,
    observed: &Observed<'_>,
    set: &Set<'_>,
    request: Request,
    now: Timestamp,
) -> Result<(), Message> {
    let name = set.name();
    if set.volumes(observed).any(|own| own.moving().is_some()) {
        return Err(message!("it is moving"; "{command} ends that" => volume_move_cancel(&name)));
    }
    if set.is_changing(observed) {
        return Err(
            message!("it is being restored"; "{command} ends that" => volume_restore_cancel(&name)),
        );
    }
    if !request.is_forced && set.loss(state, observed).is_none() {
        return Err(message!(
            "its node is not lost, or not yet marked as down, which takes some seconds";
            "{command} keeps the last changes, and --force sets them aside" => volume_move(None, &name, "NODE")
        ));
    }
    if let Some(reason) = blocker(state, observed, set) {
        return Err(reason);
    }
    if request.failover == Failover::Manual {
        return Ok(());
    }
    if due(state, observed, set).is_none_or(|at| at.or_long_ago(now) > now) {
        return Err("the failover is not due".into());
    }
    if down_node(state, set.home).is_some_and(|home| home.description.is_stopping) {
        return Err(
            "its node was stopped in an orderly way, and has changes that no standby has".into(),
        );
    }
    later_copy(observed, set).map_or(Ok(()), |later| Err(later.into()))
}

/// Names a copy that was used after the set's own, which rules an automatic failover out. A state from a backup may not know
/// that the volume has continued elsewhere.
pub(in crate::volumes) fn later_copy(observed: &Observed<'_>, set: &Set<'_>) -> Option<String> {
    for volume in set.volumes(observed) {
        let used_at = volume.copy_on(set.home).map(|copy| copy.used_at);
        let mut copies = volume.copies.iter();
        if let Some(other) =
            copies.find(|copy| copy.state == CopyState::Present && Some(copy.used_at) > used_at)
        {
            return Some(format!(
                "node {} has another copy of volume {}, which was used later",
                other.hostname, volume.name
            ));
        }
    }
    None
}

/// A node that has one instant of all volumes, and can run their services.
struct Candidate<'c> {
    node: &'c Node,
    instants: &'c Instants,
    taken_at: Timestamp,
    /// False if the volumes were replaced since.
    is_same_data: bool,
}

impl<'c> Candidate<'c> {
    /// Fails with a clause about the node.
    fn of(
        state: &State,
        observed: &Observed<'_>,
        set: &Set<'_>,
        node: &'c Node,
        instants: Option<&'c Instants>,
    ) -> Result<Self, Message> {
        if node.id == set.home {
            return Err("has the volume itself".into());
        }
        if let Some(clause) = set.obstacle(state, observed, node) {
            return Err(match accepts_tasks(node) {
                Err(Absence::Drained | Absence::Paused) => {
                    message!("{clause},"; "until you run {command}" => node_activate(&node.description.hostname))
                }
                _ => clause.into(),
            });
        }
        let instants = instants.ok_or("doesn't answer")?;
        let (mut taken_at, mut is_same_data) = (None, true);
        for volume in set.volumes(observed) {
            let name = &volume.name;
            let copy = volume.copy_on(node.id);
            if copy.is_some_and(|copy| copy.state.is_transient())
                || volume
                    .slots_on(node.id)
                    .any(|slot| is_user(observed, volume, slot))
            {
                return Err(message!("is still removing an earlier copy of {name}"));
            }
            let Some((standby, (source, at))) = volume.standby_on(node.id).zip(instants.get(name))
            else {
                return Err(message!("has no whole copy of volume {name}"));
            };
            if *taken_at.get_or_insert(*at) != *at {
                return Err(message!("has volume {name} from another moment"));
            }
            // The node's answer may be later than its last report.
            let is_reported = standby.source == Some(*source);
            let is_known = volume.copy_on(set.home).is_some_and(|of| {
                let mut known = copies::standbys(state, volume, of, |_| None).into_iter();
                known.any(|it| it.hostname == standby.hostname && !it.is_replaced(&volume.line(of)))
            });
            is_same_data &= Some(*source) == set.id(volume) || (is_reported && is_known);
        }
        Ok(Self {
            node,
            instants,
            taken_at: taken_at.ok_or("has no copy")?,
            is_same_data,
        })
    }

    /// Refuses an instant that only a user may choose.
    fn for_automatic(
        self,
        state: &State,
        observed: &Observed<'_>,
        set: &Set<'_>,
        now: Timestamp,
    ) -> Result<Self, Message> {
        for (standby, _) in set.standbys_on(observed, self.node.id) {
            match standby.state {
                StandbyState::Active => {}
                StandbyState::Spare if standby.taken_at.is_some() => {}
                // A node's own claim doesn't earn it the services.
                StandbyState::Spare => return Err("has a copy of unknown origin".into()),
                _ => return Err("is removing its copy".into()),
            }
        }
        if !self.is_same_data {
            return Err("has a copy from before the volume was replaced".into());
        }
        let lost_at = down_node(state, set.home).map_or(now, |home| home.status.since);
        let every_ms = set.policy.unwrap_or_default().every_ms;
        let age_max_ms = every_ms.saturating_mul(INTERVALS_MAX).max(AGE_MAX_MS);
        if lost_at.since_ms(self.taken_at) > age_max_ms {
            return Err(message!(
                "has a copy from {}, which lacks more than {} of changes",
                instant_text(self.taken_at, lost_at),
                seconds_text(age_max_ms)
            ));
        }
        Ok(self)
    }
}

/// Returns the step of a promotion that is due, or the reason to undo it. `is_reported`: the target has all volumes.
pub(in crate::volumes) fn next_step(
    state: &State,
    moving: &VolumeMove,
    volumes: &[&ClusterVolume],
    is_reported: impl Fn(&Node) -> bool,
) -> Result<Option<MoveStep>, String> {
    let to = state.nodes().get(&moving.to);
    let to = to.ok_or("the standby's node was removed")?;
    if to.status.state == NodeState::Down {
        return Err(format!("node {} went down", to.description.hostname));
    }
    if volumes.iter().any(|own| own.copy_on(moving.from).is_none()) {
        return Err("the lost machine has joined again".into());
    }
    let unforced = moving.promotion.as_ref().filter(|it| !it.is_forced);
    if let Some(promotion) = unforced
        && is_intact(state, moving.from, volumes.iter().copied())
    {
        return Err(format!("node {} is back with the data", promotion.from));
    }
    let have_stopped = volumes
        .iter()
        .all(|volume| has_stopped(state, moving.from, &volume.name));
    Ok(match moving.step {
        _ if !have_stopped => None,
        MoveStep::Finishing => is_reported(to).then_some(MoveStep::Done),
        _ => Some(MoveStep::Finishing),
    })
}
