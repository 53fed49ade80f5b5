//! Checks passwords at a bounded cost.
//!
//! A right password is hashed once and then recognised. One hash is computed at a time, addresses take turns, and a pause
//! of the same length follows each wrong password. So wrong passwords cost at most half of one core.

use crate::rules::headers::text_value;
use crate::{Failure, lock, rules::htpasswd};
use http::HeaderValue;
use ring::hmac;
use std::{
    collections::HashMap,
    fmt,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};
use support::htpasswd::Hash;
use tokio::sync::{Mutex as AsyncMutex, Semaphore, oneshot};

/// Time in which an address regains one guess.
const GUESS_INTERVAL: Duration = Duration::from_secs(1);
const ADDRESSES_MAX: usize = 4096;
/// Addresses that may wait for a hash.
const QUEUE_MAX: usize = 64;

/// The users of a route.
pub(crate) struct Users {
    by_name: HashMap<Vec<u8>, Arc<User>>,
    /// Checked for unknown names, so that the time doesn't reveal which names exist.
    decoy: Hash,
}

struct User {
    name: HeaderValue,
    hash: Hash,
    /// Keyed digest of the last right password.
    accepted: Mutex<Option<hmac::Tag>>,
}

impl Users {
    pub fn parse(file: &str) -> Result<Self, String> {
        let entries = support::htpasswd::parse(file)?;
        let decoy = entries[0].1.clone();
        let mut by_name = HashMap::new();
        for (name, hash) in entries {
            let user = User {
                name: text_value(name).ok_or("a user's name is invalid")?,
                hash,
                accepted: Mutex::default(),
            };
            // The first line of a user counts, as in Apache.
            by_name.entry(name.into()).or_insert(Arc::new(user));
        }
        Ok(Self { by_name, decoy })
    }
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Users").finish_non_exhaustive()
    }
}

/// The checks of all routes.
#[derive(Debug)]
pub(crate) struct Passwords {
    key: hmac::Key,
    guesses_max: u32,
    guessers: Mutex<HashMap<IpAddr, Guesser>>,
    queue: Semaphore,
    hashing: Arc<AsyncMutex<()>>,
}

#[derive(Debug)]
struct Guesser {
    /// Time at which the address has all its guesses again.
    rested_at: Instant,
    turn: Arc<AsyncMutex<()>>,
}

impl Passwords {
    pub fn new(guesses_max: u32) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            guesses_max,
            guessers: Mutex::default(),
            queue: Semaphore::new(QUEUE_MAX),
            hashing: Arc::default(),
        }
    }

    /// Returns the name of the user if an `Authorization` header has the right password.
    pub async fn check(
        &self,
        users: &Users,
        authorization: Option<&HeaderValue>,
        address: IpAddr,
    ) -> Result<HeaderValue, Failure> {
        let (name, password) = authorization
            .and_then(|value| htpasswd::credentials(value.as_bytes()))
            .ok_or(Failure::Unauthorized)?;
        let (user, tag) = (users.by_name.get(&name), hmac::sign(&self.key, &password));
        let recognise = || {
            let accepted = (*lock(&user?.accepted))?;
            (accepted.as_ref() == tag.as_ref()).then_some(user?.name.clone())
        };
        // This comes first, because recognition would otherwise test any number of guesses.
        if !self.has_guess(address) {
            return Err(Failure::TooManyPasswords);
        }
        if let Some(name) = recognise() {
            return Ok(name);
        }
        let turn = self.take_guess(address).ok_or(Failure::TooManyPasswords)?;
        let _turn = turn.lock().await;
        if recognise().is_none() {
            let hash = user.map_or(&users.decoy, |user| &user.hash).clone();
            if let (true, Some(user)) = (self.verify(hash, password).await?, user) {
                *lock(&user.accepted) = Some(tag);
            } else {
                return Err(Failure::Unauthorized);
            }
        }
        if let Some(guesser) = lock(&self.guessers).get_mut(&address) {
            guesser.rested_at -= GUESS_INTERVAL;
        }
        user.map(|user| user.name.clone())
            .ok_or(Failure::Unauthorized)
    }

    fn has_guess(&self, address: IpAddr) -> bool {
        let debt_max = GUESS_INTERVAL * self.guesses_max.saturating_sub(1);
        let guessers = lock(&self.guessers);
        match guessers.get(&address) {
            Some(guesser) => guesser.rested_at <= Instant::now() + debt_max,
            None => true,
        }
    }

    /// Counts a guess, and returns the lock that orders the address's checks. Returns `None` if the table is full.
    fn take_guess(&self, address: IpAddr) -> Option<Arc<AsyncMutex<()>>> {
        let now = Instant::now();
        let mut guessers = lock(&self.guessers);
        if guessers.len() >= ADDRESSES_MAX && !guessers.contains_key(&address) {
            guessers.retain(|_, guesser| guesser.rested_at > now);
            if guessers.len() >= ADDRESSES_MAX {
                return None;
            }
        }
        let guesser = guessers.entry(address).or_insert_with(|| Guesser {
            rested_at: now,
            turn: Arc::default(),
        });
        guesser.rested_at = guesser.rested_at.max(now) + GUESS_INTERVAL;
        Some(guesser.turn.clone())
    }

    async fn verify(&self, hash: Hash, password: Vec<u8>) -> Result<bool, Failure> {
        let _queued = self
            .queue
            .try_acquire()
            .or(Err(Failure::TooManyPasswords))?;
        let hashing = self.hashing.clone().lock_owned().await;
        let (sender, result) = oneshot::channel();
        // The thread holds the lock, so a client that leaves doesn't free it early.
        tokio::task::spawn_blocking(move || {
            let start = Instant::now();
            let is_right = htpasswd::verify(&hash, &password);
            let _ = sender.send(is_right);
            if !is_right {
                std::thread::sleep(start.elapsed());
            }
            drop(hashing);
        });
        result.await.or(Err(Failure::Overloaded))
    }
}
