//! Backups after files have vanished, from the volume or from the repository, and the way back from a restore.

use super::{create, cure};
use anyhow::ensure;
use cluster_tests::shell::{contains, on_own_disks};

const DATA: &str = "/var/lib/clusterd/volumes/s_data/_data";

fn stack(schedule: &str) -> String {
    format!(
        "services: {{db: {{<<: *idle, image: 'inner:1', volumes: ['data:/db']}}}}
volumes: {{data: {{x-backup: {{to: spare, schedule: '{schedule}', keep: {{last: 1}}}}}}}}"
    )
}

/// Like PostgreSQL's, the image declares a volume below the path at which users mount theirs.
const BUILD: &str = "mkdir image; printf 'FROM busybox:1\\nVOLUME /db/data\\n' >image/Dockerfile; c build -t inner:1 image";

#[test]
fn a_backup_has_the_data_and_a_restore_can_be_taken_back() {
    on_own_disks(1, |[node, other]| {
        node.ok(&format!(
            "{} spare /srv/backups; {BUILD}; c volume create --node node1 s_data",
            create(node)?
        ))?;
        node.deploy(&stack("0 3 29 2 *"))?;
        node.ok("c exec s_db sh -c 'echo first >/db/data/rows'")?;
        node.prints("c volume backup s_data", "in 1 file")?;
        node.prints(
            "c node drain --plan node1",
            "repository spare with all its snapshots",
        )?;
        other.ok(&format!(
            "c image load -i '{}'",
            cluster_tests::paths::image("busybox")?.display()
        ))?;
        other.fails(
            "docker run --rm -v s_data:/d busybox:1 true",
            "has its data on node node1",
        )?;

        // The next backup stores again what the repository has lost.
        node.ok("c exec s_db sh -c 'echo x >/db/data/gone'; c volume backup s_data; c exec s_db rm /db/data/gone")?;
        node.ok("find backups/data -type f -delete")?;
        node.prints("c volume backup s_data", "Warning")?;
        node.fails(
            "c repository check spare",
            "clusterctl repository prune --damaged spare",
        )?;
        node.prints("c status", "the check of repository spare has failed")?;
        node.prints(&cure("repository prune"), "Removed snapshot")?;
        node.prints("c repository check spare", "found no errors")?;
        node.prints("c repository ls", "(read ")?;
        node.ok("c repository check --read-data spare")?;
        let status = node.ok("c status")?;
        ensure!(!status.contains("repository prune"), "{status}");

        node.ok("c exec s_db sh -c 'echo second >/db/data/rows'")?;
        let said = node.ok("c volume restore s_data")?;
        node.prints("c exec s_db cat /db/data/rows", "first")?;
        let put_back = said
            .split('`')
            .find(|it| it.starts_with("clusterctl volume restore s_data.aside-"));
        node.prints(
            put_back.unwrap_or("false"),
            "from the data that was set aside",
        )?;
        node.prints("c exec s_db cat /db/data/rows", "second")?;
        node.prints(
            &format!("cat {DATA}/../../s_data.aside-*/_data/data/rows"),
            "first",
        )?;
        let events = node.ok("c events --filter type=volume; c events --filter type=repository")?;
        contains(
            &events,
            &["backed up", "restore started", "restored", "check failed"],
        )
    });
}

#[test]
fn vanished_files_cost_no_snapshot_and_no_task_starts_without_them() {
    on_own_disks(1, |[node]| {
        node.ok(&format!("{} spare /srv/backups; {BUILD}", create(node)?))?;
        node.deploy(&stack("0 3 29 2 *"))?;
        node.ok("c exec s_db sh -c 'echo rows >/db/data/rows'")?;
        node.prints("c doctor || true", "the cluster's state has no backup")?;
        node.deploy_with_consent(&stack("*/2 * * * * *"), "keep-less:s_data")?;
        node.prints_soon("c volume snapshots", "scheduled")?;
        node.ok(&format!("rm -r {DATA}/*"))?;
        node.prints_soon("c status", "lost more than half of its data")?;
        node.deploy(&stack("0 3 29 2 *"))?;

        node.ok("c service restart --detach s_db")?;
        node.waits("s_db", "volume forget s_data")?;
        let restore = "c volume restore s_data";
        node.fails(restore, "the last copy of volume s_data is empty")?;
        node.ok(&super::first_choice(node, restore)?)?;
        node.prints("c exec s_db cat /db/data/rows", "rows")
    });
}
