//! Starts the stopped services that a user deploys, as `docker compose up` does.

use super::Plan;
use crate::stops;
use api::model::{ServiceSpec, ServiceStop, StackSpec};
use api::text::{few, plural};

impl Plan {
    pub(super) fn start_deployed(&mut self, stack: &StackSpec) {
        for name in stack.services.keys().filter(|name| stack.deploys(name)) {
            self.start(name);
        }
    }

    /// Returns the stop of a new service. A Git deploy or a rollback that adds one to a stopped stack must start nothing.
    pub(super) fn stop_of_stack(&self, new: &ServiceSpec) -> Option<ServiceStop> {
        let mut others = self
            .state
            .services_of_stack(new.stack.as_deref()?)
            .peekable();
        others.peek()?;
        others
            .all(|other| other.is_stopped())
            .then(ServiceStop::default)
    }

    /// Starts a service if it is stopped.
    pub(super) fn start(&mut self, name: &str) {
        let service = self.state.service_by_name(name);
        if let Some(op) = service.and_then(|service| stops::start(service))
            && self.push(op)
        {
            self.starts.push(name.to_owned());
        }
    }

    /// Names the started services in the reply. Call it after [`Self::record`]: a start alone needs no release, and clients don't
    /// repeat a remark that a release has.
    pub(super) fn remark_on_starts(&mut self) {
        if self.starts.is_empty() {
            return;
        }
        for name in &self.starts {
            let entry = format!("service {name}");
            if let Some(place) = self
                .reply
                .unchanged
                .iter()
                .position(|other| *other == entry)
            {
                self.reply.updated.push(self.reply.unchanged.remove(place));
            }
        }
        let noun = plural(self.starts.len(), "service", "services");
        let names = few(self.starts.iter().map(String::as_str));
        self.reply
            .add_remark(format!("the deploy starts the stopped {noun} {names}"));
    }
}
