//! Creation and verification of a backup.

use super::key::{self, Key};
use super::seal::{self, OpenError};
use api::convert;
use api::model::{NodeId, Timestamp};
use api::proto::{BackupContent, BackupCounts, BackupHeader, BackupKdf, RaftPeer, StateSnapshot};
use api::state::Tables;
use prost::Message;
use raft_store::recover::{self, NewStore};
use raft_store::{DataKey, Handle, Peer, ProposeError};
use rpc::now;
use std::path::Path;
use zeroize::Zeroizing;

/// Reason that a backup can't be created.
#[derive(Debug, thiserror::Error)]
pub enum MakeError {
    /// The state contains no cluster.
    #[error("there is no cluster yet")]
    Empty,
    /// The encryption failed.
    #[error("the backup can't be encrypted: {0}")]
    Seal(String),
    /// The new file can't be opened again.
    #[error("the new backup can't be opened again: {0}")]
    Open(#[from] OpenError),
    /// The scratch store failed.
    #[error("the new backup can't be restored: {0}")]
    Scratch(String),
    /// The restored state differs from the original.
    #[error("the restored backup differs from the cluster's state; nothing was written")]
    Other,
}

/// Content of a backup.
pub struct Maker {
    /// Replicated state.
    pub tables: Tables,
    /// Raft term in which it was read.
    pub term: u64,
    /// Managers at that time.
    pub managers: Vec<Peer>,
    pub at: Timestamp,
    /// Host name of the manager that created it.
    pub made_by: String,
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

impl Maker {
    /// Reads the state with all writes acknowledged so far.
    ///
    /// # Errors
    /// If this manager doesn't lead, or no quorum answers.
    pub async fn read(handle: &Handle, me: NodeId) -> Result<Self, ProposeError> {
        handle.linearizable().await?;
        let (tables, made_by) = handle.read(|state| {
            let host = state.nodes().get(&me);
            let host = host.map(|node| node.description.hostname.clone());
            (state.tables(), host.unwrap_or_default())
        });
        Ok(Self {
            tables,
            term: handle.leadership().borrow().term,
            managers: handle.managers().into_iter().map(|m| m.peer).collect(),
            at: now(),
            made_by,
        })
    }

    fn header(&self, kdf: BackupKdf) -> Result<BackupHeader, MakeError> {
        let cluster = self.tables.cluster.as_deref().ok_or(MakeError::Empty)?;
        let counts = BackupCounts {
            managers: count(self.managers.len()),
            nodes: count(self.tables.nodes.len()),
            networks: count(self.tables.networks.len()),
            services: count(self.tables.services.len()),
            stacks: count(self.tables.stacks.len()),
            tasks: count(self.tables.tasks.len()),
        };
        Ok(BackupHeader {
            cluster_id: convert::id_bytes(cluster.id.0),
            created_at: self.at.0,
            revision: self.tables.revision,
            version: env!("CARGO_PKG_VERSION").into(),
            made_by: self.made_by.clone(),
            kdf: Some(kdf),
            counts: Some(counts),
            ..BackupHeader::default()
        })
    }

    fn content(&self) -> BackupContent {
        let managers = self.managers.iter().map(|peer| RaftPeer {
            node_id: convert::id_bytes(peer.node_id.0),
            addr: peer.addr.clone(),
        });
        BackupContent {
            term: self.term,
            managers: managers.collect(),
            state: Some(StateSnapshot::from(&self.tables)),
        }
    }

    /// Returns the file, encrypted with this passphrase. Blocks for as long as the key derivation takes.
    ///
    /// # Errors
    /// If there is no cluster.
    pub fn seal(&self, passphrase: &str) -> Result<Vec<u8>, MakeError> {
        let kdf = key::fresh();
        let key = key::derive(passphrase, &kdf)
            .ok_or_else(|| MakeError::Seal("no key can be made".into()))?;
        self.seal_with(kdf, &key)
    }

    pub(crate) fn seal_with(&self, kdf: BackupKdf, key: &Key) -> Result<Vec<u8>, MakeError> {
        let content = Zeroizing::new(self.content().encode_to_vec());
        seal::seal(self.header(kdf)?, &content, key).map_err(MakeError::Seal)
    }

