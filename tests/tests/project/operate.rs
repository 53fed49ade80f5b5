//! A short run of the random operator.

use cluster_tests::{operate, paths};

/// Named steps, because those of a seed change with each new action. They take about two minutes.
const STEPS: &str = "release crashing, shutdown db-node, put-back ledger, thin ledger";

fn run(steps: &str) {
    let steps = steps.split(',').map(|step| step.parse().unwrap());
    let (steps, programs) = (steps.collect::<Vec<_>>(), paths::bin_dir().unwrap());
    operate::run(&steps, (&programs, None), &|line| println!("{line}")).unwrap();
}

#[test]
#[ignore = "long: make test-long"]
fn the_operator_finds_no_fault() {
    run(STEPS);
}

#[test]
#[ignore = "long: make test-long"]
fn a_later_release_ends_the_advice_about_a_failed_commit() {
    run("push failing-migration, release good, follow-cures");
}

#[test]
#[ignore = "long: make test-long"]
fn work_beside_the_database_does_not_crash_it() {
    run("end-exec, endless-build, kill db-node briefly");
}
