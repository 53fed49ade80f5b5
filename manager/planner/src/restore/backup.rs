//! Plans `volume restore` from a repository: [`candidates`], then [`choose`], and after the user's consent [`begin`].

use super::target::{Parts, Target};
use super::{Planned, point_in_time, snapshots};
use crate::refusal::Refusal;
use crate::{lookup, validate};
use api::model::{
    Availability, ClusterVolume, Command, DataCopy, LATEST, Message, NodeId, NodeState, Ranking,
    RestoreData, RestoreSource, VolumeCopy, data_title, is_folder, short_snapshot,
};
use api::proto::{RestoreVolumeRequest, VolumeSnapshot};
use api::state::State;
use api::text::format_timestamp;
use api::{advice, message};
use scheduler::volumes::rehearsals::load_options;
use scheduler::volumes::{Observed, observe, put};
use std::collections::BTreeSet;

/// The snapshot of a restore. It stays as the user has seen it, whatever changes before the restore begins.
pub struct Choice<'s> {
    pub snapshot: &'s VolumeSnapshot,
    /// Time up to which the WAL archive is replayed on it.
    pub until: Option<i64>,
    /// The other backups, and any doubt. Empty if the user has named the snapshot.
    pub ranking: Ranking,
}

fn target<'a>(
    state: &'a State,
    observed: &'a Observed<'a>,
    request: &'a RestoreVolumeRequest,
) -> Result<Target<'a>, Refusal> {
    let mut target = Target::new(state, observed, &request.name);
    target.copy = &request.copy;
    if !request.new_name.is_empty() {
        target.name = &request.new_name;
    }
    if !request.node.is_empty() {
        target.node = Some(lookup::node(state, &request.node)?.id);
    }
    Ok(target)
}

/// Returns the beginning of the id that a request names.
fn named_id(request: &RestoreVolumeRequest) -> Option<&str> {
    match request.snapshot.as_str() {
        "" | "latest" => None,
        id => Some(id),
    }
}

/// Returns the snapshots that fit the request's time. `snapshots` are all that have the volume, the oldest first.
///
/// # Errors
/// If no archive has that time.
pub fn candidates(
    state: &State,
    request: &RestoreVolumeRequest,
    mut snapshots: Vec<VolumeSnapshot>,
) -> Result<Vec<VolumeSnapshot>, Refusal> {
    if let Some(at) = request.at
        && at != LATEST
    {
        if point_in_time::has_only_snapshots(state, &request.name, &snapshots, at) {
            let last = point_in_time::last_before(state, &request.name, snapshots.clone(), at)?;
            // After a doubt, the user names one of them.
            let id = named_id(request).unwrap_or_default();
            if last.iter().any(|snapshot| snapshot.id.starts_with(id)) {
                return Ok(last);
            }
        }
        return point_in_time::bases(state, &request.name, named_id(request), &snapshots, at);
    }
    // A user who names a snapshot wants all its volumes as they were then.
    if request.at.is_none() && !request.snapshot.is_empty() {
        for part in snapshots
            .iter_mut()
            .flat_map(|snapshot| &mut snapshot.parts)
        {
            part.log = None;
        }
    }
    Ok(snapshots)
}

/// Returns the snapshot that a request names, or else the best one.
///
/// # Errors
/// If there is none, or the choice would be a guess.
pub fn choose<'s>(
    state: &State,
    request: &RestoreVolumeRequest,
    snapshots: &'s [VolumeSnapshot],
) -> Result<Choice<'s>, Refusal> {
    let observed = observe(state);
    let target = target(state, &observed, request)?;
    let mut choice = match named_id(request) {
        Some(id) => named(&request.name, id, snapshots)?,
        None => best(&target, snapshots)?,
    };
    match request.at {
        Some(LATEST) => choice.until = choice.snapshot.log_end(&request.name),
        Some(at) if choice.snapshot.log(&request.name).is_some() => choice.until = Some(at),
        Some(_) => choice.until = None,
        None => {}
    }
    Ok(choice)
}

/// Returns the command that repeats a request with one of its candidates. It keeps the other options: without `--as`, for
/// example, it would replace data that the user meant to keep.
#[must_use]
pub fn command_with(request: &RestoreVolumeRequest, candidate: &DataCopy) -> Command {
    let at = request.at.or(candidate.until.map(|until| until.0));
    let time = at.map(|at| match jiff::Timestamp::from_millisecond(at) {
        Ok(time) => time.to_string(),
        // Only `LATEST` is out of range.
        Err(_) => "latest".to_owned(),
    });
    let time = time.as_deref();
    let from = &candidate.repository;
    let id = short_snapshot(&candidate.id);
    let copy = given(&request.copy);
    let node = given(&request.node);
    let name = &request.name;
    match given(&request.new_name) {
        Some(new) => Command::volume_restore_choice_as(from, id, time, copy, node, new, name),
        None => Command::volume_restore_choice(from, id, time, copy, node, request.only, name),
    }
}

