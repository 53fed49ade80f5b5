//! The daemon's side: the desired table, and the task that keeps a companion with this table running.

use super::{
    channel::{Channel, Entry, HEARTBEAT, Message, build, listen_at},
    launch::{dismiss, launch, socket_path},
    process::Service,
};
use crate::{
    Error, Result,
    linux::{Ns, blocking},
};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use support::Backoff;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

/// Time after which a companion that doesn't answer is replaced.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait of a caller for the companion.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// First and longest pause between two starts of companions that keep failing.
const BACKOFF: Backoff = Backoff::ms(100, 10_000);

/// Entries by key, each with true if the daemon serves its sockets itself.
type Entries = BTreeMap<String, (Arc<Entry>, bool)>;

#[derive(Debug, Default)]
struct Desired {
    entries: Entries,
    /// Number of changes so far.
    revision: u64,
}

/// Table of a companion. Changes reach the companion in the background. Dropping this leaves the companion running.
#[derive(Debug)]
pub struct Companion {
    desired: watch::Sender<Desired>,
    applied: watch::Receiver<u64>,
    task: JoinHandle<()>,
}

impl Drop for Companion {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Companion {
    /// Takes over the entries of the companion that an earlier daemon has left. Starts none while there are no entries.
    pub async fn open<S: Service>(host: Ns, run_dir: &Path) -> Self {
        let running = timeout(ANSWER_TIMEOUT, Link::connect(&socket_path::<S>(run_dir))).await;
        let link = running.ok().and_then(io::Result::ok);
        let entries = link
            .as_ref()
            .map(|link| link.sent.clone())
            .unwrap_or_default();
        let (desired, changes) = watch::channel(Desired {
            entries,
            revision: 1,
        });
        let (applied_tx, applied) = watch::channel(0);
        let supervisor = Supervisor {
            host,
            run_dir: run_dir.to_owned(),
            desired: changes,
            applied: applied_tx,
            link,
        };
        let task = support::task::spawn(supervisor.run::<S>());
        Self {
            desired,
            applied,
            task,
        }
    }

    /// Returns an entry, which may be that of an earlier daemon.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Arc<Entry>> {
        Some(self.desired.borrow().entries.get(key)?.0.clone())
    }

    /// Adds or replaces an entry. `attended` says that the daemon serves the sockets itself while it runs.
    pub fn put(&self, key: String, entry: Entry, attended: bool) {
        self.change(|entries| {
            entries.insert(key, (Arc::new(entry), attended));
            true
        });
    }

    /// Returns all entries, which may be those of an earlier daemon.
    #[must_use]
    pub fn entries(&self) -> BTreeMap<String, Arc<Entry>> {
        let desired = self.desired.borrow();
        let entries = desired.entries.iter();
        entries
            .map(|(key, (entry, _))| (key.clone(), entry.clone()))
            .collect()
    }

    /// Replaces all entries in one step. The daemon serves none of them itself. Returns true if they have changed.
    pub fn set(&self, new: BTreeMap<String, Arc<Entry>>) -> bool {
        let mut is_changed = false;
        self.change(|entries| {
            let mut pairs = entries.values().zip(new.values());
            is_changed =
                entries.keys().ne(new.keys()) || pairs.any(|(old, new)| !Arc::ptr_eq(&old.0, new));
            *entries = new
                .into_iter()
                .map(|(key, entry)| (key, (entry, false)))
                .collect();
            is_changed
        });
        is_changed
    }

    /// Removes the entries whose keys fail `keep`.
    pub fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.change(|entries| {
            let before = entries.len();
            entries.retain(|key, _| keep(key));
            entries.len() != before
        });
    }

    /// Leaves the entries whose keys start with `prefix` to the companion.
    pub fn release(&self, prefix: &str) {
        self.change(|entries| {
            let released = entries
                .iter_mut()
                .filter(|(key, _)| key.starts_with(prefix));
            released.for_each(|(_, (_, attended))| *attended = false);
            true
        });
    }

    /// Waits until the changes so far are in effect, but no longer than 2 s. Removed sockets are closed then.
    pub async fn settle(&self) {
        let (revision, mut applied) = (self.desired.borrow().revision, self.applied.clone());
        let _ = timeout(
            SETTLE_TIMEOUT,
            applied.wait_for(|applied| *applied >= revision),
        )
        .await;
    }

    fn change(&self, change: impl FnOnce(&mut Entries) -> bool) {
        self.desired.send_if_modified(|desired| {
            let is_changed = change(&mut desired.entries);
            desired.revision += u64::from(is_changed);
            is_changed
        });
    }
}

/// Connection to a running companion.
struct Link {
    channel: Channel,
    /// True if it runs another build than this process.
    is_outdated: bool,
    /// Its table.
    sent: Entries,
}

