//! Keeps an image while a build or a transfer uses it.

use std::sync::Arc;

use super::handle::Store;
use super::state::Inner;
use crate::digest::ImageId;

/// Guard that keeps an image from being deleted. The image can still lose its names.
#[must_use]
pub struct Hold {
    inner: Arc<Inner>,
    id: ImageId,
}

impl Store {
    /// Keeps an image until the guard is dropped. Check afterwards that the image exists.
    pub fn hold(&self, id: ImageId) -> Hold {
        self.inner.change_in_memory(|index| index.held.push(id));
        Hold {
            inner: self.inner.clone(),
            id,
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.inner.touch(self.id);
        self.inner.change_in_memory(|index| {
            if let Some(at) = index.held.iter().position(|id| *id == self.id) {
                index.held.swap_remove(at);
            }
        });
    }
}
