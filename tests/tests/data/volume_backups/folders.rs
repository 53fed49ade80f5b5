//! Schedules and restores with a repository in the folder of another node.

use super::{create, tasks};
use anyhow::ensure;
use cluster_tests::shell::{contains, on_own_disks};

fn stack(backup: &str) -> String {
    format!(
        "services:
  db:
    <<: *idle
    volumes: ['data:/data', 'logs:/logs', '/srv/uploads:/uploads']
    deploy: {{placement: {{constraints: [node.hostname==node2]}}}}
volumes:
  logs:
  data: {{{backup}}}"
    )
}

const WRITE: &str = "c exec s_db sh -c 'echo $0 | tee /data/file /logs/file /uploads/file'";
const READ: &str = "c exec s_db cat /data/file /logs/file /uploads/file /data/dump | xargs";

#[test]
fn a_schedule_fills_a_folder_and_a_restore_keeps_what_it_replaces() {
    on_own_disks(1, |[manager, worker]| {
        let create = create(manager)?;
        manager.prints(&format!("{create} spare /srv/backups"), "on node node1")?;
        manager.deploy(&stack(""))?;
        manager.ok(&format!("{WRITE} first"))?;
        let task = tasks(manager, "s_db")?;

        let policy = "x-backup: {to: spare, schedule: '* * * * * *', binds: true, keep: {last: 1}";
        manager.deploy(&stack(&format!(
            "{policy}, before: 'echo no room; exit 3'}}"
        )))?;
        manager.prints_soon("c status", "the backup of volume s_data has failed")?;
        manager.prints("c volume ls", "none yet (failing)")?;
        manager.fails("c repository rm spare", "in use by volume s_data")?;
        let dump = "before: 'echo $$((6 * 7)) >/data/dump', after: rm /data/dump";
        manager.deploy(&stack(&format!("{policy}, {dump}}}")))?;
        let last = "c volume inspect s_logs | jq -r '.[].nodes[].backup.snapshot | strings'";
        manager.prints_soon(&format!("{last} | wc -c"), "65")?;
        let first = manager.ok(last)?;
        manager.prints_soon(&format!("test $({last}) != {first}"), "")?;
        let said = manager.deploy_with_consent(&stack(""), "no-backup:s_data")?;
        contains(&said, &["removed volume-policy s_data"])?;
        ensure!(
            tasks(manager, "s_db")? == task,
            "a policy has restarted the task"
        );
        let listed = manager.ok("c volume snapshots s_logs")?;
        contains(&listed, &["scheduled", "/srv/uploads, s_data, s_logs"])?;
        ensure!(
            !listed.contains(&first[..8]),
            "keep has removed nothing: {listed}"
        );
        worker.ok("test ! -e /srv/backups")?;

        manager.ok(&format!("{WRITE} second"))?;
        let said = manager.ok("c volume restore s_data")?;
        contains(
            &said,
            &[
                "is kept as volume s_data.aside-",
                "folder /srv/uploads.aside-",
            ],
        )?;
        manager.prints(READ, "first first first 42")?;
        manager.ok("c volume prune --all --force")?;
        worker.ok("docker volume prune --all --force || docker volume prune --force")?;
        let kept =
            "cat /var/lib/clusterd/volumes/*.aside-*/_data/file uploads.aside-*/file | xargs";
        worker.prints(kept, "second second second")?;

        manager.ok("c repository rm spare; test -s /srv/backups/config")?;
        Ok(())
    });
}
