//! Single files beside the Compose file that a container writes to, such as a database of SQLite.

use super::{Shell, contains, on_own_disks};
use anyhow::{Result, ensure};
use cluster_tests::paths;

const ROWS: &str = "c exec s_app cat /app.db | paste -sd,";

/// Returns a stack whose `app` has a database and a configuration, both without `:ro`.
fn stack(role: &str, web_command: &str) -> String {
    format!(
        "services:
  app:
    <<: *idle
    volumes: ['./app.db:/app.db', './app.conf:/app.conf']
    deploy: {{placement: {{constraints: [node.role=={role}]}}, update_config: {{monitor: 1s}}}}
  web: {{<<: *idle, command: {web_command}, deploy: {{update_config: {{monitor: 1s}}}}}}"
    )
}

fn add_row(manager: Shell<'_>, row: &str) -> Result<()> {
    manager.ok(&format!("c exec s_app sh -c 'echo {row} >>/app.db'"))?;
    manager.prints_soon("c deploy --plan s", "./app.db is data")
}

#[test]
fn a_rollback_returns_an_edited_file_and_keeps_a_written_one() {
    on_own_disks(1, |[server]| {
        server.ok("echo empty >app.db; echo first >app.conf")?;
        server.deploy(&stack("manager", "sleep 9999"))?;
        add_row(server, "order-1")?;
        server.prints("c deploy s", "unchanged service s_app")?;

        // The next daemon must not ascribe the edit to the container.
        server.ok("echo second >app.conf")?;
        server.0.stop()?;
        server.0.start()?;
        server.write(&stack("manager", "no-such-program"))?;
        server.fails("c deploy s", "updated service s_app")?;
        server.prints_soon("c exec s_app cat /app.conf", "first")?;
        add_row(server, "order-2")?;

        server.deploy(&stack("manager", "sleep 9998"))?;
        server.prints("c exec s_app cat /app.conf", "second")?;
        server.prints(ROWS, "empty,order-1,order-2")?;
        server.prints("paste -sd, app.db", "empty,order-1,order-2")?;

        // The editor replaces the file, which the running container doesn't see.
        let said =
            server.ok(r"printf 'SQLite format 3\0 edited' >new; mv new app.db; c deploy s")?;
        ensure!(!said.contains("SQLite"), "{said}");
        server.prints("c exec s_app grep -c edited /app.db", "1")?;

        server.prints(
            "sed -i 's|{placement|{replicas: 2, placement|' compose.yml; c deploy --plan s",
            "several containers use ./app.db at once",
        )
    });
}

/// Runs the Python code in its argument with the connection `db`, and ends without closing that.
const SQL: &str = r#"import os, sqlite3, sys
db = sqlite3.connect("/app/app.db", isolation_level=None)
exec(sys.argv[1])
sys.stdout.flush()
os._exit(0)"#;
const PRINT_ORDERS: &str = r#"print(db.execute("pragma integrity_check").fetchone()[0], [row[0] for row in db.execute("select id from orders")])"#;

/// Returns a stack whose `app` has Python, and gives its database to the user 999.
fn sqlite_stack(version: u32) -> String {
    format!(
        "services:
  app:
    image: flask-redis:1
    entrypoint: [sh, -c, 'chown 999 /app /app/app.db; exec sleep 999{version}']
    stop_signal: SIGKILL
    volumes: ['./app.db:/app/app.db', './sql.py:/sql.py:ro']
    deploy: {{update_config: {{monitor: 1s}}}}"
    )
}

fn sql(code: &str) -> String {
    format!("c exec --user 999 s_app python3 /sql.py '{code}'")
}

