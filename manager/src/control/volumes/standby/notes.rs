//! Remarks about standbys, promotions and copies that were set aside, for deploys and for the status.

use super::{StandbyProgress, rows};
use crate::control::lookup;
use api::model::{
    Availability, ClusterVolume, CopyState, Failover, MountSource, MoveStep, NodeState, Role,
    StackSpec, StandbyPolicy, StandbyState, Timestamp, aside_origin, instant_text, is_folder,
    seconds_text,
};
use api::state::State;
use scheduler::volumes::standby::{Set, is_used, promote, sets};
use scheduler::volumes::{Observed, SlotRef, observe, plugin_refusal, policies, replicas_share};
use std::collections::BTreeMap;

/// Maximum number of warnings in the status.
const WARNINGS_MAX: usize = 20;
/// A standby is overdue after this number of intervals and [`OVERDUE_MS`].
const OVERDUE_INTERVALS: u64 = 3;
const OVERDUE_MS: u64 = 30_000;
/// Milliseconds for which the status names a promotion.
const PROMOTION_SHOWN_MS: u64 = 24 * 3_600_000;

/// Returns the remarks about a stack's standbys. `state` has the stack.
pub fn of_deploy(state: &State, stack: &StackSpec) -> Vec<String> {
    let policies = stack.policies.iter();
    let policies = policies.filter_map(|(name, policy)| Some((name, policy.standby?)));
    let observed = std::cell::LazyCell::new(|| observe(state));
    let nodes = || state.nodes().values();
    let others = nodes().filter(|node| node.spec.availability == Availability::Active);
    let others = others.count().saturating_sub(1);
    let mut notes = Vec::new();
    for (name, policy) in policies {
        if let Some(reason) = plugin_refusal(state, name) {
            notes.push(format!(
                "Warning: volume {name} gets no standby copy, so remove its x-standby: {reason}"
            ));
            continue;
        }
        notes.push(format!(
            "volume {name}: a standby copy every {}; a failover loses the changes since the last copy",
            seconds_text(policy.every_ms)
        ));
        if others < policy.copies as usize {
            notes.push(format!(
                "Warning: volume {name} has x-standby with copies: {}, and the number of other active nodes is {others}; add nodes",
                policy.copies
            ));
        }
        let source = MountSource::Volume(name.clone());
        let services = stack.services.keys();
        for service in services.filter_map(|name| state.service_by_name(name)) {
            let (slot, spec) = (SlotRef::new(service, 1), &service.spec);
            let Some(data) = slot.data().find(|data| data.mount.source == source) else {
                continue;
            };
            if let Some(lease_ms) = spec.template.disconnect.lease_ms() {
                notes.push(format!(
                    "service {}: is exclusive because of x-standby, so it stops after {} without a majority of the managers, and starts when they are back",
                    spec.name,
                    seconds_text(lease_ms)
                ));
            }
            let users = observed.demand.services(&data.name);
            let is_separate = !data.is_template && !replicas_share(service, &data, users);
            if is_separate && spec.mode.replicas() > Some(1) {
                notes.push(format!(
                    "Warning: volume {name} gets no standby copy while replicas of service {} have their own copies",
                    spec.name
                ));
            }
            notes.extend(slot.data().filter(|data| is_folder(&data.name)).map(|data| {
                format!(
                    "Warning: if {} is a folder, it holds service {} to its node and prevents a failover; use a named volume, or add :ro",
                    data.name, spec.name
                )
            }));
        }
    }
    let managers = nodes().filter(|node| node.cert.role == Role::Manager);
    if !notes.is_empty() && managers.count() < 3 {
        notes.push(
            "Warning: with fewer than 3 managers, the loss of one stops all services with x-standby, and none fails over; add \
             managers with `clusterctl node promote`"
                .into(),
        );
    }
    notes
}

/// Returns the warnings of the status, the most urgent first.
pub fn of_status(progress: &StandbyProgress, state: &State, now: Timestamp) -> Vec<String> {
    let mut warnings = Vec::new();
    if is_used(state) {
        let observed = observe(state);
        let mut sets = sets(state, &observed);
        sets.sort_by_cached_key(|set| set.loss(state, &observed).is_none());
        for set in &sets {
            let notes = SetNotes {
                progress,
                state,
                observed: &observed,
                set,
                now,
            };
            warnings.extend(notes.warnings());
        }
        let wanted = policies(state).into_iter();
        for (name, _) in wanted.filter(|(_, policy)| policy.standby.is_some()) {
            let volume = observed.volumes.get(&name);
            let volume = volume.filter(|volume| !volume.copies.is_empty());
            let refusal = volume.and_then(|volume| Set::of(state, &observed, volume).err());
            let refusal = plugin_refusal(state, &name).or(refusal);
            warnings.extend(
                refusal.map(|reason| format!("volume {name} gets no standby copy: {reason}")),
            );
        }
    }
    for volume in state.volumes().values() {
        warnings.extend(promoted(volume, now));
        warnings.extend(superseded(state, volume));
    }
    warnings.extend(set_aside(state));
    if warnings.len() > WARNINGS_MAX {
        let more = warnings.split_off(WARNINGS_MAX - 1).len();
        warnings.push(format!(
            "{more} more warnings concern standby copies; see `clusterctl volume ls`"
        ));
    }
    warnings
}

