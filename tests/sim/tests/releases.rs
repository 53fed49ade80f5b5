//! Runs the first histories of releases. `make releases HISTORIES=n` runs more.

use sim::edits::Counts;
use sim::releases::{self, KINDS};

const HISTORIES: u64 = 40;
/// Seeds of rare histories that have found a fault, or that have a kind which the first ones lack.
const RARE: [u64; 34] = [
    42,
    44,
    55,
    92,
    185,
    221,
    320,
    395,
    416,
    443,
    1_799_062_959,
    5_000_341,
    5_002_593,
    1_798_772_860,
    1_798_854_741,
    1_798_939_209,
    1_798_939_252,
    1_799_124_110,
    1_799_124_407,
    1_799_125_073,
    1_799_124_698,
    1_799_125_326,
    1_799_126_168,
    1_799_126_489,
    1_799_127_407,
    1_799_127_896,
    1_799_129_456,
    1_799_129_780,
    1_799_131_504,
    1_799_134_964,
    1_799_137_508,
    1_799_139_203,
    1_799_200_901,
    1_799_477_903,
];

#[test]
fn the_first_histories_pass_and_have_each_kind_of_step_and_interruption() {
    let mut counts = Counts::default();
    for seed in (1..=HISTORIES).chain(RARE) {
        let outcome = releases::run(seed, false);
        assert!(
            outcome.fault.is_none(),
            "{}",
            releases::report(seed).unwrap()
        );
        counts.merge(&outcome.counts);
    }
    println!("{counts:#?}");
    for kind in KINDS.iter() {
        assert!(counts.0.contains_key(&**kind), "no history has {kind:?}");
    }
}

#[test]
fn a_seed_always_gives_the_same_history() {
    assert_eq!(releases::run(7, true), releases::run(7, true));
}
