//! Makes the changes to a folder durable, and starts on that while more changes arrive.

use std::fs::File;
use std::io;
use std::thread::{self, JoinHandle};

use nix::unistd::syncfs;

use crate::inode::Inode;

/// Up to this number, inodes are synced singly, which doesn't wait for the data of other volumes.
const SINGLE_SYNCS_MAX: usize = 64;
/// Amount of new content that starts a sync in the background.
const BATCH_BYTES: usize = 32 << 20;

pub struct Writeback {
    root: File,
    /// `None` if the whole file system needs a sync.
    changed: Option<Vec<File>>,
    pending_bytes: usize,
    background: Option<JoinHandle<nix::Result<()>>>,
}

impl Writeback {
    pub fn new(root: File) -> Self {
        Self {
            root,
            changed: Some(Vec::new()),
            pending_bytes: 0,
            background: None,
        }
    }

    pub fn add(&mut self, inode: Inode) {
        match &mut self.changed {
            Some(files) if files.len() < SINGLE_SYNCS_MAX && inode.has_content() => {
                files.push(inode.file)
            }
            _ => self.add_everything(),
        }
    }

    pub fn add_everything(&mut self) {
        self.changed = None;
    }

    pub fn wrote(&mut self, bytes: usize) -> io::Result<()> {
        self.pending_bytes += bytes;
        if self.pending_bytes >= BATCH_BYTES
            && self.background.as_ref().is_none_or(JoinHandle::is_finished)
        {
            self.join()?;
            self.pending_bytes = 0;
            let root = self.root.try_clone()?;
            self.background = Some(thread::Builder::new().spawn(move || syncfs(root))?);
        }
        Ok(())
    }

    pub fn finish(&mut self) -> io::Result<()> {
        match &self.changed {
            Some(files) => files.iter().try_for_each(File::sync_all)?,
            None => syncfs(&self.root)?,
        }
        self.join()
    }

    fn join(&mut self) -> io::Result<()> {
        if let Some(thread) = self.background.take() {
            thread.join().expect("syncfs doesn't panic")?;
        }
        Ok(())
    }
}

impl Drop for Writeback {
    fn drop(&mut self) {
        // A thread is left only after a failure, which the caller reports.
        let _ = self.join();
    }
}