fn promoted(volume: &ClusterVolume, now: Timestamp) -> Option<String> {
    let last = volume.last_move.as_ref()?;
    let promotion = last.promotion.as_ref()?;
    let is_recent = now.since_ms(promotion.at) < PROMOTION_SHOWN_MS;
    let to = volume.copy_on(last.to)?;
    (last.step == MoveStep::Done && is_recent).then(|| {
        format!(
            "volume {} has failed over from node {} to node {}, with the copy from {}; later changes are not in it",
            volume.name,
            promotion.from,
            to.hostname,
            promotion.instant()
        )
    })
}

/// Names a superseded copy that its node could have set aside.
fn superseded(state: &State, volume: &ClusterVolume) -> Option<String> {
    let copy = volume.copies.iter().find(|copy| {
        let node = state.nodes().get(&copy.node);
        copy.state == CopyState::Superseded
            && node.is_some_and(|node| node.status.state == NodeState::Ready)
    })?;
    Some(format!(
        "the former copy of volume {} on node {} is not set aside yet; remove the containers of `docker run` that use it there",
        volume.name, copy.hostname
    ))
}

/// Returns one line for each volume with copies that were set aside.
fn set_aside(state: &State) -> impl Iterator<Item = String> {
    let mut found: BTreeMap<&str, Vec<(&str, String)>> = BTreeMap::new();
    for node in state.nodes().values() {
        for name in &node.description.volumes {
            if let Some(origin) = aside_origin(name) {
                let copies = found.entry(origin).or_default();
                copies.push((name, lookup::name(node)));
            }
        }
    }
    found.into_iter().filter_map(|(origin, copies)| {
        let (name, node) = copies.iter().min()?;
        let subject = match copies.len() {
            1 => format!("a copy of volume {origin} is set aside as"),
            count => format!(
                "{count} copies of volume {origin} are set aside, each with its own disk space; the oldest is"
            ),
        };
        Some(format!(
            "{subject} {name} on node {node}; read it with `clusterctl volume export`, or remove it with `clusterctl volume rm {name}`"
        ))
    })
}

/// Returns why no standby of a set receives rounds, as the rest of a sentence about its volume.
pub(super) fn why_no_rounds(state: &State, observed: &Observed<'_>, set: &Set<'_>) -> String {
    let name = set.name();
    let nodes = set.nodes(observed);
    if set.policy.is_none() {
        "has no x-standby; add that key to the volume in its Compose file".into()
    } else if let Some(loss) = set.loss(state, observed) {
        format!("can't be copied: {loss}")
    } else if nodes.iter().any(|node| set.is_held_on(observed, *node)) {
        format!(
            "was emptied or replaced; `clusterctl volume sync --overwrite {name}` gives up the earlier data in its standby copies"
        )
    } else {
        "has no standby copy that can receive a round now; see `clusterctl status`".into()
    }
}

struct SetNotes<'n, 'a> {
    progress: &'n StandbyProgress,
    state: &'a State,
    observed: &'n Observed<'a>,
    set: &'n Set<'a>,
    now: Timestamp,
}

impl SetNotes<'_, '_> {
    fn warnings(&self) -> Vec<String> {
        let Self {
            state,
            observed,
            set,
            ..
        } = *self;
        let Some(volume) = observed.volumes.get(set.name()) else {
            return Vec::new();
        };
        if set.is_changing(observed) {
            return Vec::new();
        }
        if let Some(loss) = set.loss(state, observed) {
            return vec![self.lost(volume, &loss)];
        }
        if set.policy.is_some() && set.is_on_earlier_release(state) {
            return vec![format!(
                "volume {} gets no standby copy: its node runs an earlier release; upgrade clusterd there",
                volume.name
            )];
        }
        let mut warnings = self.held(volume);
        if let Some(policy) = set.policy.filter(|_| set.is_intact(state, observed)) {
            let blocker = promote::blocker(state, observed, set);
            let name = &volume.name;
            warnings
                .extend(blocker.map(|reason| format!("volume {name} can't fail over: {reason}")));
            warnings.extend(self.too_few(volume, policy));
            warnings.extend(self.behind(volume, policy));
        }
        warnings
    }

    /// Returns the time of a standby's instant, if it is known.
    fn taken_at(&self, volume: &ClusterVolume, standby: &api::model::Standby) -> Option<Timestamp> {
        let row = rows::row(self.progress, volume, self.set.home, standby, self.now);
        row.taken_at.map(Timestamp)
    }

