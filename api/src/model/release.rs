//! Releases: the services of a stack as one deploy or rollback has left them.

use super::{Route, ServiceId, ServiceSpec, TaskTemplate};
use crate::proto;
use crate::wire::Proto;
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

/// Number of a stack's newest releases that are kept. The last one that worked is kept, too.
pub const RELEASES_KEPT: usize = 10;
/// Milliseconds after which a release fails if its tasks still crash or get no node. Their database may be starting.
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
    /// Reason of a failure.
    pub reason: String,
    /// Configurations of all services, by name.
    pub services: Vec<ServiceSpec>,
    /// Digests of the notices that the stack's last deploy has printed; see [`notice_digest`].
    pub notices: BTreeSet<u64>,
    /// The result stays, whatever its tasks do: the deploy has found that a route doesn't answer.
    pub is_final: bool,
    /// Commit that the stack's source has deployed; empty for a user's deploy.
    pub commit: String,
    /// Services that it removes once it has worked. Needs [`LEVEL_0_4`](super::LEVEL_0_4).
    pub leaving: Vec<Leaving>,
    /// Backups that are taken before its tasks start, or in a rollback those that are restored. Needs
    /// [`LEVEL_0_4`](super::LEVEL_0_4).
    pub data: Vec<ReleaseData>,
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
    pub taken_at: super::Timestamp,
    pub is_dump: bool,
    /// Error of the backup, which is not repeated.
    pub failure: String,
    /// Id of the volume's last restore before the rollback.
    pub earlier_restore: Option<super::CopyId>,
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
    /// Its tasks start, or are watched for failures.
    #[default]
    Deploying,
    /// All of its services have worked.
    Succeeded,
    /// A service has failed or can't start. The newest release still succeeds if that ends.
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

    /// Returns the release with another result.
    #[must_use]
    pub fn with_result(&self, result: ReleaseResult, reason: &str) -> Self {
        Self {
            result,
            reason: release_text(reason),
            ..self.clone()
        }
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
pub fn release_text(text: &str) -> String {
    crate::text::printable_within(text, 500)
}

/// Returns the number by which a release remembers a notice.
#[must_use]
pub fn notice_digest(notice: &str) -> u64 {
    // A notice may end with the present state, which makes it no new one.
    let digest = Sha256::digest(notice.split(" (now ").next().unwrap_or(notice));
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
