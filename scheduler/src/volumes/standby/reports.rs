//! Updates the standbys of a volume from the reports of nodes, and after the volume has changed its node.

use api::model::{ClusterVolume, CopyState, Standby, StandbyState, VolumeCopy, VolumeMove};
use api::state::State;

/// Updates the sources of the standbys, drops removed standbys, and finds superseded copies that have returned or are gone.
pub fn note_reports(state: &State, volume: &mut ClusterVolume) {
    let name = &volume.name;
    volume.standbys.retain_mut(|standby| {
        let Some(node) = state.nodes().get(&standby.node) else {
            return false;
        };
        let report = node.description.standbys.get(name);
        standby.hostname.clone_from(&node.description.hostname);
        standby.source = report.and_then(|report| report.source);
        report.is_some() || standby.state <= StandbyState::Spare
    });
    // The node of a standby or of a cloned disk can report the identity of the copy in use too.
    let is_original = |copy: &&VolumeCopy| {
        let mut others = volume.copies.iter().filter(|other| other.node != copy.node);
        !volume.is_stale(copy.node)
            && !others.any(|other| other.id == copy.id && other.state.holds_data())
    };
    let originals: Vec<_> = volume
        .copies
        .iter()
        .filter(is_original)
        .map(|copy| copy.node)
        .collect();
    for copy in &mut volume.copies {
        let (Some(id), Some(node)) = (copy.id, state.nodes().get(&copy.node)) else {
            continue;
        };
        // A user has removed the volume, so its standbys go too.
        if originals.contains(&copy.node) && node.description.removed_volumes.contains(&id) {
            let own = volume
                .standbys
                .iter_mut()
                .filter(|own| own.state <= StandbyState::Spare);
            for standby in own.filter(|own| own.source.is_some() && !own.is_held(Some(id))) {
                standby.state = StandbyState::Obsolete;
            }
        }
        if copy.state == CopyState::Present && volume.superseded.contains(&id) {
            copy.state = CopyState::Superseded;
        }
    }
    volume.copies.retain(|copy| {
        let node = state.nodes().get(&copy.node);
        let report = node.and_then(|node| node.description.volume_reports.get(name));
        copy.state != CopyState::Superseded
            || !super::is_ready(state, copy.node)
            || report.is_some_and(|report| copy.id.is_none_or(|id| id == report.id))
    });
}

/// Returns true if a standby can take the place of a copy, or is doing so. A lost copy then waits, also without a service.
pub fn can_replace(volume: &ClusterVolume, copy: &VolumeCopy) -> bool {
    let has_data = |own: &Standby| own.state <= StandbyState::Spare && own.has_data_of(copy.id);
    let is_promoted = |own: &VolumeMove| own.promotion.is_some() && own.from == copy.node;
    copy.state.holds_data()
        && (volume.standbys.iter().any(has_data) || volume.moving().is_some_and(is_promoted))
}

/// Changes the standbys for a move that is done: they follow the new copy, and the source takes the target's place.
pub fn note_switch(volume: &mut ClusterVolume, moving: &VolumeMove) {
    let [old, new] = [moving.from, moving.to].map(|node| volume.copy_on(node)?.id);
    let promotion = moving.promotion.as_ref();
    let continued = promotion.map(|promotion| promotion.source).or(old);
    let is_forced = promotion.is_some_and(|promotion| promotion.is_forced);
    for standby in &mut volume.standbys {
        let is_newer = promotion.is_some_and(|promotion| promotion.newer.contains(&standby.node));
        if is_newer && standby.source.is_some() {
            standby.state = StandbyState::Superseded;
        } else if standby.source == continued || !standby.is_held(old) {
            standby.is_outdated =
                standby.source != continued && (is_forced || !standby.has_data_of(old));
            standby.follows = new;
        }
    }
    if !moving.uses_standby {
        return;
    }
    volume.standbys.retain(|standby| standby.node != moving.to);
    if promotion.is_none()
        && volume.standby_on(moving.from).is_none()
        && let Some(copy) = volume.copy_on(moving.from)
    {
        let standby = Standby::new(copy.node, &copy.hostname, StandbyState::Active);
        volume.standbys.push(standby);
    }
}
