//! `dump` in `x-backup`.

use super::create;
use anyhow::{Context, Result, ensure};
use cluster_tests::paths;
use cluster_tests::shell::{Shell, on_own_disks};

fn volumes(dump: &str) -> String {
    format!(
        "volumes: {{data: {{x-backup: {{to: spare, schedule: '0 3 29 2 *', dump: \"{dump}\"}}}}}}"
    )
}

#[test]
fn a_dump_is_saved_only_if_its_command_succeeds() {
    on_own_disks(1, |[manager, _]| {
        manager.ok(&format!(
            "{} spare /srv/backups; c volume create --node node2 s_data",
            create(manager)?
        ))?;
        let db = "services: {db: {<<: *idle, volumes: ['data:/data']}}";
        manager.deploy(&format!("{db}\n{}", volumes("seq 500000; cat /data/last")))?;
        manager.fails(
            "c volume backup s_data",
            "exit code 1: cat: can't open '/data/last'",
        )?;
        manager.fails("c volume dump s_data >out", "has no dump")?;
        manager.ok("c exec s_db sh -c 'echo 500001 >/data/last'")?;
        manager.prints("c volume backup s_data", "with the dump of s_data")?;
        manager.ok("c volume dump s_data >out; seq 500001 | cmp - out")?;
        manager.prints("c volume snapshots", "s_data (dump)")?;
        manager.fails(
            "c volume restore s_data",
            "clusterctl volume dump --snapshot",
        )?;

        // Without a task, the files are at rest.
        manager.ok("c service scale s_db=0")?;
        manager.prints("c volume backup s_data", "in 1 file")?;
        manager
            .ok("c volume dump s_data >out; seq 500001 | cmp - out")
            .map(drop)
    });
}

/// A database with its commands.
struct Database {
    image: &'static str,
    service: &'static str,
    client: &'static str,
    dump: &'static str,
    create: &'static str,
}

/// Dumps two tables to which each transaction adds a row, and loads the dump in their place.
fn dump_under_writes(node: Shell<'_>, database: &Database) -> Result<()> {
    let Database {
        service,
        client,
        create: schema,
        ..
    } = database;
    let image = paths::image(database.image)?;
    node.ok(&format!(
        "{} spare /srv/backups; c image load -i '{}'",
        create(node)?,
        image.display()
    ))?;
    node.deploy(&format!(
        "services: {{db: {service}}}\n{}",
        volumes(database.dump)
    ))?;
    let sql = |text: &str| format!("echo '{text}' | c exec -i s_db {client}");
    node.prints_soon(&sql("select 41 + 1;"), "42")?;
    node.ok(&sql(&format!(
        "{schema} create table s.a (n int); create table s.b (n int);"
    )))?;
    let write = "begin; insert into s.a values (1); insert into s.b values (1); commit;";
    node.ok(&format!(
        "(yes '{write}' | c exec -i s_db {client}) >/dev/null 2>&1 </dev/null &"
    ))?;
    let count = sql("select count(*) from s.a;");
    node.prints_soon(&format!("test $({count}) -gt 100"), "")?;
    let before = node.ok(&count)?;
    let before: u64 = before.parse().context(before)?;
    node.prints("c volume backup s_data", "with the dump of s_data")?;
    node.ok("c service scale s_db=0")?;
    node.prints_soon("c stack rm s || true; c volume rm s_data", "s_data")?;
    node.ok("c deploy s")?;
    node.prints_soon(&sql("select 41 + 1;"), "42")?;
    node.ok(&format!("c volume dump s_data | c exec -i s_db {client}"))?;
    let (a, b) = (
        node.ok(&count)?,
        node.ok(&sql("select count(*) from s.b;"))?,
    );
    ensure!(
        a == b && a.parse::<u64>().is_ok_and(|rows| rows >= before),
        "{a} and {b} rows, after {before}"
    );
    Ok(())
}

#[test]
#[ignore = "long: make test-long"]
fn postgresql_continues_from_a_dump_that_was_made_under_writes() {
    let postgres = Database {
        image: "postgres",
        service: "{image: 'postgres:15', volumes: ['data:/var/lib/postgresql'], environment: {POSTGRES_PASSWORD: lab}}",
        client: "psql -qtA -h 127.0.0.1 -U postgres",
        dump: "pg_dumpall -U postgres",
        create: "create schema s;",
    };
    on_own_disks(1, |[node]| dump_under_writes(node, &postgres));
}

#[test]
#[ignore = "long: make test-long"]
fn mariadb_continues_from_a_dump_that_was_made_under_writes() {
    let mariadb = Database {
        image: "mariadb",
        service: "{image: 'mariadb:11.4', volumes: ['data:/var/lib/mysql'], environment: {MARIADB_ROOT_PASSWORD: lab}}",
        client: "mariadb -N -plab -h 127.0.0.1",
        dump: "mariadb-dump -uroot -p$$MARIADB_ROOT_PASSWORD --single-transaction --databases s",
        create: "create database s;",
    };
    on_own_disks(1, |[node]| dump_under_writes(node, &mariadb));
}
