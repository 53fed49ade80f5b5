//! Plans the restores that a cluster still lacks after it was restored as a whole.

use super::backup::standby_choice;
use super::point_in_time::{data_at, reaches};
use super::snapshots;
use crate::lookup;
use crate::refusal::Refusal;
use crate::repositories::{able_node, cluster_of};
use api::model::{
    Availability, AwaitedCopy, ClusterVolume, Command, CopyId, CopyState, DataCopy, Message,
    NodeId, RestoreData, RestoreOwner, Service, VolumeRestore, data_title,
};
use api::proto::{RemainingRestores, ResumeRestoreRequest, VolumeSnapshot};
use api::state::{Op, State};
use api::{advice, message};
use scheduler::volumes::{Observed, observe, put, restores};
use std::collections::{BTreeMap, BTreeSet};

/// The snapshots of each repository, or the reason why it can't be read.
pub type Listings = BTreeMap<String, Result<Vec<VolumeSnapshot>, String>>;

/// Returns the changes that start one restore for each volume that allows it. Pure.
pub fn plan(
    state: &State,
    request: &ResumeRestoreRequest,
    listings: &Listings,
    ids: &mut dyn FnMut() -> u128,
) -> Result<(Vec<Op>, RemainingRestores), Refusal> {
    let mut observed = observe(state);
    let before = observed.volumes.clone();
    for volume in observed.volumes.values_mut() {
        volume.awaited = volume.awaited_copies().cloned().collect();
    }
    for name in &request.start_empty {
        let volume = observed.volumes.get_mut(name);
        if !volume.is_some_and(give_up) {
            return Err(Refusal::first(message!(
                "{} has no lost data, or is being restored", data_title(name);
                "see {command}" => volume_ls()
            )));
        }
    }
    let mut remaining = RemainingRestores::default();
    for (name, title) in before.keys().map(|name| (name, data_title(name))) {
        let volume = observed.volumes[name].clone();
        if volume.restoring().is_some() {
            remaining.running.push(name.clone());
            continue;
        }
        let mut obstacles = Vec::new();
        for awaited in (volume.awaited.iter()).filter(|_| !request.failed.contains(name)) {
            match start(state, &mut observed, (name, awaited), listings, ids) {
                Ok(()) => {
                    remaining.running.push(name.clone());
                    break;
                }
                Err(reason) => obstacles.push(format!("{title} of {}: {reason}", awaited.hostname)),
            }
        }
        let without_backup = volume.copies.iter().filter(|copy| {
            copy.state == CopyState::Missing
                && !observed.demand.waiting(&volume, copy).is_empty()
                && volume.awaited.iter().all(|it| it.from != Some(copy.node))
        });
        obstacles.extend(without_backup.map(|it| {
            let choice = standby_choice(state, &volume, it);
            format!(
                "{title} of {}: {}",
                it.hostname,
                choice.as_deref().unwrap_or("it has no backup")
            )
        }));
        remaining.obstacles.extend(obstacles);
    }
    let changed = (observed.volumes.into_values()).filter(|volume| before[&volume.name] != *volume);
    Ok((changed.map(put).collect(), remaining))
}

/// Lets the tasks of a volume start without its lost copies. Returns false if that isn't possible or necessary.
fn give_up(volume: &mut ClusterVolume) -> bool {
    let missing = (volume.copies.iter()).filter(|copy| copy.state == CopyState::Missing);
    let mut lost = Vec::from_iter(missing.map(|copy| copy.node));
    lost.extend(volume.awaited.iter().filter_map(|awaited| awaited.from));
    if volume.restoring().is_some() || (lost.is_empty() && volume.awaited.is_empty()) {
        return false;
    }
    for node in lost {
        volume.set_state(node, CopyState::Forgotten);
        volume.reassign(node, None);
    }
    volume.awaited.clear();
    // A failed restore would hold the tasks too.
    volume.last_restore = None;
    true
}

