//! Releases: the services of a stack as one deploy or rollback has left them.

use super::{
    AutomaticRollback, CopyId, DeployInputs, FailedImage, FailureCause, Message, Network, Payload,
    ReleaseConsent, ReleaseGate, ReleaseWatch, Route, ServiceId, ServiceSpec, Stack, TaskTemplate,
    Timestamp,
};
use crate::proto;
use crate::wire::Proto;
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

/// Number of a stack's newest releases that are kept. The last one that worked is kept, too.
pub const RELEASES_KEPT: usize = 10;
/// Milliseconds for which a release outlasts a trouble that may pass, such as a task without a node.
pub const RELEASE_PATIENCE_MS: u64 = 30_000;
/// Label of an image that a deploy has built. Its value is the names that it was built with, separated by spaces.
pub const DEPLOY_BUILD_LABEL: &str = "clusterd.deploy.names";

/// A release. Needs [`LEVEL_0_3`](super::LEVEL_0_3).
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Release {
    /// Name of the stack.
    pub stack: String,
    /// Number within the stack, from 1.
    pub number: u32,
    /// User who has deployed it, as in events.
    pub user: String,
    /// Description by that user.
    pub message: String,
    /// Number of the release that a rollback has restored.
    pub restores: Option<u32>,
    /// Outcome so far.
    pub result: ReleaseResult,
    /// Reason of a failure, or the error of a step that the leader repeats.
    #[proto(marked)]
    pub reason: Message,
    /// Configurations of all services, by name.
    pub services: Vec<ServiceSpec>,
    /// Digests of the notices that the stack's last deploy has printed; see [`notice_digest`].
    pub notices: BTreeSet<u64>,
    /// The failure stays, whatever its tasks do.
    pub is_final: bool,
    /// Commit that the stack's source has deployed; empty for a user's deploy.
    pub commit: String,
    /// Folder of the Compose files on the machine of the user who has deployed it. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
    pub folder: String,
    /// Services that it removes once it has worked. Needs [`LEVEL_0_4`](super::LEVEL_0_4).
    pub leaving: Vec<Leaving>,
    /// Its restore point, or the one that a rollback with data restores. Needs [`LEVEL_0_4`](super::LEVEL_0_4).
    pub data: Vec<ReleaseData>,
    /// Phase in which it is, or has ended. Those before `Switching` need [`LEVEL_0_5`](super::LEVEL_0_5).
    #[proto(default)]
    pub phase: ReleasePhase,
    /// Kind of `reason`.
    #[proto(default)]
    pub cause: FailureCause,
    /// Service or volume that `reason` concerns.
    pub culprit: String,
    /// Start of its present trouble.
    pub troubled_at: Option<Timestamp>,
    /// Services whose images are still to be fetched before the switch.
    pub unfetched: Vec<String>,
    /// Services whose changed routes are still to be tried on the present tasks, before the switch.
    pub untried: Vec<String>,
    /// Volumes and policies that the stack gets at the switch of a deploy.
    pub file: Option<Stack>,
    /// Services that don't run while a rollback switches the volumes, or an automatic update saves them.
    pub stops: Vec<String>,
    /// Stopped services that a user's deploy starts at its switch. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
    pub starts: Vec<String>,
    /// `data` is its own restore point, although it is a rollback.
    pub saves_data: bool,
    /// Migrations of an earlier release that finish before this one begins. Needs [`LEVEL_0_6`](super::LEVEL_0_6).
    pub running_jobs: Vec<String>,
    /// Facts for its verdict.
    #[proto(default)]
    pub watch: ReleaseWatch,
    /// Present in the phase `Returning`.
    pub rollback: Option<AutomaticRollback>,
    /// The cluster has begun it: an automatic update, or the rollback that returns its data. This and the following fields need
    /// [`LEVEL_0_7`](super::LEVEL_0_7).
    pub is_automatic: bool,
    /// Present in an automatic update that takes a restore point.
    pub gate: Option<ReleaseGate>,
    /// Images that earlier releases have failed with. Each release passes them on, so they outlast those records.
    pub failed_images: Vec<FailedImage>,
    /// Absent if nobody was asked, as for the cluster's own rollbacks. This and `inputs` need [`LEVEL_0_8`](super::LEVEL_0_8).
    pub consent: Option<ReleaseConsent>,
    /// Files of the stack's last deploy from a folder. Each release passes them on.
    pub inputs: Option<DeployInputs>,
}