    /// Restores an opened backup into a store at `scratch`, compares its content with the original, and deletes the
    /// store.
    ///
    /// # Errors
    /// If the content differs.
    pub async fn verify(
        &self,
        (header, content): (BackupHeader, BackupContent),
        scratch: &Path,
    ) -> Result<BackupHeader, MakeError> {
        let wrong = |error: &dyn std::fmt::Display| MakeError::Scratch(error.to_string());
        let tables = Tables::try_from(content.state.unwrap_or_default()).map_err(|e| wrong(&e))?;
        let fresh = NewStore {
            index: tables.revision,
            tables,
            term: content.term,
            own: self.managers.first().cloned().unwrap_or_default(),
        };
        remove(scratch).await?;
        // The key isn't stored, so remains of this store after a crash are unreadable. The next start deletes them.
        let key = DataKey::random();
        let found = async {
            let written = fresh.write_into(scratch, &key).await;
            written.map_err(|e| wrong(&e))?;
            recover::read(scratch, &key).await.map_err(|e| wrong(&e))
        };
        let found = found.await;
        // Deleted after failures, too: it contains the whole state.
        let removed = remove(scratch).await;
        let restored = StateSnapshot::from(&found?.state.tables());
        removed?;
        match restored == StateSnapshot::from(&self.tables) {
            true => Ok(header),
            false => Err(MakeError::Other),
        }
    }
}

async fn remove(dir: &Path) -> Result<(), MakeError> {
    match tokio::fs::remove_dir_all(dir).await {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(MakeError::Scratch(
            format!("can't remove {}: {error}", dir.display()),
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::{Node, Service};
    use std::sync::Arc;

    const PASSPHRASE: &str = "fixture of a backup";
    const FIXTURE: &[u8] = include_bytes!("../../tests/fixtures/0.1.0.backup");

    /// Returns the fixture's content.
    fn maker() -> Maker {
        let (header, content) = seal::open(FIXTURE, PASSPHRASE).unwrap();
        Maker {
            tables: Tables::try_from(content.state.unwrap()).unwrap(),
            term: content.term,
            managers: vec![Peer::default()],
            at: Timestamp(header.created_at),
            made_by: header.made_by,
        }
    }

    /// Returns the result of verifying a backup that differs from the fixture by `spoil`.
    async fn verified(spoil: impl FnOnce(&mut Tables)) -> Result<BackupHeader, MakeError> {
        let dir = tempfile::tempdir().unwrap();
        let scratch = dir.path().join("scratch");
        let (maker, mut made) = (maker(), maker());
        spoil(&mut made.tables);
        let file = made.seal(PASSPHRASE).unwrap();
        let opened = seal::open(&file, PASSPHRASE).unwrap();
        let verified = maker.verify(opened, &scratch).await;
        assert!(!scratch.exists(), "the whole state is left on the disk");
        verified
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_backup_that_differs_from_the_state_is_rejected() {
        let header = verified(|_| {}).await.unwrap();
        assert_eq!(header.counts.unwrap().nodes, 3);

        // The backup can be restored, but an object is missing or different.
        let error = verified(|tables| drop(tables.payloads.pop())).await;
        assert!(matches!(error, Err(MakeError::Other)), "{error:?}");
        let rename = |tables: &mut Tables| {
            let node: &mut Node = Arc::make_mut(&mut tables.nodes[0]);
            node.description.hostname.push('x');
        };
        let error = verified(rename).await;
        assert!(matches!(error, Err(MakeError::Other)), "{error:?}");

        // One of two services with the same name would be lost.
        let double = |tables: &mut Tables| {
            let mut other: Service = (*tables.services[0]).clone();
            other.id.0 += 1;
            tables.services.push(Arc::new(other));
        };
        let error = verified(double).await;
        assert!(matches!(error, Err(MakeError::Other)), "{error:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_backup_that_can_not_be_restored_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let (header, mut content) = seal::open(FIXTURE, PASSPHRASE).unwrap();
        let state = content.state.as_mut().unwrap();
        state.nodes[0].id = vec![7; 3].into();
        let opened = (header, content);
        let error = maker().verify(opened, &dir.path().join("scratch")).await;
        assert!(matches!(error, Err(MakeError::Scratch(_))), "{error:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_backup_fails_if_the_scratch_store_can_not_be_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        std::fs::write(&file, "in the way").unwrap();
        let opened = seal::open(FIXTURE, PASSPHRASE).unwrap();
        let error = maker().verify(opened, &file.join("scratch")).await;
        let text = error.unwrap_err().to_string();
        assert!(text.contains(&file.display().to_string()), "{text}");
    }
}
