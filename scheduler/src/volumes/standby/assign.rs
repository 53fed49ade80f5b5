//! Chooses the nodes of standby copies, and gives up the copies that are no longer needed.
//!
//! Nothing changes while a set's node or files are lost. A copy with data is deleted only after its successors are complete.

use super::{Set, is_used, sets, standby_policies};
use crate::place::{Placer, accepts_tasks};
use crate::view::ClusterView;
use crate::volumes::{Observed, observe};
use api::model::{
    LEVEL_0_2, Node, NodeId, NodeState, Standby, StandbyPolicy, StandbyState, Timestamp,
};

/// Milliseconds for which a standby's node may be down before another takes over. A reboot then costs no full copy.
const AWAY_MS: u64 = 10 * 60_000;

/// Reasons why nodes couldn't run the services of a set.
pub(super) struct Obstacles<'v, 'a> {
    view: &'v ClusterView<'a>,
    placer: Option<Placer<'v, 'a>>,
}

impl<'v, 'a> Obstacles<'v, 'a> {
    pub fn new(view: &'v ClusterView<'a>) -> Self {
        Self { view, placer: None }
    }

    /// Returns a clause about the node, such as `is drained`.
    pub fn of(&mut self, set: &Set<'_>, observed: &Observed<'_>, node: &Node) -> Option<String> {
        let view = self.view;
        if let Err(state) = accepts_tasks(node) {
            return Some(format!("is {}", state.as_str()));
        }
        if node.description.feature_level() < LEVEL_0_2 {
            return Some("runs an earlier version".into());
        }
        if let Some(path) = set.missing_path(view.state, observed, node) {
            return Some(format!("lacks {path}"));
        }
        let index = view.node_index(node.id)?;
        let placer = self
            .placer
            .get_or_insert_with(|| Placer::new(view, observe(view.state), Timestamp::default()));
        let services = &set.group.services;
        view.services()
            .filter(|tasks| services.contains_key(tasks.service.spec.name.as_str()))
            .find_map(|tasks| placer.obstacle(tasks, index))
    }
}

/// Fitness of a node for a standby, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    Suits,
    /// A round has failed for lack of space.
    Full,
    /// The node couldn't run the services. It keeps a standby only if no other node can have one.
    Unfit,
}

/// Updates the standbys of the observed volumes. Returns the time at which a node has been down for too long.
pub(crate) fn assign<'a>(
    view: &ClusterView<'a>,
    observed: &mut Observed<'a>,
    now: Timestamp,
) -> Option<Timestamp> {
    let state = view.state;
    if state.level() < LEVEL_0_2 || !is_used(state) {
        return None;
    }
    let mut obstacles = Obstacles::new(view);
    for set in sets(state, observed) {
        if set.is_changing(observed) || !set.is_intact(state, observed) {
            continue;
        }
        match set.policy {
            Some(_) if set.is_on_earlier_release(state) => {}
            Some(policy) => {
                let chosen = choose(&mut obstacles, &set, policy, observed, now);
                keep(&set, policy, &chosen, observed);
            }
            // The volumes of a removed stack keep their standbys for its next deploy.
            None if set.group.services.is_empty() => {}
            None => change(&set, observed, |standby, is_held| {
                standby.state = standby.state.max(disposal(is_held));
            }),
        }
    }
    // Without a volume, a standby would be invisible.
    let policies = standby_policies(state);
    for (name, volume) in &mut observed.volumes {
        if !volume.copies.iter().any(|copy| copy.state.holds_data())
            && observed.demand.services(name).is_empty()
            && !policies.contains_key(name)
        {
            let standbys = volume.standbys.iter_mut();
            for standby in standbys.filter(|standby| standby.state <= StandbyState::Spare) {
                standby.state = disposal(standby.source.is_some());
            }
        }
    }
    let standbys = observed.volumes.values().flat_map(|own| &own.standbys);
    standbys
        .filter_map(|standby| given_up_at(state.nodes().get(&standby.node)?))
        .filter(|at| *at > now)
        .min()
}