fn add_order(server: Shell<'_>, id: u32) -> Result<()> {
    let insert = format!(r#"db.execute("insert into orders values ({id}, null)")"#);
    server.ok(&sql(&insert)).map(drop)
}

fn has_orders(server: Shell<'_>, ids: &str) -> Result<()> {
    server.prints_soon(&sql(PRINT_ORDERS), &format!("ok [{ids}]"))
}

/// Kills the only container, and waits for its successor.
fn kill_container(server: Shell<'_>) -> Result<()> {
    let killed = server.ok("docker kill $(docker ps -q)")?;
    let successor = format!("docker ps -q | grep -v {killed} && c exec s_app echo running");
    server.prints_soon(&successor, "running")
}

/// Deploys a database with the order 1. `backup.db` has the same order, and later commits go to the WAL.
fn deploy_sqlite(server: Shell<'_>) -> Result<()> {
    let image = paths::image("flask-redis")?;
    server.ok(&format!("c image load -i '{}'", image.display()))?;
    server.ok(&format!("touch app.db; cat >sql.py <<'END'\n{SQL}\nEND"))?;
    server.deploy(&sqlite_stack(1))?;
    server.ok(&sql(
        r#"db.executescript("pragma journal_mode=wal; create table orders(id, note); insert into orders values (1, null)"); db.close()"#,
    ))?;
    server.ok("cp app.db backup.db").map(drop)
}

#[test]
fn sqlite_keeps_its_commits_from_one_container_to_the_next() {
    on_own_disks(1, |[server]| {
        deploy_sqlite(server)?;
        let root = server.ok("c exec s_app grep ' / overlay' /proc/mounts")?;
        ensure!(!root.contains("volatile"), "{root}");

        add_order(server, 2)?;
        kill_container(server)?;
        has_orders(server, "1, 2")?;
        add_order(server, 3)?;
        server.0.reboot()?;
        has_orders(server, "1, 2, 3")?;
        add_order(server, 4)?;
        server.deploy(&sqlite_stack(2))?;
        has_orders(server, "1, 2, 3, 4")?;
        server.ok("cmp app.db backup.db")?;

        // With a small cache, half of the transaction reaches the file, and only the journal can undo it.
        server.ok(&sql(
            r#"db.executescript("pragma journal_mode=delete; pragma cache_size=1; begin; update orders set id=0, note=zeroblob(99999)")"#,
        ))?;
        kill_container(server)?;
        server.ok("c exec s_app test -s /app/app.db-journal")?;
        has_orders(server, "1, 2, 3, 4")
    });
}

#[test]
fn a_restored_database_gets_no_earlier_wal() {
    on_own_disks(1, |[server]| {
        deploy_sqlite(server)?;
        add_order(server, 2)?;

        // The container ends while no daemon runs, so its layer is still there at the restore.
        let pid = server.ok("docker inspect -f '{{.State.Pid}}' $(docker ps -q)")?;
        let shim = server.ok(&format!("ps -o ppid= -p {pid}"))?;
        server.0.stop()?;
        server.ok(&format!("kill -9 {pid}"))?;
        server.prints_soon(&format!("ps -o stat= -p {shim} || echo Z"), "Z")?;
        server.ok("cp -p backup.db app.db")?;
        server.0.start()?;
        has_orders(server, "1")?;

        add_order(server, 2)?;
        server.ok("c stack stop s; cp backup.db app.db; c stack start s")?;
        has_orders(server, "1")?;
        add_order(server, 3)?;
        server.ok("cp backup.db app.db")?;
        kill_container(server)?;
        has_orders(server, "1")
    });
}

#[test]
fn a_wal_makes_its_file_data_while_the_container_runs() {
    on_own_disks(1, |[server]| {
        server.ok("touch app.db app.conf")?;
        server.deploy(&stack("manager", "sleep 9999"))?;
        server.ok("c exec s_app sh -c 'echo commits >/app.db-wal'")?;
        server.prints_soon("c deploy --plan s", "./app.db is data")
    });
}

#[test]
fn a_written_copy_stays_with_its_task() {
    on_own_disks(1, |[manager, worker]| {
        manager.ok("echo empty >app.db; echo first >app.conf")?;
        manager.deploy(&stack("worker", "sleep 9999"))?;
        add_row(manager, "order-1")?;

        let said = manager.ok("echo other >app.db; echo second >app.conf; c deploy s")?;
        contains(&said, &["changes to ./app.db are not deployed"])?;
        ensure!(!said.contains("anonymous volume"), "{said}");
        manager.prints("c exec s_app cat /app.conf", "second")?;
        manager.prints(ROWS, "empty,order-1")?;

        manager.write(&stack("manager", "sleep 9999"))?;
        let said = manager.ok("c stack rm s")?;
        ensure!(!said.contains("anonymous volume"), "{said}");
        worker.ok("rm -r /var/lib/clusterd/project-files")?;
        manager.prints("c deploy --detach s", "./app.db is data")?;
        manager.waits("s_app", "without the data file ./app.db, which is on node2")?;
        manager.deploy(&stack("worker", "sleep 9999"))?;
        manager.prints(ROWS, "empty,order-1")?;

        manager.prints(
            "echo mine >app.db; sed -i 's|:/app.db|:/app.db:ro|' compose.yml; c deploy s; c exec s_app cat /app.db",
            "mine",
        )
    });
}
