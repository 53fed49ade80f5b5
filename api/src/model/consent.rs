//! Consent to the effects of a change that take data or its protection away, or admit more clients.

use crate::wire::Proto;

/// Kind of an effect that needs consent. With its object, it makes the id that `--accept` takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EffectKind {
    /// A port or a route admits more clients.
    Open,
    /// A service no longer gets its data.
    LeaveData,
    /// New replicas get separate copies of a volume.
    SplitData,
    /// A service continues with the files that another node has in its folder.
    OtherCopy,
    /// A second program writes to the same volume or folder.
    SecondWriter,
    NoBackup,
    NoArchive,
    NoStandby,
    NoFailover,
    /// Backups are deleted sooner.
    KeepLess,
    /// A release goes on although the backup before it has failed.
    NoRestorePoint,
    /// A backup repository leaves the cluster with its node.
    NoRepository,
    /// A deploy replaces the services of another project.
    ReplaceProject,
    /// A deploy lacks the variables of `.env`.
    NoEnvFile,
    /// A deploy lacks one of the Compose files of the last one.
    NoComposeFile,
    /// A setting has an address that is only valid under Docker.
    DockerAddress,
    /// A service of another stack becomes exclusive.
    Exclusive,
}

impl EffectKind {
    /// Returns the id of the effect on an object, such as `open:8080/tcp`. Scripts contain these ids, so they never change.
    #[must_use]
    pub fn id(self, object: &str) -> String {
        let kind = match self {
            Self::Open => "open",
            Self::LeaveData => "leave-data",
            Self::SplitData => "split-data",
            Self::OtherCopy => "other-copy",
            Self::SecondWriter => "second-writer",
            Self::NoBackup => "no-backup",
            Self::NoArchive => "no-archive",
            Self::NoStandby => "no-standby",
            Self::NoFailover => "no-failover",
            Self::KeepLess => "keep-less",
            Self::NoRestorePoint => "no-restore-point",
            Self::NoRepository => "no-repository",
            Self::ReplaceProject => "replace-project",
            Self::NoEnvFile => "no-env-file",
            Self::NoComposeFile => "no-compose-file",
            Self::DockerAddress => "docker-address",
            Self::Exclusive => "exclusive",
        };
        format!("{kind}:{object}")
    }

    /// Returns true if an id is of this kind.
    #[must_use]
    pub fn is_kind_of(self, id: &str) -> bool {
        id.starts_with(&self.id(""))
    }
}

/// The consent of a release's author, for the steps that the leader takes later.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct ReleaseConsent {
    /// Ids of the accepted effects.
    pub accepted: Vec<String>,
}

/// The files that a deploy has read. The next deploy is compared with them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct DeployInputs {
    /// Names of the Compose files, without their folders.
    pub compose_files: Vec<String>,
    /// Names of the files with variables for the Compose files, such as `.env`.
    pub env_files: Vec<String>,
    /// The stack is called after its folder, because neither the command nor the files name it.
    pub is_name_guessed: bool,
    /// The files use a variable that the environment lacks, so its value comes from `env_files` or is its default.
    pub has_unset_variables: bool,
}
