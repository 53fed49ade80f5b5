//! The archive's files: their damage, their absence, their expiry, and their use without clusterd.

use super::{Database, SLOTS, file};
use anyhow::{Context, Result, ensure};
use cluster_tests::s3;
use cluster_tests::shell::{contains, in_lab};

/// Lets `harm` change the `$piece` with the second of three rows.
fn refuses_after(harm: &str) {
    in_lab(1, |[node]| {
        let db = Database::with_folder(node)?;
        db.insert_archived(1)?;
        let position = db.sql("insert into t values (2) returning lpad(to_hex((pg_current_wal_insert_lsn() - '0/0')::bigint), 16, '0')")?;
        db.insert_archived(2)?;
        let time = db.insert_archived(3)?;
        node.ok(&format!("cd backups/wal/*; piece=$(ls | awk 'substr($0, 65, 16) > \"{position}\"' | head -1); {harm}"))?;
        let refusal = node.run(&format!("c volume restore --at {time} s_db"))?;
        ensure!(!refusal.success(), "{refusal:?}");
        db.has_rows("1 2 2 3")?;
        let mut words = refusal
            .stdout
            .split_whitespace()
            .skip_while(|word| *word != "nearest");
        let nearest = words
            .find(|word| word.starts_with("20"))
            .context(refusal.stdout.clone())?;
        node.prints_soon("c doctor || true", "has a gap before that")?;
        node.ok(&format!("c volume restore --at {nearest} s_db"))?;
        db.has_rows("1")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_deleted_piece_is_refused_and_starts_a_new_archive() {
    refuses_after("rm $piece");
}

#[test]
#[ignore = "long: make test-long"]
fn a_damaged_piece_is_refused_and_starts_a_new_archive() {
    refuses_after("printf damage | dd of=$piece bs=1 seek=40 conv=notrunc");
}

#[test]
#[ignore = "long: make test-long"]
fn an_outage_is_a_warning_and_a_lost_slot_is_a_fault() {
    in_lab(1, |[node]| {
        let db = Database::with_folder(node)?;
        node.ok("mv backups away")?;
        let time = db.insert(1)?;
        node.prints_soon(
            "c status",
            "Warning: the newest commits of volume s_db are not archived yet",
        )?;
        node.ok("mv away backups")?;
        db.insert_archived(2)?;

        node.ok("mv backups away")?;
        ensure!(db.sql("show max_slot_wal_keep_size")? != "-1");
        db.sql("alter system set max_slot_wal_keep_size = '16MB'")?;
        for _ in 0..4 {
            db.sql("select pg_reload_conf(), pg_switch_wal(); checkpoint")?;
        }
        node.prints_soon(
            "c status",
            "Fault: the archive of volume s_db has lost its replication slot",
        )?;
        node.ok("mv away backups")?;
        db.wait_for_window()?;
        db.prints(SLOTS, "1")?;
        node.ok(&format!("c volume restore --at {time} s_db"))?;
        db.has_rows("1")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn keep_spares_the_window_and_the_older_log_expires() {
    in_lab(1, |[node]| {
        let db = Database::with_folder(node)?;
        let (time, first) = (db.insert(1)?, node.ok("c volume snapshots -q")?);
        // Each change of the policy takes a backup at once, but only that of its due time deletes others.
        let change = |window: &str| -> Result<String> {
            let last = "c volume ls --format json | jq -r '.[] | select(.name == \"s_db\").nodes[0].backup.snapshot'";
            let before = node.ok(last)?;
            let soon = node.ok("date -ud '30 seconds' '+%-S %-M %-H * * *'")?;
            let text = file(&format!("point_in_time: {window}, keep: {{last: 1}}"));
            node.deploy(&text.replace("0 3 29 2 *", &soon))?;
            node.prints_soon(&format!("test $({last}) != {before}"), "")?;
            let trial = node.ok(last)?;
            node.prints("c volume snapshots -q", &first)?;
            node.prints_soon(&format!("test $({last}) != {trial}"), "")?;
            node.ok("c volume snapshots -q")
        };
        contains(&change("1h")?, &[&first])?;
        node.ok(&format!("c volume restore --at {time} --as early s_db"))?;
        db.sql("checkpoint")?;
        let folds = node.ok("ls backups/snapshots")?;
        ensure!(change("1ms")?.lines().count() == 1);
        ensure!(
            node.ok("ls backups/snapshots")?
                .lines()
                .all(|id| !folds.contains(id)),
            "old log has stayed"
        );
        node.fails(
            &format!("c volume restore --at {time} s_db"),
            "doesn't reach",
        )?;
        node.ok(&format!("c volume restore --at {} s_db", db.insert(2)?))?;
        db.has_rows("1 2")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn the_guide_recovers_with_restic_and_postgresql_alone() {
    in_lab(1, |[node]| {
        let db = Database::with_folder(node)?;
        let base = node.ok("c volume snapshots -q")?;
        db.sql("create table large as select generate_series(1, 400000)")?;
        let time = db.insert(1)?.replace('Z', "+00");
        db.sql("drop table t")?;
        node.ok("c volume backup s_db; c stack rm s")?;
        let blocks = include_str!("../../../../../docs/guides/point-in-time.md")
            .split("```sh\n")
            .skip(1);
        let script = String::from_iter(blocks.filter_map(|block| block.split("```").next()));
        let script = script
            .replace("shop_db", "s_db")
            .replace("postgres:17", "postgres:15");
        let restic = format!(
            "restic() {{ '{}' --no-cache -r /srv/backups -p /srv/pass \"$@\"; }}",
            s3::tool("restic")?.display()
        );
        node.ok(&format!("{restic}; restic check --read-data; base={base} time={time}; mkdir alone; cd alone\n{script}"))?;
        node.prints_soon("docker exec recovered psql -U app -At postgres -c 'select count(*), max(n) from t, large'", "400000|1")
    });
}