fn start(
    state: &State,
    observed: &mut Observed<'_>,
    (name, awaited): (&str, &AwaitedCopy),
    listings: &Listings,
    ids: &mut dyn FnMut() -> u128,
) -> Result<(), Message> {
    let volume = &observed.volumes[name];
    let snapshot = snapshot_of(state, (name, awaited), listings);
    let lost = awaited.from.and_then(|from| volume.copy_on(from));
    if let Some(choice) = lost.and_then(|lost| standby_choice(state, volume, lost)) {
        let backup = snapshot
            .ok()
            .map(|(snapshot, _)| snapshots::title(snapshot));
        let backup = backup
            .map(|title| advice!("{command} takes {title} instead" => volume_restore(None, &name)));
        return Err(choice.and(backup.unwrap_or_default()));
    }
    let (snapshot, until) = snapshot?;
    let (group, services) = group(observed, name, &awaited.hostname);
    let to = node_for(state, observed, (name, awaited), (&group, &services))?;
    for other in observed
        .volumes
        .values_mut()
        .filter(|it| group.contains(&it.name))
    {
        let is_asked = other.name == name;
        for own in (other.awaited.iter_mut()).filter(|it| it.hostname == awaited.hostname) {
            own.to = Some(to);
            if is_asked {
                own.snapshot.clone_from(&snapshot.id);
            }
        }
        if is_asked {
            let data = RestoreData::of_snapshot(snapshot, name, until);
            other.last_restore = Some(VolumeRestore {
                from: awaited.from,
                ..data.begin(CopyId(ids()), CopyId(ids()), to, RestoreOwner::Itself)
            });
        }
    }
    Ok(())
}

/// Returns the best snapshot of a copy in all repositories, unless that is in doubt, or the one that should have it can't be read.
/// Also returns the end of its archived log.
fn snapshot_of<'l>(
    state: &State,
    (name, awaited): (&str, &AwaitedCopy),
    listings: &'l Listings,
) -> Result<(&'l VolumeSnapshot, Option<i64>), Message> {
    if awaited.repository.is_empty() {
        return Err("it has no backup".into());
    }
    if let Some(Err(reason)) = listings.get(&awaited.repository) {
        return Err(
            message!("{reason}"; "for a snapshot in another repository, use {command}" => any_volume_restore_from()),
        );
    }
    let cluster = cluster_of(state);
    let is_wanted = |snapshot: &&VolumeSnapshot| {
        let mut parts = snapshot.parts.iter();
        snapshot.cluster == cluster
            && parts
                .any(|it| it.name == name && (awaited.copy.is_empty() || it.copy == awaited.copy))
    };
    let all = || listings.values().flatten().flatten().filter(is_wanted);
    if let Some(at) = awaited.at {
        return snapshot_at(state, name, all().collect(), at.0);
    }
    let volume = state.volumes().get(name).map(AsRef::as_ref);
    let lost = volume.and_then(|it| Some((it, it.copy_on(awaited.from?)?)));
    let ranking = snapshots::ranked(state, name, lost, all());
    let listed = |copy: &DataCopy| all().find(|it| it.id == copy.id);
    // Only a user may choose the snapshot of a cluster that was restored beside this one.
    let is_foreign = ranking
        .copies
        .first()
        .is_some_and(|it| it.generation.is_none());
    if ranking.rivals > 0 || is_foreign {
        let reason = ranking
            .doubt
            .map(|it| it.text("it") + "; ")
            .unwrap_or_default();
        let titles = Vec::from_iter(
            ranking
                .candidates()
                .iter()
                .filter_map(listed)
                .map(snapshots::title),
        );
        let command = match ranking.candidates().iter().any(DataCopy::has_log) {
            true => Command::volume_restore_at(None, Some("ID"), "latest", name),
            false => Command::volume_restore_snapshot(None, "ID", name),
        };
        return Err(message!(
            "{reason}it has {}", titles.join(", and ");
            "choose with {command}" => command
        ));
    }
    let best = ranking.copies.first().and_then(listed);
    let best =
        best.ok_or_else(|| format!("repository {} lacks its snapshot", awaited.repository))?;
    let until = ranking.copies.first().and_then(|best| Some(best.until?.0));
    super::point_in_time::check_end(best, name, until).map_err(|refusal| refusal.text)?;
    match snapshots::part(best, name).is_some_and(|part| part.is_dump)
        && scheduler::volumes::rehearsals::load_options(state, name).is_none()
    {
        false => Ok((best, until)),
        true => Err(message!(
            "its backup is a dump";
            "run {command}," => restore_empty(&name)
        )
        .and(snapshots::dump_cure(&best.id, name).leading("and then "))),
    }
}

