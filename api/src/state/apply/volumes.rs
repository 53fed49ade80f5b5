//! Operations on volumes.

use super::{Outcome, Run, refuse, same_revision};
use crate::model::{ClusterVolume, data_title};
use crate::state::ErrorKind;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn put_volume(&mut self, mut volume: ClusterVolume) -> Outcome {
        let name = volume.name.clone();
        let title = data_title(&name);
        let old = self.state.volumes.get(name.as_str()).map(|old| old.meta);
        same_revision(
            &title,
            old.unwrap_or_default().revision,
            volume.meta.revision,
        )?;
        let mut nodes = BTreeSet::new();
        if !volume.copies.iter().all(|copy| nodes.insert(copy.node)) {
            return refuse(
                ErrorKind::Invalid,
                format!("{title} has two copies on one node"),
            );
        }
        volume.meta = old.map_or_else(|| self.new_meta(), |old| self.changed_meta(old));
        let new = (!volume.is_empty()).then(|| Arc::new(volume));
        let event = self.state.set_volume(&name, new);
        self.events.push(event);
        Ok(())
    }
}
