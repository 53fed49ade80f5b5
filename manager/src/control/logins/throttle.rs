//! Bounds the work that passwords cause: one hash at a time, a short queue, and limits of failures.

use super::attempts::{Attempt, Attempts};
use super::password;
use api::model::PasswordHash;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::Semaphore;
use tonic::Status;
use zeroize::Zeroizing;

/// Maximum number of logins of unknown clients that wait for their hash.
const QUEUE_MAX: usize = 8;

/// Logins in progress at this manager, and its count of failures.
pub(crate) struct Throttle {
    attempts: Mutex<Attempts>,
    queue: Semaphore,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            attempts: Mutex::default(),
            queue: Semaphore::new(QUEUE_MAX),
            turn: Arc::default(),
        }
    }
}

impl Throttle {
    /// Returns the hash of a new password.
    pub(crate) async fn hash(&self, password: Zeroizing<String>) -> Result<PasswordHash, Status> {
        self.in_turn(move || password::hash(&password)).await
    }

    /// Returns whether the password of an attempt is right. Fails if the attempt exceeds a limit.
    pub(super) async fn verify(
        &self,
        attempt: &Attempt<'_>,
        password: Zeroizing<String>,
        hash: Option<PasswordHash>,
    ) -> Result<bool, Status> {
        // A known client needs no place, so that strangers can't crowd it out. Its own limit bounds its attempts.
        let place = (!attempt.is_known).then(|| self.queue.try_acquire());
        let _place = place.transpose().map_err(|_| {
            Status::resource_exhausted(
                "too many logins are in progress; try again in a few seconds",
            )
        })?;
        let begun = self.attempts().begin(attempt, Instant::now());
        begun.map_err(|wait| {
            let seconds = wait.as_secs() + 1;
            Status::resource_exhausted(format!("too many failed logins; try again in {seconds} s"))
        })?;
        self.in_turn(move || password::verify(&password, hash))
            .await
    }

    /// Takes back the failure that [`Self::verify`] has counted in advance.
    pub(super) fn succeed(&self, attempt: &Attempt<'_>) {
        self.attempts().succeed(attempt);
    }

    fn attempts(&self) -> MutexGuard<'_, Attempts> {
        self.attempts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn in_turn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, argon2::Error> + Send + 'static,
    ) -> Result<T, Status> {
        // The thread has the turn, because it continues if the call is cancelled.
        let turn = self.turn.clone().lock_owned().await;
        let done = support::task::spawn_blocking(move || {
            let _turn = turn;
            work().map_err(|error| error.to_string())
        });
        let done = done.await.unwrap_or_else(|error| Err(error.to_string()));
        done.map_err(|cause| Status::internal(format!("can't hash the password: {cause}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    #[tokio::test]
    async fn a_full_queue_refuses_strangers_but_no_known_client() {
        let throttle = Throttle::default();
        let places = u32::try_from(QUEUE_MAX).unwrap();
        let _full = throttle.queue.try_acquire_many(places).unwrap();
        for (is_known, expected) in [(false, Err(Code::ResourceExhausted)), (true, Ok(false))] {
            let attempt = Attempt {
                name: "ann",
                client: "192.0.2.1",
                is_known,
            };
            let found = throttle.verify(&attempt, Zeroizing::default(), None).await;
            assert_eq!(found.map_err(|status| status.code()), expected);
        }
    }
}
