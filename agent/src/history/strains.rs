//! The rules that find lasting load in the measurements. Pure. `docs/guides/slow-or-full.md` describes them.
//!
//! Each strain that appears, changes or ends is a write to the replicated state. So it ends at a lower bar than it begins, and
//! its numbers change only now and then.

use super::tasks::TaskUsage;
use api::model::{STRAIN_MINUTES, Strain, StrainKind, TaskShare};
use api::requests::{Latencies, add_latencies, percentile_us};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

/// Numbers of steps.
const MINUTE: usize = 6;
const WINDOW: usize = STRAIN_MINUTES as usize * MINUTE;
const REFRESH: usize = 5 * MINUTE;
const DAY: usize = 24 * 60 * MINUTE;
/// Median latency below which no route is slow, microseconds.
const SLOW_US: u64 = 1_000_000;
/// Fewest requests of a slow minute, and of the time before it.
const SLOW_REQUESTS_MIN: u64 = 5;
const USUAL_REQUESTS_MIN: u64 = 20;
const STRAINS_MAX: usize = 32;
/// Maximum number of remembered kills.
const KILLS_MAX: usize = 256;

/// The measurements of 10 seconds. The debug log has them as JSON, from which the tests' recordings come.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Step {
    pub cpus: u64,
    /// Without programs of a lower priority, such as backups.
    pub milli_cpus: u64,
    pub memory_bytes: u64,
    pub memory_bytes_max: u64,
    /// The kernel's pressure: the part of the time in which some process has waited.
    pub cpu_wait_percent: u64,
    pub memory_wait_percent: u64,
    pub free_bytes: Option<u64>,
    pub is_building: bool,
    pub tasks: Vec<TaskStep>,
    /// By URL.
    pub routes: BTreeMap<String, Latencies>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct TaskStep {
    pub name: String,
    /// Name of its service, and its configuration.
    pub service: (String, u64),
    pub milli_cpus: u64,
    pub memory_bytes: u64,
    pub throttled_percent: u64,
    pub is_killed: bool,
}

impl TaskStep {
    pub fn of(task: &TaskUsage) -> Self {
        Self {
            name: task.name(),
            service: (task.service_name.to_string(), task.template_revision),
            memory_bytes: task.memory_bytes.unwrap_or(0),
            ..Self::default()
        }
    }
}

/// The stored history, which includes the latest step.
pub(super) trait Past {
    /// Returns the latencies of a route during the last week.
    fn latencies(&self, url: &str) -> Latencies;
    /// Returns the mean of the free bytes in each of the last five periods of one length that was measured, the oldest first.
    fn free_bytes(&self, hours: u64) -> Vec<u64>;
}

/// The steps in which a condition has held, the latest in the lowest bit.
#[derive(Debug, Clone, Copy, Default)]
struct Streak {
    bits: u64,
    is_lasting: bool,
}

impl Streak {
    /// Adds a step. A condition lasts once it has held in 9 of 10 steps of the window, until it hasn't held for a minute.
    fn add(&mut self, holds: bool) -> bool {
        self.bits = (self.bits << 1 | u64::from(holds)) & ((1 << WINDOW) - 1);
        let has_begun = self.bits.count_ones() as usize >= WINDOW * 9 / 10;
        self.is_lasting =
            (self.is_lasting || has_begun) && (self.bits.trailing_zeros() as usize) < MINUTE;
        self.is_lasting
    }
}

/// A route whose median latency is above [`SLOW_US`].
struct Episode {
    first_step: usize,
    /// The latencies before it.
    usual: Latencies,
    is_reported: bool,
}

/// The memory of the rules.
#[derive(Default)]
pub(super) struct Detector {
    /// Number of steps so far.
    steps: usize,
    cpu: Streak,
    memory: Streak,
    throttled: BTreeMap<(String, u64), Streak>,
    /// The step and the service of each kill.
    kills: VecDeque<(usize, (String, u64))>,
    /// The routes of the last minute's steps.
    minute: VecDeque<BTreeMap<String, Latencies>>,
    episodes: BTreeMap<String, Episode>,
    growth_bytes_per_day: u64,
    reported: Vec<Strain>,
}

impl Detector {
    /// Adds a step, and returns all present strains.
    pub fn add(&mut self, step: &Step, past: &impl Past) -> Vec<Strain> {
        let is_refresh = self.steps.is_multiple_of(REFRESH);
        if is_refresh {
            self.growth_bytes_per_day = growth_bytes_per_day(past);
        }
        self.steps += 1;
        let mut found = self.of_node(step);
        found.extend(self.of_routes(step, past));
        found.extend(self.of_services(step));
        found.truncate(STRAINS_MAX);
        for strain in found.iter_mut().filter(|it| {
            !is_refresh && !matches!(it.kind, StrainKind::Killed | StrainKind::Throttled)
        }) {
            if let Some(known) = self
                .reported
                .iter()
                .find(|it| (it.kind, &it.name) == (strain.kind, &strain.name))
            {
                strain.clone_from(known);
            }
        }
        self.reported.clone_from(&found);
        found
    }