    /// Returns a text such as `the standby copy on node node2 from 2026-01-02T03:04:05Z (5s old)`.
    fn title(&self, volume: &ClusterVolume, standby: &api::model::Standby) -> String {
        let taken_at = self.taken_at(volume, standby);
        let instant = taken_at.map(|at| format!(" from {}", instant_text(at, self.now)));
        let (node, instant) = (&standby.hostname, instant.unwrap_or_default());
        format!("the standby copy on node {node}{instant}")
    }

    fn lost(&self, volume: &ClusterVolume, loss: &str) -> String {
        let name = &volume.name;
        let whole = volume.standbys.iter().filter(|own| own.source.is_some());
        let Some(best) = whole.max_by_key(|standby| self.taken_at(volume, standby)) else {
            return format!("volume {name}: {loss}, and no standby copy is complete");
        };
        let title = self.title(volume, best);
        let waits = self.progress.results().failovers.get(name).cloned();
        let is_automatic = self.set.policy.map(|it| it.failover) == Some(Failover::Automatic)
            && self.set.is_wanted();
        match (promote::blocker(self.state, self.observed, self.set), waits) {
            (Some(reason), _) => format!("volume {name}: {loss}, and it can't fail over: {reason}"),
            (None, Some(reason)) => format!(
                "{loss}, and {reason}; bring the node back, or see `clusterctl volume promote --help`"
            ),
            (None, None) if is_automatic => format!(
                "volume {name}: {loss}; it fails over to {title} once its tasks have surely stopped"
            ),
            (None, None) => format!(
                "volume {name}: {loss}; `clusterctl volume promote {name}` continues with {title}"
            ),
        }
    }

    fn held(&self, volume: &ClusterVolume) -> Vec<String> {
        let name = &volume.name;
        let standbys = volume.standbys.iter();
        let held = standbys.filter(|own| {
            own.state <= StandbyState::Spare && self.set.is_held_on(self.observed, own.node)
        });
        let warning = |standby| {
            format!(
                "volume {name} was emptied or replaced, so {} receives no changes; continue with that copy by `clusterctl volume \
                 promote --force {name}`, or give it up with `clusterctl volume sync --overwrite {name}`",
                self.title(volume, standby)
            )
        };
        held.map(warning).collect()
    }

    fn too_few(&self, volume: &ClusterVolume, policy: StandbyPolicy) -> Option<String> {
        let is_active = |node| {
            let standby = volume.standby_on(node);
            standby.is_some_and(|standby| standby.state == StandbyState::Active)
        };
        let nodes = || self.state.nodes().values();
        let count = nodes().filter(|node| is_active(node.id)).count();
        if count >= policy.copies as usize {
            return None;
        }
        let others = nodes().filter(|node| node.id != self.set.home && !is_active(node.id));
        let reasons = others.take(3).map(|node| {
            let clause = self.set.obstacle(self.state, self.observed, node);
            let clause = clause.as_deref().unwrap_or("has an earlier copy");
            format!("node {} {clause}", lookup::name(node))
        });
        let reasons = Vec::from_iter(reasons).join(", ");
        let reasons = Some(reasons.as_str()).filter(|text| !text.is_empty());
        Some(format!(
            "volume {} has {count} of {} standby copies: {}",
            volume.name,
            policy.copies,
            reasons.unwrap_or("the cluster has no further node")
        ))
    }

    /// Names the active standbys that fail, are overdue, or couldn't be promoted.
    fn behind(&self, volume: &ClusterVolume, policy: StandbyPolicy) -> Vec<String> {
        let overdue_ms = policy.every_ms * OVERDUE_INTERVALS + OVERDUE_MS;
        let standbys = volume.standbys.iter().filter(|own| {
            own.state == StandbyState::Active && !self.set.is_held_on(self.observed, own.node)
        });
        let warnings = standbys.filter_map(|standby| {
            let node = self.state.nodes().get(&standby.node)?;
            let rounds = self.progress.rounds(&volume.name, node.id);
            let is_overdue = rounds.is_some_and(|rounds| {
                self.now.since_ms(rounds.taken_at.unwrap_or(rounds.since)) > overdue_ms
            });
            let lacks_image = || {
                let results = self.progress.results();
                let mut services = self.set.group.services.values();
                services.find_map(|service| {
                    let key = scheduler::volumes::image_key(&service.spec.template.container);
                    results.images.get(&(node.id, key.to_owned())).cloned()
                })
            };
            let problem = match self.set.obstacle(self.state, self.observed, node) {
                Some(clause) => format!("can't take over: the node {clause}"),
                None if !standby.trouble.is_empty() => format!("fails: {}", standby.trouble),
                None if is_overdue && standby.source.is_none() => "is not complete yet".into(),
                None if is_overdue => {
                    "is overdue; raise `every` or `bandwidth` in x-standby".into()
                }
                None => format!("lacks the {}", lacks_image()?),
            };
            let title = self.title(volume, standby);
            Some(format!("volume {}: {title} {problem}", volume.name))
        });
        warnings.collect()
    }
}
