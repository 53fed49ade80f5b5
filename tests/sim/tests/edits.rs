//! Runs the first histories of edits. `make edits HISTORIES=n` runs more.

use sim::edits::{self, Counts};

const HISTORIES: u64 = 150;
/// Seeds of rare histories that have found a fault.
const RARE: &[u64] = &[
    12407, 12979, 13672, 14774, 16136, 17655, 18750, 19202, 19963, 30131, 30207, 30222, 100_022,
    100_145, 100_294, 100_438, 100_562, 101_171, 102_589, 101_210, 101_801, 102_232, 102_583,
    200_196, 200_526, 200_578, 200_612, 201_231, 201_473, 202_198, 203_033, 203_395, 204_576,
    206_316, 206_319, 207_083, 207_180, 208_194, 210_330, 210_398, 210_710, 211_236, 212_299,
    213_139, 213_187, 213_637, 213_731, 213_738, 213_873, 215_011, 215_562, 215_626, 215_661,
    215_705, 216_058, 217_440, 217_849, 218_152, 218_269, 218_714, 219_001, 219_087, 219_143,
    219_718, 1798772902, 1798832310, 1798833113, 1798833136, 1799141865, 1799200949, 1799201172,
    1799178421, 1799202697, 1799458423, 1799459592, 1799461795, 1799464000, 1799464533, 1799501411,
    1799501727, 1799503256, 1799465199, 1799511330,
];
/// Steps and checks that these histories must have, so that they can't pass without testing anything.
const KINDS: &[&str] = &[
    "check: a command blocked no deploy",
    "check: a command blocked no dump",
    "check: a promised backup existed",
    "check: a promised failover happened",
    "check: a promised promotion by hand worked",
    "check: a removed service outlasted a bad release",
    "check: a rollback kept or restored data without a name",
    "check: a rollback undid a change by hand",
    "check: a rollback undid a deploy",
    "check: a service continued",
    "check: a service got its data from the bin",
    "check: a standby returned with its volume",
    "check: a standby that can't fail over had the data",
    "check: backups returned with their volume",
    "check: data that an image has left was named",
    "check: data without a name that was left behind was named",
    "check: deleted data was named",
    "check: replaced data was named",
    "check: the end of a failover was named",
    "check: the end of a standby was named",
    "check: the end of backups was named",
    "check: the same file changed nothing",
    "check: unmounted data was named",
    "edit: add a service",
    "edit: change a constraint",
    "edit: change a policy",
    "edit: change an image",
    "edit: change the replicas",
    "edit: mount a folder",
    "edit: mount a volume",
    "edit: mount a volume of the other stack",
    "edit: mount an anonymous volume",
    "edit: move an image's volume",
    "edit: remove a mount",
    "edit: remove a service",
    "edit: rename a folder",
    "edit: rename a service",
    "edit: rename a volume",
    "step: bad release",
    "step: consent withheld",
    "step: drain nodes",
    "step: label nodes",
    "step: lose a node",
    "step: move a volume",
    "step: move volumes to the bin",
    "step: remove a service by hand",
    "step: remove a stack",
    "step: restore a volume",
    "step: restore from the bin",
    "step: roll a service back",
    "step: roll a stack back",
    "step: run a command",
    "step: scale",
    "step: update by hand",
];

#[test]
fn the_first_histories_pass_and_have_each_kind_of_step_and_check() {
    let mut counts = Counts::default();
    for seed in (1..=HISTORIES).chain(RARE.iter().copied()) {
        let outcome = edits::run(seed, false);
        assert!(outcome.fault.is_none(), "{}", edits::report(seed).unwrap());
        counts.merge(&outcome.counts);
    }
    println!("{counts:#?}");
    for kind in KINDS {
        assert!(counts.0.contains_key(kind), "no history has {kind:?}");
    }
}

#[test]
fn a_seed_always_gives_the_same_history() {
    assert_eq!(edits::run(7, true), edits::run(7, true));
}
