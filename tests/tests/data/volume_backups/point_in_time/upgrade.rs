//! A cluster of 0.5.0 with a WAL archive, a clone and a failed release is upgraded node by node. The first run builds 0.5.0.

use super::{BACKUP, DB, Database, create, tasks};
use anyhow::{Result, ensure};
use api::model::{LEVEL, LEVEL_0_5};
use cluster_tests::machines::files;
use cluster_tests::shell::{Shell, in_lab_of};
use cluster_tests::{Lab, lab::Programs};

const RELEASE_0_5: &str = "11246b67";
const PRINT_LEVEL: &str = "c status --format json | jq .level";
const PRINT_PAGE: &str = "curl -sS -H 'Host: site.test' 127.0.0.1";
const PRINT_CLONED_ROWS: &str = "c exec trial_db psql -h 127.0.0.1 -U app -qAt postgres -c \"select count(*) || ' cloned' from t\"";

fn stack() -> String {
    format!(
        "services:
  {DB}
  web:
    <<: *idle
    command: [sh, -c, 'echo version ${{V:-1}} >/tmp/index.html; test ${{V:-1}} != bad && exec httpd -f -h /tmp']
    x-routes: ['http://site.test -> 80']
    deploy: {{update_config: {{order: start-first, monitor: 2s}}}}
volumes: {{db: {{x-backup: {{{BACKUP}, point_in_time: 1d}}}}}}"
    )
}

/// Runs the scenario. The first node has the repository, and the last one the database.
fn upgrade_and_return(programs: &Programs, nodes: &[Shell<'_>]) -> Result<()> {
    let manager = nodes[0];
    manager.ok(&format!("{} offsite /srv/backups", create(manager)?))?;
    manager.ok(&format!("c volume create --node node{} s_db", nodes.len()))?;
    let db = Database::deploy(manager, &stack())?;
    let under_first_release = db.insert_archived(1)?;
    manager.ok("c stack clone s trial; V=2 c deploy s")?;
    manager.fails("V=bad c deploy s", "clusterctl stack rollback s")?;
    let after_failed_release = db.insert_archived(2)?;
    manager.prints(PRINT_LEVEL, &LEVEL_0_5.to_string())?;
    let db_task = tasks(manager, "s_db")?;

    programs.upgrade()?;
    for node in nodes {
        node.0.stop()?;
        node.0.start()?;
        db.prints("select 1", "1")?;
        db.insert_archived(3)?;
        node.prints_soon(PRINT_PAGE, "version 2")?;
    }
    manager.prints_soon(PRINT_LEVEL, &LEVEL.to_string())?;
    ensure!(
        tasks(manager, "s_db")? == db_task,
        "the database was restarted"
    );
    manager.prints(PRINT_CLONED_ROWS, "1 cloned")?;
    manager.prints("c stack history s", "failed")?;
    manager.ok("V=3 c deploy s")?;
    let after_upgrade = db.insert_archived(4)?;

    let all_rows = format!("1 2 {}4", "3 ".repeat(nodes.len()));
    for (time, rows, page) in [
        (under_first_release, "1", "version 1"),
        (after_failed_release, "1 2", "version 2"),
        (after_upgrade, &all_rows, "version 3"),
    ] {
        manager.ok(&format!("c stack rollback --data --yes --at {time} s"))?;
        db.has_rows(rows)?;
        manager.prints(PRINT_PAGE, page)?;
    }

    // The upgrade guide recommends this update.
    manager.ok("c repository update offsite --passphrase-file pass; c volume backup s_db")?;
    manager.ok("c stack rm trial; c repository check offsite")?;
    Ok(())
}

fn from_0_5<const NODES: usize>(managers: usize) -> Result<()> {
    let programs = Programs::of(&files::release(RELEASE_0_5)?)?;
    let builder = Lab::builder().bin_dir(programs.dir().to_owned());
    in_lab_of::<NODES>(builder.managers(managers), |nodes| {
        upgrade_and_return(&programs, &nodes)
    });
    Ok(())
}

#[test]
#[ignore = "long: make test-long"]
fn one_server_returns_to_a_second_from_before_its_upgrade() -> Result<()> {
    from_0_5::<1>(1)
}

#[test]
#[ignore = "long: make test-long"]
fn a_cluster_returns_to_a_second_from_before_its_upgrade() -> Result<()> {
    from_0_5::<4>(3)
}
