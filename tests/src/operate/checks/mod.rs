//! The checks of a run, one file for each.

mod crashes;
pub mod cures;
pub mod encryption;
mod leftovers;
mod panics;
pub mod protection;
pub mod serving;
pub mod snapshots;
pub mod times;
pub mod warnings;
pub mod writes;

use std::fmt;

use anyhow::Result;

use super::cluster::Cluster;

/// A property of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// An acknowledged write is missing only after the loss of a node or a restore, and only after the stated instant.
    Writes,
    /// Each service serves, or `status --check` names it. The web service serves while all nodes work.
    Serving,
    /// A printed cure works and ends its finding, and no ordinary command keeps failing.
    Cures,
    /// Each listed snapshot can be restored, opens, and has the writes before its instant.
    Snapshots,
    /// Random seconds of the database's archive have exactly the rows of that time.
    Times,
    /// The database's volume has its standby copy and its scheduled backups.
    Protection,
    /// A change that takes data or its protection away needs consent, and such a commit is refused.
    Warnings,
    /// An edit has its effect, and its reversal brings back the earlier services and their data.
    Edits,
    /// A stopped service stays stopped until a user starts it, and has no finding.
    Stops,
    /// While the cluster encrypts, no packet between two nodes shows a request or a row.
    Encryption,
    /// Nothing is left on a node after the removal of the stack and its volumes.
    Leftovers,
    /// No daemon logs a panic.
    Panics,
    /// The database logs no crash that no step has caused.
    Crashes,
}

/// The failure of a check.
#[derive(Debug)]
pub struct Violation {
    pub check: Check,
    text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the check {:?} fails: {}", self.check, self.text)
    }
}

impl std::error::Error for Violation {}

impl Check {
    pub(super) fn fail<T>(self, text: String) -> Result<T> {
        Err(Violation { check: self, text }.into())
    }

    /// Turns an error into a violation of this check.
    pub(super) fn require<T>(self, result: Result<T>) -> Result<T> {
        result.or_else(|error| self.fail(format!("{error:#}")))
    }
}

/// Checks a cluster that has all its nodes.
pub(super) fn after_step(cluster: &mut Cluster<'_>) -> Result<()> {
    panics::check(cluster)?;
    // The writes can be checked only on services that run.
    if !serving::check(cluster)? {
        cures::check(cluster)?;
    }
    crashes::check(cluster)?;
    writes::check(cluster)?;
    encryption::check(cluster)?;
    snapshots::check(cluster)
}

/// Checks all snapshots again, because later steps may have damaged them, and removes everything.
pub(super) fn at_end(cluster: &mut Cluster<'_>) -> Result<()> {
    (cluster.print)("end: all snapshots, and the removal");
    cluster.verified.clear();
    snapshots::check(cluster)?;
    let count = if cluster.postgres.is_some() { 20 } else { 2 };
    if cluster.has_archives()? {
        super::archive::protect(cluster, "automatic", 5_000)?;
        times::check(cluster, count)?;
    }
    leftovers::check(cluster)
}
