//! Extensions that resemble those of this product, and those of other tools.

use super::{read_file, refused, taken, web};

fn at_top(lines: &str) -> String {
    web("") + lines
}

fn in_volume(keys: &str) -> String {
    at_top(&format!("volumes: {{data: {{{keys}}}}}"))
}

#[test]
fn a_misspelled_or_misplaced_extension_is_refused() {
    for (file, cure) in [
        (in_volume("x-backups: {}"), "did you mean x-backup?"),
        (in_volume("x-bakcup: {}"), "did you mean x-backup?"),
        (in_volume("x-backup-db: {to: a}"), "did you mean x-backup?"),
        (in_volume("x-stand-by: {}"), "did you mean x-standby?"),
        (in_volume("x-backup-all: {}"), "at the top of the file"),
        (at_top("x-backup_all: {}"), "did you mean x-backup-all?"),
        (at_top("x-Backups-All: {}"), "did you mean x-backup-all?"),
        (at_top("x-autoupdates: {}"), "did you mean x-auto-update?"),
        (at_top("x-backup: {to: a}"), "or x-backup-all at the top"),
        (at_top("x-a: &a {to: a}\nx-backup: *a"), "below the volume"),
        (at_top("x-routes: []"), "beside image"),
        (at_top("x-allow: 10.0.0.1"), "in an item of ports"),
        (at_top("  x-backup-all: {to: a}"), "at the top of the file"),
        (at_top("volumes: {x-backup: {to: a}}"), "below the volume"),
        (web("x-backup: {to: a}"), "below the volume"),
        (web("x-backup-all: {to: a}"), "at the top of the file"),
        (web("x-auto_update: false"), "did you mean x-auto-update?"),
        (web("x-exclusive: true"), "deploy.x-exclusive"),
        (web("deploy: {x-shedule: a}"), "did you mean x-schedule?"),
        (web("build: {context: app, x-assets: /a}"), "beside image"),
        (
            web("volumes: [{type: volume, target: /a, x-backup: {}}]"),
            "below the volume",
        ),
    ] {
        let errors = refused(&file);
        assert!(
            errors.len() == 1 && errors[0].contains(cure),
            "{file}: {errors:?}"
        );
    }
}

#[test]
fn anchors_and_extensions_of_other_tools_are_ignored() {
    for file in [
        at_top("x-backup: &b {to: a, schedule: '@daily'}\nvolumes: {data: {x-backup: *b}}"),
        at_top("x-backups: {daily: &daily {to: a}}"),
        at_top("x-shared: &shared {restart: always}"),
        at_top("x-shared-env: {A: b}\nx-scheduler: {}\nx-casaos: {}\nx-backend: {}"),
        web("x-router: a\nx-shards: 2\nx-update: true\nx-backup-tool: restic"),
        in_volume("x-backup-exclude: true"),
        at_top("volumes: {x-backup: }"),
    ] {
        assert_eq!(taken(&file).1, [""; 0], "{file}");
    }
    assert!(read_file("services: {x-backup: {image: a}}").is_ok());
}
