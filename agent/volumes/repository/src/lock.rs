//! restic's locks: files in `locks/`, of which an exclusive one excludes all others.
//!
//! A process writes its lock first and then reads the others, so of two conflicting processes at
//! least one backs off. The holder replaces its lock each minute, and stops writing well before
//! others consider the lock stale. Ages are measured by the storage's clock alone.
//!
//! On a full disk, an exclusive lock is an empty file. restic ignores such a lock, but can't write
//! its own either. So the lock gets its content as soon as a removal has made room.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, thread};
use support::Backoff;

use jiff::Timestamp;
use nix::errno::Errno;
use nix::time::{ClockId, clock_gettime};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::child::{failure, progress};
use crate::cipher::{Cipher, id_of};
use crate::error::{Error, ErrorKind, Result};
use crate::request::Phase;
use crate::store::{Store, Stored};

const REFRESH_INTERVAL: Duration = Duration::from_mins(1);
/// The holder fails if its lock is older.
const VALID_TIME: Duration = Duration::from_mins(5);
const STALE_AGE: Duration = Duration::from_mins(10);
/// restic refreshes its locks every 5 minutes, and takes this age for stale.
const RESTIC_STALE_AGE: Duration = Duration::from_mins(30);
/// A listing can miss both names of a lock that is being replaced, so there are two.
const LISTING_PAUSE: Duration = Duration::from_millis(50);
const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Shared,
    Exclusive,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct LockFile {
    time: Timestamp,
    exclusive: bool,
    hostname: String,
    username: String,
    pid: i32,
    /// The boot and the namespace in which `pid` is valid. Empty in restic's locks.
    pid_space: String,
}

struct Held {
    name: String,
    mode: Mode,
    cipher: Cipher,
    is_empty: bool,
}

/// The lock of this process, if it has one.
pub struct Locks {
    store: Arc<dyn Store>,
    /// Stays locked during requests that change the lock.
    held: Mutex<Option<Held>>,
    /// Time since boot at which the lock was written.
    written: Mutex<Option<Duration>>,
    refresher: OnceLock<()>,
}

