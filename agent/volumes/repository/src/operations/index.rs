//! The index, without the packs that are lost or damaged.
//!
//! rustic_core trusts the index: it would report a blob of a lost pack as stored, and could choose
//! the lost one of two copies. So it reads a corrected copy of each index file.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;

use bytes::Bytes;
use rustic_core::repofile::{BlobType, IndexFile, IndexPack, Node, NodeType, Tree};
use rustic_core::{DataId, FileType, Id, IndexedFullStatus, ReadBackend, Repository, TreeId};
use volume_data::tree::check_depth;

use super::blobs::{self, Blob};
use super::{Session, failed_packs, rotation};
use crate::backend::path_of;
use crate::child::progress;
use crate::cipher::id_of;
use crate::error::{Result, damaged, lost};
use crate::parallel;

const FILE_READERS: usize = 8;
/// Each holds a pack in memory.
const PACK_READERS: usize = 4;

/// The packs that are read and verified. Of the others, only the size is compared, unless they have failed before.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verify {
    /// Packs that share a tree with another one, which a backup may have saved in its place.
    Doubles,
    Trees,
    /// The trees, and the [part](rotation::part) of the data that begins after this ID.
    TreesAndPart(Id),
    All,
}

/// An index file or a pack that is missing or has wrong content.
pub struct Damage {
    pub kind: FileType,
    pub id: Id,
    pub blob_type: BlobType,
    /// The blobs of a pack that are still readable.
    pub remains: Vec<Blob>,
}

/// Result of a [`survey`].
pub struct Survey {
    pub damage: Vec<Damage>,
    /// Size of the packs that were read.
    pub bytes_read: u64,
    /// Last pack of the part of the data that was read.
    pub part_end: Option<Id>,
}

/// Finds the damaged files, and hides them from the next reading of the index by rustic_core.
pub(super) fn survey(session: &Session, verify: Verify) -> Result<Survey> {
    let Session {
        backend, cipher, ..
    } = session;
    // A pack is stored before its index file, so it is in the later listing.
    let ids = backend.list(FileType::Index)?;
    let listing = backend.list_with_size(FileType::Pack)?;
    let sizes: HashMap<Id, u32> = listing.into_iter().collect();
    let files = parallel::map(&ids, FILE_READERS, |id| {
        let content = session.store.read(&path_of(FileType::Index, id), None)?;
        let content = content.unwrap_or_default();
        let file: Option<IndexFile> = cipher.open_file(&content, u64::MAX);
        Ok((*id, content, file))
    })?;

    let indexed = files.iter().filter_map(|(_, _, file)| file.as_ref());
    let mut packs: Vec<&IndexPack> = indexed.flat_map(|file| &file.packs).collect();
    packs.sort_by_key(|pack| pack.id);
    packs.dedup_by_key(|pack| pack.id);
    let has_trees = |pack: &IndexPack| pack.blob_type() == BlobType::Tree;
    let mut copies = HashMap::new();
    for pack in packs.iter().filter(|pack| has_trees(pack)) {
        (pack.blobs.iter()).for_each(|blob| *copies.entry(blob.id).or_insert(0) += 1);
    }
    let part = match verify {
        Verify::TreesAndPart(after) => {
            let with_data = packs.iter().filter(|pack| !has_trees(pack));
            let sized: Vec<_> = with_data
                .map(|pack| (*pack.id, pack.pack_size().into()))
                .collect();
            rotation::part(&sized, after)
        }
        Verify::Doubles | Verify::Trees | Verify::All => Vec::new(),
    };
    let in_part: HashSet<&Id> = part.iter().collect();
    let failed = failed_packs::list(&*session.store)?;
    let has_right_size = |pack: &IndexPack| sizes.get(&*pack.id) == Some(&pack.pack_size());
    packs.retain(|pack| {
        let is_asked = match verify {
            Verify::Doubles => {
                has_trees(pack) && pack.blobs.iter().any(|blob| copies[&blob.id] > 1)
            }
            Verify::Trees | Verify::TreesAndPart(_) => {
                has_trees(pack) || in_part.contains(&*pack.id)
            }
            Verify::All => true,
        };
        is_asked || !has_right_size(pack) || failed.contains(&*pack.id)
    });
    let bytes_read = packs.iter().map(|pack| u64::from(pack.pack_size())).sum();
    let shows_progress = matches!(verify, Verify::TreesAndPart(_) | Verify::All);
    if shows_progress {
        progress::set_total(bytes_read);
    }
    let found = parallel::map(&packs, PACK_READERS, |pack| {
        let damage = examine(session, pack)?;
        if damage.is_some() && has_right_size(pack) && !failed.contains(&*pack.id) {
            failed_packs::add(&*session.store, &pack.id);
        }
        if shows_progress {
            progress::advance(pack.pack_size().into());
        }
        Ok(damage)
    })?;
    let mut damage: Vec<Damage> = found.into_iter().flatten().collect();

    let hidden: HashSet<Id> = damage.iter().map(|pack| pack.id).collect();
    let is_hidden = |pack: &IndexPack| hidden.contains(&*pack.id);
    let mut corrected = HashMap::new();
    for (id, content, file) in files {
        let content = match file {
            Some(file) if !file.packs.iter().any(is_hidden) => content,
            Some(mut file) => {
                file.packs.retain(|pack| !is_hidden(pack));
                cipher.seal_file(&file)
            }
            None => {
                damage.push(Damage {
                    kind: FileType::Index,
                    id,
                    blob_type: BlobType::Data,
                    remains: Vec::new(),
                });
                cipher.seal_file(&IndexFile::default())
            }
        };
        corrected.insert(id, content);
    }
    backend.replace_index(corrected);
    Ok(Survey {
        damage,
        bytes_read,
        part_end: part.last().copied(),
    })
}

