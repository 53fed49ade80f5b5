//! `point_in_time` in `x-backup`.

mod buckets;
mod exactness;
mod losses;
mod repository;
mod upgrade;

use super::{create, tasks};
use anyhow::{Result, ensure};
use cluster_tests::paths;
use cluster_tests::shell::{Shell, contains, in_lab};

const DB: &str = "db: {image: 'postgres:15', environment: {POSTGRES_USER: app, POSTGRES_PASSWORD: lab, POSTGRES_INITDB_ARGS: -N}, \
    volumes: ['db:/var/lib/postgresql/data']}";
const BACKUP: &str = "to: offsite, schedule: '0 3 29 2 *', max_pause: 1m";
const SLOTS: &str = "select count(*) from pg_replication_slots";

/// Returns a file with the database, and with further keys of its `x-backup`.
fn file(keys: &str) -> String {
    format!("services: {{{DB}}}\nvolumes: {{db: {{x-backup: {{{BACKUP}, {keys}}}}}}}")
}

/// The stack `s` with the table `t`, as seen from a manager.
#[derive(Clone, Copy)]
pub struct Database<'a>(Shell<'a>);

impl<'a> Database<'a> {
    /// Deploys a file, and waits for the window.
    fn deploy(node: Shell<'a>, file: &str) -> Result<Self> {
        node.ok(&format!(
            "c image load -i '{}'",
            paths::image("postgres")?.display()
        ))?;
        node.deploy(file)?;
        Self(node).prints("select 1", "1")?;
        Self(node).sql("create table t (n int)")?;
        Self(node).wait_for_window().map(|()| Self(node))
    }

    /// Does the same for a window of a day in the folder `/srv/backups`.
    pub fn with_folder(node: Shell<'a>) -> Result<Self> {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        Self::deploy(node, &file("point_in_time: 1d"))
    }

    fn wait_for_window(self) -> Result<()> {
        self.0.prints_soon("c volume ls", "and its log")?;
        self.0.prints_soon("c volume snapshots --format json s_db | jq '.[-1].volumes[0].window.from < now * 1000'", "true")
    }

    fn command(statement: &str) -> String {
        format!("c exec s_db psql -h 127.0.0.1 -U app -qAt postgres -c \"{statement}\"")
    }

    pub fn sql(self, statement: &str) -> Result<String> {
        self.0.ok(&Self::command(statement))
    }

    /// Waits until a query has exactly this result.
    fn prints(self, query: &str, result: &str) -> Result<()> {
        self.0.prints_soon(
            &format!("echo \"<$({})>\"", Self::command(query)),
            &format!("<{result}>"),
        )
    }

    pub fn has_rows(self, rows: &str) -> Result<()> {
        self.prints("select string_agg(n::text, ' ' order by n) from t", rows)
    }

    /// Adds a row, and returns the next whole second once that has come.
    pub fn insert(self, row: u32) -> Result<String> {
        self.sql(&format!("insert into t values ({row})"))?;
        let next = jiff::Timestamp::from_second(jiff::Timestamp::now().as_second() + 1)?;
        self.sql(&format!("select pg_sleep_until('{next}')"))?;
        Ok(next.to_string())
    }

    /// Adds a row, and waits until the archive has it without being asked to.
    fn insert_archived(self, row: u32) -> Result<String> {
        let time = self.insert(row)?;
        self.sql("create temporary table later ()")?;
        let is_archived = format!(
            "c volume snapshots --format json s_db | jq '.[-1].volumes[0].window | .until > .from and .until >= (\"{time}\" | fromdate) * 1000'"
        );
        self.0.prints_soon(&is_archived, "true").map(|()| time)
    }
}

#[test]
fn a_dropped_database_and_table_come_back_with_the_rows_of_the_second_before() {
    in_lab(1, |[node]| {
        let db = Database::with_folder(node)?;
        db.sql("select pg_switch_wal()")?;
        let first = db.insert(1)?;
        db.sql("drop database app")?;
        let second = db.insert(2)?;
        db.sql("drop table t")?;
        node.fails(
            "c volume restore --at 1h s_db",
            "the nearest time that works is 20",
        )?;
        node.prints(
            &format!("c volume restore --at {first} s_db"),
            "kept as volume s_db.aside-",
        )?;
        db.has_rows("1")?;
        node.ok("c exec s_db psql -U app app -c 'select 1'")?;
        // The history that the restore has left stays.
        node.ok(&format!("c volume restore --at {second} s_db"))?;
        db.has_rows("1 2")?;
        node.prints_soon("c doctor || true", "can return to any second since")?;

        let before = tasks(node, "s_db")?;
        contains(
            &node.deploy_with_consent(&file(""), "no-archive:s_db")?,
            &["the WAL of volume s_db is no longer archived"],
        )?;
        db.prints(SLOTS, "0")?;
        db.prints("show max_slot_wal_keep_size", "-1")?;
        node.deploy(&file("point_in_time: 1d"))?;
        db.prints(SLOTS, "1")?;
        ensure!(tasks(node, "s_db")? == before, "the database was restarted");
        Ok(())
    });
}

