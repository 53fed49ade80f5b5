//! Turns two readings of the counters into the use between them. Pure.

use super::file::{DISK, Key, NODE, Values, service_key};
use super::machine::{MachineUsage, Traffic};
use super::strains::{Step, TaskStep};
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
    /// Microseconds in which some process has waited for a processor, and for memory.
    pub pressure_us: [u64; 2],
    /// Free bytes on the disk of the state directory.
    pub free_bytes: Option<u64>,
}

impl Counters {
    /// Returns the use of the node and of each service, and the step for the rules, without its routes. A counter that has
    /// decreased counts as unchanged.
    pub fn since(&self, before: &Self) -> (BTreeMap<Key, Values>, Step) {
        let seconds = (self.at - before.at).as_secs_f32().max(0.001);
        let rate = |now: u64, then: u64| now.saturating_sub(then) as f32 / seconds;
        let of_link = |now: Traffic, then: Traffic| {
            let received = rate(now.received_bytes, then.received_bytes);
            Values([0.0, 0.0, received, rate(now.sent_bytes, then.sent_bytes)])
        };
        let no_link = Values([0.0, 0.0, f32::NAN, f32::NAN]);

        let machine = self.machine;
        let milli_cpus = rate(machine.cpu_ns, before.machine.cpu_ns) / 1e6;
        let mut node = Values([milli_cpus, machine.memory_bytes as f32, 0.0, 0.0]);
        for (name, now) in &self.links {
            node += of_link(*now, *before.links.get(name).unwrap_or(now));
        }
        if self.links.is_empty() {
            node += no_link;
        }
        let mut rates = BTreeMap::from([(NODE, node)]);
        rates.extend(
            self.free_bytes
                .map(|free| (DISK, Values([free as f32, 0.0, 0.0, 0.0]))),
        );
        let mut tasks = Vec::new();
        for task in &self.tasks {
            let earlier = before.tasks.binary_search_by_key(&task.id, |it| it.id);
            let earlier = earlier.ok().map(|index| &before.tasks[index]);
            let start = TaskUsage {
                cpu_ns: 0,
                throttled_periods: 0,
                oom_kills: 0,
                traffic: None,
                ..task.clone()
            };
            let then = match earlier {
                Some(earlier) if earlier.started_at == task.started_at => earlier,
                // The counters of a new task began at 0. An adopted one has counted for an unknown time.
                _ if task.started_at >= before.wall => &start,
                _ => task,
            };
            let milli_cpus = rate(task.cpu_ns, then.cpu_ns) / 1e6;
            let memory_bytes = task.memory_bytes.map_or(f32::NAN, |bytes| bytes as f32);
            let sum = rates.entry(service_key(task.service)).or_default();
            *sum += Values([milli_cpus, memory_bytes, 0.0, 0.0]);
            *sum += task.traffic.map_or(no_link, |now| {
                of_link(now, then.traffic.unwrap_or_default())
            });
            tasks.push(TaskStep {
                milli_cpus: milli_cpus as u64,
                throttled_percent: (rate(task.throttled_periods, then.throttled_periods) * 10.0)
                    as u64,
                is_killed: task.oom_kills > then.oom_kills,
                ..TaskStep::of(task)
            });
        }
        let [cpu_wait_percent, memory_wait_percent] =
            [0, 1].map(|at| (rate(self.pressure_us[at], before.pressure_us[at]) / 1e4) as u64);
        let nice_milli_cpus = rate(machine.nice_ns, before.machine.nice_ns) / 1e6;
        let step = Step {
            cpus: machine.cpus as u64,
            milli_cpus: (milli_cpus - nice_milli_cpus) as u64,
            memory_bytes: machine.memory_bytes,
            memory_bytes_max: machine.memory_bytes_max,
            cpu_wait_percent,
            memory_wait_percent,
            free_bytes: self.free_bytes,
            tasks,
            ..Step::default()
        };
        (rates, step)
    }
}