impl Link {
    async fn connect(path: &Path) -> io::Result<Self> {
        let (channel, mut sent) = (Channel::connect(path)?, Entries::new());
        loop {
            match channel.receive().await? {
                (Message::Put { key, settings, .. }, fds) => {
                    sent.insert(key, (Arc::new(Entry { settings, fds }), false));
                }
                (Message::Hello { build: other }, _) => {
                    let is_outdated = other != build();
                    return Ok(Self {
                        channel,
                        is_outdated,
                        sent,
                    });
                }
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
        }
    }

    /// Sends the differences, and waits until the companion has applied them.
    async fn sync(&mut self, entries: Entries) -> io::Result<()> {
        for key in self.sent.keys().filter(|key| !entries.contains_key(*key)) {
            self.channel
                .send(&Message::Remove { key: key.clone() })
                .await?;
        }
        for (key, (entry, attended)) in &entries {
            let sent = self.sent.get(key);
            if sent.is_some_and(|sent| Arc::ptr_eq(&sent.0, entry) && sent.1 == *attended) {
                continue;
            }
            match self.channel.put(key, entry, *attended).await {
                Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => {
                    tracing::warn!(
                        key,
                        "the settings are too large to be served without the daemon"
                    );
                }
                done => done?,
            }
        }
        self.sent = entries;
        self.channel.send(&Message::Sync).await?;
        self.channel.receive().await.map(drop)
    }

    async fn retire(self) {
        // Fails if it has ended already.
        let _ = self.channel.send(&Message::Retire).await;
    }
}

struct Supervisor {
    host: Ns,
    run_dir: PathBuf,
    desired: watch::Receiver<Desired>,
    applied: watch::Sender<u64>,
    link: Option<Link>,
}

impl Supervisor {
    async fn run<S: Service>(mut self) {
        let (mut backoff, mut last_failure) = (None, Instant::now());
        loop {
            let (entries, revision) = {
                let desired = self.desired.borrow_and_update();
                (desired.entries.clone(), desired.revision)
            };
            let done = timeout(ANSWER_TIMEOUT, self.reconcile::<S>(entries)).await;
            let done =
                done.unwrap_or_else(|elapsed| Err(Error::io("waiting for it")(elapsed.into())));
            if let Err(error) = done {
                tracing::warn!(%error, "{} has failed; starting it again", S::NAME);
                match &mut backoff {
                    Some(backoff) if last_failure.elapsed() <= 2 * BACKOFF.longest() => {
                        sleep(Backoff::advance(backoff)).await
                    }
                    _ => backoff = Some(BACKOFF),
                }
                last_failure = Instant::now();
                continue;
            }
            self.applied.send_replace(revision);
            tokio::select! {
                changed = self.desired.changed() => if changed.is_err() {
                    return;
                },
                // A companion sends nothing on its own, so this returns early only if it has ended.
                Some(_) = async { Some(timeout(HEARTBEAT, self.link.as_ref()?.channel.receive()).await) } => {}
            }
        }
    }

    /// Brings a companion of this build to these entries, or ends it if there are none. Has no link after a failure.
    async fn reconcile<S: Service>(&mut self, entries: Entries) -> Result<()> {
        let failed = || Error::io("sending its table");
        if entries.is_empty() {
            if let Some(mut link) = self.link.take() {
                let was_used = !link.sent.is_empty();
                let closed = link.sync(entries).await;
                // It stays until the next heartbeat, so that short containers in a row don't each start one.
                if was_used && closed.is_ok() {
                    self.link = Some(link);
                    return Ok(());
                }
                dismiss::<S>(&self.run_dir);
                link.retire().await;
                closed.map_err(failed())?;
            }
            return Ok(());
        }
        let (mut link, outdated) = match self.link.take() {
            Some(link) if !link.is_outdated => (link, None),
            outdated => (self.start::<S>().await?, outdated),
        };
        link.sync(entries).await.map_err(failed())?;
        self.link = Some(link);
        if let Some(outdated) = outdated {
            tracing::info!("replaced {} of another build", S::NAME);
            outdated.retire().await;
        }
        Ok(())
    }

    async fn start<S: Service>(&self) -> Result<Link> {
        let path = socket_path::<S>(&self.run_dir);
        let failed = || Error::io(format!("using {}", path.display()));
        let listener = listen_at(&path).map_err(failed())?;
        let (host, run_dir) = (self.host.clone(), self.run_dir.clone());
        blocking(move || launch::<S>(&host, &run_dir, listener)).await?;
        let link = Link::connect(&path).await.map_err(failed())?;
        Ok(Link {
            is_outdated: false,
            ..link
        })
    }
}
