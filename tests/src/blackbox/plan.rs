//! The faults of a run and their times, as a pure function of the seed.
//!
//! There are four lanes: partitions, killed or paused daemons, wrong clocks, and role changes. Each lane has one
//! fault at a time, so faults of different kinds overlap. Pauses between the faults of a lane let some writes
//! succeed.
//!
//! With an odd seed, one manager also loses its store, or gets an old one. Only that one is demoted then, so two intact
//! stores always remain.

use std::{fmt, time::Duration};

use serde::Serialize;

use super::rng::Rng;

/// Number of managers: node1 to node3. The other nodes are workers.
pub const MANAGERS: usize = 3;
/// Number of all nodes.
pub const NODES: usize = 5;

/// A fault or its end. Nodes are numbers, counted from 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Action {
    /// Partitions the network. Each pair is a receiver and a sender whose packets it drops.
    Partition(Vec<(usize, usize)>),
    /// Ends the partition.
    Heal,
    /// Kills clusterd on these nodes.
    Kill(Vec<usize>),
    /// Kills clusterd on a manager, and deletes its store.
    LoseStore(usize),
    /// Kills clusterd on a manager, and puts back the store that it had at the start of the run.
    RevertStore(usize),
    /// Starts clusterd again.
    Start(Vec<usize>),
    /// Pauses clusterd with SIGSTOP.
    Pause(Vec<usize>),
    /// Resumes clusterd with SIGCONT.
    Resume(Vec<usize>),
    /// Sets the offset of a node's wall clock in seconds.
    Clock(usize, i64),
    /// Demotes a manager. The cluster may refuse this, and it may fail like any other change.
    Demote(usize),
    /// Promotes the node again.
    Promote(usize),
}

/// A kind of faults, of which one is active at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Lane {
    /// Partitions.
    Network,
    /// Killed and paused daemons.
    Processes,
    /// Wrong wall clocks.
    Clocks,
    /// Role changes of managers.
    Roles,
}

/// An action with its time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Step {
    /// Time since the start of the run, in milliseconds.
    pub at_ms: u64,
    pub lane: Lane,
    pub action: Action,
}

/// All faults of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Plan {
    /// Seed of the plan.
    pub seed: u64,
    /// Duration of the run, in milliseconds.
    pub length_ms: u64,
    /// All steps, ordered by time.
    pub steps: Vec<Step>,
}

impl Plan {
    /// Creates the plan for a seed.
    #[must_use]
    pub fn new(seed: u64, length: Duration) -> Self {
        let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        let mut steps = Vec::new();
        let damaged = (seed % 2 == 1).then(|| 1 + Rng::new(seed, 5).below(MANAGERS));
        let mut count = 0;
        lane(
            &mut steps,
            Lane::Network,
            length_ms,
            Rng::new(seed, 1),
            |rng| (Action::Partition(partition(rng)), Action::Heal),
        );
        lane(
            &mut steps,
            Lane::Processes,
            length_ms,
            Rng::new(seed, 2),
            |rng| {
                count += 1;
                match (damaged, count % 4) {
                    (Some(node), 1) => return (Action::LoseStore(node), Action::Start(vec![node])),
                    (Some(node), 3) => {
                        return (Action::RevertStore(node), Action::Start(vec![node]));
                    }
                    _ => {}
                }
                let nodes = victims(rng);
                match rng.percent(60) {
                    true => (Action::Kill(nodes.clone()), Action::Start(nodes)),
                    false => (Action::Pause(nodes.clone()), Action::Resume(nodes)),
                }
            },
        );
        lane(
            &mut steps,
            Lane::Clocks,
            length_ms,
            Rng::new(seed, 3),
            |rng| {
                let nodes = 1 + rng.below(NODES);
                (Action::Clock(nodes, offset(rng)), Action::Clock(nodes, 0))
            },
        );
        lane(
            &mut steps,
            Lane::Roles,
            length_ms,
            Rng::new(seed, 4),
            |rng| {
                let nodes = damaged.unwrap_or_else(|| 1 + rng.below(MANAGERS));
                (Action::Demote(nodes), Action::Promote(nodes))
            },
        );
        steps.sort_by_key(|step| (step.at_ms, step.lane));
        Self {
            seed,
            length_ms,
            steps,
        }
    }

