//! Scheduling loop of the leader: watches the state, lets the scheduler decide, and proposes the result. Each pass
//! decides from the whole state, so the next pass makes up for refused proposals and missed changes.
//!
//! The decisions of a pass are committed in the leader's term or not at all. A proposal that found no majority in time
//! may still be committed later, and two passes from one state would fill a slot twice. After such a proposal, no
//! decision is made until an empty transaction behind it in the log has been applied.

use crate::metrics::PassCounters;
use api::model::Timestamp;
use api::state::{State, Transaction};
use futures_util::{StreamExt, stream};
use planner::garbage_collection;
use planner::scheduling::matters;
use raft_store::{Handle, LeaderTerm, ProposeError, WatchEvent, Watcher};
use rpc::now;
use std::future::Future;
use std::time::Duration;
use support::Backoff;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// Time for which changes are collected when the previous pass just ended.
const DEBOUNCE: Duration = Duration::from_millis(25);
/// Longest time between two passes.
const RESYNC: Duration = Duration::from_secs(30);
/// Maximum number of a pass's transactions that are proposed at once.
const AHEAD: usize = 3;
/// Pauses after refused passes.
const PAUSES: Backoff = Backoff::ms(20, 1_000);

/// Result of a pass.
enum Pass {
    /// All proposals were accepted. The next pass is due at that time.
    Done(Option<Timestamp>),
    /// A proposal was refused or found no quorum.
    Again,
}

/// Store that a pass reads and writes.
trait Store {
    /// Term of this leader, from its first applied entry.
    type Term;
    /// Returns the current term if this manager leads.
    fn term(&self) -> Option<Self::Term>;
    /// Returns the applied state.
    fn state(&self) -> State;
    /// Commits the transaction in this term or not at all.
    fn write(
        &self,
        term: &Self::Term,
        transaction: &Transaction,
    ) -> impl Future<Output = Result<u64, ProposeError>>;
}

impl Store for Handle {
    type Term = LeaderTerm;

    fn term(&self) -> Option<LeaderTerm> {
        Handle::leader_term(self)
    }

    fn state(&self) -> State {
        self.read(State::clone)
    }

    async fn write(
        &self,
        term: &LeaderTerm,
        transaction: &Transaction,
    ) -> Result<u64, ProposeError> {
        self.propose_in(term, transaction).await
    }
}

/// Runs until it is stopped.
pub async fn run(handle: Handle, counters: &PassCounters, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = passes(&handle, counters) => {}
    }
}

async fn passes(handle: &Handle, counters: &PassCounters) {
    let mut watcher = handle.watch();
    let mut pause = PAUSES;
    let mut last: Option<Instant> = None;
    let mut next: Option<Timestamp> = None;
    // An earlier loop in this term may have left an open proposal.
    let mut doubt = true;
    loop {
        if !wait(&mut watcher, last, next).await {
            return;
        }
        let began = Instant::now();
        let outcome = pass(handle, &mut doubt).await;
        counters.count(began.elapsed(), matches!(outcome, Pass::Again));
        last = Some(Instant::now());
        match outcome {
            Pass::Done(at) => (pause, next) = (PAUSES, at),
            Pass::Again => {
                sleep(pause.advance()).await;
                next = Some(now());
            }
        }
    }
}

/// Waits for a relevant change or the given time. Returns false if the watch has ended.
async fn wait(watcher: &mut Watcher, last: Option<Instant>, next: Option<Timestamp>) -> bool {
    let soonest = last.map(|last| last + DEBOUNCE);
    let bound = next.map_or(RESYNC, |next| {
        Duration::from_millis(next.since_ms(now())).min(RESYNC)
    });
    let mut deadline = Instant::now() + bound;
    loop {
        match timeout_at(deadline, watcher.next()).await {
            Ok(WatchEvent::Closed) => return false,
            Ok(WatchEvent::Resync) => {}
            Ok(WatchEvent::Changes { events, .. }) if events.iter().any(matters) => {}
            Ok(WatchEvent::Changes { .. }) => continue,
            Err(_) => return true,
        }
        // Changes until then belong to the same pass.
        deadline = deadline.min(soonest.unwrap_or_else(Instant::now));
    }
}

