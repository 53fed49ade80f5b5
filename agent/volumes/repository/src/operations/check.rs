//! Checks a repository while backups continue.

use rustic_core::{CheckOptions, CheckResults};

use super::{Session, snapshots};
use crate::child::{failure, progress};
use crate::error::{Result, damaged};
use crate::request::{Check, Checked, Phase};

const PROBLEMS_SHOWN: usize = 3;

pub(super) fn check(session: &Session, request: &Check) -> Result<Checked> {
    session.lock_for_reading()?;
    progress::begin(Phase::Checking);
    failure::allow_warnings();
    // Snapshots are read before the index, which then has all their blobs.
    let trees = snapshots::read_all(session)?.into_iter();
    let trees: Vec<_> = (trees.map(|file| Ok(file?.tree))).collect::<Result<_>>()?;
    let snapshots = trees.len() as u64;
    let options = CheckOptions::default().read_data(request.read_data);
    let findings = session.repository.check_with_trees(options, trees)?.0;

    // The other findings are packs outside the index, from running and interrupted backups.
    let problems: Vec<_> = (findings.into_iter())
        .map(|finding| (finding.1.to_string(), CheckResults(vec![finding])))
        .filter(|(_, alone)| alone.is_ok().is_err())
        .map(|(text, _)| text.lines().next().unwrap_or_default().to_owned())
        .collect();
    if !problems.is_empty() {
        let shown = problems[..problems.len().min(PROBLEMS_SHOWN)].join("; ");
        return Err(damaged(format!("{shown} ({} in all)", problems.len())));
    }
    let packs = session.store.list("data")?;
    Ok(Checked {
        snapshots,
        bytes: packs.iter().map(|pack| pack.bytes).sum(),
    })
}
