//! Records the packs in which a reading has found wrong content.
//!
//! Such a pack usually has the right size, so a backup would take its blobs for stored, and the new snapshot couldn't be
//! restored. The record is an empty file in the repository, where each node and each later cluster finds it. It only makes
//! [`super::index::survey`] verify the pack, so a wrong record costs a download and no data. restic ignores the folder.

use std::collections::HashSet;

use rustic_core::Id;

use crate::error::{ErrorKind, Result};
use crate::store::{FAILED_PACKS, Store};

fn path_of(pack: &Id) -> String {
    format!("{FAILED_PACKS}/{}", pack.to_hex().as_str())
}

pub(super) fn list(store: &dyn Store) -> Result<HashSet<Id>> {
    let files = match store.list(FAILED_PACKS) {
        // A node before 0.8.0 that lends its folder refuses the name, and has recorded nothing.
        Err(error) if error.kind == ErrorKind::Denied => Vec::new(),
        listed => listed?,
    };
    Ok(files
        .iter()
        .filter_map(|file| file.name.parse().ok())
        .collect())
}

/// Records a pack, unless the storage refuses the write. The caller reports the damage in any case.
pub(super) fn add(store: &dyn Store, pack: &Id) {
    let _ = store.write(&path_of(pack), Vec::new());
}

/// Removes all records. Needs the exclusive lock, and a repository without damaged packs.
pub(super) fn clear(store: &dyn Store) -> Result<()> {
    for pack in list(store)? {
        store.remove(&path_of(&pack))?;
    }
    Ok(())
}
