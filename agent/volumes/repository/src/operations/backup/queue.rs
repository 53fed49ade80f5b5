//! The blobs between the thread that reads them and the threads that save them. Their total size is bounded.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};

use rustic_core::Id;
use rustic_core::repofile::BlobType;

use super::POISONED;

/// No blob is added while this much is waiting or being saved.
const BYTES_MAX: usize = 6 << 20;

/// The ID of a blob, which is set once a thread has hashed the blob.
pub type PendingId = Arc<OnceLock<Id>>;

pub struct PlainBlob {
    pub blob_type: BlobType,
    pub content: Vec<u8>,
    pub id: PendingId,
}

#[derive(Default)]
pub struct Queue {
    state: Mutex<State>,
    added: Condvar,
    saved: Condvar,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<PlainBlob>,
    unsaved_bytes: usize,
    is_closed: bool,
}

impl Queue {
    /// Waits for free space, and adds a copy of `content`. Only one thread may call this.
    pub fn add(&self, blob_type: BlobType, content: &[u8]) -> PendingId {
        let has_space = self
            .saved
            .wait_while(self.state(), |state| state.unsaved_bytes >= BYTES_MAX);
        has_space.expect(POISONED).unsaved_bytes += content.len();

        let id = PendingId::default();
        let blob = PlainBlob {
            blob_type,
            content: content.to_vec(),
            id: id.clone(),
        };
        self.state().waiting.push_back(blob);
        self.added.notify_one();
        id
    }

    pub fn close(&self) {
        self.state().is_closed = true;
        self.added.notify_all();
    }

    /// Passes blobs to `save` until the queue is closed and empty.
    pub fn consume(&self, mut save: impl FnMut(PlainBlob)) {
        while let Some(blob) = self.next() {
            let bytes = blob.content.len();
            save(blob);
            self.state().unsaved_bytes -= bytes;
            self.saved.notify_one();
        }
    }

    fn next(&self) -> Option<PlainBlob> {
        let state = self.added.wait_while(self.state(), |state| {
            state.waiting.is_empty() && !state.is_closed
        });
        state.expect(POISONED).waiting.pop_front()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect(POISONED)
    }
}
