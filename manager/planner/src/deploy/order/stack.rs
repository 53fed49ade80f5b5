//! The facts about a stack from which a deploy chooses the order of its replacements.

use crate::site::Measurement;
use api::model::{Service, ServiceSpec, StackService, StackSpec, Task};
use api::state::State;
use scheduler::traffic::awaited_group;
use std::collections::BTreeSet;

/// A stack before and after a deploy.
pub(super) struct Stack<'a> {
    pub before: &'a State,
    pub after: &'a State,
    file: &'a StackSpec,
    pub measured: &'a Measurement,
}

/// Returns true if a service has a route or a published port.
pub(super) fn has_visitors(spec: &ServiceSpec) -> bool {
    spec.served_routes().next().is_some() || spec.published().next().is_some()
}

impl<'a> Stack<'a> {
    pub fn new(
        before: &'a State,
        after: &'a State,
        file: &'a StackSpec,
        measured: &'a Measurement,
    ) -> Self {
        Self {
            before,
            after,
            file,
            measured,
        }
    }

    /// Returns the services of the file, as the deploy leaves them.
    pub fn services(&self) -> impl Iterator<Item = &'a Service> + use<'a> {
        let after = self.after;
        let names = self.file.services.keys();
        names.filter_map(|name| after.service_by_name(name).map(AsRef::as_ref))
    }

    pub fn in_file(&self, name: &str) -> Option<&'a StackService> {
        self.file.services.get(name)
    }

    pub fn is_built(&self, name: &str) -> bool {
        self.in_file(name).is_some_and(|service| service.is_built)
    }

    pub fn may_roll_back(&self, service: &Service) -> bool {
        self.in_file(&service.spec.name)
            .is_some_and(|service| service.may_roll_back)
    }

    /// Returns the tasks of a service that get its traffic now.
    pub fn serving_tasks(&self, service: &Service) -> impl Iterator<Item = &'a Task> + use<'a> {
        let state = self.after;
        let tasks = state.tasks_of_service(service.id).map(AsRef::as_ref);
        tasks.filter(|task| state.is_ready(task) && task.traffic.is_admitted())
    }

    /// Returns true if the release replaces tasks of a service that work.
    pub fn is_replaced(&self, service: &Service) -> bool {
        !service.spec.job
            && !service.is_off()
            && self
                .serving_tasks(service)
                .any(|task| !self.after.is_current(service, task))
    }

    /// Returns true if the release gives a service its first tasks of a configuration.
    pub fn is_changed(&self, service: &Service) -> bool {
        let Some(old) = self.before.service_by_name(&service.spec.name) else {
            return true;
        };
        old.spec.template != service.spec.template
            || awaited_group(self.before, old).is_some()
            || self.is_replaced(service)
    }

    /// Returns true if the deploy itself changes the configuration of a service's tasks.
    pub fn has_new_template(&self, name: &str) -> bool {
        let template = |state: &'a State| Some(&state.service_by_name(name)?.spec.template);
        template(self.before) != template(self.after)
    }

    /// Returns true if a service's task listens on a TCP port that other containers reach. `None` if it was not measured.
    pub fn listens(&self, name: &str) -> Option<bool> {
        let mut all = self.measured.ports.iter();
        let ports = all.find(|ports| ports.service == name)?;
        Some(!ports.open.is_empty())
    }

    /// Returns true if a service has visitors, or if a service with visitors reaches it through `depends_on`.
    pub fn serves(&self, name: &str) -> bool {
        self.services()
            .filter(|service| has_visitors(&service.spec))
            .any(|front| front.spec.name == name || self.reaches(&front.spec.name, name))
    }

    /// Returns true if one service has another in its `depends_on`.
    pub fn depends_directly(&self, client: &str, server: &str) -> bool {
        self.after.service_by_name(client).is_some_and(|client| {
            let mut needed = client.spec.depends_on.iter();
            needed.any(|on| on.service == server)
        })
    }

    /// Returns true if one service depends on another, also through further ones.
    pub fn reaches(&self, client: &str, server: &str) -> bool {
        self.reached(client, |_| true).contains(server)
    }

    /// Does the same as [`Self::reaches`], but only through the services in `names`.
    pub fn reaches_within(&self, client: &str, server: &str, names: &BTreeSet<&str>) -> bool {
        self.reached(client, |name| names.contains(name))
            .contains(server)
    }

    /// Returns all services that one depends on, also through further ones.
    pub fn dependencies(&self, client: &str) -> BTreeSet<&'a str> {
        self.reached(client, |_| true)
    }

    fn reached(&self, client: &str, may_pass: impl Fn(&str) -> bool) -> BTreeSet<&'a str> {
        let mut reached = BTreeSet::new();
        let mut open: Vec<_> = self.after.service_by_name(client).into_iter().collect();
        while let Some(service) = open.pop() {
            for dependency in &service.spec.depends_on {
                let name = dependency.service.as_str();
                if may_pass(name) && reached.insert(name) {
                    open.extend(self.after.service_by_name(name));
                }
            }
        }
        reached
    }

    /// Returns true if two services run the same image after the deploy.
    pub fn has_same_image(&self, one: &str, other: &str) -> bool {
        let Some(one) = self.after.service_by_name(one) else {
            return false;
        };
        let Some(other) = self.after.service_by_name(other) else {
            return false;
        };
        let one = &one.spec.template.container;
        let other = &other.spec.template.container;
        match (&one.pinned_image, &other.pinned_image) {
            (Some(one), Some(other)) => one.id == other.id,
            _ => one.image == other.image,
        }
    }
}
