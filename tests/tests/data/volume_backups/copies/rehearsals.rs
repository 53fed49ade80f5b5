//! `rehearse`, `check` and `load` in `x-backup`.

use super::{create, nothing_left, tasks};
use crate::data::volume_backups::cure;
use anyhow::{Result, ensure};
use cluster_tests::paths;
use cluster_tests::shell::{Shell, in_lab};

const BACKUP: &str = "to: offsite, schedule: '0 3 29 2 *', rehearse: '0 4 29 2 *'";

fn deploy(node: Shell<'_>, keys: &str) -> Result<()> {
    let db = "db: {<<: *idle, volumes: ['data:/data'], deploy: {placement: {constraints: [node.hostname==node2]}}}";
    node.deploy(&format!(
        "services: {{{db}}}\nvolumes: {{data: {{x-backup: {{{keys}}}}}}}"
    ))
    .map(drop)
}

fn has_fault(node: Shell<'_>, part: &str) -> Result<()> {
    node.prints_soon(
        "c status | grep '^Fault: the backup of volume s_data has failed its rehearsal'",
        part,
    )
}

#[test]
fn an_empty_backup_fails_and_a_full_one_is_proven_on_another_node() {
    in_lab(1, |[node, _]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        deploy(node, &format!("{BACKUP}, check: 'grep saved /data/file'"))?;
        has_fault(node, "is empty")?;
        let before = tasks(node, "s_db")?;
        node.ok("c exec s_db sh -c 'echo saved >/data/file'")?;
        node.ok(&format!(
            "{}; c exec s_db sh -c 'echo later >/data/file'",
            cure("volume backup")
        ))?;
        node.prints_soon("c volume ls", "restored in")?;
        node.prints("c doctor | grep 'was proven'", "on node node1")?;
        ensure!(tasks(node, "s_db")? == before, "the source was restarted");
        nothing_left(node, "rehearsal")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_failed_check_a_stale_backup_and_a_damaged_one_are_faults() {
    in_lab(1, |[node, _]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        let often = "to: offsite, schedule: '0 3 29 2 *', rehearse: '*/5 * * * * *'";
        deploy(node, &format!("{often}, check: 'cat /data/orders'"))?;
        node.ok(
            "c exec s_db dd if=/dev/urandom of=/data/file bs=1k count=300; c volume backup s_data",
        )?;
        has_fault(node, "exit code 1: cat: can't open '/data/orders'")?;
        node.ok("c exec s_db touch /data/orders; c volume backup s_data; rm $(ls -t backups/snapshots/* | head -1)")?;
        has_fault(node, "is stale: repository offsite has lost snapshot")?;
        node.ok("echo rot | dd of=$(ls -S backups/data/*/* | head -1) bs=1 seek=1000 conv=notrunc; c volume backup s_data")?;
        has_fault(node, "can't be restored")?;
        node.ok(&cure("repository prune"))?;
        node.prints_soon("c volume ls", "restored in")?;
        deploy(node, &format!("{often}, before: 'false'"))?;
        has_fault(node, "is stale: repository offsite has nothing after")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn load_serves_rehearsals_restores_and_rollbacks() {
    in_lab(1, |[node]| {
        node.ok(&format!(
            "{} offsite /srv/backups; c image load -i '{}'",
            create(node)?,
            paths::image("postgres")?.display()
        ))?;
        node.deploy(&format!("services:
  db:
    image: postgres:15
    environment: {{POSTGRES_PASSWORD_FILE: /run/secrets/db, POSTGRES_INITDB_ARGS: -N}}
    secrets: [db]
    healthcheck: {{test: pg_isready -h 127.0.0.1, start_period: 2m}}
    volumes: ['data:/var/lib/postgresql/data']
  web: {{<<: *idle, environment: [V]}}
secrets: {{db: {{content: sesame}}}}
volumes:
  data:
    x-backup: {{{BACKUP}, before_release: true, dump: pg_dump -U postgres -Fc, load: 'pg_restore -U postgres -e -d ${{DB:-postgres}}',
      check: psql -U postgres -c 'table t'}}"))?;
        let sql = |statement: &str| format!("c exec s_db psql -U postgres -Atc '{statement}'");
        has_fault(node, "the dump is empty")?;
        node.ok(&format!(
            "{}; {}",
            sql("create table t as select 41 + 1"),
            cure("volume backup")
        ))?;
        node.prints_soon("c volume ls", "restored in")?;
        for (before, undo) in [
            ("true", "c volume restore s_data"),
            ("V=2 c deploy s", "c stack rollback --data --yes s"),
        ] {
            node.ok(&format!("{before}; {}; {undo}", sql("drop table t")))?;
            node.prints(&sql("table t"), "42")?;
        }
        let before = tasks(node, "s_db")?;
        node.fails(
            "DB=missing c deploy s; c volume restore s_data",
            "\"missing\" does not exist",
        )?;
        ensure!(
            tasks(node, "s_db")? == before,
            "a failed load has restarted the database"
        );
        Ok(())
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_load_whose_data_is_not_in_the_volume_restores_nothing() {
    in_lab(1, |[node]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        for (at_end, file, reason) in [
            ("true", "/elsewhere", "changed no file"),
            ("echo >/data/file", "/data/file", "overwritten"),
        ] {
            node.deploy(&format!("services: {{db: {{<<: *idle, stop_signal: SIGTERM, command: [sh, -c, 'trap \"{at_end}\" TERM; httpd -f & wait'], volumes: ['data:/data']}}}}
volumes: {{data: {{x-backup: {{to: offsite, schedule: '@yearly', dump: seq 999, load: 'cat >{file}'}}}}}}"))?;
            node.fails("c volume backup s_data; c volume restore s_data", reason)?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_first_backup_outlasts_its_own_stop_and_a_removed_rehearsal_is_reported() {
    in_lab(1, |[node, _]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        deploy(
            node,
            &format!("{BACKUP}, stop: true, before: 'seq 999 >>/data/file', after: sleep 3"),
        )?;
        node.prints_soon("c stack ls", "(rehearsal)")?;
        node.ok("c stack rm $(c stack ls -q | grep rehearsal)")?;
        node.prints("c exec s_db wc -l /data/file", "999 /data")?;
        node.prints_soon("c status || true", "a user has removed its copy")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_restore_may_take_longer_than_a_release_waits_for_a_node() {
    in_lab(1, |[node, _]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        deploy(
            node,
            &format!("{BACKUP}, dump: seq 999, load: 'sleep 20; cat >/data/file'"),
        )?;
        node.prints_soon("c volume ls", "restored in")
    });
}