    /// Returns the steps of a lane.
    pub fn lane(&self, lane: Lane) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(move |step| step.lane == lane)
    }
}

/// Adds the steps of one lane: pauses and faults alternate. Every fault ends before the end of the run.
fn lane(
    steps: &mut Vec<Step>,
    lane: Lane,
    length_ms: u64,
    mut rng: Rng,
    mut fault: impl FnMut(&mut Rng) -> (Action, Action),
) {
    let mut at_ms = rng.between(500, 2_500);
    while at_ms < length_ms {
        let (begin, end) = fault(&mut rng);
        let lasts = rng.between(500, 6_000);
        let until = (at_ms + lasts).min(length_ms);
        for (at_ms, action) in [(at_ms, begin), (until, end)] {
            steps.push(Step {
                at_ms,
                lane,
                action,
            });
        }
        at_ms = until + rng.between(1_000, 5_000);
    }
}

/// Returns a random partition.
fn partition(rng: &mut Rng) -> Vec<(usize, usize)> {
    let all: Vec<usize> = (1..=NODES).collect();
    let both = |some: &[usize]| -> Vec<(usize, usize)> {
        let (here, there): (Vec<usize>, Vec<usize>) =
            all.iter().partition(|node| some.contains(node));
        let pairs = |a: &[usize], b: &[usize]| -> Vec<(usize, usize)> {
            a.iter()
                .flat_map(|x| b.iter().map(move |y| (*x, *y)))
                .collect()
        };
        [pairs(&here, &there), pairs(&there, &here)].concat()
    };
    let manager = 1 + rng.below(MANAGERS);
    let other = 1 + (manager + rng.below(MANAGERS - 1)) % MANAGERS;
    match rng.below(6) {
        // One isolated node: a minority of the managers, or a worker.
        0 => both(&[1 + rng.below(NODES)]),
        // A manager and a worker, isolated from the rest.
        1 => both(&[manager, MANAGERS + 1 + rng.below(NODES - MANAGERS)]),
        // No connection between two managers; all other connections work.
        2 => vec![(manager, other), (other, manager)],
        // One-sided loss between two managers.
        3 => vec![(manager, other)],
        // A manager that receives nothing, but whose packets reach all nodes.
        4 => all
            .iter()
            .filter(|n| **n != manager)
            .map(|n| (manager, *n))
            .collect(),
        // A manager that receives everything, but whose packets reach no node.
        _ => all
            .iter()
            .filter(|n| **n != manager)
            .map(|n| (*n, manager))
            .collect(),
    }
}

/// Returns the nodes whose clusterd is killed or paused: mostly one, sometimes a majority of the managers, or all of
/// them.
fn victims(rng: &mut Rng) -> Vec<usize> {
    let mut some = match rng.below(10) {
        0 => (1..=MANAGERS).collect(),
        1 | 2 => {
            let spared = 1 + rng.below(MANAGERS);
            (1..=MANAGERS).filter(|node| *node != spared).collect()
        }
        3 => vec![MANAGERS + 1 + rng.below(NODES - MANAGERS)],
        4 => vec![
            1 + rng.below(MANAGERS),
            MANAGERS + 1 + rng.below(NODES - MANAGERS),
        ],
        _ => vec![1 + rng.below(MANAGERS)],
    };
    some.sort_unstable();
    some
}