impl Locks {
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self {
            store,
            held: Mutex::default(),
            written: Mutex::default(),
            refresher: OnceLock::new(),
        }
    }

    /// Takes a lock in place of the present one. Fails with `Locked` after `wait`.
    pub fn acquire(self: &Arc<Self>, cipher: &Cipher, mode: Mode, wait: Duration) -> Result<()> {
        self.release();
        let start = Instant::now();
        let mut backoff = Backoff::ms(250, 10_000);
        while let Some(other) = self.attempt(cipher, mode)? {
            self.release();
            if start.elapsed() >= wait {
                return Err(ErrorKind::Locked.error(format!(
                    "the repository is locked by process {} on {:?} since {:.0}: wait until it ends; the lock of a dead process expires within 30 minutes",
                    other.pid, other.hostname, other.time
                )));
            }
            progress::begin(Phase::WaitingForLock);
            thread::sleep(backoff.advance().mul_f64(rand::random_range(0.5..1.5)));
        }
        self.refresher.get_or_init(|| {
            let locks = self.clone();
            thread::spawn(move || {
                loop {
                    thread::sleep(REFRESH_INTERVAL);
                    if let Err(error) = locks.refresh() {
                        failure::record(error);
                    }
                }
            });
        });
        Ok(())
    }

    /// Writes a lock, and returns another one that conflicts with it. Removes stale locks.
    fn attempt(&self, cipher: &Cipher, mode: Mode) -> Result<Option<LockFile>> {
        let mut held = self.held.lock().expect("a panic ends the process");
        failure::check()?;
        let own = &held.insert(self.write(cipher, mode)?).name;
        let mut complete_listings = 0;
        while complete_listings < 2 {
            thread::sleep(LISTING_PAUSE);
            let listing = self.store.list("locks")?;
            let now = listing.iter().find(|file| file.name == *own);
            let now = now.ok_or_else(lost)?.modified;
            complete_listings += 1;
            let is_other = |file: &&Stored| file.name != *own && file.name.len() == own.len();
            for file in listing.iter().filter(is_other) {
                let path = format!("locks/{}", file.name);
                let Some(content) = self.store.read(&path, None)? else {
                    complete_listings = 0;
                    continue;
                };
                // An unreadable lock may be of any kind.
                let other = cipher
                    .open_file(&content, FILE_BYTES_MAX)
                    .unwrap_or(LockFile {
                        exclusive: true,
                        ..LockFile::default()
                    });
                if other.is_stale(now.duration_since(file.modified).unwrap_or_default()) {
                    // A bucket may refuse all deletions, and a stale lock does no harm.
                    let _ = self.store.remove(&path);
                } else if other.exclusive || mode == Mode::Exclusive {
                    return Ok(Some(other));
                }
            }
        }
        Ok(None)
    }

    fn write(&self, cipher: &Cipher, mode: Mode) -> Result<Held> {
        let hostname = nix::unistd::gethostname().unwrap_or_default();
        let file = LockFile {
            time: Timestamp::now(),
            exclusive: mode == Mode::Exclusive,
            hostname: hostname.to_string_lossy().into_owned(),
            username: "clusterd".to_owned(),
            pid: Pid::this().as_raw(),
            pid_space: pid_space(),
        };
        let content = cipher.seal_file(&file);
        let name = id_of(&content).to_hex().to_string();
        let start = since_boot();
        let path = format!("locks/{name}");
        let is_empty = match self.store.write(&path, vec![content]) {
            Err(error) if error.kind == ErrorKind::Storage && mode == Mode::Exclusive => {
                self.store.write(&path, Vec::new()).map(|()| true)
            }
            result => result.map(|()| false),
        }?;
        self.check()?;
        *self.written.lock().expect("a panic ends the process") = Some(start);
        Ok(Held {
            name,
            mode,
            cipher: cipher.clone(),
            is_empty,
        })
    }

    /// Tries to replace an empty lock.
    pub fn fill(&self) -> Result<()> {
        let held = self.held.lock().expect("a panic ends the process");
        let is_empty = held.as_ref().is_some_and(|held| held.is_empty);
        drop(held);
        if is_empty { self.refresh() } else { Ok(()) }
    }

    fn refresh(&self) -> Result<()> {
        let mut held = self.held.lock().expect("a panic ends the process");
        let Some(held) = &mut *held else {
            return Ok(());
        };
        let new = self.write(&held.cipher, held.mode)?;
        let old = format!("locks/{}", std::mem::replace(held, new).name);
        if self.store.read(&old, None)?.is_none() {
            // Recorded before `confirm` can find the new lock.
            return Err(failure::record(lost()));
        }
        self.store.remove(&old)
    }

    /// Fails if the lock is so old that others may soon ignore it.
    pub fn check(&self) -> Result<()> {
        match *self.written.lock().expect("a panic ends the process") {
            Some(written) if since_boot() > written + VALID_TIME => Err(ErrorKind::Locked.error(
                "the repository's lock could not be renewed for 5 minutes: check the connection to the storage",
            )),
            _ => Ok(()),
        }
    }

    /// Fails if the lock has been removed from the storage.
    pub fn confirm(&self) -> Result<()> {
        if let Some(held) = &*self.held.lock().expect("a panic ends the process") {
            let content = self.store.read(&format!("locks/{}", held.name), None)?;
            content.ok_or_else(lost)?;
        }
        Ok(())
    }

    /// Removes the lock. A lock that can't be removed expires.
    pub fn release(&self) {
        let _ = self.try_release();
    }

    pub fn try_release(&self) -> Result<()> {
        let mut held = self.held.lock().expect("a panic ends the process");
        *self.written.lock().expect("a panic ends the process") = None;
        (held.take()).map_or(Ok(()), |held| {
            self.store.remove(&format!("locks/{}", held.name))
        })
    }
}

impl LockFile {
    fn is_stale(&self, age: Duration) -> bool {
        if self.pid_space.is_empty() {
            return age > RESTIC_STALE_AGE;
        }
        let has_ended =
            || nix::sys::signal::kill(Pid::from_raw(self.pid), None) == Err(Errno::ESRCH);
        age > STALE_AGE || (self.pid_space == pid_space() && has_ended())
    }
}

fn lost() -> Error {
    ErrorKind::Locked
        .error("another process has removed this operation's lock from the repository: try again")
}

fn pid_space() -> String {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    match (boot, fs::read_link("/proc/self/ns/pid")) {
        (Ok(boot), Ok(namespace)) => format!("{} {}", boot.trim(), namespace.display()),
        _ => String::new(),
    }
}

/// Unlike `Instant`, includes the time during which the machine was suspended.
fn since_boot() -> Duration {
    (clock_gettime(ClockId::CLOCK_BOOTTIME).expect("Linux has this clock")).into()
}
