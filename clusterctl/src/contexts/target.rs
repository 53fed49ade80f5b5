//! The hosts through which a command may reach its cluster, and what a context learns about them. Pure.

use api::model::Role;
use api::proto::DaemonInfo;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a context knows beside the host that it names. Nodes and the cluster are given by their ids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Known {
    /// Further hosts of `context create`.
    pub given: Vec<String>,
    /// Empty until a manager has answered.
    cluster: String,
    /// Node of the named host; empty until that has answered.
    pub node: String,
    /// Host of each manager.
    managers: BTreeMap<String, String>,
    /// Host that has answered last; empty for the named one.
    answered: String,
}

/// The answer of a manager.
pub struct Seen {
    pub host: String,
    pub cluster: String,
    pub node: String,
    pub nodes: BTreeSet<String>,
    /// Host of each manager.
    pub managers: BTreeMap<String, String>,
}

impl Known {
    pub fn of(given: Vec<String>) -> Self {
        Self {
            given,
            ..Self::default()
        }
    }

    /// Takes over an answer. `named` becomes the host that has answered if its own node was removed.
    pub fn learn(&mut self, named: &mut String, seen: &Seen) {
        if !self.cluster.is_empty() && self.cluster != seen.cluster {
            *self = Self::default();
        }
        if !self.node.is_empty() && !seen.nodes.contains(&self.node) {
            named.clone_from(&seen.host);
        }
        self.answered.clone_from(&seen.host);
        if *named == seen.host {
            self.answered.clear();
            self.node.clone_from(&seen.node);
        }
        self.cluster.clone_from(&seen.cluster);
        self.managers.clone_from(&seen.managers);
        self.managers.remove(&self.node);
    }

    /// Forgets which node the named host is, since the context names another one now.
    pub fn rename(&mut self, former: &[String]) {
        (self.node, self.answered) = Default::default();
        self.given.retain(|host| !former.contains(host));
        self.managers.retain(|_, host| !former.contains(host));
    }
}

/// The machines on which a command may run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// It changes the machine itself, so no other can stand in.
    Named,
    /// It concerns the machine's containers or images, so another one stands in only while that doesn't answer.
    NamedFirst,
    Any,
}

/// How well a daemon suits a command, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    /// A manager that has a leader, or the machine that the command concerns.
    Best,
    /// A manager that has no leader.
    Isolated,
    /// The named host, whatever it is now.
    Named,
}

/// The cluster of a command.
#[derive(Debug, Clone)]
pub struct Target {
    /// `None` for `--host`.
    pub context: Option<String>,
    /// Host that the user has named.
    pub host: String,
    pub known: Known,
    pub reach: Reach,
}

impl Target {
    pub fn of_host(host: &str) -> Self {
        Self {
            context: None,
            host: host.to_owned(),
            known: Known::default(),
            reach: Reach::Named,
        }
    }

    /// Returns the hosts in the order in which they are tried.
    pub fn hosts(&self) -> Vec<&str> {
        let known = &self.known;
        let first = (self.reach == Reach::Any).then_some(&known.answered);
        let others = known.given.iter().chain(known.managers.values());
        let others = others.filter(|_| self.reach != Reach::Named);
        let all = first.into_iter().chain([&self.host]).chain(others);
        let mut seen = BTreeSet::from([""]);
        Vec::from_iter(all.map(String::as_str).filter(|host| seen.insert(host)))
    }

    /// Judges a daemon. The machine of a former manager may belong to another cluster by now.
    pub fn fit(&self, host: &str, cluster: &str, info: &DaemonInfo) -> Option<Fit> {
        let is_ours = self.known.cluster.is_empty() || self.known.cluster == cluster;
        match is_ours && info.role == Role::Manager.as_str() && !info.locked {
            _ if host == self.host && self.reach != Reach::Any => Some(Fit::Best),
            true if info.manager.is_empty() => Some(Fit::Isolated),
            true => Some(Fit::Best),
            false => (host == self.host).then_some(Fit::Named),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets a manager answer. Each letter is a node, its id and its host; capitals are workers.
    fn answer(target: &mut Target, host: &str, cluster: &str, nodes: &str) {
        let ids = nodes.chars().map(|id| id.to_lowercase().to_string());
        let managers = nodes.chars().filter(char::is_ascii_lowercase);
        let seen = Seen {
            host: host.into(),
            cluster: cluster.into(),
            node: host.into(),
            nodes: ids.collect(),
            managers: managers.map(|id| (id.into(), id.into())).collect(),
        };
        target.known.learn(&mut target.host, &seen);
    }

    fn order(target: &Target, reach: Reach) -> String {
        let target = Target {
            reach,
            ..target.clone()
        };
        target.hosts().concat()
    }

    #[test]
    fn a_context_follows_the_managers_and_remembers_which_one_has_answered() {
        let mut target = Target::of_host("a");
        target.known = Known::of(vec!["c".into()]);
        assert_eq!(order(&target, Reach::Any), "ac");
        answer(&mut target, "a", "one", "abcD");
        assert_eq!(order(&target, Reach::Any), "acb");
        answer(&mut target, "b", "one", "abcD");
        let orders = [Reach::Any, Reach::NamedFirst, Reach::Named];
        assert_eq!(orders.map(|it| order(&target, it)), ["bac", "acb", "a"]);
        // `leave` after a demotion is meant for the named machine.
        answer(&mut target, "b", "one", "Abcd");
        assert_eq!(order(&target, Reach::NamedFirst), "acbd");
        answer(&mut target, "b", "one", "bcd");
        assert_eq!(order(&target, Reach::NamedFirst), "bcd");
        answer(&mut target, "b", "two", "be");
        assert_eq!(order(&target, Reach::Any), "be");
    }

    #[test]
    fn only_a_manager_of_the_same_cluster_stands_in() {
        let mut target = Target::of_host("a");
        answer(&mut target, "a", "one", "ab");
        target.reach = Reach::NamedFirst;
        assert_eq!(target.fit("a", "", &DaemonInfo::default()), Some(Fit::Best));
        target.reach = Reach::Any;
        for (host, cluster, role, leader, locked, expected) in [
            ("b", "one", "manager", "x", false, Some(Fit::Best)),
            ("b", "one", "manager", "", false, Some(Fit::Isolated)),
            ("b", "one", "manager", "", true, None),
            ("b", "one", "worker", "x", false, None),
            ("b", "two", "manager", "x", false, None),
            ("a", "two", "manager", "x", false, Some(Fit::Named)),
            ("a", "", "", "", false, Some(Fit::Named)),
        ] {
            let info = DaemonInfo {
                role: role.into(),
                manager: leader.into(),
                locked,
                ..DaemonInfo::default()
            };
            assert_eq!(target.fit(host, cluster, &info), expected, "{info:?}");
        }
    }
}
