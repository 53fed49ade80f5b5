//! Lets concurrent callers with the same question share one answer.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Number of keys above which the unused ones are removed.
const KEYS_MAX: usize = 64;

/// A lock with a value for each key.
pub struct Slots<K, V>(Mutex<BTreeMap<K, Arc<tokio::sync::Mutex<V>>>>);

/// Last answer to each question, with the start of its call.
pub type SharedCall<K, V> = Slots<K, Option<(Instant, V)>>;

impl<K, V> Default for Slots<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, V: Default> Slots<K, V> {
    pub fn slot(&self, key: K) -> Arc<tokio::sync::Mutex<V>> {
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if slots.len() >= KEYS_MAX {
            slots.retain(|_, slot| Arc::strong_count(slot) > 1);
        }
        slots.entry(key).or_default().clone()
    }
}

impl<K: Ord, V: Clone> SharedCall<K, V> {
    /// Returns the answer of a call that started less than `age_max` ago, or later. Runs `call` if there is none.
    pub async fn answer(&self, key: K, age_max: Duration, call: impl Future<Output = V>) -> V {
        let arrived = Instant::now();
        let mut last = self.slot(key).lock_owned().await;
        if let Some((started, answer)) = &*last
            && *started + age_max > arrived
        {
            return answer.clone();
        }
        let started = Instant::now();
        let answer = call.await;
        *last = Some((started, answer.clone()));
        answer
    }
}
