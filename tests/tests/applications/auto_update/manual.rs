//! A deploy by hand is as careful with a new ready-made image.

use super::notes::{self, BACKUPS, ROUTE, ROUTED, visit};
use anyhow::{Context, ensure};
use cluster_tests::shell::{contains, in_lab};

const POINTS: &str =
    "c volume snapshots --format json notes_cache | jq '[.[] | select(.before_release)] | length'";

#[test]
fn a_failed_upgrade_prints_the_command_that_returns_the_newest_data() {
    in_lab(1, |[node]| {
        notes::prepare(node)?;
        notes::deploy(node, &[ROUTED, BACKUPS])?;
        node.ok(&visit(ROUTE, "/add/first"))?;

        notes::publish(node, 2, "crash")?;
        let failed = node.run("cd notes; c deploy --pull")?.stdout;
        contains(
            &failed,
            &[
                "127.0.0.1:5000/notes changes from 1.0 to 2.0",
                "comes first",
            ],
        )?;
        let command = failed
            .lines()
            .filter_map(|line| line.find("clusterctl stack rollback").map(|at| &line[at..]))
            .next()
            .with_context(|| format!("no rollback in {failed}"))?;
        ensure!(command.contains("--data"), "{failed}");
        node.ok(&format!("{} --yes", command.trim_end_matches('`')))?;
        node.prints(&visit(ROUTE, "/"), "1 200")?;
        node.prints("cat notes/data/rows", "first")?;

        node.prints("cd notes; MONITOR=2s c deploy", "stays at 1.0")?;
        node.fails("cd notes; c deploy --pull", "a bug after the migration")
    });
}

#[test]
fn only_a_new_image_gets_a_restore_point_by_default_and_needs_consent_without_it() {
    in_lab(1, |[node]| {
        notes::prepare(node)?;
        notes::deploy(node, &[ROUTED, BACKUPS])?;
        node.ok("cd notes; c restart notes_web; MONITOR=2s c deploy")?;
        ensure!(node.ok(POINTS)? == "0");

        notes::publish(node, 2, "")?;
        node.ok("mv backups unmounted")?;
        let accept = "--accept no-restore-point:";
        let failed = node.run("cd notes; c deploy --pull")?;
        ensure!(!failed.success(), "{failed:?}");
        node.prints(&visit(ROUTE, "/"), "1 200")?;
        let mut quoted = failed.stdout.split('`');
        let command = quoted.find(|part| part.starts_with("clusterctl ") && part.contains(accept));
        let command = command.with_context(|| format!("no {accept} in {failed:?}"))?;
        node.prints(
            &format!("cd notes; {command}"),
            "the release goes on although",
        )?;
        node.ok("mv unmounted backups")?;

        notes::publish(node, 3, "")?;
        let unsaved = "x-backup-all: {to: disk, schedule: '@yearly', before_release: false}";
        notes::configure(node, &[ROUTED, unsaved])?;
        node.ok("cd notes; c deploy --pull")?;
        node.prints(&visit(ROUTE, "/"), "3 200")?;
        ensure!(node.ok(POINTS)? == "0");
        Ok(())
    });
}

#[test]
fn a_deploy_takes_no_image_that_an_update_has_fetched_for_others() {
    const OTHER: &str = "services: {web: {image: '127.0.0.1:5000/notes', command: sleep 9999, stop_signal: SIGKILL}}";
    const VERSION: &str = "c exec other_web sh -c 'echo $V'";
    in_lab(1, |[node]| {
        notes::prepare(node)?;
        notes::deploy(node, &[ROUTED, BACKUPS, notes::UPDATES])?;
        node.ok(&format!(
            "mkdir other; cd other; echo \"{OTHER}\" >compose.yml; c deploy"
        ))?;

        notes::publish(node, 2, "crash")?;
        node.prints_soon("c status", "is back on release 1 with its data")?;
        node.prints("cd other; c deploy", "failed in release 2 of stack notes")?;
        ensure!(node.ok(VERSION)? == "1");
        node.ok("c stack rm notes")?;
        node.prints("cd notes; c deploy", "stays at 1.0")?;
        node.prints("cd notes; MONITOR=2s c deploy", "stays at 1.0")?;
        node.prints(&visit(ROUTE, "/"), "1 200")?;

        notes::publish(node, 3, "")?;
        node.prints_soon("c status", "clusterctl stack rollback --data --to 2 notes")?;
        node.prints(
            "cd other; c deploy",
            "only an automatic update of stack notes",
        )?;
        ensure!(node.ok(VERSION)? == "1");
        node.ok("cd other; c deploy --pull")?;
        ensure!(node.ok(VERSION)? == "3");

        node.ok("c stack rollback --data --to 2 notes --yes")?;
        node.prints(&visit(ROUTE, "/"), "1 200")
    });
}
