//! Sources: Git repositories and uploads, from which the leader deploys stacks.

use super::{Confidential, FailureCause, Message, NodeId, Schedule, Timestamp};
use crate::wire::Proto;
use serde::Serialize;

/// Folder of the nodes below which each linked stack has the relative paths of its Compose files.
const PLACES: &str = "/srv/clusterd";
/// Tag with which the images of a source are built. Services run them as `TAG-DIGEST`, with a digest of the build's inputs.
pub const SOURCE_TAG: &str = "git";
/// Variable of the Compose files that has the id of the commit.
pub const COMMIT_VARIABLE: &str = "SOURCE_COMMIT";

/// Largest size of the files of a commit or an upload.
pub const CHECKOUT_BYTES_MAX: u64 = 500_000_000;
/// Largest number of those files.
pub const CHECKOUT_FILES_MAX: usize = 200_000;
/// Largest size of an upload's tar archive, which has headers for each file.
pub const UPLOAD_BYTES_MAX: u64 = 1_000_000_000;

/// The source of a stack. Its record has the name of the stack. Needs [`LEVEL_0_3`](super::LEVEL_0_3).
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct StackSource {
    pub settings: SourceSettings,
    pub secrets: SourceSecrets,
    /// Deploy key in the format of `authorized_keys`; empty without SSH.
    pub public_key: String,
    /// Key of the SSH server in the format of `known_hosts`.
    pub known_hosts: String,
    pub is_paused: bool,
    /// Number of the requests for a poll.
    pub requested: u64,
    /// Value of `requested` before the last poll.
    pub answered: u64,
    /// A user has requested a deploy, even of a commit that was tried.
    pub is_forced: bool,
    /// Time after which the schedule for newer images is next due.
    pub pulled_at: Timestamp,
    /// Reason why the last poll has failed, with its cure; empty if it hasn't.
    #[proto(marked)]
    pub failure: Message,
    /// The latest deploys, the newest first.
    pub runs: Vec<SourceRun>,
    /// Builds get only the images that are allowed or come from a registry. False for a link from before 0.4.0.
    pub is_closed: bool,
    /// The newest archive of a stack that takes uploads. It stands for the head of a branch.
    pub upload: Option<SourceUpload>,
}

impl StackSource {
    /// Returns the deploy that is in progress.
    #[must_use]
    pub fn running(&self) -> Option<&SourceRun> {
        (self.runs.first()).filter(|run| run.result == RunResult::Running)
    }
}

/// An archive that a deploy token has sent. Managers keep it among the project files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct SourceUpload {
    /// Number within the source. A later upload has a higher one.
    pub number: u64,
    /// Digest of the files, which serves as the id of the commit.
    pub digest: String,
    /// Name of the token's user.
    pub user: String,
    /// Description of the release; may be empty.
    pub subject: String,
}

/// The administrator's choices for a source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct SourceSettings {
    /// Contains no password.
    pub url: String,
    /// Empty for the repository's default branch.
    pub branch: String,
    /// Folder of the repository in which the deploy starts; empty for its top.
    pub folder: String,
    /// Compose files, relative to `folder`; empty for those with the default names.
    pub files: Vec<String>,
    pub profiles: Vec<String>,
    /// Exceptions from the limits of a source: `power`, or `KIND:NAME`.
    pub allowed: Vec<String>,
    /// Time between two polls.
    pub interval_ms: u64,
    /// Times in UTC at which newer images are deployed, as for cron; empty for never.
    pub pull_schedule: String,
    /// Pattern of the tags whose highest version is deployed instead of a branch. Needs [`LEVEL_0_4`](super::LEVEL_0_4).
    pub tag: String,
    /// Deploy tokens upload the commits, and `url` is empty. Needs [`LEVEL_0_6`](super::LEVEL_0_6).
    pub uploads: bool,
}

impl SourceSettings {
    /// Returns the URL of the repository, or the word for uploads.
    #[must_use]
    pub fn origin(&self) -> &str {
        if self.uploads { "uploads" } else { &self.url }
    }

    /// Returns the subject of a sentence about the limits of a deploy.
    #[must_use]
    pub fn any_commit(&self) -> &'static str {
        if self.uploads {
            "an upload"
        } else {
            "a commit"
        }
    }

    /// Returns the word for the files of one deploy.
    #[must_use]
    pub fn noun(&self) -> &'static str {
        if self.uploads { "upload" } else { "commit" }
    }

    /// Returns true if commits may give tasks power over their nodes.
    #[must_use]
    pub fn allows_power(&self) -> bool {
        self.allowed.iter().any(|it| it == "power")
    }

    /// Returns true if commits may use an object of this kind that isn't the stack's own. For a host, `*.` in the
    /// exception stands for any number of labels.
    #[must_use]
    pub fn allows(&self, kind: &str, name: &str) -> bool {
        let named = self.allowed.iter().filter_map(|it| it.split_once(':'));
        named.filter(|it| it.0 == kind).any(|(_, allowed)| {
            let suffix = allowed.strip_prefix('*').filter(|_| kind == "host");
            allowed == name || suffix.is_some_and(|suffix| name.ends_with(suffix))
        })
    }

    /// Returns the schedule for newer images, if there is a valid one.
    #[must_use]
    pub fn schedule(&self) -> Option<Schedule> {
        let cron = Some(&self.pull_schedule).filter(|cron| !cron.is_empty())?;
        Schedule::new(cron, "UTC").ok()
    }
}

