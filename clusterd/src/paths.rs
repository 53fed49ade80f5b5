//! Folders and files of the daemon, and the lock that excludes a second clusterd.

use anyhow::{Context, Result, bail};
use nix::fcntl::{Flock, FlockArg};
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{Read, Seek, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Name of the identity's folder in the state folder.
pub const IDENTITY: &str = "identity";

/// State and run folder, locked by this process.
#[derive(Debug)]
pub struct Paths {
    /// Permanent files.
    pub state: PathBuf,
    /// Files that are needed until the next boot.
    pub run: PathBuf,
    _lock: Flock<File>,
}

impl Paths {
    /// Creates the folders and locks them.
    ///
    /// # Errors
    /// If they can't be created, or another clusterd uses them.
    pub fn open(state: &Path, run: &Path) -> Result<Self> {
        for dir in [state, run] {
            DirBuilder::new()
                .recursive(true)
                .mode(0o711)
                .create(dir)
                .with_context(|| format!("can't create the folder {}", dir.display()))?;
        }
        let path = state.join("lock");
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .with_context(|| format!("can't open {}", path.display()))?;
        let mut lock = match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => lock,
            Err((mut file, _)) => {
                let mut pid = String::new();
                // Only for the message.
                let _ = file.read_to_string(&mut pid);
                bail!(
                    "another clusterd (pid {}) uses {}; stop it, or give this one its own --state-dir and --run-dir",
                    pid.trim(),
                    state.display()
                );
            }
        };
        // Only for the message above, so a full disk is no reason to fail.
        let _ = lock
            .set_len(0)
            .and_then(|()| lock.rewind())
            .and_then(|()| writeln!(lock, "{}", std::process::id()));
        // Absolute, because mounts and shims outlive this process and its working folder.
        let absolute = |dir: &Path| {
            dir.canonicalize()
                .with_context(|| format!("can't resolve {}", dir.display()))
        };
        Ok(Self {
            state: absolute(state)?,
            run: absolute(run)?,
            _lock: lock,
        })
    }

    /// Returns the folder of this node's identity.
    #[must_use]
    pub fn identity(&self) -> PathBuf {
        self.state.join(IDENTITY)
    }

    /// Returns the folder of the replicated state.
    #[must_use]
    pub fn raft(&self) -> PathBuf {
        self.state.join("raft")
    }

    /// Returns the file with the keys that encrypt the replicated state.
    #[must_use]
    pub fn keys(&self) -> PathBuf {
        self.state.join("raft.key")
    }

    /// Returns the folder in which backups are verified.
    #[must_use]
    pub fn scratch(&self) -> PathBuf {
        self.raft().with_extension("scratch")
    }

    /// Returns the socket of the Docker API.
    #[must_use]
    pub fn docker_socket(&self) -> PathBuf {
        self.run.join("docker.sock")
    }

    /// Returns the folder of the images.
    #[must_use]
    pub fn images(&self) -> PathBuf {
        self.state.join("images")
    }
}
