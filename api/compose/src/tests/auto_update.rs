//! The keys at the top of the file: `x-auto-update` and `x-backup-all`.

use super::*;
use api::model::{AutoUpdate, Schedule};

fn file(top: &str) -> String {
    format!("services: {{web: {{image: a}}, db: {{image: b, x-auto-update: false}}}}\n{top}")
}

#[test]
fn all_keys_of_updates_reach_the_stack_and_change_no_service() {
    let (spec, warnings) = read_file(&file(
        "x-auto-update: {schedule: '0 ${TWO} * * 0', time_zone: Europe/Berlin, min_age: 2d, report_only: true, without_backup: true}",
    ))
    .unwrap();
    let expected = AutoUpdate {
        schedule: Schedule::new("0 2 * * 0", "Europe/Berlin").unwrap(),
        min_age_ms: 2 * 86_400_000,
        only_reports: true,
        allows_unsaved_data: true,
        excluded: ["shop_db".to_owned()].into(),
    };
    assert_eq!(spec.auto_update, Some(expected));
    assert_eq!(warnings, [""; 0]);

    let (without, _) = read_file(&file("x-auto-update: false")).unwrap();
    assert_eq!(without.auto_update, None);
    assert_eq!(without.services, spec.services);
}

#[test]
fn the_backup_of_all_data_includes_folders() {
    let (spec, warnings) = read_file(&file(
        "x-backup-all: {to: 'off${TWO}', schedule: '@daily', before_release: false, exclude: [./cache]}",
    ))
    .unwrap();
    let all = spec.backup_all.unwrap();
    assert_eq!(all.policy.repository, "off2");
    assert!(all.policy.options.binds && all.policy.skips_releases);
    assert_eq!(all.excluded, ["./cache"]);
    assert_eq!(warnings, [""; 0]);
}

#[test]
fn each_mistake_is_one_error_with_its_key() {
    for (top, error) in [
        ("x-auto-update: true", "expected a mapping with schedule"),
        ("x-auto-update: {min_age: 1d}", "the schedule is missing"),
        ("x-auto-update: {schedule: weekly}", "is no schedule"),
        (
            "x-auto-update: {schedule: '@daily', min_age: 31d}",
            "up to 30d",
        ),
        (
            "x-auto-update: {schedule: '@daily', minage: 1d}",
            "did you mean min_age?",
        ),
        (
            "x-backup-all: {schedule: '@daily'}",
            "the repository is missing",
        ),
        (
            "x-backup-all: {to: a, schedule: '@daily', dump: pg_dump}",
            "give that volume its own x-backup",
        ),
    ] {
        let errors = refused(&file(top));
        assert!(errors.len() == 1 && errors[0].contains(error), "{errors:?}");
    }
}
