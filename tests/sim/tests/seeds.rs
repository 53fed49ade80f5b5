//! Runs the first seeds. `make sim SEEDS=n` runs more.

use sim::bug::{self, Bug};
use sim::run::{self, Exception};
use sim::script::{DATABASE_SEEDS, Script, Without};

const SEEDS: u64 = 100;

#[test]
fn all_invariants_hold_for_the_first_seeds() {
    let mut failed = run::seeds(1..SEEDS + 1, None);
    for event in [
        "promoted volumes",
        "moved volumes",
        "restored volumes",
        "scheduled backups",
    ] {
        let worlds = failed.iter().filter(|own| own.counts.contains_key(event));
        assert!(worlds.count() >= 3, "too few worlds have {event}");
    }
    for exception in [Exception::ReplacedOnLostNode, Exception::NoSuitableNode] {
        let is_counted = failed.iter().any(|own| own.excused.count(exception) > 0);
        assert!(is_counted, "no world counts {exception:?}");
    }
    failed.retain(|outcome| outcome.violation.is_some());
    for outcome in &failed {
        println!("make sim SEED={}: {:?}", outcome.seed, outcome.violation);
    }
    assert!(failed.is_empty(), "{} of {SEEDS} seeds fail", failed.len());
}

#[test]
fn the_invariants_of_standbys_find_their_bugs() {
    for (bug, invariant) in [
        (Bug::PromotedBeforeLeaseEnds, "never two writers"),
        (Bug::StandbyWrittenInPlace, "never a partial copy"),
    ] {
        bug::set(Some(bug));
        // The managers have to outlast the lost node. For two writers, one service must outlast the other's lease. A short lease
        // gives more promotions.
        let is_long = bug == Bug::PromotedBeforeLeaseEnds;
        let suits = |seed: &u64| {
            let script = Script::new(*seed);
            let lease_ms = script.database.map(|own| own.lease_ms);
            script.managers > 1 && lease_ms.is_some_and(|ms| (ms > 15_000) == is_long)
        };
        let mut seeds = (SEEDS * DATABASE_SEEDS..=4 * SEEDS * DATABASE_SEEDS).filter(suits);
        let is_found = seeds.any(|seed| {
            let violation = run::seed(seed, &Without::default(), false).violation;
            println!("{bug:?}, seed {seed}: {violation:?}");
            violation.is_some_and(|found| found.invariant == invariant)
        });
        assert!(is_found, "no seed finds {bug:?}");
    }
    bug::set(None);
}

#[test]
fn a_network_that_fills_up_within_one_pass_lets_a_task_stop_first() {
    let outcome = run::seed(1_798_791_217, &Without::default(), false);
    assert_eq!(outcome.violation, None);
    assert!(outcome.excused.count(Exception::NoAddressForSuccessor) > 0);
}

#[test]
fn a_slot_whose_only_task_with_a_volume_never_started_is_free_after_its_stacks_removal() {
    let outcome = run::seed(1_798_854_899, &Without::default(), false);
    assert_eq!(outcome.violation, None);
}

#[test]
fn a_new_database_that_its_node_has_not_started_excuses_crashes_after_a_jump_of_the_clock() {
    let outcome = run::seed(1_799_534_405, &Without::default(), false);
    assert_eq!(outcome.violation, None);
    assert!(outcome.excused.count(Exception::DatabaseIsStarting) > 1);
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let runs = || {
        let outcome = run::seed(7, &Without::default(), false);
        (outcome.steps, outcome.counts, outcome.violation)
    };
    assert_eq!(runs(), runs());
}

#[test]
fn the_printed_parts_of_a_script_can_be_parsed() {
    let text = "f0,f3,d12";
    let without: Without = text.parse().unwrap();
    assert_eq!(without.to_string(), text);
    assert!("x1".parse::<Without>().is_err() && "f".parse::<Without>().is_err());
}
