//! A task that keeps failing is restarted with growing delays: a slot gets a limited number of tasks within a window.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::model::ServiceId;
use api::state::Event;
use std::collections::{BTreeMap, VecDeque};

const WINDOW_MS: u64 = 10_000;
/// Most tasks of a slot within the window. Failures alone make about eight; new versions, nodes that go down, and
/// leaders whose clocks differ make more.
const TASKS_MAX: usize = 20;

#[derive(Debug, Default)]
pub struct State {
    created: BTreeMap<(ServiceId, u32), VecDeque<u64>>,
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "restarts back off"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        now: u64,
        first: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        let Observation::Applied {
            outcome: Ok(events),
            state,
            ..
        } = observation
        else {
            return Ok(());
        };
        if !first {
            return Ok(());
        }
        for event in events {
            let Event::Task(_, None, Some(task)) = event else {
                continue;
            };
            // A configured delay doesn't grow, however short it is.
            let service = state.services().get(&task.service);
            if service.is_none_or(|s| s.spec.template.restart.delay_ms.is_some()) {
                continue;
            }
            let created = self.created.entry((task.service, task.slot)).or_default();
            created.push_back(now);
            while created.front().is_some_and(|at| at + WINDOW_MS < now) {
                created.pop_front();
            }
            if created.len() > TASKS_MAX {
                return Err(format!(
                    "{} got {} tasks in {WINDOW_MS} ms",
                    task.name(),
                    created.len()
                ));
            }
        }
        Ok(())
    }
}