#[test]
fn another_program_in_the_volume_fails_the_deploy() {
    in_lab(1, |[node]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        node.write(
            &file("point_in_time: 1d").replace(DB, "db: {<<: *idle, volumes: ['db:/data']}"),
        )?;
        node.fails("c deploy s", "point_in_time works only for PostgreSQL")?;
        node.fails(
            "c status --check",
            "point_in_time can't work for volume s_db",
        )
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_rollback_takes_the_release_and_the_data_of_a_time() {
    in_lab(1, |[node]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        let file = format!(
            "services: {{{DB}, web: {{<<: *idle, environment: {{V: '${{V:-1}}'}}, volumes: ['files:/files']}}}}
volumes: {{db: {{x-backup: {{{BACKUP}, point_in_time: 1d, before_release: true}}}}, files: {{x-backup: {{{BACKUP}}}}}}}"
        );
        let db = Database::deploy(node, &file)?;
        node.ok("c volume backup s_files")?;
        let (first, snapshots) = (db.insert(1)?, node.ok("c volume snapshots -q s_db")?);
        node.ok("V=2 c deploy s")?;
        db.insert(2)?;
        node.ok("V=3 c deploy s")?;
        db.insert(3)?;
        ensure!(
            node.ok("c volume snapshots -q s_db")? == snapshots,
            "a release has taken a backup"
        );
        node.ok("c stack rollback --data --yes s")?;
        db.has_rows("1 2")?;
        node.prints("c exec s_web env", "V=2")?;
        node.prints(
            &format!("c stack rollback --data --yes --at {first} s"),
            "s_files returns only to its backup",
        )?;
        db.has_rows("1")?;
        // The new archive may have no base yet.
        node.write(&file.replace(", before_release: true", ""))?;
        node.ok("V=4 c deploy s")?;
        db.insert(4)?;
        node.ok("c stack rollback --data --yes s")?;
        db.has_rows("1")?;
        node.prints("c exec s_web env", "V=1")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_second_data_folder_a_former_target_and_a_new_repository_spoil_no_restore() {
    in_lab(1, |[node]| {
        node.ok(&format!(
            "for name in offsite other; do {} $name /srv/$name; done",
            create(node)?
        ))?;
        let with = |folder: &str| {
            file("point_in_time: 1d").replace(
                "POSTGRES_USER:",
                &format!("PGDATA: /var/lib/postgresql/data/{folder}, POSTGRES_USER:"),
            )
        };
        Database::deploy(node, &with("old"))?.sql("select pg_switch_wal()")?;
        let db = Database::deploy(node, &with("new"))?;
        db.prints(SLOTS, "1")?;
        db.sql("alter system set recovery_target_time = '2020-01-01 00:00+00'")?;
        node.ok("c volume backup s_db")?;
        db.wait_for_window()?;
        let time = db.insert_archived(1)?;
        node.deploy(&with("new").replace("to: offsite", "to: other"))?;
        db.insert(2)?;
        node.ok(&format!("c volume restore --at {time} s_db"))?;
        db.has_rows("1")?;
        db.prints("show recovery_target_time", "2020-01-01 00:00+00")?;
        node.deploy(&with("new").replace("point_in_time: 1d", ""))?;
        db.prints(SLOTS, "0")?;
        node.ok("c volume restore $(c volume ls -q | grep aside)")?;
        db.has_rows("1 2")?;
        db.prints(SLOTS, "0")?;
        db.prints("show max_slot_wal_keep_size", "-1")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn the_restore_of_a_databases_other_volume_keeps_its_commits() {
    in_lab(1, |[node]| {
        node.ok(&format!("{} offsite /srv/backups", create(node)?))?;
        let file = file("point_in_time: 1d")
            .replace("['db:", "['etc:/conf', 'db:")
            .replace("volumes: {", "volumes: {etc: {}, ");
        let db = Database::deploy(node, &file)?;
        db.insert_archived(1)?;
        node.prints(
            "c volume restore s_etc",
            "s_db goes back to its archived commits",
        )?;
        db.has_rows("1")
    });
}