/// Values of a source that only managers have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct SourceSecrets {
    /// Private deploy key for SSH, or `USER:TOKEN` for HTTPS.
    pub credential: Confidential,
    /// Secret of webhooks and pipelines.
    pub hook: Confidential,
    /// Variables of the Compose files, as a JSON object.
    pub variables: Confidential,
    /// Logins for registries, in the format of Docker's `config.json`.
    pub logins: Confidential,
}

/// One deploy from a source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct SourceRun {
    /// Number within the source, from 1.
    pub number: u64,
    pub commit: String,
    /// Empty until the commit is fetched, like `subject`.
    pub author: String,
    pub subject: String,
    pub cause: RunCause,
    /// Time of its start.
    pub at: Timestamp,
    pub result: RunResult,
    /// Reason of a failure. Its marks are stored only from [`LEVEL_0_7`](super::LEVEL_0_7) on.
    #[proto(marked)]
    pub reason: Message,
    /// Manager that has the output.
    pub manager: Option<NodeId>,
    /// Node that builds the images.
    pub builder: Option<NodeId>,
    /// Tag that names the commit, if the source follows tags.
    pub tag: String,
    /// Number of the release that has the commit's stack; 0 without one. Users see the present result of that release.
    pub release: u32,
    /// It was ended from outside, and says nothing about the commit. Its result is a failure.
    pub is_cancelled: bool,
    /// The commit changes none of `inputs`, so the run has the release and the result of the one before.
    pub is_unchanged: bool,
    /// A rollback has left its release. Only replies have this.
    pub is_rolled_back: bool,
    /// Phase of its release while that has no result; else empty. Only replies have this, and `failure`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// Cause of its release's failure.
    #[serde(skip_serializing_if = "FailureCause::is_none")]
    #[proto(with = lenient)]
    pub failure: FailureCause,
    /// Paths of the repository that the deploy has read.
    #[serde(skip)]
    pub inputs: Vec<String>,
    /// Digest of the files at `inputs`; empty if any commit may change the stack.
    #[serde(skip)]
    pub digest: String,
    /// Routes and ports of other stacks that the commit needs. Needs [`LEVEL_0_5`](super::LEVEL_0_5).
    #[serde(skip)]
    pub awaited: Vec<String>,
    /// Number of its [`SourceUpload`]; 0 for a commit from Git.
    #[serde(skip)]
    pub upload: u64,
}

impl SourceRun {
    /// Returns true if a deploy token has sent the files.
    #[must_use]
    pub fn is_upload(&self) -> bool {
        self.upload > 0
    }

    /// Returns the outcome in a word or two.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self.result {
            _ if self.is_cancelled => "cancelled",
            RunResult::Succeeded if self.is_rolled_back => "rolled back",
            RunResult::Succeeded if self.is_unchanged => "unchanged",
            result => result.as_str(),
        }
    }

    /// Returns the label with the phase or the cause of its release, such as `running (preparing)`.
    #[must_use]
    pub fn long_label(&self) -> String {
        match (self.phase.as_str(), self.failure) {
            ("", FailureCause::None) => self.label().into(),
            ("", cause) => format!("{} ({})", self.label(), cause.as_str()),
            (phase, _) => format!("{} ({phase})", self.label()),
        }
    }

    /// Returns the start of the commit's id, followed by its subject and author once they are known.
    #[must_use]
    pub fn title(&self) -> String {
        let name = format!("{:.8} {}", self.commit, self.tag);
        match (name.trim_end(), self.author.as_str()) {
            (name, "") => name.to_owned(),
            (name, author) if self.subject.is_empty() => format!("{name} (by {author})"),
            (name, author) => format!("{name} ({}, by {author})", self.subject),
        }
    }
}

/// Reason why a commit is deployed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum RunCause {
    /// The commit is new.
    #[default]
    Commit,
    /// A user has run `stack link` or `stack sync`, or sent an upload.
    User,
    /// Newer images are due.
    Schedule,
}

impl RunCause {
    /// Returns the name, as in tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Commit => "commit",
            Self::User => "user",
            Self::Schedule => "schedule",
        }
    }
}

/// Outcome of a [`SourceRun`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum RunResult {
    #[default]
    Running,
    Succeeded,
    Failed,
}

impl RunResult {
    /// Returns the name, as in tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
        }
    }
}

/// Returns the repository of the images that a source builds for a service.
#[must_use]
pub fn source_repository(service: &str) -> String {
    let name = service
        .to_lowercase()
        .replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    name.trim_matches('-').to_owned()
}

/// Returns the path on the nodes for a path of a linked stack's repository. Each gets a folder of its own: inside another
/// one, a task could replace it by a link to any path of the node.
#[must_use]
pub fn source_place(stack: &str, relative: &str) -> String {
    let escape = |byte: u8| match byte {
        b'/' => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) => char::from(byte).into(),
        _ => format!("%{byte:02X}"),
    };
    let name: String = relative.bytes().map(escape).collect();
    let name = if name.is_empty() { "+" } else { &name };
    format!("{PLACES}/{stack}/{name}")
}

/// Returns true if [`source_place`] can return this path for the stack.
#[must_use]
pub fn is_source_place(stack: &str, path: &str) -> bool {
    let name = path.strip_prefix(&format!("{PLACES}/{stack}/"));
    name.is_some_and(|name| !matches!(name, "" | "." | "..") && !name.contains(['/', '{']))
}
