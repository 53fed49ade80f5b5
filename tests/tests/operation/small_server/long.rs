//! The production guide's stack lives through many releases on a server with 1 GB of memory and a small disk.

use super::memory_limit::MemoryLimit;
use super::{fill_bin, mount_disk, write_dockerfile};
use crate::data::volume_backups::{create_offsite, tasks};
use anyhow::{Result, ensure};
use cluster_tests::s3::S3Server;
use cluster_tests::shell::Shell;
use cluster_tests::{Lab, notes, paths};

const MEMORY_BYTES: u64 = 1_000_000_000;
const DISK_MB: u64 = 3_072;
/// Each build writes this amount twice: to a cache mount, and to a stage that the image leaves out.
const PACKAGES_MB: u64 = 192;
const DEPLOY: &str = "cd notes; c deploy";

/// Adds rows five times a second, and prints only failures.
const CUSTOMER: &str = r#"services:
  customer:
    image: postgres:17
    init: true
    environment: {PGHOST: notes_db, PGUSER: postgres, PGPASSWORD: only-for-this-test}
    entrypoint: [sh, -c]
    command: ["while sleep 0.2; do psql -qc 'insert into orders select generate_series(1, 200)' || echo failed; done"]
networks:
  default: {name: notes_default, external: true}"#;

fn sql(node: Shell<'_>, statement: &str) -> Result<String> {
    node.ok(&format!(
        "c exec notes_db psql -U postgres -Atc '{statement}'"
    ))
}

/// Gives the guide's Dockerfile a first stage that runs a command.
fn build_with(node: Shell<'_>, command: &str) -> Result<()> {
    let original = std::fs::read_to_string(format!("{}/Dockerfile", notes::FOLDER))?;
    let text = format!(
        "FROM python:3.13-slim AS assets
RUN --mount=type=cache,target=/cache {command} && head -c 5M /dev/urandom >/assets
{original}COPY --from=assets /assets /assets"
    );
    write_dockerfile(node, "notes", &text)
}

fn set_up(node: Shell<'_>, storage: &S3Server) -> Result<()> {
    node.ok(&format!(
        "c image load -i '{}'",
        paths::image("busybox")?.display()
    ))?;
    node.ok(&notes::load_images()?)?;
    fill_bin(node)?;
    create_offsite(node, storage)?;
    // The cluster's own CA serves this name.
    node.ok(&format!(
        "cp -r '{}' notes; sed -i s/example.com/test/ notes/compose.yml
        echo DB_PASSWORD=only-for-this-test >notes/.env; {DEPLOY}",
        notes::FOLDER
    ))?;
    sql(
        node,
        "create table orders (n int); create unlogged table carts as select generate_series(1, 40)",
    )?;
    node.deploy(CUSTOMER)?;
    node.prints_soon("c volume snapshots", "notes_db")
}

fn builds_that_need_too_much_fail_clearly(node: Shell<'_>) -> Result<()> {
    // Each worker is smaller than the database. The first one that is killed ends the others.
    let worker = "python -c 'import time; data = bytes([1]) * 10**7; time.sleep(60)' || kill 0";
    build_with(
        node,
        &format!("seq 100 | xargs -P 100 -n 1 sh -c \"{worker}\""),
    )?;
    node.fails(DEPLOY, "ran out of memory")?;
    build_with(node, "cat /dev/zero >/cache/endless")?;
    node.fails(DEPLOY, "before it filled the disk of node node1")
}

fn scenario(lab: &Lab, memory: &MemoryLimit) -> Result<()> {
    let node = Shell(lab.node(1));
    mount_disk(node, DISK_MB, "/var/lib/clusterd")?;
    memory.enclose(node)?;
    memory.start_daemon(node)?;
    lab.create_cluster()?;
    let storage = S3Server::listen(lab.host_address()?, &[])?;
    set_up(node, &storage)?;
    let database = tasks(node, "notes_db")?;
    let customer = tasks(node, "s_customer")?;

    let releases = (3 * DISK_MB).div_ceil(2 * PACKAGES_MB);
    for release in 1..=releases {
        build_with(
            node,
            &format!("yes {release} | head -c {PACKAGES_MB}M | tee /cache/{release} >/packages"),
        )?;
        node.ok(DEPLOY)?;
        if release % 4 == 0 {
            node.ok("c volume backup notes_db")?;
        }
        if release % 3 == 0 {
            if release % 2 == 0 {
                node.0.kill()?
            } else {
                node.0.stop()?
            }
            memory.start_daemon(node)?;
            lab.wait_ready()?;
        }
        if release == releases / 2 {
            builds_that_need_too_much_fail_clearly(node)?;
        }
    }

    ensure!(
        tasks(node, "notes_db")? == database,
        "the database has restarted"
    );
    ensure!(
        sql(node, "select count(*) from carts")? == "40",
        "the database has crashed"
    );
    ensure!(
        tasks(node, "s_customer")? == customer,
        "the customer has restarted"
    );
    let failures = node.ok("c service logs s_customer")?;
    ensure!(failures.is_empty(), "{failures}");
    let writes: u64 = sql(node, "select count(*) from orders where n = 1")?.parse()?;
    ensure!(writes > releases, "only {writes} writes");
    ensure!(!node.0.log_tail(usize::MAX).contains("panicked at"));
    node.prints("c volume ls --bin", "old_data")?;
    node.prints_soon("c status --check", "")?;
    println!("{releases} releases, {writes} writes\n{}", node.ok("c df")?);
    Ok(())
}

#[test]
#[ignore = "long: make test-long"]
fn no_build_backup_or_restart_harms_the_database() -> Result<()> {
    let memory = MemoryLimit::create(MEMORY_BYTES)?;
    let lab = Lab::builder().nodes(1).start(false).up()?;
    lab.passes(scenario(&lab, &memory));
    Ok(())
}
