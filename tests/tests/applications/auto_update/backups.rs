//! `x-backup-all` saves volumes, data folders and data files.

use super::notes::{self, BACKUPS, ROUTE, ROUTED, visit};
use anyhow::ensure;
use cluster_tests::shell::in_lab;

#[test]
fn all_data_of_an_unchanged_file_is_saved_and_restored() {
    in_lab(1, |[node]| {
        notes::prepare(node)?;
        notes::deploy(node, &[ROUTED, BACKUPS])?;
        for name in [
            "notes_cache",
            "notes_starts",
            "/srv/notes/data",
            "/srv/notes/state",
        ] {
            node.prints_soon("c volume snapshots", name)?;
        }

        node.ok(&visit(ROUTE, "/add/kept"))?;
        node.ok("c exec notes_web sh -c 'echo kept >>/etc/notes.state'; c volume backup /srv/notes/data")?;
        node.ok(&visit(ROUTE, "/add/mistake"))?;
        node.ok("c exec notes_web sh -c 'echo mistake >>/etc/notes.state'")?;
        node.ok("c volume restore /srv/notes/state")?;
        node.prints_soon(&visit(ROUTE, "/"), "1 200")?;
        let restored = node.ok("c exec notes_web cat /data/rows /etc/notes.state")?;
        ensure!(
            restored.matches("kept").count() == 2 && !restored.contains("mistake"),
            "{restored}"
        );

        node.ok("c volume restore /srv/notes/state.aside-*")?;
        node.prints_soon("c exec notes_web cat /etc/notes.state", "mistake")
    });
}

#[test]
fn a_database_in_a_single_file_is_saved_with_its_journal() {
    in_lab(1, |[node]| {
        notes::prepare(node)?;
        node.ok(r"printf 'SQLite format 3\0' >app.db")?;
        node.deploy(&format!(
            "services: {{db: {{<<: *idle, volumes: ['./app.db:/app.db']}}}}\n{BACKUPS}"
        ))?;
        node.ok("c exec s_db sh -c 'echo page >>/app.db; echo commit >/app.db-wal'")?;
        node.prints_soon("c volume snapshots", "/srv/app.db")?;
        node.ok("c volume backup /srv/app.db")?;

        node.ok("c exec s_db sh -c 'echo later >/app.db-wal'; c volume restore /srv/app.db")?;
        node.prints_soon("c exec s_db cat /app.db-wal", "commit")?;
        node.prints("cat app.db.aside-*/content-wal", "later")
    });
}

#[test]
fn a_volume_and_a_folder_can_opt_out() {
    in_lab(1, |[node]| {
        notes::prepare(node)?;
        notes::configure(
            node,
            &["x-backup-all: {to: disk, schedule: '@yearly', exclude: [./dat]}"],
        )?;
        node.fails("cd notes; c deploy", "no service mounts \"./dat\"")?;

        let all = "x-backup-all: {to: disk, schedule: '@yearly', exclude: [./data]}";
        notes::deploy(node, &[all, "volumes: {cache: {x-backup: false}}"])?;
        node.prints_soon("c volume snapshots", "notes_starts")?;
        node.prints_soon("c volume snapshots", "/srv/notes/state")?;
        let saved = node.ok("c volume snapshots")?;
        ensure!(
            !saved.contains("notes_cache") && !saved.contains("/srv/notes/data"),
            "{saved}"
        );

        // A user may forget the override file.
        node.fails(
            "cd notes; c deploy -c compose.yml",
            "--accept no-backup:notes_starts",
        )
    });
}

#[test]
fn a_volume_that_binds_a_folder_is_restored_by_its_name() {
    in_lab(1, |[node]| {
        notes::prepare(node)?;
        node.ok("mkdir rows; echo first >rows/file")?;
        node.deploy(&format!(
            "services: {{db: {{<<: *idle, volumes: ['db:/db']}}}}
volumes: {{db: {{driver_opts: {{type: none, o: bind, device: /srv/rows}}}}}}
{BACKUPS}"
        ))?;
        node.prints_soon("c volume snapshots s_db", "/srv/rows")?;
        node.prints_soon("c volume ls | grep s_db", "ago")?;
        node.ok("echo second >rows/file; c volume restore s_db")?;
        node.prints_soon("c exec s_db cat /db/file", "first")
    });
}
