//! Limits the questions that a node forwards at once, since each holds sockets.
//!
//! A new question is never refused. At the limit, it displaces the oldest question of the container that has the most.
//! So the questions for a dead domain give way to others, and no container loses questions to a busier one.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// Maximum number of questions in progress. Each holds up to four of the host's 28,000 ports for outgoing packets.
pub const QUESTIONS_MAX: usize = 2_048;
/// Time for which a displaced question is reported. Covers the pauses of a load that comes in bursts.
const REPORTED_FOR: Duration = Duration::from_secs(600);

/// Questions that wait for a name server.
#[derive(Debug, Default)]
pub(super) struct InProgress(Mutex<Questions>);

#[derive(Debug, Default)]
struct Questions {
    /// Questions by container and number. Dropping a sender displaces its question.
    open: BTreeMap<String, BTreeMap<u64, oneshot::Sender<()>>>,
    last_number: u64,
    /// Container of the question that was displaced last, and the time.
    displaced: Option<(String, Instant)>,
}

/// Removes a question when it is dropped.
struct Entry<'a>(&'a InProgress, &'a str, u64);

impl Drop for Entry<'_> {
    fn drop(&mut self) {
        let open = &mut self.0.lock().open;
        if let Some(own) = open.get_mut(self.1) {
            own.remove(&self.2);
            if own.is_empty() {
                open.remove(self.1);
            }
        }
    }
}

impl InProgress {
    /// Waits for the answer to a container's question. Returns `None` if a later question displaces it.
    pub async fn run<T>(&self, container: &str, answer: impl Future<Output = T>) -> Option<T> {
        let (sender, displaced) = oneshot::channel();
        let _entry = Entry(self, container, self.add(container, sender));
        tokio::select! {
            answer = answer => Some(answer),
            _ = displaced => None,
        }
    }

    fn add(&self, container: &str, sender: oneshot::Sender<()>) -> u64 {
        let all = &mut *self.lock();
        if all.open.values().map(BTreeMap::len).sum::<usize>() >= QUESTIONS_MAX
            && let Some((busiest, own)) = all.open.iter_mut().max_by_key(|(_, own)| own.len())
        {
            own.pop_first();
            all.displaced = Some((busiest.clone(), Instant::now()));
        }
        all.last_number += 1;
        let own = all.open.entry(container.to_owned()).or_default();
        own.insert(all.last_number, sender);
        all.last_number
    }

    /// Returns the container that has lately lost a question to the limit.
    pub fn container_at_limit(&self, now: Instant) -> Option<String> {
        let (container, at) = self.lock().displaced.clone()?;
        (now < at + REPORTED_FOR).then_some(container)
    }

    fn lock(&self) -> MutexGuard<'_, Questions> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::future::{pending, ready};

    #[test]
    fn the_oldest_question_of_the_busiest_container_gives_way() {
        let all = InProgress::default();
        let unanswered = |container| {
            let mut question = Box::pin(all.run(container, pending::<()>()));
            assert_eq!(question.as_mut().now_or_never(), None);
            question
        };
        let mut waiting = vec![unanswered("quiet")];
        waiting.extend((1..QUESTIONS_MAX).map(|_| unanswered("busy")));
        assert_eq!(all.container_at_limit(Instant::now()), None);
        // The first answer leaves room for the second question.
        for container in ["busy", "quiet"] {
            assert_eq!(all.run(container, ready(7)).now_or_never(), Some(Some(7)));
        }
        let has_ended = |number: &usize| waiting[*number].as_mut().now_or_never().is_some();
        assert_eq!(Vec::from_iter((0..QUESTIONS_MAX).filter(has_ended)), [1]);
        let now = Instant::now();
        assert_eq!(all.container_at_limit(now).as_deref(), Some("busy"));
        assert_eq!(all.container_at_limit(now + REPORTED_FOR), None);
        drop(waiting);
        assert!(all.lock().open.is_empty());
    }
}
