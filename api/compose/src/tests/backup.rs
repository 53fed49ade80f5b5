//! `x-backup` of a volume.

use super::*;
use api::model::{BackupKeep, BackupOptions, BackupPolicy, Feature, Schedule};

fn file(volume: &str) -> String {
    format!(
        "services: {{db: {{image: a, volumes: ['data:/data']}}}}\nvolumes: {{data: {{{volume}}}}}"
    )
}

#[test]
fn all_keys_reach_the_stack_and_change_no_service() {
    let (spec, warnings) = read_file(&file(
        "x-backup: {to: 'off${TWO}', schedule: '0 3 * * *', time_zone: Europe/Berlin, keep: {daily: 7, weekly: 4}, \
         before: 'dump $$USER >/data/d', after: [rm, /data/d], service: db, timeout: 1m, stop: true, max_pause: 2s, binds: true, point_in_time: 7d, \
         rehearse: '@weekly', load: [load], check: [check]}",
    ))
    .unwrap();
    let expected = BackupPolicy {
        before_release: false,
        skips_releases: false,
        rehearse: Schedule::new("@weekly", "Europe/Berlin").ok(),
        point_in_time_ms: Some(7 * 86_400_000),
        repository: "off2".into(),
        schedule: Schedule::new("0 3 * * *", "Europe/Berlin").unwrap(),
        keep: Some(BackupKeep {
            daily: 7,
            weekly: 4,
            ..BackupKeep::default()
        }),
        options: BackupOptions {
            before: ["/bin/sh", "-c", "dump $USER >/data/d"]
                .map(String::from)
                .into(),
            after: ["rm", "/data/d"].map(String::from).into(),
            service: "shop_db".into(),
            timeout_ms: Some(60_000),
            stop: true,
            max_pause_ms: Some(2_000),
            archive_every_ms: None,
            binds: true,
            dump: Vec::new(),
            load: vec!["load".into()],
            check: vec!["check".into()],
        },
    };
    assert_eq!(spec.policies["shop_data"].backup, Some(expected));
    assert_eq!(warnings, [""; 0]);
    assert_eq!(spec.services, read_file(&file("")).unwrap().0.services);

    let (spec, _) = read_file(&file("external: true, x-backup: false")).unwrap();
    assert!(spec.policies["data"].skips_backup);
}

#[test]
fn each_mistake_is_one_error_with_its_key() {
    for (settings, error) in [
        ("schedule: '@daily'", "x-backup: the repository is missing"),
        ("to: a", "x-backup: the schedule is missing"),
        (
            "to: a, schedule: daily",
            "schedule: \"daily\" is no schedule",
        ),
        ("@, time_zone: Bonn", "time_zone: \"Bonn\" is no time zone"),
        ("@, keep: {dayly: 1}", "did you mean daily?"),
        ("@, keep: {last: 0}", "keep: no snapshot would be kept"),
        ("@, keep: 7", "keep: expected a mapping"),
        ("@, max_pause: 0s", "max_pause: the limit is 0"),
        ("@, point_in_time: true", "a duration such as 7d"),
        ("@, point_in_time: 0s", "a duration such as 7d"),
        ("@, point_in_time: 1d, dump: a", "remove dump"),
        ("@, befor: a", "did you mean before?"),
        (
            "@, dump: a, stop: true",
            "remove before, after, stop and binds",
        ),
    ] {
        let settings = settings.replace("@,", "to: a, schedule: '@daily',");
        let errors = refused(&file(&format!("x-backup: {{{settings}}}")));
        assert!(errors.len() == 1 && errors[0].contains(error), "{errors:?}");
    }
    let share = "driver_opts: {type: nfs, device: ':/a'}, x-backup: {to: a, schedule: '@daily'}";
    assert!(refused(&file(share))[0].contains("can't read a share"));
}

#[test]
fn each_key_needs_the_level_of_its_release() {
    for (keys, feature) in [
        ("stop: true", Feature::VOLUME_POLICIES),
        ("dump: pg_dump", Feature::DUMP_POLICY),
        ("before_release: true", Feature::BEFORE_RELEASE),
        (
            "before_release: true, point_in_time: 7d",
            Feature::POINT_IN_TIME,
        ),
        ("rehearse: '@weekly'", Feature::RESTORE_TESTS),
        ("dump: pg_dump, load: psql", Feature::DUMP_LOADING),
    ] {
        let policy = format!("x-backup: {{to: offsite, schedule: '@daily', {keys}}}");
        let (spec, _) = read_file(&file(&policy)).unwrap();
        assert_eq!(spec.newest_feature(), Some(feature), "{keys}");
    }
}
