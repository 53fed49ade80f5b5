//! Repositories: the places that keep backups.

use super::{Meta, NodeId, Timestamp};
use crate::proto;
use crate::wire::Proto;
use std::fmt;

/// Maximum number of repositories.
pub const REPOSITORIES_MAX: usize = 64;

/// A repository in restic's format.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Repository {
    /// Name, unique in the cluster.
    pub name: String,
    /// Revision and times of the last changes.
    pub meta: Meta,
    /// Address of a bucket, or path of a folder.
    pub location: String,
    /// Id in the repository's own configuration. Another repository at the location is refused.
    pub id: String,
    /// Node that has the folder; absent if all nodes reach the location themselves.
    pub node: Option<NodeId>,
    /// Host name of that node, which may have been removed.
    pub hostname: String,
    /// Region of the bucket; empty for the default.
    pub region: String,
    /// Certificates in PEM that replace the system's roots; empty for none.
    pub ca: String,
    /// Managers never return them to clients, and send them to a node only with its work.
    pub secrets: RepositorySecrets,
    /// Result of the last check. Needs [`LEVEL_0_3`](super::LEVEL_0_3).
    pub checked: Option<RepositoryCheck>,
}

/// Result of a check of a [`Repository`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct RepositoryCheck {
    /// End of the check.
    pub at: Timestamp,
    /// Damage or error; empty if all snapshots are complete.
    pub failure: String,
    /// The check has read all data, so no other kind can refute its failure.
    pub read_data: bool,
    /// Size of the data that a passed check has downloaded and verified. Needs [`LEVEL_0_8`](super::LEVEL_0_8).
    pub bytes_read: Option<u64>,
}

/// Credentials of a [`Repository`].
#[derive(Clone, Default, PartialEq, Eq, Proto)]
pub struct RepositorySecrets {
    /// Passphrase of the encryption.
    pub passphrase: String,
    /// Access key of the bucket.
    pub access_key: String,
    /// Secret key of the bucket.
    pub secret_key: String,
    /// Key of the repository's files. Nodes get it in place of the passphrase, which also opens backups of the state.
    pub key: String,
}

impl fmt::Debug for RepositorySecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RepositorySecrets(..)")
    }
}

impl fmt::Debug for proto::RepositorySecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RepositorySecrets(..)")
    }
}