    fn of_node(&mut self, step: &Step) -> Vec<Strain> {
        let strain = |kind, amount, reference, used: fn(&TaskStep) -> u64| {
            let shares = step.tasks.iter().map(|task| TaskShare {
                task: task.name.clone(),
                amount: used(task),
            });
            let mut tasks = Vec::from_iter(shares.filter(|it| it.amount > reference / 20));
            tasks.sort_by_key(|it| Reverse(it.amount));
            tasks.truncate(3);
            Strain {
                kind,
                amount,
                reference,
                tasks,
                ..Strain::default()
            }
        };
        let mut found = Vec::new();
        // A container at its own limit raises the pressure too, so the machine has to be in use as well.
        let lacks_cpu = step.cpu_wait_percent >= 40 && step.milli_cpus >= step.cpus * 800;
        if self.cpu.add(lacks_cpu && !step.is_building) {
            found.push(strain(
                StrainKind::Cpu,
                step.cpu_wait_percent,
                step.milli_cpus,
                |it| it.milli_cpus,
            ));
        }
        let lacks_memory =
            step.memory_wait_percent >= 10 && step.memory_bytes >= step.memory_bytes_max / 10 * 8;
        if self.memory.add(lacks_memory && !step.is_building) {
            found.push(strain(
                StrainKind::Memory,
                step.memory_wait_percent,
                step.memory_bytes,
                |it| it.memory_bytes,
            ));
        }
        let was_filling = self
            .reported
            .iter()
            .any(|it| it.kind == StrainKind::DiskFilling);
        let days = if was_filling { 3 } else { 2 };
        if let Some(free) = step
            .free_bytes
            .filter(|free| *free < self.growth_bytes_per_day.saturating_mul(days))
        {
            found.push(strain(
                StrainKind::DiskFilling,
                self.growth_bytes_per_day,
                free,
                |_| 0,
            ));
        }
        found
    }

    fn of_services(&mut self, step: &Step) -> Vec<Strain> {
        let strain = |kind, (name, template_revision): &(String, u64), amount| Strain {
            kind,
            name: name.clone(),
            template_revision: *template_revision,
            amount,
            ..Strain::default()
        };
        let throttled = || {
            step.tasks
                .iter()
                .filter(|task| task.throttled_percent >= 50)
        };
        for task in throttled() {
            self.throttled.entry(task.service.clone()).or_default();
        }
        let mut found = Vec::new();
        self.throttled.retain(|service, streak| {
            if streak.add(throttled().any(|task| task.service == *service)) {
                found.push(strain(StrainKind::Throttled, service, 0));
            }
            streak.bits != 0
        });
        let killed = step.tasks.iter().filter(|task| task.is_killed);
        self.kills
            .extend(killed.map(|task| (self.steps, task.service.clone())));
        self.kills
            .drain(..self.kills.len().saturating_sub(KILLS_MAX));
        self.kills.retain(|(at, _)| self.steps - at < DAY);
        let mut counts = BTreeMap::new();
        for (_, service) in &self.kills {
            *counts.entry(service).or_insert(0) += 1;
        }
        // The leader adds up the kills of all nodes. The limit keeps a crash loop from changing the state without end.
        let counts = counts.into_iter().rev();
        found.extend(
            counts.map(|(service, count)| strain(StrainKind::Killed, service, count.min(10))),
        );
        found
    }

    fn of_routes(&mut self, step: &Step, past: &impl Past) -> Vec<Strain> {
        self.minute.push_back(step.routes.clone());
        self.minute
            .drain(..self.minute.len().saturating_sub(MINUTE));
        // The latencies of the minute's thirds.
        let mut routes: BTreeMap<&String, [Latencies; 3]> = BTreeMap::new();
        for (age, step) in self.minute.iter().rev().enumerate() {
            for (url, latencies) in step {
                add_latencies(&mut routes.entry(url).or_default()[age / 2], latencies);
            }
        }
        let (mut found, mut earlier) = (Vec::new(), std::mem::take(&mut self.episodes));
        for (url, thirds) in routes {
            let mut minute = Latencies::new();
            thirds
                .iter()
                .for_each(|third| add_latencies(&mut minute, third));
            let median = |latencies: &Latencies| percentile_us(latencies, 50).unwrap_or(0);
            if median(&minute) < SLOW_US {
                continue;
            }
            let episode = earlier
                .remove(url)
                .filter(|it| self.steps - it.first_step < DAY);
            let mut episode = episode.unwrap_or_else(|| {
                let mut usual = past.latencies(url);
                for (bucket, count) in usual.iter_mut().filter(|(bucket, _)| is_slow(**bucket)) {
                    *count = count.saturating_sub(*minute.get(bucket).unwrap_or(&0));
                }
                Episode {
                    first_step: self.steps,
                    usual,
                    is_reported: false,
                }
            });
            let bar_us = SLOW_US.max(2 * percentile_us(&episode.usual, 75).unwrap_or(0));
            episode.is_reported = match episode.is_reported {
                true => median(&minute) >= bar_us,
                false => {
                    thirds.iter().all(|third| median(third) >= bar_us)
                        && minute.values().sum::<u64>() >= SLOW_REQUESTS_MIN
                        && episode.usual.values().sum::<u64>() >= USUAL_REQUESTS_MIN
                }
            };
            if episode.is_reported {
                found.push(Strain {
                    kind: StrainKind::SlowRoute,
                    name: url.clone(),
                    amount: median(&minute),
                    reference: median(&episode.usual),
                    ..Strain::default()
                });
            }
            self.episodes.insert(url.clone(), episode);
        }
        found
    }
}

fn is_slow(bucket: u32) -> bool {
    percentile_us(&[(bucket, 1)].into(), 50) >= Some(SLOW_US)
}

/// Returns the growth that each of the last four hours has had, or else each of the last four days. So a new image, or a backup's
/// copy that grows for two hours, counts nothing.
fn growth_bytes_per_day(past: &impl Past) -> u64 {
    let steady = |hours| {
        let free = Some(past.free_bytes(hours)).filter(|it| it.len() == 5)?;
        let least = free
            .windows(2)
            .map(|pair| pair[0].saturating_sub(pair[1]))
            .min()?;
        Some(least.saturating_mul(24 / hours))
    };
    steady(1).max(steady(24)).unwrap_or(0)
}
