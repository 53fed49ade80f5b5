//! The companion's side: keeps the table, and passes it to the service.

use super::{
    channel::{Channel, Entry, HEARTBEAT, Message, build},
    launch::socket_path,
};
use crate::linux::register;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::{fd::OwnedFd, unix::fs::MetadataExt},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

/// Time without a heartbeat after which the daemon counts as down. Clients of DNS wait 5 s.
const SILENCE_MAX: Duration = Duration::from_millis(2500);
/// Longest wait for the first daemon.
const START_MAX: Duration = Duration::from_secs(10);
/// Time that a retiring companion gets for its work in progress.
const RETIREMENT_MAX: Duration = Duration::from_secs(3600);

/// The work of one kind of companion.
pub trait Service: 'static {
    /// Name of the process, of at most 15 bytes, and of its socket in the run folder.
    const NAME: &'static str;

    /// True if the process gives up root, and sees only its run folder.
    const IS_CONFINED: bool = false;
    /// Largest number of threads for the service's tasks.
    const THREADS_MAX: usize = 1;

    /// Returns a service without entries.
    fn new(run_dir: &Path) -> Self;

    /// Serves the table's entries, and closes the sockets of all others. Called after changes, and each second.
    fn update(&mut self, table: &Table) -> impl Future<Output = ()>;

    /// Accepts nothing new, and waits for the work in progress.
    fn retire(self) -> impl Future<Output = ()>;
}

/// The entries of a companion.
#[derive(Debug, Default)]
pub struct Table {
    /// Entries by key. An entry stays the same object until its settings or sockets change.
    pub entries: BTreeMap<String, Arc<Entry>>,
    attended: BTreeSet<String>,
    /// Time of the daemon's last message; absent without a daemon.
    heartbeat: Option<Instant>,
}

impl Table {
    /// Returns true if a daemon runs and serves an entry's sockets itself.
    #[must_use]
    pub fn is_attended(&self, key: &str) -> bool {
        self.attended.contains(key) && self.heartbeat.is_some_and(|at| at.elapsed() < SILENCE_MAX)
    }

    fn put(&mut self, key: String, entry: Entry, attended: bool) {
        match attended {
            true => self.attended.insert(key.clone()),
            false => self.attended.remove(&key),
        };
        if self
            .entries
            .get(&key)
            .is_none_or(|known| !known.is_same(&entry))
        {
            self.entries.insert(key, Arc::new(entry));
        }
    }

    fn forget_daemon(&mut self) {
        self.attended.clear();
        self.heartbeat = None;
    }
}

/// Properties of the process that it can't read once it is confined.
pub(super) struct Facts {
    build: String,
    processors: usize,
}

impl Facts {
    pub fn read() -> Self {
        Self {
            build: build(),
            processors: std::thread::available_parallelism().map_or(1, usize::from),
        }
    }
}

/// Runs a companion on the calling thread until it has retired.
pub(super) fn serve<S: Service>(
    run_dir: &Path,
    listener: OwnedFd,
    facts: &Facts,
) -> io::Result<()> {
    let mut builder = match S::THREADS_MAX {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    builder.worker_threads(facts.processors.min(S::THREADS_MAX));
    let rt = builder.thread_name(S::NAME).enable_all().build()?;
    rt.block_on(async {
        let mut service = S::new(run_dir);
        let path = socket_path::<S>(run_dir);
        let followed = follow(&mut service, &path, listener, &facts.build).await;
        // The remaining work ends with the runtime.
        let _ = timeout(RETIREMENT_MAX, service.retire()).await;
        followed
    })
}

/// Follows one daemon after another, until it is time to retire. All branches of the `select!` are cancel-safe.
async fn follow(
    service: &mut impl Service,
    path: &Path,
    listener: OwnedFd,
    build: &str,
) -> io::Result<()> {
    let socket_file =
        || fs::metadata(path).map(|file| (file.ino(), file.mtime(), file.mtime_nsec()));
    let (listener, own_file) = (register(listener)?, socket_file()?);
    let mut table = Table::default();
    // The daemon that has started this process connects next.
    let first = timeout(START_MAX, Channel::accept(&listener)).await??;
    greet(&first, &table, build).await?;
    let mut daemon = Some(first);
    let mut ticks = interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut is_sync = false;
        tokio::select! {
            biased;
            Some(received) = async { Some(daemon.as_ref()?.receive().await) } => {
                table.heartbeat = Some(Instant::now());
                match received {
                    Ok((Message::Put { key, settings, attended }, fds)) => {
                        table.put(key, Entry { settings, fds }, attended);
                        continue;
                    }
                    Ok((Message::Remove { key }, _)) => {
                        table.entries.remove(&key);
                        table.attended.remove(&key);
                        continue;
                    }
                    Ok((Message::Sync, _)) => is_sync = true,
                    Ok((Message::Retire, _)) => return Ok(()),
                    Ok((Message::Hello { .. }, _)) | Err(_) => {
                        daemon = None;
                        table.forget_daemon();
                    }
                }
            }
            Ok(channel) = Channel::accept(&listener) => {
                table.forget_daemon();
                let greeted = timeout(SILENCE_MAX, greet(&channel, &table, build)).await;
                daemon = matches!(greeted, Ok(Ok(()))).then_some(channel);
            }
            _ = ticks.tick() => {
                if socket_file().ok() != Some(own_file) {
                    return Ok(());
                }
            }
        }
        service.update(&table).await;
        match &daemon {
            // If the daemon has ended, the next receive fails.
            Some(daemon) if is_sync => drop(daemon.send(&Message::Sync).await),
            None if table.entries.is_empty() => return Ok(()),
            _ => {}
        }
    }
}

async fn greet(daemon: &Channel, table: &Table, build: &str) -> io::Result<()> {
    for (key, entry) in &table.entries {
        daemon.put(key, entry, false).await?;
    }
    daemon
        .send(&Message::Hello {
            build: build.to_owned(),
        })
        .await
}
