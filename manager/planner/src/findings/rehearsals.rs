//! Findings about the rehearsals of backups, and the silence about copies of stacks. Pure.

use super::volumes::Volumes;
use api::advice;
use api::model::{
    Command, Finding, FindingKind, Severity, StackClone, SubjectKind, Timestamp, aside_origin,
    data_title,
};
use api::state::State;
use scheduler::volumes::backups::{Scheduled, scheduled};

/// Returns the finding of a rehearsal that has failed or could not run.
pub(super) fn problem(volumes: &Volumes<'_>, copy: &Scheduled<'_>) -> Option<Finding> {
    let (name, last) = (
        &copy.volume.name,
        copy.rehearsal().filter(|last| !last.failure.is_empty())?,
    );
    let (severity, verb) = if last.is_fault {
        (Severity::Fault, "has failed its rehearsal")
    } else {
        (Severity::Warning, "can't be rehearsed")
    };
    let cause = format!(
        "the backup of {} {verb}: {}",
        data_title(name),
        last.failure.cause()
    );
    let prune = Command::repository_prune_damaged(&copy.policy.repository);
    // A backup alone would use the damaged data again.
    let cure = match last.failure.cures().iter().any(|cure| cure.command == prune.line()) {
        true => {
let both = prune.then(Command::volume_backup(name));
advice!("remove the damaged snapshots and make a new one with {command}" => both)
}
        false => last.failure.advice().and(advice!("once the cause is gone, a new backup repeats the rehearsal: {command}" => volume_backup(name))),
    };
    Some(
        volumes
            .subject(name)
            .finding(severity, FindingKind::Rehearsal, cause, cure),
    )
}

/// Returns the notes of `doctor` about the backups that have passed their last rehearsal.
pub fn proofs(state: &State, now: Timestamp) -> Vec<Finding> {
    let volumes = Volumes::of(state);
    let note = |copy: &Scheduled<'_>| {
        let (name, proof) = (
            &copy.volume.name,
            copy.rehearsal()
                .filter(|last| last.failure.is_empty())?
                .proof
                .as_ref()?,
        );
        let cause = format!(
            "the backup of {} was {} on node {}",
            data_title(name),
            proof.text(now),
            proof.node
        );
        Some(
            volumes
                .subject(name)
                .finding(Severity::Note, FindingKind::Rehearsal, cause, ""),
        )
    };
    scheduled(state, &volumes.observed, now)
        .iter()
        .filter_map(note)
        .collect()
}

/// Returns true for a finding about a part of a copy. It must wake nobody.
pub fn is_of_copy(state: &State, found: &Finding) -> bool {
    let object = &found.object;
    state.records::<StackClone>().any(|stored| {
        object.stack == stored.name
            || object.kind == SubjectKind::Volume
                && stored
                    .content
                    .has_volume(aside_origin(&object.name).unwrap_or(&object.name))
            || object.kind != SubjectKind::Node
                && stored
                    .content
                    .route
                    .as_ref()
                    .is_some_and(|route| route.host == object.name)
    })
}
