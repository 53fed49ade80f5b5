//! A short run of the black-box test. `make blackbox` runs it for longer.

use cluster_tests::blackbox::{
    Report, Run, check_history,
    history::{Entry, Operation, Outcome, Value},
};
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns falsified copies of a history, as faulty clusters would produce them, with descriptions.
fn falsified(history: &[Entry]) -> Vec<(&'static str, Vec<Entry>)> {
    // The last read of each register.
    let mut last: BTreeMap<&str, (usize, Value)> = BTreeMap::new();
    for (index, entry) in history.iter().enumerate() {
        match (entry.operation, &entry.outcome) {
            (Operation::Read, Outcome::Holds(Some(value))) => {
                last.insert(&entry.register, (index, *value));
            }
            (Operation::Read, Outcome::Holds(None)) => {
                last.remove(entry.register.as_str());
            }
            _ => {}
        }
    }
    // Change all of them: a single one may still be valid, if a parallel write explains it.
    let mut lost = history.to_vec();
    for (index, _) in last.values() {
        lost[*index].outcome = Outcome::Holds(None);
    }
    let (_, value) = *last
        .values()
        .next()
        .expect("a register has a value at the end");
    let writes = |entry: &Entry| matches!(entry.operation, Operation::Set(v) | Operation::Create(v) if v == value);
    let unwritten = history.iter().filter(|entry| !writes(entry)).cloned();
    let mut refused = history.to_vec();
    for entry in refused.iter_mut().filter(|entry| writes(entry)) {
        entry.outcome = Outcome::Refused("no".into());
    }
    vec![
        ("acknowledged writes are lost", lost),
        (
            "a value is read that no client has written",
            unwritten.collect(),
        ),
        ("a refused write takes effect", refused),
    ]
}

fn check(report: &Report) {
    // Unanswered calls prove nothing: require some successful calls of each kind.
    for what in [
        "set: done",
        "create: done",
        "remove: done",
        "read: answered",
        "stale read: answered",
    ] {
        let count = report.calls.get(what).copied().unwrap_or_default();
        assert!(count >= 10, "{what}: {count} times\n{report}");
    }
    assert!(report.watched.1 >= 10, "{report}");
    check_history(&report.history).expect("the run has already checked it");
    for (how, history) in falsified(&report.history) {
        assert!(check_history(&history).is_err(), "not detected: {how}");
    }
}

#[test]
fn a_cluster_under_faults_is_linearizable_and_loses_no_write() {
    let run = Run {
        seed: 1,
        length: Duration::from_secs(25),
    };
    match run.run(&|step| println!("{step}")) {
        Ok(report) => {
            println!("{report}");
            check(&report);
        }
        Err(error) => panic!("{error:#}"),
    }
}
