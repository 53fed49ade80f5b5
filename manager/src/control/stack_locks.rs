//! Locks by name: changes of one stack wait for each other, changes of others run concurrently.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Mutex as Turn, OwnedMutexGuard};

/// Locks that are held or waited for. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turns(Arc<Mutex<HashMap<String, Arc<Turn<()>>>>>);

/// Held lock, or place in its queue. Dropping it releases both.
struct Place {
    turns: Turns,
    name: String,
    held: Option<OwnedMutexGuard<()>>,
}

impl Turns {
    fn names(&self) -> MutexGuard<'_, HashMap<String, Arc<Turn<()>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the lock, which is held until the returned value is dropped.
    pub async fn take(&self, name: &str) -> impl Send + use<> {
        // A caller that stops waiting leaves no entry behind.
        let mut place = Place {
            turns: self.clone(),
            name: name.to_owned(),
            held: None,
        };
        let turn = self.names().entry(name.to_owned()).or_default().clone();
        place.held = Some(turn.lock_owned().await);
        place
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.held = None;
        let mut names = self.turns.names();
        // Copies are made only under this lock. If one is left, nobody else holds it or waits.
        if names
            .get(&self.name)
            .is_some_and(|turn| Arc::strong_count(turn) == 1)
        {
            names.remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn changes_of_one_stack_wait_for_each_other_and_others_do_not() {
        let turns = Turns::default();
        let first = turns.take("shop").await;
        assert!(turns.take("shop").now_or_never().is_none());
        let other = turns.take("blog").now_or_never();
        assert!(other.is_some());
        let mut next = Box::pin(turns.take("shop"));
        assert!(next.as_mut().now_or_never().is_none());
        drop(first);
        let second = next.await;
        assert!(turns.take("shop").now_or_never().is_none());
        drop((second, other));
        assert!(turns.names().is_empty(), "of a name nothing is left");
    }

    #[tokio::test]
    async fn a_caller_that_stops_waiting_leaves_no_entry() {
        let turns = Turns::default();
        let first = turns.take("shop").await;
        let mut waiting = Box::pin(turns.take("shop"));
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(first);
        drop(waiting);
        assert!(turns.names().is_empty());
        drop(turns.take("shop").await);
        assert!(turns.names().is_empty());
    }
}
