//! A short run of the random operator.

use cluster_tests::{operate, paths};

/// Its steps take about two minutes, and have a shutdown and a bad release.
const SEED: u64 = 1;
const STEPS: usize = 5;

#[test]
fn the_random_operator_finds_no_fault() {
    let (steps, programs) = (operate::draw(SEED, STEPS), paths::bin_dir().unwrap());
    operate::run(&steps, &programs, &|line| println!("{line}")).unwrap();
}