fn examine(session: &Session, pack: &IndexPack) -> Result<Option<Damage>> {
    let path = path_of(FileType::Pack, &pack.id);
    let content: Bytes = session.store.read(&path, None)?.unwrap_or_default();
    let mut opener = blobs::Opener::new(&session.cipher);
    let all = pack.blobs.iter().map(|blob| {
        let at = blob.location;
        Blob::new(
            *blob.id,
            *pack.id,
            at.offset,
            at.length,
            at.uncompressed_length,
        )
    });
    let remains: Vec<_> = all
        .filter(|blob| opener.open(blob, &content, 0).is_some())
        .collect();
    let is_intact = remains.len() == pack.blobs.len() && id_of(&content) == *pack.id;
    Ok((!is_intact).then(|| Damage {
        kind: FileType::Pack,
        id: *pack.id,
        blob_type: pack.blob_type(),
        remains,
    }))
}

/// Finds blobs in the intact packs, and else in the remains of the damaged ones.
pub(super) struct Index<'a> {
    session: &'a Session,
    repository: Repository<IndexedFullStatus>,
    remains: HashMap<Id, Blob>,
    pub survey: Survey,
    /// The results of [`Self::is_complete`] for all trees so far.
    verdicts: Mutex<HashMap<TreeId, bool>>,
    /// The packs that those trees need.
    pub used: Mutex<HashSet<Id>>,
}

impl<'a> Index<'a> {
    pub fn load(session: &'a Session, verify: Verify) -> Result<Self> {
        let survey = survey(session, verify)?;
        let remains = survey.damage.iter().flat_map(|pack| &pack.remains);
        Ok(Self {
            session,
            repository: session.reopen()?.to_indexed()?,
            remains: remains.map(|blob| (blob.id, blob.clone())).collect(),
            survey,
            verdicts: Mutex::default(),
            used: Mutex::default(),
        })
    }

    pub fn blob<T: rustic_core::PackedId + std::ops::Deref<Target = Id>>(
        &self,
        id: &T,
    ) -> Option<Blob> {
        let Ok(found) = self.repository.get_index_entry(id) else {
            return self.remains.get(&**id).cloned();
        };
        let at = found.location;
        Some(Blob::new(
            **id,
            *found.pack,
            at.offset,
            at.length,
            at.uncompressed_length,
        ))
    }

    /// Returns true if an intact pack has the blob.
    pub fn has_intact(&self, blob_type: BlobType, id: Id) -> bool {
        match blob_type {
            BlobType::Data => self.repository.get_index_entry(&DataId::from(id)).is_ok(),
            BlobType::Tree => self.repository.get_index_entry(&TreeId::from(id)).is_ok(),
        }
    }

    pub fn tree(&self, id: &TreeId) -> Result<Tree> {
        if self.repository.get_index_entry(id).is_ok() {
            return Ok(self.repository.get_tree(id)?);
        }
        let blob = (self.blob(id)).ok_or_else(|| lost("the listing of a folder is missing"))?;
        let content = blobs::fetch(&*self.session.store, &self.session.cipher, vec![blob])?;
        serde_json::from_slice(&content[&**id]).map_err(damaged)
    }

    pub fn children(&self, node: &Node) -> Result<Vec<Node>> {
        match (node.is_dir(), &node.subtree) {
            (true, Some(tree)) => Ok(self.tree(tree)?.nodes),
            (true, None) => Err(damaged(format!("the folder {:?} has no tree", node.name))),
            (false, _) => Ok(Vec::new()),
        }
    }

    /// Returns true if all blobs below a tree exist.
    pub fn is_complete(&self, tree: TreeId, depth: usize) -> Result<bool> {
        const POISONED: &str = "a panic ends the process";
        if let Some(&verdict) = self.verdicts.lock().expect(POISONED).get(&tree) {
            return Ok(verdict);
        }
        // The folders above a saved one count too.
        check_depth(depth / 2).map_err(damaged)?;
        let exists = |blob: Option<Blob>| {
            (blob.map(|blob| self.used.lock().expect(POISONED).insert(blob.pack))).is_some()
        };
        let mut verdict = exists(self.blob(&tree));
        if verdict {
            for node in self.tree(&tree)?.nodes {
                verdict = verdict
                    && match (&node.node_type, node.subtree) {
                        (NodeType::Dir, Some(tree)) => self.is_complete(tree, depth + 1)?,
                        (NodeType::Dir, None) => false,
                        _ => (node.content.iter().flatten()).all(|id| exists(self.blob(id))),
                    };
            }
        }
        self.verdicts.lock().expect(POISONED).insert(tree, verdict);
        Ok(verdict)
    }
}
