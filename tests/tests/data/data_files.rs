//! Single files beside the Compose file that a container writes to, such as a database of SQLite.

use super::{Shell, contains, on_own_disks};
use anyhow::{Result, ensure};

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
        contains(&said, &["put the database into a folder"])?;
        server.prints("c exec s_app grep -c edited /app.db", "1")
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
