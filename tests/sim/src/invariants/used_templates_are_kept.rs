//! The state keeps each version of a service's template while a task uses it: a waiting task can still be placed, and a
//! running one be inspected.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::state::Event;

#[derive(Debug, Default)]
pub struct State;

impl Invariant for State {
    fn name(&self) -> &'static str {
        "used templates are kept"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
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
        for event in events.iter().filter(|_| first) {
            let Event::Template((service, version), Some(_), None) = event else {
                continue;
            };
            let mut users = state
                .tasks_of_service(*service)
                .filter(|task| task.template_revision == *version);
            if let Some(task) = users.next() {
                return Err(format!(
                    "template version {version} of {} was removed, but task {} uses it",
                    task.service_name, task.id
                ));
            }
        }
        Ok(())
    }
}
