//! A restore is exact, or it refuses: with asynchronous commits, a wrong clock and a migration.

use super::{Database, file};
use crate::data::volume_backups::{create, next_second};
use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, in_lab};

fn deploy_with<'a>(node: Shell<'a>, old: &str, new: &str) -> Result<Database<'a>> {
    node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
    Database::deploy(node, &file("point_in_time: 1d").replace(old, new))
}

#[test]
#[ignore = "long: make test-long"]
fn asynchronous_commits_return() {
    in_lab(1, |[node]| {
        let db = deploy_with(
            node,
            "db: {image",
            "db: {command: '-c synchronous_commit=off -c wal_writer_delay=10s', image",
        )?;
        db.insert(1)?;
        db.insert(2)?;
        let time = db.insert(3)?;
        node.ok(&format!("c volume restore --at {time} s_db"))?;
        db.has_rows("1 2 3")
    });
}

/// Sets the clock of a program an hour ahead while a file exists.
const AHEAD: &str = r#"#include <sys/syscall.h>
#include <unistd.h>
int gettimeofday(long *time, void *zone) {
    int failed = syscall(SYS_gettimeofday, time, zone);
    if (access("/tmp/ahead", F_OK) == 0) *time += 3600;
    return failed;
}"#;

/// Deploys a database whose clock is an hour ahead while it has the file `/tmp/ahead`.
fn with_adjustable_clock(node: Shell<'_>) -> Result<Database<'_>> {
    node.ok(&format!(
        "echo '{AHEAD}' | cc -shared -fPIC -x c -o ahead.so -"
    ))?;
    deploy_with(
        node,
        "}, volumes: [",
        ", LD_PRELOAD: /ahead.so}, volumes: ['/srv/ahead.so:/ahead.so:ro', ",
    )
}

#[test]
#[ignore = "long: make test-long"]
fn a_wrong_clock_between_two_uploads_cuts_no_later_commit() {
    in_lab(1, |[node]| {
        let db = with_adjustable_clock(node)?;
        db.insert_archived(1)?;
        node.ok(&format!(
            r"{} -c '\! touch /tmp/ahead' -c 'insert into t values (2)' -c '\! rm /tmp/ahead'",
            Database::command("select 1")
        ))?;
        db.insert_archived(3)?;
        let after = db.insert_archived(4)?;
        db.sql("delete from t")?;
        node.ok(&format!("c volume restore --at {after} s_db"))?;
        db.has_rows("1 2 3 4")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn only_the_time_of_a_wrong_clock_is_refused() {
    in_lab(1, |[node]| {
        let db = with_adjustable_clock(node)?;
        let before = db.insert_archived(1)?;
        node.ok("c exec s_db touch /tmp/ahead")?;
        db.sql("insert into t values (2)")?;
        let during = next_second(node)?;
        node.prints_soon("c volume snapshots --format json s_db | jq '.[-1].volumes[0].window.until / 1000 > now + 60'", "true")?;
        node.ok("c exec s_db rm /tmp/ahead")?;
        node.prints_soon("c doctor || true", "has a gap before that")?;
        db.wait_for_window()?;
        let after = db.insert(3)?;
        db.sql("delete from t")?;

        node.fails(&format!("c volume restore --at {during} s_db"), "clock")?;
        node.ok(&format!("c volume restore --at {after} s_db"))?;
        db.has_rows("1 2 3")?;
        node.ok(&format!("c volume restore --at {before} s_db"))?;
        db.has_rows("1")
    });
}

#[test]
fn a_second_within_a_migration_belongs_to_the_version_that_was_serving() {
    in_lab(1, |[node]| {
        let services = "services: {
  web: {<<: *idle, environment: ['V=${V:-old}'], depends_on: {migrate: {condition: service_completed_successfully}}},
  migrate: {<<: *idle, command: [sh, -c, 'until [ ${V:-old} = old -o -e /go ]; do sleep 0.1; done']}, ";
        let db = deploy_with(node, "services: {", services)?;
        node.ok("V=new clusterctl deploy -d s")?;
        node.prints_soon("c exec s_migrate echo migrating", "migrating")?;
        let during = db.insert(1)?;
        node.ok("c exec s_migrate touch /go || true; V=new clusterctl deploy s")?;
        let after = db.insert(2)?;

        for (time, version, rows) in [(during, "old", "1"), (after, "new", "1 2")] {
            node.ok(&format!("c stack rollback --data --yes --at {time} s"))?;
            ensure!(
                node.ok("c exec s_web sh -c 'echo $V'")? == version,
                "{time} is not {version}"
            );
            db.has_rows(rows)?;
        }
        Ok(())
    });
}