/// Does the same for the data of a time.
fn snapshot_at<'l>(
    state: &State,
    name: &str,
    mut all: Vec<&'l VolumeSnapshot>,
    at: i64,
) -> Result<(&'l VolumeSnapshot, Option<i64>), Message> {
    all.sort_by_key(|snapshot| snapshot.at);
    let found = data_at(state, name, all.iter().copied().cloned().collect(), at)
        .map_err(|refusal| refusal.text)?;
    let id = found.map(|found| api::model::ReleaseData::from(found.data).snapshot);
    match all
        .into_iter()
        .find(|snapshot| Some(&snapshot.id) == id.as_ref())
    {
        Some(snapshot) => Ok((snapshot, reaches(snapshot, name, at).then_some(at))),
        None => Err(message!(
            "it has no backup from before {}", api::text::format_timestamp(at);
            "for its newest one, run {command}" => volume_restore(None, &name)
        )),
    }
}

/// Returns the awaited data of one lost node that services tie to this volume, and those services.
fn group<'a>(
    observed: &Observed<'a>,
    name: &str,
    hostname: &str,
) -> (BTreeSet<String>, Vec<&'a Service>) {
    let mut names = BTreeSet::from([name.to_owned()]);
    let mut services = observed.demand.services(name).to_vec();
    while let Some(other) = observed.volumes.values().find(|other| {
        let mut users = observed.demand.services(&other.name).iter();
        !names.contains(&other.name)
            && other.awaited.iter().any(|it| it.hostname == hostname)
            && users.any(|user| services.iter().any(|it| it.id == user.id))
    }) {
        names.insert(other.name.clone());
        services.extend(observed.demand.services(&other.name));
    }
    (names, services)
}

/// Returns the node of the group's restored data, else the one with the lost node's name, else the one with the fewest copies.
fn node_for(
    state: &State,
    observed: &Observed<'_>,
    (name, awaited): (&str, &AwaitedCopy),
    (group, services): (&BTreeSet<String>, &[&Service]),
) -> Result<NodeId, Message> {
    let has_copy = |volume: &ClusterVolume, node| {
        let is_coming = volume.restoring().is_some_and(|it| it.to == node);
        is_coming || volume.copy_on(node).is_some_and(|it| it.state.holds_data())
    };
    if let Some(to) = awaited.to.filter(|to| state.nodes().contains_key(to))
        && !has_copy(&observed.volumes[name], to)
    {
        return Ok(able_node(state, to).map_err(|refusal| refusal.text)?.id);
    }
    let able = state
        .nodes()
        .keys()
        .filter_map(|id| able_node(state, *id).ok());
    let is_free = |id| {
        group.iter().map(|it| &observed.volumes[it]).all(|volume| {
            let mut others = volume
                .awaited
                .iter()
                .filter(|it| it.hostname != awaited.hostname);
            !has_copy(volume, id) && others.all(|it| it.to != Some(id))
        })
    };
    let rated = able.filter(|node| is_free(node.id)).map(|node| {
        let copies = observed.volumes.values().filter(|it| has_copy(it, node.id));
        let rank = (
            node.spec.availability != Availability::Active,
            lookup::name(&node) != awaited.hostname,
            node.description.low_disk_bytes.is_some(),
            copies.count(),
        );
        (restores::obstacle(state, services, &node), rank, node.id)
    });
    match rated.min_by_key(|(obstacle, rank, _)| (obstacle.is_some(), *rank)) {
        Some((None, _, id)) => Ok(id),
        Some((Some(obstacle), ..)) => {
            Err(message!("{obstacle}"; "join or label a node that suits it"))
        }
        None => Err(message!("each node has another copy of it"; "join one more")),
    }
}
