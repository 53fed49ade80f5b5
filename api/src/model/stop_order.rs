//! Order in which services stop together: the clients first, so that their last writes reach their database.

use std::collections::{BTreeMap, BTreeSet};

/// The `depends_on` of some services, by their full names.
#[derive(Debug, Default)]
pub struct StopOrder<'a> {
    dependencies: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl<'a> StopOrder<'a> {
    /// Records that `client` depends on `service`.
    pub fn add(&mut self, client: &'a str, service: &'a str) {
        self.dependencies.entry(client).or_default().insert(service);
    }

    /// Returns the services that stop before this one. That includes those that depend on it through others, such as through a
    /// migration that has long completed.
    ///
    /// Deploys of different files can leave a circle of dependencies. Its services would wait for each other for ever, so they
    /// stop at the same time.
    #[must_use]
    pub fn clients_of(&self, service: &str) -> Vec<&'a str> {
        let needed = self.needed_by(service);
        self.dependencies
            .keys()
            .copied()
            .filter(|client| !needed.contains(client) && self.needed_by(client).contains(service))
            .collect()
    }

    /// Returns the dependencies of a service, with their own ones.
    #[must_use]
    pub fn needed_by(&self, service: &str) -> BTreeSet<&'a str> {
        let mut needed = BTreeSet::new();
        let mut open = vec![service];
        while let Some(next) = open.pop() {
            for dependency in self.dependencies.get(next).into_iter().flatten() {
                if needed.insert(*dependency) {
                    open.push(dependency);
                }
            }
        }
        needed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_stop_first_unless_they_form_a_circle() {
        let mut order = StopOrder::default();
        order.add("proxy", "web");
        order.add("web", "db");
        order.add("worker", "db");
        assert_eq!(order.clients_of("db"), ["proxy", "web", "worker"]);
        assert_eq!(order.clients_of("web"), ["proxy"]);
        assert!(order.clients_of("proxy").is_empty());

        order.add("db", "proxy");
        assert_eq!(order.clients_of("db"), ["worker"]);
        assert_eq!(order.clients_of("web"), ["worker"]);
    }
}