fn given(option: &str) -> Option<&str> {
    (!option.is_empty()).then_some(option)
}

fn named<'s>(name: &str, id: &str, snapshots: &'s [VolumeSnapshot]) -> Result<Choice<'s>, Refusal> {
    let mut found = snapshots
        .iter()
        .filter(|snapshot| snapshot.id.starts_with(id));
    let Some(snapshot) = found.next() else {
        return Err(Refusal::not_found(message!(
            "no snapshot {id:?} has {}", data_title(name);
            "see {command}" => volume_snapshots(Some(name))
        )));
    };
    if found.next().is_some() {
        return Err(Refusal::invalid(format!(
            "the ids of several snapshots begin with {id}; give more digits"
        )));
    }
    Ok(Choice {
        snapshot,
        until: None,
        ranking: Ranking::default(),
    })
}

/// Returns the best snapshot of the copy that is replaced, with the end of its archive.
pub(super) fn best<'s>(
    target: &Target<'_>,
    all: &'s [VolumeSnapshot],
) -> Result<Choice<'s>, Refusal> {
    let name = target.origin;
    let copy = target.replaced(None)?.copy;
    let fitting: Vec<&VolumeSnapshot> = all
        .iter()
        .filter(|snapshot| copy.is_empty() || copy_in(snapshot, name) == copy)
        .collect();
    let current = target
        .copies(name)
        .into_iter()
        .find(|named| copy.is_empty() || named.name == copy);
    let current = target
        .observed
        .volumes
        .get(name)
        .zip(current.map(|named| named.copy));
    let ranking = snapshots::ranked(target.state, name, current, fitting.iter().copied());

    let first = ranking.copies.first();
    let until = first.and_then(|first| first.until).map(|until| until.0);
    let snapshot = first.and_then(|first| fitting.iter().find(|snapshot| snapshot.id == first.id));
    let problem = match snapshot {
        Some(snapshot) if has_other_copies(snapshot, &fitting, name) => {
            "has snapshots of several copies".to_owned()
        }
        Some(snapshot) => {
            return Ok(Choice {
                snapshot,
                until,
                ranking,
            });
        }
        None if copy.is_empty() => "has no snapshot in the repository (the name of a stack's \
            volume begins with the stack's, as in shop_db)"
            .to_owned(),
        None => format!("has no snapshot of the copy of {copy} in that repository"),
    };
    Err(Refusal::first(message!(
        "{} {problem}", data_title(name);
        "see {command}, and choose one with --snapshot" => volume_snapshots(None)
    )))
}

/// Returns true if the cluster that has saved `best` has also saved another copy of the volume.
fn has_other_copies(best: &VolumeSnapshot, others: &[&VolumeSnapshot], name: &str) -> bool {
    let copy = copy_in(best, name);
    !copy.is_empty()
        && others
            .iter()
            .any(|other| other.cluster == best.cluster && copy_in(other, name) != copy)
}

/// Returns the name of a volume's copy in a snapshot.
fn copy_in<'s>(snapshot: &'s VolumeSnapshot, name: &str) -> &'s str {
    snapshots::part(snapshot, name).map_or("", |part| &part.copy)
}

/// Plans the restore of the chosen snapshot.
///
/// # Errors
/// If the backup can't be used, no node suits, or a volume is being moved or restored.
pub fn begin(
    state: &State,
    request: &RestoreVolumeRequest,
    choice: &Choice<'_>,
    ids: &mut dyn FnMut() -> u128,
) -> Result<Planned, Refusal> {
    let name = &request.name;
    point_in_time::check_end(choice.snapshot, name, choice.until)?;
    let observed = observe(state);
    let target = target(state, &observed, request)?;
    target.check_name(!request.new_name.is_empty())?;
    let from = target.replaced(Some(copy_in(choice.snapshot, name)))?.node;

    let mut notes = Vec::new();
    notes.extend(from.and_then(|from| standby_warning(&target, from)));
    let data = RestoreData::of_snapshot(choice.snapshot, name, choice.until);
    if data.source == RestoreSource::Dump {
        check_loadable(state, choice.snapshot, name)?;
        notes.push(message!(
            "the new database has only what the dump and its service's variables create, so it may lack other users and databases"
        ));
    }

    let mut parts = other_parts(&target, request, choice, &mut notes)?;
    parts.insert(target.name.to_owned(), data);
    let volumes = target.begin(&parts, from, &mut notes, ids)?;

    if choice.until.is_some() {
        let taken_at = format_timestamp(choice.snapshot.at);
        notes.push(message!(
            "the database's settings files, such as pg_hba.conf, come from its backup of {taken_at}"
        ));
        if request.at.is_none() {
            notes.push(message!(
                "this restores the newest archived commits";
                "to undo a mistake, add --at with a time before it"
            ));
        }
    } else if request.at.is_some_and(|at| at != LATEST) {
        notes.push(message!(
            "{} has no WAL archive, so it returns to its last snapshot before that time, of {}",
            data_title(name),
            format_timestamp(choice.snapshot.at)
        ));
    }
    notes.extend(
        parts
            .keys()
            .filter_map(|name| super::notes::new_archive(state, name)),
    );
    let ops = volumes.into_iter().map(put).collect();
    Ok(Planned { ops, notes })
}

