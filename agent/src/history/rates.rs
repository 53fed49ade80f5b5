//! Turns two readings of the counters into the use between them. Pure.

use super::file::{Key, NODE, Values, service_key};
use super::machine::{MachineUsage, Traffic};
use super::tasks::TaskUsage;
use api::model::Timestamp;
use std::collections::BTreeMap;
use std::time::Instant;

/// All counters at one time.
pub(super) struct Counters {
    pub at: Instant,
    /// The same time by the wall clock.
    pub wall: Timestamp,
    pub machine: MachineUsage,
    /// Outer interfaces of the machine, by name.
    pub links: BTreeMap<String, Traffic>,
    /// In the order of their ids.
    pub tasks: Vec<TaskUsage>,
}

impl Counters {
    /// Returns the use of the node and of each service. A counter that has decreased counts as unchanged.
    pub fn rates_since(&self, before: &Self) -> BTreeMap<Key, Values> {
        let seconds = (self.at - before.at).as_secs_f32().max(0.001);
        let rate = |now: u64, then: u64| now.saturating_sub(then) as f32 / seconds;
        let of_cpu = |now, then, memory_bytes: u64| {
            Values([rate(now, then) / 1e6, memory_bytes as f32, 0.0, 0.0])
        };
        let of_link = |now: Traffic, then: Traffic| {
            let received = rate(now.received_bytes, then.received_bytes);
            Values([0.0, 0.0, received, rate(now.sent_bytes, then.sent_bytes)])
        };

        let machine = self.machine;
        let mut node = of_cpu(machine.cpu_ns, before.machine.cpu_ns, machine.memory_bytes);
        for (name, now) in &self.links {
            node += of_link(*now, *before.links.get(name).unwrap_or(now));
        }
        let mut rates = BTreeMap::from([(NODE, node)]);
        for task in &self.tasks {
            let earlier = before.tasks.binary_search_by_key(&task.id, |it| it.id);
            let earlier = earlier.ok().map(|index| &before.tasks[index]);
            // The counters of a new task began at 0. An adopted one has counted for an unknown time.
            let is_new = task.started_at >= before.wall;
            let (cpu_ns, traffic) = match earlier {
                Some(earlier) if earlier.started_at == task.started_at => {
                    (earlier.cpu_ns, earlier.traffic)
                }
                _ if is_new => (0, Some(Traffic::default())),
                _ => (task.cpu_ns, None),
            };
            let sum = rates.entry(service_key(task.service)).or_default();
            *sum += of_cpu(task.cpu_ns, cpu_ns, task.memory_bytes);
            if let (Some(now), Some(then)) = (task.traffic, traffic) {
                *sum += of_link(now, then);
            }
        }
        rates
    }
}
