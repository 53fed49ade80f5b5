//! Words for the reasons why nodes don't suit a task.

use super::needs::{Needs, Unfit};
use super::resources::Shortage;
use api::model::PublishedPort;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Most names of tasks or nodes that one reason lists.
const NAMES_MAX: usize = 3;

impl Unfit {
    /// Returns the reason for one node as a verb and its object, such as `is` and `drained`.
    fn words(&self, needs: &Needs<'_>) -> (Verb, String) {
        match self {
            Self::State(state) => (Verb::Is, (*state).into()),
            Self::Constraint(at) => {
                let filter = needs.filters.get(*at);
                (
                    Verb::Fails,
                    filter.map_or_else(String::new, ToString::to_string),
                )
            }
            Self::NoHost => {
                let host = needs.hosts.as_ref().map_or("", |hosts| hosts.service);
                (Verb::Has, format!("no running task of service {host}"))
            }
            Self::Full(count) => {
                let what =
                    format!("{count} of its tasks, the most that max_replicas_per_node allows");
                (Verb::Has, what)
            }
            Self::NoEncryption(reason) => {
                let reason = match reason.as_str() {
                    "" => "its clusterd is too old",
                    reason => reason,
                };
                (Verb::Is, format!("unable to encrypt ({reason})"))
            }
            Self::Port(port, holder) => (Verb::Has, port_taken(*port, holder)),
            Self::Short(shortage) => (Verb::Has, shortage.to_string()),
            Self::TooOld(settings) => (
                Verb::Has,
                format!("a clusterd that is too old for {settings}"),
            ),
            Self::NoPath(path) => (
                Verb::Has,
                format!("nothing at {path}, which the deploy could not copy"),
            ),
            Self::NoDataFile { name, node } => (
                Verb::Is,
                format!("without the data file {name}, which is on {node}"),
            ),
            Self::NoDevice(request) => (
                Verb::Has,
                format!("no {request} in /etc/cdi or /var/run/cdi"),
            ),
            Self::NoPlugin(name) => (
                Verb::Has,
                format!("no volume plugin {name} in /run/docker/plugins"),
            ),
            Self::Busy(reason) => (Verb::Is, reason.clone()),
        }
    }

    /// Returns the reason for one node, such as `is drained`.
    pub fn clause(&self, needs: &Needs<'_>) -> String {
        let (verb, what) = self.words(needs);
        format!("{} {what}", verb.conjugate(1))
    }
}

fn port_taken(port: PublishedPort, holders: &str) -> String {
    format!(
        "port {}/{} taken by {holders}",
        port.published,
        port.protocol.as_str()
    )
}

/// Verb that a reason begins with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verb {
    Fails,
    Has,
    Is,
}

impl Verb {
    fn conjugate(self, nodes: usize) -> &'static str {
        match (self, nodes) {
            (Self::Fails, 1) => "fails",
            (Self::Fails, _) => "fail",
            (Self::Has, 1) => "has",
            (Self::Has, _) => "have",
            (Self::Is, 1) => "is",
            (Self::Is, _) => "are",
        }
    }
}

/// Reasons why nodes don't fit, and the number of nodes for each.
pub(super) struct Reasons {
    nodes: usize,
    counts: BTreeMap<(Verb, String), usize>,
    /// Taken ports with their holders.
    ports: BTreeMap<PublishedPort, (usize, Vec<String>)>,
    /// Nodes with too few free resources.
    short: Vec<(Shortage, String)>,
}

impl Reasons {
    /// `nodes` is the number of all nodes.
    pub fn new(nodes: usize) -> Self {
        Self {
            nodes,
            counts: BTreeMap::new(),
            ports: BTreeMap::new(),
            short: Vec::new(),
        }
    }

    /// Adds the reason of the node with this host name.
    pub fn add(&mut self, needs: &Needs<'_>, hostname: &str, unfit: Unfit) {
        match unfit {
            Unfit::Port(port, holder) => {
                let (count, holders) = self.ports.entry(port).or_default();
                *count += 1;
                if holders.len() <= NAMES_MAX && !holders.contains(&holder) {
                    holders.push(holder);
                }
            }
            Unfit::Short(shortage) => self.short.push((shortage, hostname.to_owned())),
            other => *self.counts.entry(other.words(needs)).or_default() += 1,
        }
    }

    /// Moves the ports to the other reasons.
    fn count_ports(&mut self) {
        for (port, (count, mut holders)) in std::mem::take(&mut self.ports) {
            let more = if holders.len() > NAMES_MAX {
                " and others"
            } else {
                ""
            };
            holders.truncate(NAMES_MAX);
            let what = port_taken(port, &format!("{}{more}", holders.join(", ")));
            *self.counts.entry((Verb::Has, what)).or_default() += count;
        }
    }

    /// Returns what the nodes with the most free resources have.
    fn shortages(&mut self) -> Vec<String> {
        // A stable sort, so nodes with equal resources stay in the order of their ids.
        self.short.sort_by(|(a, _), (b, _)| b.cmp(a));
        let more = self.short.len().saturating_sub(NAMES_MAX);
        let named = self.short.iter().take(NAMES_MAX);
        let mut clauses: Vec<String> = named
            .map(|(short, node)| format!("{node} has {short}"))
            .collect();
        match more {
            0 => {}
            1 => clauses.push("1 other node has no more".into()),
            more => clauses.push(format!("{more} other nodes have no more")),
        }
        clauses
    }

    /// Returns a message with the most frequent reason first, such as `no suitable node: 2 of 3 nodes fail
    /// node.labels.disk==ssd; 1 of 3 nodes is drained`.
    pub fn text(mut self) -> String {
        if self.nodes == 0 {
            return "no suitable node: the cluster has none".into();
        }
        self.count_ports();
        let short = self.shortages();
        let mut counts: Vec<_> = self.counts.into_iter().collect();
        // A stable sort, so equally frequent reasons stay in the order of their texts.
        counts.sort_by_key(|(_, count)| Reverse(*count));
        let clause = |((verb, what), count): &((Verb, String), usize)| {
            let subject = match self.nodes {
                1 => "the only one".to_owned(),
                nodes => format!("{count} of {nodes} nodes"),
            };
            format!("{subject} {} {what}", verb.conjugate(*count))
        };
        let clauses: Vec<String> = counts.iter().map(clause).chain(short).collect();
        format!("no suitable node: {}", clauses.join("; "))
    }
}