fn check_loadable(state: &State, dump: &VolumeSnapshot, name: &str) -> Result<(), Refusal> {
    if load_options(state, name).is_some() {
        return Ok(());
    }
    let cause = message!(
        "{} is a dump, and has no files of {}",
        snapshots::title(dump),
        data_title(name)
    );
    let fixes = advice!("add load to its x-backup, deploy, and try again,")
        .or(snapshots::dump_cure(&dump.id, name));
    let if_lost = advice!(
        "If the volume is lost, first let its service start empty with {command}" => volume_forget(None, name)
    );
    Err(Refusal::first(cause.and(fixes).joined(". ", if_lost)))
}

/// Returns the other volumes of the snapshot that come along. Adds a note about each, and about those that don't.
fn other_parts(
    target: &Target<'_>,
    request: &RestoreVolumeRequest,
    choice: &Choice<'_>,
    notes: &mut Vec<Message>,
) -> Result<Parts, Refusal> {
    let snapshot = choice.snapshot;
    let mut others: BTreeSet<&str> = snapshot.parts.iter().map(|part| &*part.name).collect();
    others.remove(target.origin);
    let (tied, unrelated): (Vec<&str>, Vec<&str>) = others.into_iter().partition(|other| {
        !super::is_alone(request) && is_valid_name(other) && target.is_tied_to(other)
    });
    let snapshot_time = match choice.until {
        Some(_) => format!("the backup of {}", format_timestamp(snapshot.at)),
        None => "the same moment".to_owned(),
    };

    let mut parts = Parts::new();
    for other in tied {
        // A database that comes along keeps its commits.
        let until = snapshot
            .log_end(other)
            .map(|end| end.min(choice.until.or(request.at).unwrap_or(end)));
        point_in_time::check_end(snapshot, other, until)?;
        parts.insert(
            other.to_owned(),
            RestoreData::of_snapshot(snapshot, other, until),
        );
        let time = match until {
            Some(until) => format!("its archived commits of {}", format_timestamp(until)),
            None => snapshot_time.clone(),
        };
        notes.push(message!(
            "{} goes back to {time}, because it is used together with {}", data_title(other), target.origin;
            "--only leaves it as it is"
        ));
    }
    for other in unrelated {
        notes.push(message!(
            "the snapshot also has {} from {snapshot_time}, which is not restored", data_title(other);
            "{command} does that" => volume_restore_only(short_snapshot(&snapshot.id), other)
        ));
    }
    Ok(parts)
}

/// Returns false for a name that no volume may have. A snapshot may contain any.
fn is_valid_name(name: &str) -> bool {
    let mut problems = Vec::new();
    validate::object("volume", name, &mut problems);
    is_folder(name) || problems.is_empty()
}

/// Warns if the replaced copy is lost, and the restore passes over its standby.
fn standby_warning(target: &Target<'_>, from: NodeId) -> Option<Message> {
    let volume = target.observed.volumes.get(target.name)?;
    let lost = volume.copy_on(from).filter(|copy| target.is_lost(copy))?;
    let choice = standby_choice(target.state, volume, lost)?;
    let effect = advice!("after Ctrl-C"; "the restore sets that copy aside");
    Some(choice.joined(", ", effect).into_warning())
}

/// Names a standby that has the data of a lost copy, with the command that continues there.
pub(super) fn standby_choice(
    state: &State,
    volume: &ClusterVolume,
    lost: &VolumeCopy,
) -> Option<Message> {
    let standby = volume
        .standbys
        .iter()
        .filter(|standby| standby.has_data_of(lost.id) && !is_given_up(state, standby.node))
        .max_by_key(|standby| standby.taken_at)?;
    let taken_at = standby
        .taken_at
        .and_then(|at| jiff::Timestamp::from_millisecond(at.0).ok());
    let since = taken_at.map_or_else(String::new, |at| format!(" of {at:.0} or later"));
    Some(message!(
        "node {} has a standby copy{since},", standby.hostname;
        "with which {command} continues" => volume_promote(None, &volume.name)
    ))
}

fn is_given_up(state: &State, node: NodeId) -> bool {
    state.nodes().get(&node).is_none_or(|node| {
        node.status.state == NodeState::Down && node.spec.availability == Availability::Drain
    })
}
