//! Maps the inputs of a step to the image that it made: one file for each step, with the time of its last use.
//!
//! The image store bounds the unnamed images, and an entry is removed after its image. Entries aren't synced, since a
//! damaged one only causes a cache miss.

use crate::error::{Error, Result};
use images::{Digest, ImageId};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

pub(crate) struct StepCache {
    pub dir: PathBuf,
}

impl StepCache {
    pub fn get(&self, key: Digest) -> Option<ImageId> {
        let path = self.dir.join(key.hex());
        let image = read(&path)?;
        // Without the time, the step only seems older.
        let _ = fs::File::open(path).and_then(|file| file.set_modified(SystemTime::now()));
        Some(image)
    }

    pub fn insert(&self, key: Digest, image: ImageId) -> Result<()> {
        let path = self.dir.join(key.hex());
        fs::create_dir_all(&self.dir)
            .and_then(|()| fs::write(&path, image.hex()))
            .map_err(Error::io("write", &path))
    }

    /// Returns the image of each step, and the time of its last use.
    pub fn images(&self) -> Vec<(ImageId, SystemTime)> {
        let entry = |path: PathBuf| Some((read(&path)?, path.metadata().ok()?.modified().ok()?));
        self.paths().filter_map(entry).collect()
    }

    /// Removes the entries whose image fails the test.
    pub fn retain(&self, keep: impl Fn(ImageId) -> bool) {
        for path in self
            .paths()
            .filter(|path| read(path).is_some_and(|image| !keep(image)))
        {
            // Fails if another build has removed the entry.
            let _ = fs::remove_file(path);
        }
    }

    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(&self.dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    }
}

fn read(path: &Path) -> Option<ImageId> {
    Digest::from_hex(&fs::read_to_string(path).ok()?).ok()
}