fn disposal(is_only_copy: bool) -> StandbyState {
    match is_only_copy {
        true => StandbyState::Superseded,
        false => StandbyState::Obsolete,
    }
}

fn given_up_at(node: &Node) -> Option<Timestamp> {
    (node.status.state == NodeState::Down).then(|| node.status.since.plus_ms(AWAY_MS))
}

/// Returns the nodes that should receive rounds.
fn choose<'a>(
    obstacles: &mut Obstacles<'_, 'a>,
    set: &Set<'_>,
    policy: StandbyPolicy,
    observed: &Observed<'_>,
    now: Timestamp,
) -> Vec<&'a Node> {
    let nodes = obstacles.view.state.nodes().values();
    let ranked = nodes.filter(|node| node.id != set.home).filter_map(|node| {
        let own = || set.standbys_on(observed, node.id).map(|(own, _)| own);
        let is_active = own().any(|own| own.state == StandbyState::Active);
        let is_held = set.is_held_on(observed, node.id);
        let copies = || set.volumes(observed).filter_map(|own| own.copy_on(node.id));
        if own().any(|own| own.state > StandbyState::Spare)
            || (!is_active && (is_held || copies().any(|copy| copy.state.is_transient())))
        {
            return None;
        }
        let is_away =
            node.status.state != NodeState::Ready && given_up_at(node).is_none_or(|at| at > now);
        let fitness = if is_active && (is_away || is_held) {
            Fitness::Suits
        } else if obstacles.of(set, observed, node).is_some() {
            is_active.then_some(Fitness::Unfit)?
        } else if own().any(|own| own.is_full) {
            Fitness::Full
        } else {
            Fitness::Suits
        };
        let others = observed.volumes.values();
        let rank = (
            fitness,
            !is_active,
            !own().any(|own| own.source.is_some()),
            node.description.low_disk_bytes.is_some(),
            copies().next().is_some(),
            others.filter_map(|other| other.standby_on(node.id)).count(),
        );
        Some((rank, &**node))
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    let best = ranked.into_iter().take(policy.copies as usize);
    best.map(|(_, node)| node).collect()
}

/// Makes the chosen standbys active, and the others spare or obsolete.
fn keep(set: &Set<'_>, policy: StandbyPolicy, chosen: &[&Node], observed: &mut Observed<'_>) {
    let is_complete = |node: NodeId| {
        set.volumes(observed).all(|volume| {
            let standby = volume.standby_on(node);
            standby.is_some_and(|standby| standby.source == set.id(volume))
        })
    };
    let are_complete =
        chosen.len() == policy.copies as usize && chosen.iter().all(|node| is_complete(node.id));
    for name in &set.group.volumes {
        let Some(volume) = observed.volumes.get_mut(name) else {
            continue;
        };
        for node in chosen {
            if volume.standby_on(node.id).is_none() {
                let new = Standby::new(node.id, &node.description.hostname, StandbyState::Active);
                volume.standbys.push(new);
            }
        }
    }
    change(set, observed, |standby, is_held| {
        // The entry of a full node stays, so that the node isn't chosen again.
        let is_useless = standby.source.is_none() && !standby.is_full;
        standby.state = if chosen.iter().any(|node| node.id == standby.node) {
            StandbyState::Active
        } else if standby.state > StandbyState::Spare {
            standby.state
        } else if standby.node == set.home || (!is_held && (are_complete || is_useless)) {
            disposal(is_held)
        } else {
            StandbyState::Spare
        };
    });
}

/// Changes each standby of a set. `change` also gets the result of [`Standby::is_held`].
fn change(set: &Set<'_>, observed: &mut Observed<'_>, change: impl Fn(&mut Standby, bool)) {
    for name in &set.group.volumes {
        if let Some(volume) = observed.volumes.get_mut(name) {
            let id = set.id(volume);
            for standby in &mut volume.standbys {
                let is_held = standby.is_held(id);
                change(standby, is_held);
            }
        }
    }
}
