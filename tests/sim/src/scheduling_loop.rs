//! The leader's scheduling loop, as in the product: watch for changes, debounce, run a pass, propose its transactions
//! in turn.

use crate::event::Timer;
use crate::manager::{ProposalError, Waiter};
use crate::observation::Observation;
use crate::raft::Origin;
use crate::world::World;
use api::model::Timestamp;
use api::state::Transaction;
use planner::garbage_collection::all as sweep;
use planner::scheduling::matters;
use raft_store::{WatchEvent, Watcher};
use std::collections::VecDeque;

const DEBOUNCE_MS: u64 = 25;
const RESYNC_MS: u64 = 30_000;
const PAUSE_MIN_MS: u64 = 20;
const PAUSE_MAX_MS: u64 = 1_000;

/// State of the loop.
#[derive(Debug)]
pub struct SchedulingLoop {
    watcher: Watcher,
    /// Transactions of the current pass that are still to be proposed. None between passes.
    queue: Option<VecDeque<Transaction>>,
    retry: bool,
    /// A transaction of an earlier pass may still be committed.
    uncertain: bool,
    next: Option<Timestamp>,
    last: Option<u64>,
    pause: u64,
    wake_at: Option<u64>,
}

impl SchedulingLoop {
    /// Creates a loop that watches the state from now on.
    #[must_use]
    pub fn new(watcher: Watcher) -> Self {
        Self {
            watcher,
            queue: None,
            retry: false,
            uncertain: true,
            next: None,
            last: None,
            pause: PAUSE_MIN_MS,
            wake_at: None,
        }
    }
}

impl World {
    fn scheduling_loop(&mut self, host: usize) -> Option<(u64, &mut SchedulingLoop)> {
        let lead = self.hosts[host].manager.as_mut()?.lead.as_mut()?;
        Some((lead.term, lead.pass.as_mut()?))
    }

    /// Lets the dispatcher and the scheduler look at newly applied changes.
    pub(crate) fn wake_leader(&mut self, host: usize) {
        self.wake_dispatcher(host);
        let now = self.now;
        let Some((_, pass)) = self.scheduling_loop(host) else {
            return;
        };
        if pass.queue.is_some() {
            return;
        }
        let mut matters_now = false;
        while let Some(watched) = pass.watcher.try_next() {
            matters_now |= match watched {
                WatchEvent::Changes { events, .. } => events.iter().any(matters),
                WatchEvent::Resync => true,
                WatchEvent::Closed => false,
            };
        }
        if matters_now {
            let at = pass.last.map_or(now, |last| (last + DEBOUNCE_MS).max(now));
            self.wake_at(host, at);
        }
    }

    fn wake_at(&mut self, host: usize, at: u64) {
        let now = self.now;
        let Some((term, pass)) = self.scheduling_loop(host) else {
            return;
        };
        if pass.wake_at.is_none_or(|wake| at < wake) {
            pass.wake_at = Some(at);
            self.later(host, at.saturating_sub(now), Timer::Schedule { term });
        }
    }

    pub(crate) fn run_pass(&mut self, host: usize, term: u64) {
        let (now, at) = (self.now, self.clock(host));
        let Some((own, pass)) = self.scheduling_loop(host) else {
            return;
        };
        if own != term || pass.queue.is_some() || pass.wake_at.is_none_or(|wake| wake > now) {
            return;
        }
        pass.wake_at = None;
        if pass.uncertain {
            // An empty transaction comes after all uncertain ones. Once it is committed, the state shows which of them
            // were.
            let ops = Vec::new();
            pass.queue = Some(VecDeque::from([Transaction { at, ops }]));
            pass.next = Some(at);
            pass.retry = false;
            self.propose_next(host);
            return;
        }
        let Some(state) = self.hosts[host].manager.as_ref().map(|m| m.state.clone()) else {
            return;
        };
        let random = &mut self.random;
        let decision = scheduler::schedule(&state, at, &mut || random.id());
        self.checker.observe(&Observation::Decided {
            state: &state,
            decision: &decision,
        });
        let mut queue: VecDeque<Transaction> = decision.transactions.into();
        queue.extend(
            sweep(&state, at)
                .into_iter()
                .map(|op| Transaction { at, ops: vec![op] }),
        );
        if let Some((_, pass)) = self.scheduling_loop(host) {
            (pass.queue, pass.retry, pass.next) = (Some(queue), false, decision.next);
        }
        self.propose_next(host);
    }

    fn propose_next(&mut self, host: usize) {
        let Some((_, pass)) = self.scheduling_loop(host) else {
            return;
        };
        let Some(queue) = &mut pass.queue else { return };
        match queue.pop_front() {
            Some(change) => self.propose(host, Origin::Scheduler, change, Waiter::Pass),
            None => self.end_pass(host),
        }
    }

    fn end_pass(&mut self, host: usize) {
        let (now, clock) = (self.now, self.clock(host));
        let Some((_, pass)) = self.scheduling_loop(host) else {
            return;
        };
        (pass.queue, pass.last) = (None, Some(now));
        let bound = if pass.retry {
            let pause = pass.pause;
            pass.pause = (pause * 2).min(PAUSE_MAX_MS);
            pause
        } else {
            pass.pause = PAUSE_MIN_MS;
            pass.next
                .map_or(RESYNC_MS, |next| next.since_ms(clock).min(RESYNC_MS))
        };
        self.wake_at(host, now + bound);
        self.wake_leader(host);
    }

    pub(crate) fn pass_proposed(
        &mut self,
        host: usize,
        outcome: Result<(u64, u64), ProposalError>,
    ) {
        let Some((_, pass)) = self.scheduling_loop(host) else {
            return;
        };
        match outcome {
            Ok(_) => {
                pass.uncertain = false;
                self.propose_next(host);
            }
            Err(ProposalError::Refused(_)) => {
                pass.retry = true;
                self.propose_next(host);
            }
            Err(ProposalError::NotLeader | ProposalError::Unknown) => {
                (pass.retry, pass.uncertain) = (true, true);
                self.end_pass(host);
            }
        }
    }
}
