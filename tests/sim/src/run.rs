//! Runs seeds, and shrinks the scripts of failing ones.

use crate::bug::{self, Bug};
use crate::checker::Violation;
use crate::script::{Script, Without};
use crate::world::World;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::available_parallelism;

pub use crate::invariants::{Exception, Excused};

/// Number of events after which a world counts as never settling.
const STEPS_MAX: u64 = 600_000;

/// Result of a seed.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// The first violation, if there was one.
    pub violation: Option<Violation>,
    /// Number of events.
    pub steps: u64,
    /// Number of occurrences of notable events, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// Violations that were excused.
    pub excused: Excused,
}

/// Runs a seed's world until it has settled or violated an invariant.
#[must_use]
pub fn seed(seed: u64, without: &Without, verbose: bool) -> Outcome {
    let mut world = World::new(Script::new(seed), without.clone());
    world.checker.verbose = verbose;
    guard(&mut world, live);
    let mut excused = world.checker.excused.clone();
    excused.add(&world.checker.excused_at_end);
    Outcome {
        seed,
        violation: world.checker.violation.clone(),
        steps: world.checker.steps,
        counts: std::mem::take(&mut world.checker.counts),
        excused,
    }
}

fn live(world: &mut World) {
    while !world.is_over() {
        if !world.step() {
            break;
        }
        if world.checker.steps > STEPS_MAX {
            world
                .checker
                .fail("the cluster converges", "the events never end".into());
        }
    }
}

/// Turns a panic into a violation, so that it is reported with its seed.
fn guard(world: &mut World, run: impl FnOnce(&mut World)) {
    // After a panic, only the checker is read.
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(world))) {
        let text = panic
            .downcast_ref::<String>()
            .map(String::as_str)
            .or_else(|| panic.downcast_ref::<&str>().copied());
        world
            .checker
            .fail("nothing panics", text.unwrap_or("unknown panic").into());
    }
}

/// Runs seeds on all cores, and returns their results in order. With an active bug, stops at the first seed that finds
/// it.
#[must_use]
pub fn seeds(range: Range<u64>, back: Option<Bug>) -> Vec<Outcome> {
    let (next, end) = (AtomicU64::new(range.start), AtomicU64::new(range.end));
    let work = || {
        bug::set(back);
        let mut own = Vec::new();
        loop {
            let number = next.fetch_add(1, Relaxed);
            if number >= end.load(Relaxed) {
                return own;
            }
            let outcome = seed(number, &Without::default(), false);
            if back.is_some() && outcome.violation.is_some() {
                end.fetch_min(number, Relaxed);
            }
            own.push(outcome);
        }
    };
    let cores = available_parallelism().map_or(1, NonZeroUsize::get);
    let mut outcomes: Vec<Outcome> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .flat_map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    });
    outcomes.sort_by_key(|outcome| outcome.seed);
    outcomes
}

/// Returns the result of the first seed that finds a bug, of `most` seeds starting with `first`.
#[must_use]
pub fn find_bug(bug: Bug, first: u64, most: u64) -> Option<Outcome> {
    seeds(first..first + most, Some(bug))
        .into_iter()
        .filter(|outcome| outcome.violation.is_some())
        // A seed that fails without the bug says nothing about it.
        .find(|outcome| {
            seed(outcome.seed, &Without::default(), false)
                .violation
                .is_none()
        })
}

/// Returns the faults and user actions that a failing seed doesn't need to violate the same invariant. Runs the seed up
/// to `most` times.
#[must_use]
pub fn shrink(failed: &Outcome, most: usize) -> Without {
    let script = Script::new(failed.seed);
    let name = failed
        .violation
        .as_ref()
        .map(|violation| &violation.invariant);
    let fails = |without: &Without| {
        let outcome = seed(failed.seed, without, false);
        outcome
            .violation
            .as_ref()
            .map(|violation| &violation.invariant)
            == name
    };
    let mut tries = 0;
    let mut least = Without::default();
    let mut attempt = |least: &mut Without, faults: &[usize], actions: &[usize]| {
        let mut less = least.clone();
        less.faults.extend(faults);
        less.actions.extend(actions);
        if less == *least || tries >= most {
            return;
        }
        tries += 1;
        if fails(&less) {
            *least = less;
        }
    };
    // Whole kinds of faults first, then single ones, the latest first.
    for kind in crate::script::FaultKind::ALL {
        let of_kind = script
            .faults
            .iter()
            .enumerate()
            .filter(|(_, f)| f.kind == kind);
        let of_kind: Vec<usize> = of_kind.map(|(place, _)| place).collect();
        attempt(&mut least, &of_kind, &[]);
    }
    let half: Vec<usize> = (script.actions.len() / 2..script.actions.len()).collect();
    attempt(&mut least, &[], &half);
    for place in (0..script.faults.len()).rev() {
        attempt(&mut least, &[place], &[]);
    }
    for place in (0..script.actions.len()).rev() {
        attempt(&mut least, &[], &[place]);
    }
    least
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_reported_as_a_violation() {
        let mut world = World::new(Script::new(1), Without::default());
        guard(&mut world, |_| panic!("no {}", "way"));
        let violation = world.checker.violation.expect("the panic is not reported");
        assert_eq!(
            (&*violation.invariant, &*violation.what),
            ("nothing panics", "no way")
        );
    }
}