/// Returns a clock offset between minutes and a year, in seconds, ahead or behind.
fn offset(rng: &mut Rng) -> i64 {
    const DAY: i64 = 24 * 60;
    let minutes = *rng.choose(&[1, 7, 40, 65, 600, 80 * DAY, 120 * DAY, 400 * DAY]);
    let sign = if rng.percent(50) { 1 } else { -1 };
    sign * minutes * 60
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |nodes: &[usize]| {
            let names: Vec<String> = nodes.iter().map(|n| format!("node{n}")).collect();
            names.join(", ")
        };
        match self {
            Self::Partition(pairs) => {
                let mut parts = Vec::new();
                for receiver in 1..=NODES {
                    let senders: Vec<usize> = pairs
                        .iter()
                        .filter(|p| p.0 == receiver)
                        .map(|p| p.1)
                        .collect();
                    if !senders.is_empty() {
                        parts.push(format!(
                            "node{receiver} receives nothing from {}",
                            names(&senders)
                        ));
                    }
                }
                f.write_str(&parts.join("; "))
            }
            Self::Heal => f.write_str("the partition ends"),
            Self::Kill(nodes) => write!(f, "kill -9 on {}", names(nodes)),
            Self::LoseStore(node) => write!(f, "kill -9 on node{node}, which loses its store"),
            Self::RevertStore(node) => write!(f, "kill -9 on node{node}, which gets an old store"),
            Self::Start(nodes) => write!(f, "start on {}", names(nodes)),
            Self::Pause(nodes) => write!(f, "SIGSTOP on {}", names(nodes)),
            Self::Resume(nodes) => write!(f, "SIGCONT on {}", names(nodes)),
            Self::Demote(node) => write!(f, "demote node{node}"),
            Self::Promote(node) => write!(f, "promote node{node}"),
            Self::Clock(node, 0) => write!(f, "the clock of node{node} is right"),
            Self::Clock(node, seconds) => {
                let (minutes, way) = (
                    seconds.abs() / 60,
                    if *seconds > 0 { "ahead" } else { "behind" },
                );
                write!(f, "the clock of node{node} is {minutes} min {way}")
            }
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}, {} s:", self.seed, self.length_ms / 1_000)?;
        for step in &self.steps {
            let seconds = Duration::from_millis(step.at_ms).as_secs_f64();
            writeln!(f, "{seconds:8.1} s  {}", step.action)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn the_plan_depends_only_on_the_seed() {
        assert_eq!(Plan::new(7, MINUTE), Plan::new(7, MINUTE));
        assert_ne!(Plan::new(7, MINUTE).steps, Plan::new(8, MINUTE).steps);
    }

    #[test]
    fn every_fault_ends_and_every_kind_occurs() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let plan = Plan::new(seed, MINUTE);
            assert!(plan.steps.is_sorted_by_key(|step| step.at_ms));
            for lane in [Lane::Network, Lane::Processes, Lane::Clocks, Lane::Roles] {
                let steps: Vec<_> = plan.lane(lane).collect();
                for pair in steps.chunks(2) {
                    let [begin, end] = pair else {
                        panic!("seed {seed}: the last fault has no end")
                    };
                    assert!(begin.at_ms < end.at_ms && end.at_ms <= plan.length_ms);
                    let matches = match (&begin.action, &end.action) {
                        (Action::Partition(pairs), Action::Heal) => !pairs.is_empty(),
                        (Action::Kill(a), Action::Start(b)) => a == b,
                        (Action::LoseStore(a) | Action::RevertStore(a), Action::Start(b)) => {
                            b == &[*a]
                        }
                        (Action::Pause(a), Action::Resume(b)) => a == b,
                        (Action::Clock(a, off), Action::Clock(b, 0)) => a == b && *off != 0,
                        (Action::Demote(a), Action::Promote(b)) => a == b,
                        _ => false,
                    };
                    assert!(matches, "seed {seed}: {pair:?}");
                    seen.insert(match &begin.action {
                        Action::Partition(pairs) => {
                            let both = pairs.iter().all(|(a, b)| pairs.contains(&(*b, *a)));
                            format!("cut of {} pairs, both ways: {both}", pairs.len())
                        }
                        Action::Kill(nodes) => format!("kill {}", nodes.len()),
                        Action::Pause(nodes) => format!("pause {}", nodes.len()),
                        Action::Demote(node) => format!("demote {node}"),
                        Action::LoseStore(_) => "lost store".into(),
                        Action::RevertStore(_) => "old store".into(),
                        other => format!(
                            "clock {}",
                            matches!(other, Action::Clock(_, off) if *off > 0)
                        ),
                    });
                }
            }
        }
        for kind in [
            "cut of 1 pairs, both ways: false",
            "cut of 2 pairs, both ways: true",
            "cut of 4 pairs, both ways: false",
            "cut of 8 pairs, both ways: true",
            "cut of 12 pairs, both ways: true",
            "kill 1",
            "kill 2",
            "kill 3",
            "pause 1",
            "pause 3",
            "clock true",
            "clock false",
            "lost store",
            "old store",
            "demote 1",
            "demote 3",
        ] {
            assert!(seen.contains(kind), "{kind} never occurs: {seen:?}");
        }
    }
}
