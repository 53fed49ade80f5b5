//! The server loses power, gets another name, and has data in a folder.

use super::{mount_disk, write_dockerfile};
use crate::data::volume_backups::{create, cure};
use anyhow::{Context, ensure};
use cluster_tests::shell::{contains, in_lab, on_own_disks};

#[test]
fn the_first_files_of_a_volume_are_on_disk_before_its_container_starts() {
    in_lab(1, |[node]| {
        mount_disk(node, 64, "/var/lib/clusterd/volumes")?;
        let files = "FROM busybox:1\nRUN mkdir /few /many; seq 1000 | tee /few/1 $(seq 100 | sed s,^,/many/,) >/dev/null";
        write_dockerfile(node, "site", files)?;
        node.ok("c build -t site site; c volume create --node self existing")?;
        for (volume, folder) in [("new", "few"), ("existing", "few"), ("large", "many")] {
            // The copy has what a power loss would leave.
            let script = format!(
                "c run -d -v {volume}:/{folder} site sleep 1000 >/dev/null
                cp disk {volume}.disk; mkdir {volume}; mount -o loop {volume}.disk {volume}
                wc -l <{volume}/{volume}/_data/1"
            );
            node.prints(&script, "1000")?;
        }
        Ok(())
    });
}

#[test]
fn status_names_the_constraints_with_a_former_host_name() {
    in_lab(1, |[node]| {
        node.deploy(
            "services:
  db: {<<: *idle, deploy: {placement: {constraints: [node.hostname == node1]}, update_config: {monitor: 100ms}}}
  idle: {<<: *idle, deploy: {placement: {constraints: [node.hostname == node1]}, replicas: 0}}",
        )?;
        // A new volume makes the node report at once.
        node.ok("hostname shop-prod; c volume create --node self any")?;
        node.prints_soon("c status", "gives up when clusterd restarts")?;
        node.0.stop()?;
        node.0.start()?;
        node.prints_soon("c status", "s_db can't start again on node shop-prod")?;
        node.prints_soon(
            "c status",
            "s_idle depends on node1, a former name of node shop-prod",
        )?;
        for _service in ["s_db", "s_idle"] {
            node.ok(&cure("service update"))?;
        }
        node.prints_soon("c status --check", "")?;
        node.runs_on("s_db", "shop-prod")
    });
}

#[test]
fn a_data_folder_is_named_listed_backed_up_as_advised_and_put_back() {
    on_own_disks(1, |[node]| {
        let said = node.deploy("services: {db: {<<: *idle, volumes: ['./data:/data']}}")?;
        contains(&said, &["so is its data in /srv/data. That stops s_db"])?;
        node.ok("c exec s_db sh -c 'echo first >/data/rows'")?;
        node.prints_soon("c volume ls | grep folder", "/srv/data")?;
        ensure!(node.ok("c volume ls -q")?.is_empty());

        contains(
            &said,
            &["add `x-backup-all` at the top of its Compose file"],
        )?;
        node.ok(&format!("{} spare /srv/backups", create(node)?))?;
        node.deploy(
            "services: {db: {<<: *idle, volumes: ['./data:/data']}}
x-backup-all: {to: spare, schedule: '@yearly'}",
        )?;
        node.prints_soon("c volume ls | grep folder", " ago")?;
        node.prints("c volume snapshots /srv/data/", "spare")?;
        node.fails("c volume rm /srv/data", "delete a folder on its node")?;

        node.ok("c exec s_db sh -c 'echo second >/data/rows'")?;
        let said = node.ok("c volume restore ./data/")?;
        node.prints("c exec s_db cat /data/rows", "first")?;
        node.fails(
            "c volume restore /srv/data.aside-20200101-000000",
            "No such file",
        )?;
        let put_back = said
            .split('`')
            .find(|part| part.contains("restore /srv/data.aside-"));
        node.ok(put_back.context("the restore names no way back")?)?;
        node.prints("c exec s_db cat /data/rows", "second")
    });
}

#[test]
fn a_folder_that_is_set_aside_is_shown_and_returns_with_its_volume() {
    on_own_disks(1, |[node]| {
        node.ok(&format!("{} spare /srv/backups", create(node)?))?;
        node.deploy(
            "services: {db: {<<: *idle, volumes: ['rows:/rows', './files:/files']}}
volumes: {rows: {x-backup: {to: spare, schedule: '@yearly', binds: true}}}",
        )?;
        node.ok("c exec s_db touch /rows/old /files/old; c volume backup s_rows")?;
        node.ok("c exec s_db touch /rows/new /files/new; c volume restore s_rows")?;
        node.fails("c exec s_db ls /files/new", "No such file")?;
        node.prints_soon("c volume ls", "/srv/files.aside-")?;
        node.prints_soon("c status", "a copy of folder /srv/files is set aside")?;
        node.ok(
            "mkdir app; cp -r files.aside-* app
            printf 'FROM busybox:1\\nCOPY . /app\\nRUN ! ls /app/files*' >app/Dockerfile; c build app",
        )?;

        node.ok("c volume restore $(c volume ls -q | grep s_rows.aside)")?;
        node.ok("c exec s_db ls /rows/new /files/new").map(drop)
    });
}
