//! Checks a repository while backups continue.

use std::time::SystemTime;

use rustic_core::FileType;
use rustic_core::repofile::SnapshotId;

use super::index::{Index, Verify};
use super::rotation::Position;
use super::{Session, snapshots};
use crate::backend::path_of;
use crate::child::progress;
use crate::error::{Result, lost};
use crate::parallel;
use crate::request::{Check, Checked, Phase, Reads};

const NAMES_SHOWN: usize = 3;
const WALKERS: usize = 4;

pub(super) struct Findings<'a> {
    pub index: Index<'a>,
    pub snapshots: u64,
    /// The snapshots that can't be restored.
    pub damaged: Vec<SnapshotId>,
}

pub(super) fn check(session: &Session, request: &Check) -> Result<Checked> {
    session.lock_for_reading()?;
    progress::begin(Phase::Checking);
    let verify = match request.reads {
        Reads::All => Verify::All,
        Reads::NextPart | Reads::DailyPart => {
            let position = Position::load(session)?;
            if request.reads == Reads::DailyPart && position.is_recent() {
                Verify::Trees
            } else {
                Verify::TreesAndPart(position.pack)
            }
        }
    };
    let found = examine(session, verify)?;
    let survey = &found.index.survey;
    if let Some(pack) = survey.part_end {
        let read_at = Some(SystemTime::now());
        Position { pack, read_at }.save(session);
    }
    let damage = survey.damage.iter();
    let mut files: Vec<_> = damage.map(|file| path_of(file.kind, &file.id)).collect();
    if request.reads == Reads::All {
        files.extend(super::archive::damaged_pieces(session)?);
    }
    let short = |id: &SnapshotId| id.to_hex()[..8].to_owned();
    let ids: Vec<_> = found.damaged.iter().map(short).collect();
    if files.is_empty() && ids.is_empty() {
        return Ok(Checked {
            snapshots: found.snapshots,
            bytes: session.bytes(FileType::Pack)?,
            bytes_read: survey.bytes_read,
        });
    }
    let mut problem = match ids.is_empty() {
        true => "all snapshots can still be restored".to_owned(),
        false => format!("snapshots that can't be restored: {}", some_of(&ids)),
    };
    if !files.is_empty() {
        problem += &format!("; files that are missing or wrong: {}", some_of(&files));
    }
    Err(lost(problem))
}

pub(super) fn examine(session: &Session, verify: Verify) -> Result<Findings<'_>> {
    // Snapshots are read before the index, which then has all their blobs.
    let files = snapshots::read_all(session)?;
    let index = Index::load(session, verify)?;
    let damaged = parallel::map(&files, WALKERS, |(id, file)| match file {
        Some(file) if index.is_complete(file.tree, 0)? => Ok(None),
        _ => Ok(Some(*id)),
    })?;
    Ok(Findings {
        index,
        snapshots: files.len() as u64,
        damaged: damaged.into_iter().flatten().collect(),
    })
}

fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMES_SHOWN) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
