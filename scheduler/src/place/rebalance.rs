//! Chooses the tasks that a rebalance moves, and their new nodes.
//!
//! First the tasks of each service are spread evenly. Then the nodes' total numbers of tasks are levelled, as far as that
//! keeps each service's spread. A task moves only to a node that is strictly better, and at most once.

use super::Placer;
use super::filters::attribute;
use super::needs::Needs;
use crate::view::{Condition, ServiceTasks, is_live};
use api::model::{Service, Task, TaskMove};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A service whose tasks may move.
struct Movable<'a> {
    needs: Needs<'a>,
    name: Arc<str>,
    /// Number of the service's tasks on each node, after the moves so far.
    counts: Vec<u32>,
    /// Ready tasks that have not been moved, by node.
    tasks: BTreeMap<u32, Vec<&'a Task>>,
    moves: Vec<TaskMove>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    SpreadService,
    LevelNodes,
}

impl<'v, 'a> Placer<'v, 'a> {
    /// Returns the moves of each of these services that has any, sorted by slot.
    pub fn rebalance(
        &mut self,
        services: &[ServiceTasks<'v, 'a>],
    ) -> Vec<(&'a Service, Vec<TaskMove>)> {
        let mut all: Vec<Movable<'a>> = services.iter().map(|tasks| self.movable(tasks)).collect();
        for one in all.chunks_mut(1) {
            self.level(one, Goal::SpreadService);
        }
        self.level(&mut all, Goal::LevelNodes);
        let moving = all.into_iter().filter(|service| !service.moves.is_empty());
        moving
            .map(|mut service| {
                service.moves.sort_by_key(|step| step.slot);
                (service.needs.service, service.moves)
            })
            .collect()
    }

    fn movable(&self, tasks: &ServiceTasks<'v, 'a>) -> Movable<'a> {
        let mut movable = Movable {
            needs: Needs::new(self, tasks),
            name: tasks.service.spec.name.as_str().into(),
            counts: vec![0; self.view.nodes.len()],
            tasks: BTreeMap::new(),
            moves: Vec::new(),
        };
        for on in tasks.tasks.iter().filter(|on| is_live(on.task)) {
            let Some(node) = on.node else { continue };
            movable.counts[node as usize] += 1;
            if on.task.is_ready() && on.condition == Some(Condition::Ready) {
                movable.tasks.entry(node).or_default().push(on.task);
            }
        }
        movable
    }

    /// Moves tasks away from the fullest nodes until no move is an improvement. Paused nodes keep theirs.
    fn level(&mut self, services: &mut [Movable<'a>], goal: Goal) {
        let mut sources: BTreeSet<u32> = self.available.iter().copied().collect();
        loop {
            let weight = |node: &u32| {
                let own = services.first().filter(|_| goal == Goal::SpreadService);
                (
                    own.map(|own| own.counts[*node as usize]),
                    self.load[*node as usize],
                )
            };
            let Some(source) = sources.iter().copied().max_by_key(weight) else {
                return;
            };
            if !services
                .iter_mut()
                .any(|service| self.move_one(service, source, goal))
            {
                sources.remove(&source);
            }
        }
    }

    /// Moves one task from `source` to the best node. Returns false if there is no task, or no better node.
    fn move_one(&mut self, service: &mut Movable<'a>, source: u32, goal: Goal) -> bool {
        let Some(task) = service
            .tasks
            .get(&source)
            .and_then(|tasks| tasks.last().copied())
        else {
            return false;
        };
        service.counts[source as usize] -= 1;
        self.load[source as usize] -= 1;
        let (own_spread, own_load) = self.rank(service, source);
        let mut better: Vec<_> = self
            .available
            .iter()
            .map(|node| (self.rank(service, *node), *node))
            .collect();
        better.retain(|((spread, load), _)| {
            *spread < own_spread
                || (goal == Goal::LevelNodes && *spread == own_spread && *load < own_load)
        });
        better.sort();
        let mut better = better.into_iter().map(|(_, node)| node);
        let target = better.find(|node| self.unfit(&service.needs, *node).is_none());
        let node = target.unwrap_or(source);
        service.counts[node as usize] += 1;
        self.load[node as usize] += 1;
        if target.is_none() {
            return false;
        }
        let id = self.view.nodes[node as usize].node.id;
        service.needs.place(node);
        self.ports
            .take(id, service.needs.ports, &service.name, task.slot);
        let view = self.view;
        self.reservations().take(view, node, &service.needs.amounts);
        service.tasks.entry(source).or_default().pop();
        service.moves.push(TaskMove {
            slot: task.slot,
            task: task.id,
            node: id,
        });
        true
    }

    /// Returns the numbers by which nodes are compared, the lowest best: the service's tasks in each group of its spread
    /// preferences and on the node itself, and all tasks on the node.
    fn rank(&self, service: &Movable<'a>, node: u32) -> (Vec<u32>, u32) {
        let keys = &service.needs.service.spec.template.placement.spread;
        let own = self.view.nodes[node as usize].node;
        let in_group = |depth: usize| {
            let is_same = |other| {
                keys[..depth]
                    .iter()
                    .all(|key| attribute(own, key) == attribute(other, key))
            };
            let nodes = self.view.nodes.iter().zip(&service.counts);
            nodes
                .filter(|(other, _)| is_same(other.node))
                .map(|(_, count)| count)
                .sum::<u32>()
        };
        let spread = (1..=keys.len())
            .map(in_group)
            .chain([service.counts[node as usize]]);
        (spread.collect(), self.load[node as usize])
    }
}