/// Everything that a rollback needs to bring a removed stack back. Needs [`LEVEL_0_5`](super::LEVEL_0_5).
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct RemovedStack {
    pub stack: Stack,
    pub networks: Vec<Network>,
    pub payloads: Vec<Payload>,
    pub releases: Vec<DatedRelease>,
}

/// A release with the time of its record.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct DatedRelease {
    pub created_at: Timestamp,
    pub release: Release,
}

/// Phase of a [`Release`]. It only moves forward.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum ReleasePhase {
    /// Images are fetched, and data is saved or downloaded. No service has changed.
    Preparing,
    /// An automatic update stops the services that can reach its data.
    Stopping,
    /// It takes its restore point while they are stopped.
    Saving,
    /// A rollback with data stops the services that can reach it, and switches the volumes.
    Restoring,
    /// The services have their new configurations, and their tasks are replaced.
    #[default]
    Switching,
    /// All new tasks are ready, and are watched for failures.
    Watching,
    /// It has failed, and the stack returns to the last working release.
    Returning,
}

impl ReleasePhase {
    /// Returns the name, as in tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Preparing => "preparing",
            Self::Stopping => "stopping",
            Self::Saving => "saving",
            Self::Restoring => "restoring",
            Self::Switching => "switching",
            Self::Watching => "watching",
            Self::Returning => "returning",
        }
    }
}

/// The backup of one copy of a volume that belongs to a release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct ReleaseData {
    pub volume: String,
    /// As in [`BackupRecord`](super::BackupRecord).
    pub copy: String,
    pub repository: String,
    /// Id of the snapshot; empty until the backup has succeeded.
    pub snapshot: String,
    pub taken_at: Timestamp,
    pub is_dump: bool,
    /// Error of the backup, which is not repeated.
    pub failure: String,
    /// Only 0.4.0 uses this.
    pub earlier_restore: Option<CopyId>,
    /// Id of the restore that a rollback has started.
    pub restore: Option<CopyId>,
    /// Present once that restore is done. The text says where the replaced data is.
    pub restored: Option<String>,
    /// `taken_at` is a time in the archive of which `snapshot` is a base.
    pub replays: bool,
}

/// A service that runs until the release that removes it has worked.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct Leaving {
    /// The service.
    pub service: ServiceId,
    /// Routes that it had. It serves them while their new service has no ready task.
    pub routes: Vec<Route>,
}

/// Outcome of a [`Release`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum ReleaseResult {
    /// It is under way; see its phase.
    #[default]
    Deploying,
    /// All of its services have worked.
    Succeeded,
    /// A service has failed or can't start. The release still succeeds if that ends, unless it is final.
    Failed,
    /// The stack was changed again before the release had a result.
    Replaced,
}

impl ReleaseResult {
    /// Returns the name, as in tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deploying => "deploying",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Replaced => "replaced",
        }
    }
}

impl Release {
    /// Returns the name of the release's record. The names of a stack's records sort by number.
    #[must_use]
    pub fn record_name(&self) -> String {
        format!("{}/{:010}", self.stack, self.number)
    }

    /// Returns true once the stack's services have had its configurations.
    #[must_use]
    pub fn is_applied(&self) -> bool {
        self.phase >= ReleasePhase::Switching
    }

