//! The cluster's networks with their names, as a file in the run folder. The companion reads it only when it takes over,
//! and so needs no memory for names while the daemon runs.

use crate::{Error, Network, NetworkId, View, linux::blocking};
use std::{
    collections::BTreeMap,
    fs,
    io::{self, BufReader},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::JoinHandle, time::timeout};

/// Pause after a write, as a multiple of its duration. Limits the share of processor time in large clusters.
const PAUSE_FACTOR: u32 = 500;
const PAUSE_MAX: Duration = Duration::from_secs(3);

type Networks = BTreeMap<NetworkId, Arc<Network>>;

/// Inode and modification time of the file. Any difference means that it has changed.
pub(super) type Version = Option<(u64, i64, i64)>;

fn path(run_dir: &Path) -> PathBuf {
    run_dir.join("names.json")
}

pub(super) fn version(run_dir: &Path) -> Version {
    let file = fs::metadata(path(run_dir)).ok()?;
    Some((file.ino(), file.mtime(), file.mtime_nsec()))
}

/// Returns a view with the saved networks; an empty one if there are none.
pub(crate) fn load(run_dir: &Path) -> View {
    let read = || serde_json::from_reader(BufReader::new(fs::File::open(path(run_dir)).ok()?)).ok();
    View {
        networks: read().unwrap_or_default(),
        ..View::default()
    }
}

fn save(path: &Path, networks: &Networks) -> io::Result<()> {
    if networks.is_empty() {
        return match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        };
    }
    support::atomic_file::Options::UNTIL_REBOOT
        .mode(0o600)
        .write(path, &serde_json::to_vec(networks)?)
}

/// Writes the latest networks in the background.
#[derive(Debug)]
pub(crate) struct Writer {
    /// Absent until the first call of `set`.
    networks: watch::Sender<Option<Networks>>,
    task: JoinHandle<()>,
}

impl Writer {
    pub fn start(run_dir: &Path) -> Self {
        let (networks, mut changes) = watch::channel(None::<Networks>);
        let path = path(run_dir);
        let task = support::task::spawn(async move {
            while changes.changed().await.is_ok() {
                let networks = changes.borrow_and_update().clone().unwrap_or_default();
                let path = path.clone();
                let saved = blocking(move || {
                    let start = Instant::now();
                    save(&path, &networks)
                        .map_err(Error::io(format!("writing {}", path.display())))?;
                    Ok(start.elapsed())
                });
                match saved.await {
                    Ok(took) => {
                        let mut changes = changes.clone();
                        let finished = async { while changes.changed().await.is_ok() {} };
                        let _ = timeout((took * PAUSE_FACTOR).min(PAUSE_MAX), finished).await;
                    }
                    Err(error) => {
                        tracing::warn!(%error, "names may be out of date while the daemon is down")
                    }
                }
            }
        });
        Self { networks, task }
    }

    /// Saves the networks of a view, unless they are the same objects as last time.
    pub fn set(&self, view: &View) {
        self.networks.send_if_modified(|known| {
            let is_same = known.as_ref().is_some_and(|known| {
                known.keys().eq(view.networks.keys())
                    && known
                        .values()
                        .zip(view.networks.values())
                        .all(|(a, b)| Arc::ptr_eq(a, b))
            });
            if !is_same {
                *known = Some(view.networks.clone());
            }
            !is_same
        });
    }

    /// Waits until the last networks are saved. Later ones are ignored.
    pub async fn finish(&mut self) {
        self.networks = watch::Sender::default();
        if !self.task.is_finished() {
            let _ = (&mut self.task).await;
        }
    }
}
