//! A short run of the random operator.

use cluster_tests::{operate, paths};

/// Named steps, because those of a seed change with each new action. They take about two minutes.
const STEPS: &str = "release crashing, shutdown db-node, put-back ledger, thin ledger";

#[test]
#[ignore = "long: make test-long"]
fn the_operator_finds_no_fault() {
    let steps = STEPS.split(',').map(|step| step.parse().unwrap());
    let (steps, programs) = (steps.collect::<Vec<_>>(), paths::bin_dir().unwrap());
    operate::run(&steps, &programs, &|line| println!("{line}")).unwrap();
}