    /// Returns true while the leader works on it, provided that no later release has taken its place.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(
            self.result,
            ReleaseResult::Deploying | ReleaseResult::Failed
        ) && !self.is_final
    }

    /// Returns true if it comes from Compose files. The cluster's own record of changes by other commands has a message and no user.
    #[must_use]
    pub fn is_from_files(&self) -> bool {
        self.restores.is_none()
            && !self.is_automatic
            && (!self.user.is_empty() || self.message.is_empty())
    }

    /// Returns the gate of an automatic update that has not let visitors in.
    #[must_use]
    pub fn closed_gate(&self) -> Option<&ReleaseGate> {
        self.gate.as_ref().filter(|gate| gate.opened_at.is_none())
    }

    /// Returns true for a rollback with data.
    #[must_use]
    pub fn returns_data(&self) -> bool {
        self.restores.is_some() && !self.saves_data && !self.data.is_empty()
    }

    /// Returns true for a rollback without data that has failed. It has run no job and replaced no volume, so the data is
    /// still that of the release before it.
    #[must_use]
    pub fn is_failed_rollback_of_code(&self) -> bool {
        self.restores.is_some() && self.result == ReleaseResult::Failed && !self.returns_data()
    }

    /// Returns the backups that it has taken.
    pub fn restore_point(&self) -> impl Iterator<Item = &ReleaseData> {
        let saved = self.data.iter().filter(|it| !it.snapshot.is_empty());
        saved.filter(|_| !self.returns_data())
    }

    /// Returns the configuration of a service.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<&ServiceSpec> {
        let at = self.services.binary_search_by(|it| (*it.name).cmp(name));
        self.services.get(at.ok()?)
    }

    /// Returns true if the release gives a service this template.
    #[must_use]
    pub fn has(&self, service: &str, template: &TaskTemplate) -> bool {
        let own = self.service(service);
        own.is_some_and(|own| template.follows(&own.template))
    }
}

/// Returns a message or a reason as a release keeps it: one line of limited length.
#[must_use]
pub fn release_text(text: impl Into<Message>) -> Message {
    text.into().printable(500)
}

/// Returns the number by which a release remembers a notice.
#[must_use]
pub fn notice_digest(notice: &str) -> u64 {
    let digest = Sha256::digest(notice);
    let bytes = digest.iter().take(8);
    bytes.fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns the release that a service runs, and the wanted one if that differs: `4`, or `3 (4 wanted)`.
#[must_use]
pub fn releases_text(running: &[u32], wanted: Option<u32>) -> String {
    let numbers: Vec<String> = running.iter().map(ToString::to_string).collect();
    match wanted {
        Some(wanted) if running.iter().all(|number| *number == wanted) => wanted.to_string(),
        Some(wanted) => format!("{} ({wanted} wanted)", numbers.join(", ")),
        None => numbers.join(", "),
    }
}

/// Returns the description of a release in lists: its message, after the number that a rollback has restored.
#[must_use]
pub fn release_description(restores: Option<u32>, message: &str) -> String {
    match (restores, message) {
        (None, _) => message.to_owned(),
        (Some(number), "") => format!("rollback to {number}"),
        (Some(number), _) => format!("rollback to {number}: {message}"),
    }
}

impl proto::ReleaseRow {
    /// Returns the result. One that a later version has added reads as the default.
    #[must_use]
    pub fn outcome(&self) -> ReleaseResult {
        self.result().try_into().unwrap_or_default()
    }

    /// Returns the phase; `None` for a leader before 0.5.0.
    #[must_use]
    pub fn known_phase(&self) -> Option<ReleasePhase> {
        self.phase().try_into().ok()
    }

    /// Returns true if the release has failed, and all its services have returned.
    #[must_use]
    pub fn is_undone(&self) -> bool {
        self.returned_to.is_some() && self.staying.is_empty()
    }

    /// Returns the cause of a failure.
    #[must_use]
    pub fn failure(&self) -> Option<FailureCause> {
        let cause = FailureCause::try_from(self.cause()).ok();
        cause.filter(|it| !it.is_none() && self.outcome() == ReleaseResult::Failed)
    }

    /// Returns the result with the phase or the cause, such as `deploying (preparing)` or `failed (route)`.
    #[must_use]
    pub fn label(&self) -> String {
        let result = self.outcome();
        let phase = self
            .known_phase()
            .filter(|_| result == ReleaseResult::Deploying);
        let detail = phase.map(ReleasePhase::as_str);
        match detail.or(self.failure().map(FailureCause::as_str)) {
            Some(detail) => format!("{} ({detail})", result.as_str()),
            None => result.as_str().into(),
        }
    }

    /// Returns the images that the release `before` lacks, each once and with the start of its id.
    #[must_use]
    pub fn new_images(&self, before: Option<&Self>) -> Vec<String> {
        let is_new = |it: &&proto::ReleaseImage| before.is_none_or(|old| !old.images.contains(it));
        let texts =
            self.images
                .iter()
                .filter(is_new)
                .map(|it| match it.id.strip_prefix("sha256:") {
                    Some(id) => format!("{} ({id:.12})", it.image),
                    None => it.image.clone(),
                });
        BTreeSet::from_iter(texts).into_iter().collect()
    }
}
