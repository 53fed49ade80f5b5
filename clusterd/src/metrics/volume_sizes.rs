//! Sizes of this node's volumes. Counting walks all their files, so no scrape waits for it, and few start it.

use agent::shared::Volumes;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Age at which a size is counted again.
const AGE_MAX: Duration = Duration::from_secs(600);

#[derive(Default)]
struct Known {
    /// Time of the count and its result, by the volume's name.
    sizes: BTreeMap<String, (Instant, Option<u64>)>,
    is_counting: bool,
}

/// Last known sizes. Clones share them.
#[derive(Clone, Default)]
pub struct VolumeSizes(Arc<Mutex<Known>>);

impl VolumeSizes {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the known sizes in bytes, and starts to count those that are missing or old.
    pub fn get(&self, volumes: &Volumes) -> Vec<(String, u64)> {
        let mut known = self.known();
        let mut earlier = std::mem::take(&mut known.sizes);
        let mut due = Vec::new();
        for volume in volumes.list_without_sizes(&[]) {
            let size = earlier.remove(&volume.name);
            if size.is_none_or(|(at, _)| at.elapsed() > AGE_MAX) {
                due.push(volume.name.clone());
            }
            known.sizes.extend(size.map(|size| (volume.name, size)));
        }
        if !due.is_empty() && !known.is_counting {
            let (sizes, volumes) = (self.clone(), volumes.clone());
            // Not in tokio's pool, for which the daemon would wait when it stops.
            let thread = std::thread::Builder::new().name("volume-sizes".into());
            known.is_counting = thread.spawn(move || sizes.count(&volumes, &due)).is_ok();
        }
        let sizes = known.sizes.iter();
        sizes
            .filter_map(|(name, (_, size))| Some((name.clone(), (*size)?)))
            .collect()
    }

    fn count(&self, volumes: &Volumes, names: &[String]) {
        let counted = volumes.list(names).into_iter();
        let mut known = self.known();
        known
            .sizes
            .extend(counted.map(|it| (it.name, (Instant::now(), it.size))));
        known.is_counting = false;
    }
}