/// Runs one pass. `doubt` is set while a proposal of an earlier pass may still be committed.
async fn pass<S: Store>(store: &S, doubt: &mut bool) -> Pass {
    let Some(term) = store.term() else {
        return Pass::Again;
    };
    let at = now();
    if *doubt {
        let ops = Vec::new();
        if let Err(error) = store.write(&term, &Transaction { at, ops }).await {
            tracing::info!("the result of an earlier proposal is unknown: {error}");
            return Pass::Again;
        }
        *doubt = false;
    }
    let state = store.state();
    let decided = support::task::spawn_blocking(move || {
        let decision = scheduler::schedule(&state, at, &mut rand::random);
        let mut others = scheduler::routes::addresses(&state);
        others.extend(garbage_collection::all(&state, at));
        others.extend(planner::timeline::advance(&state, at));
        others.extend(planner::encryption::advance(&state));
        (decision, others)
    });
    let (decision, swept) = match decided.await {
        Ok(decided) => decided,
        Err(error) => {
            tracing::error!("a scheduling pass failed: {error}");
            return Pass::Again;
        }
    };
    let mut transactions = decision.transactions;
    // Separate transactions: one that is refused doesn't block the others.
    transactions.extend(
        swept
            .into_iter()
            .map(|op| Transaction { at, ops: vec![op] }),
    );
    // In order. The next is written while the previous one is applied.
    let term = &term;
    let mut written = stream::iter(transactions)
        .map(|transaction| async move {
            let count = transaction.ops.len();
            (count, store.write(term, &transaction).await)
        })
        .buffered(AHEAD);
    let mut again = false;
    while let Some((count, done)) = written.next().await {
        match done {
            Ok(revision) => tracing::debug!(revision, ops = count, "decided"),
            // The state has changed. The next pass decides anew.
            Err(ProposeError::Refused(refused)) => {
                tracing::debug!("a decision was refused: {refused}");
                again = true;
            }
            // The caller stops this loop when the manager loses the lead. Later proposals aren't awaited.
            Err(error) => {
                tracing::info!("a decision could not be written: {error}");
                *doubt = true;
                return Pass::Again;
            }
        }
    }
    if again {
        Pass::Again
    } else {
        Pass::Done(decision.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, apply, running, state_of};
    use api::model::TaskState;
    use api::model::{TaskId, TaskStatus};
    use api::state::Event;
    use api::state::Op;
    use std::cell::{Cell, RefCell};
    use std::collections::VecDeque;

    #[test]
    fn a_new_service_without_tasks_triggers_no_pass() {
        let mut state = state_of(vec![]);
        let mut made = |id, replicas| {
            let mut service = testing::service(id, &format!("web{id}"));
            service.spec.mode.scale(replicas);
            let events = apply(&mut state, vec![Op::CreateService(Box::new(service))]);
            events.iter().any(matters)
        };
        assert!(made(1, 1));
        assert!(!made(2, 0));
    }

    #[test]
    fn a_task_triggers_a_pass_when_it_ends_and_not_while_it_starts() {
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(testing::node(1, "node1"))),
            Op::CreateService(Box::new(testing::service(1, "web"))),
        ]);
        assert!(
            running(&mut state, 1, 1, 1, 1).iter().any(matters),
            "a new task"
        );
        let task = state.tasks()[&TaskId(1)].clone();
        let step = |from, to| {
            let with = |state| {
                let status = TaskStatus {
                    state,
                    ..TaskStatus::default()
                };
                Some(std::sync::Arc::new(api::model::Task {
                    status,
                    ..(*task).clone()
                }))
            };
            matters(&Event::Task(TaskId(1), with(from), with(to)))
        };
        assert!(!step(TaskState::Assigned, TaskState::Accepted));
        assert!(!step(TaskState::Preparing, TaskState::Starting));
        assert!(step(TaskState::Starting, TaskState::Running));
        assert!(step(TaskState::Preparing, TaskState::Rejected));
        assert!(step(TaskState::Running, TaskState::Failed));
        let events = apply(
            &mut state,
            vec![Op::SetTaskDesired {
                id: TaskId(1),
                desired: TaskState::Shutdown,
            }],
        );
        assert!(events.iter().any(matters));
    }

    /// Store that applies writes at once, or keeps them open until the next write that isn't kept.
    struct Slow {
        state: RefCell<State>,
        leads: Cell<bool>,
        in_doubt: Cell<bool>,
        waiting: RefCell<VecDeque<Transaction>>,
        written: RefCell<Vec<usize>>,
    }

    impl Store for Slow {
        type Term = ();

        fn term(&self) -> Option<()> {
            self.leads.get().then_some(())
        }

        fn state(&self) -> State {
            self.state.borrow().clone()
        }

        async fn write(&self, (): &(), transaction: &Transaction) -> Result<u64, ProposeError> {
            self.written.borrow_mut().push(transaction.ops.len());
            self.waiting.borrow_mut().push_back(transaction.clone());
            if self.in_doubt.get() {
                return Err(ProposeError::Unavailable("nobody answers".into()));
            }
            let mut last = Ok(0);
            while let Some(next) = self.waiting.borrow_mut().pop_front() {
                let mut state = self.state.borrow_mut();
                let index = state.revision() + 1;
                let applied = state.apply(index, next);
                last = applied.map(|_| index).map_err(ProposeError::Refused);
            }
            last
        }
    }

    #[tokio::test]
    async fn an_open_proposal_is_not_decided_again() {
        let store = Slow {
            state: RefCell::new(state_of(vec![
                Op::CreateNode(Box::new(testing::node(1, "node1"))),
                Op::CreateService(Box::new(testing::service(1, "web"))),
            ])),
            leads: Cell::new(true),
            in_doubt: Cell::new(true),
            waiting: RefCell::default(),
            written: RefCell::default(),
        };
        let mut doubt = false;
        for _ in 0..3 {
            assert!(matches!(pass(&store, &mut doubt).await, Pass::Again));
            assert!(doubt);
        }
        let first = store.written.borrow()[0];
        assert!(first > 0, "a task was made");
        assert_eq!(
            store.written.borrow()[1..],
            [0, 0],
            "and then nothing was decided"
        );
        store.in_doubt.set(false);
        store.leads.set(false);
        assert!(matches!(pass(&store, &mut doubt).await, Pass::Again));
        assert_eq!(
            store.written.borrow().len(),
            3,
            "who does not lead writes nothing"
        );
        store.leads.set(true);
        assert!(matches!(pass(&store, &mut doubt).await, Pass::Done(_)));
        assert!(!doubt);
        assert_eq!(store.state.borrow().tasks().len(), 1);
    }
}
