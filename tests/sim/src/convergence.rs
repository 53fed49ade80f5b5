//! Checks that the cluster converges after all faults are repaired.

use crate::event::Event;
use crate::invariants::{Exception, Excused, converges};
use crate::world::World;
use api::model::Reason;
use api::model::START_ORDER_MS;

/// Interval between checks, ms.
const CHECK_INTERVAL_MS: u64 = 500;
/// Time limit, ms. Longer than the longest restart delay, an agent's search for the new leader, and the stop grace of a
/// container.
const TIME_LIMIT_MS: u64 = 60_000;
/// Time for which the cluster has to stay converged, ms.
const STABLE_MS: u64 = 1_500;

impl World {
    pub(crate) fn check_converged(&mut self) {
        let mut excused = Excused::default();
        let open = converges::open(self, &mut excused);
        let (now, repaired_at) = (self.now, self.script.repaired_at);
        if open.is_none() {
            if self.settled.unwrap_or(now) >= repaired_at + TIME_LIMIT_MS + CHECK_INTERVAL_MS {
                excused.note(Exception::StartOrderTakesLonger);
            }
            self.checker.excused_at_end = excused;
        }
        match (open, self.settled) {
            (None, Some(since)) if now >= since + STABLE_MS => {
                self.checker.count("converged worlds");
                return;
            }
            (None, None) => self.settled = Some(now),
            (None, Some(_)) => {}
            (Some(what), since) => {
                self.settled = None;
                self.awaits_start_order |= self.has_task_that_awaits_a_service();
                let extra_ms = u64::from(self.awaits_start_order) * START_ORDER_MS;
                if now >= repaired_at + TIME_LIMIT_MS + extra_ms {
                    let moved =
                        since.map_or(String::new(), |_| " (it had converged before)".into());
                    self.checker
                        .fail("the cluster converges", format!("{what}{moved}"));
                    return;
                }
            }
        }
        self.at(now + CHECK_INTERVAL_MS, Event::CheckConverged);
    }

    /// Returns true if a task waits for a dependency. After a reboot it does so for up to [`START_ORDER_MS`].
    fn has_task_that_awaits_a_service(&self) -> bool {
        let managers = self.hosts.iter().filter_map(|host| host.manager.as_ref());
        managers
            .flat_map(|manager| manager.state.tasks().values())
            .any(|task| task.node.is_none() && Reason::AwaitsService.is_in(&task.status.message))
    }

    /// Returns true if the run is over: the cluster has converged, or an invariant was violated.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.checker.violation.is_some()
            || self
                .settled
                .is_some_and(|since| self.now >= since + STABLE_MS)
    }
}
